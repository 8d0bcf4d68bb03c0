"""A stock gRPC client for stalls.rs: abandons writes to a stalled node, and checks their effect.

Arguments: the stalled node's address, another node's address, the timeout in seconds, and cases of
the form CALL/CONNECTION/GIVING_UP. It prints `stall` or `resume` and waits for a line in reply.
"""

import queue
import socket
import struct
import sys
import time

import grpc

kv, services = grpc.protos_and_services("kvorum/v1/kv.proto")
stalled, other, timeout, *cases = sys.argv[1:]
timeout = float(timeout)
WAIT_TIMEOUT = 30


def signal_harness(word):
    print(word, flush=True)
    sys.stdin.readline()


def connect(address):
    # Otherwise all channels to one address share a connection.
    channel = grpc.insecure_channel(address, [("grpc.use_local_subchannel_pool", 1)])
    grpc.channel_ready_future(channel).result(WAIT_TIMEOUT)
    return services.KvStub(channel)


def frame(kind, content):
    return struct.pack(">BI", kind, len(content)) + content


def http2_frame(kind, flags, stream, content):
    return struct.pack(">I", len(content))[1:] + struct.pack(">BBI", kind, flags, stream) + content


class Case:
    """One write. Its client gives up in one of these ways:

    deadline    gRPC's own deadline passes
    timeout_ms  the timeout in the request passes; the node gets no other sign
    asked_ms    the same, and the request specifies when it was sent
    cancel      there is no deadline; the client cancels the call or closes the connection
    never       the client keeps waiting, and the write has to succeed
    """

    def __init__(self, name):
        self.key = name.encode()
        self.call, self.connection, self.giving_up = name.split("/")
        self.deadline = {"deadline": timeout, "never": WAIT_TIMEOUT}.get(self.giving_up)
        self.fields = {"key": self.key, "consistency": kv.STRICT}
        if self.giving_up in ("timeout_ms", "asked_ms"):
            self.fields["timeout_ms"] = int(timeout * 1000)
        if self.giving_up == "asked_ms":
            self.fields["asked_ms"] = 0
        if self.call == "retry":
            self.fields["attempt"] = kv.Attempt(id=time.time_ns())
        self.put = kv.PutRequest(value=b"old", **self.fields)
        self.socket = None
        if self.connection == "open":
            self.open()

    def open(self):
        if self.call in ("plain", "http2"):
            host, port = stalled.rsplit(":", 1)
            self.socket = socket.create_connection((host, int(port)), WAIT_TIMEOUT)
        if self.call == "plain":
            self.socket.sendall(b"KVORUM PLAIN SESSION\r\n\r\n" + frame(1, b""))
        elif self.call == "http2":
            self.socket.sendall(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n" + http2_frame(4, 0, 0, b""))
        else:
            self.stub = connect(stalled)
        if self.socket and self.connection == "open":
            self.socket.recv(1)
        if self.call == "session":
            self.requests = queue.Queue()
            self.pending = self.stub.Session(iter(self.requests.get, None))
            self.pending.initial_metadata()

    def send(self):
        if self.connection == "backlog":
            self.open()
        message = kv.SessionRequest(requests=[kv.Request(id=1, put=self.put)])
        if self.call in ("put", "retry"):
            self.pending = self.stub.Put.future(self.put, self.deadline)
        elif self.call == "delete":
            self.pending = self.stub.Delete.future(kv.DeleteRequest(**self.fields), self.deadline)
        elif self.call == "batch":
            # Enough to fill a TCP window; the checked key comes last.
            filler = [kv.PutRequest(key=b"%d" % n, value=bytes(9000)) for n in range(40)]
            batch = kv.BatchPutRequest(puts=filler + [self.put])
            self.pending = self.stub.BatchPut.future(batch, self.deadline)
        elif self.call == "session":
            self.requests.put(message)
        elif self.call == "newsession":
            self.pending = self.stub.Session(iter([message]), self.deadline)
        elif self.call == "plain":
            self.socket.sendall(frame(0, message.SerializeToString()))
        elif self.call == "http2":
            self.send_http2()

    def send_http2(self):
        """grpcio sends nothing before the server's settings have come; other clients do."""
        headers = {":method": "POST", ":scheme": "http", ":authority": stalled}
        headers |= {":path": "/kvorum.v1.Kv/Put", "content-type": "application/grpc"}
        if self.deadline:
            headers["grpc-timeout"] = "%dm" % (self.deadline * 1000)
        text = lambda it: bytes([len(it)]) + it.encode()
        block = b"".join(b"\0" + text(name) + text(value) for name, value in headers.items())
        body = frame(0, self.put.SerializeToString())
        self.socket.sendall(http2_frame(1, 4, 1, block) + http2_frame(0, 1, 1, body))

    def give_up(self):
        if self.giving_up == "cancel":
            self.socket.close() if self.socket else self.pending.cancel()


def write(stub, key, value):
    put = kv.PutRequest(key=key, value=value, consistency=kv.STRICT)
    give_up = time.monotonic() + WAIT_TIMEOUT
    while True:
        try:
            return stub.Put(put, WAIT_TIMEOUT)
        except grpc.RpcError:
            if time.monotonic() > give_up:
                raise


def value(stub, key):
    found = stub.Get(kv.GetRequest(key=key, level=kv.Level(name=kv.Level.ALL)), WAIT_TIMEOUT)
    return [version.value for version in found.versions]


healthy, idle = connect(other), connect(stalled)
cases = [Case(name) for name in cases]
abandoned = [case for case in cases if case.giving_up != "never"]
signal_harness("stall")
for case in cases:
    case.send()
time.sleep(timeout + 0.1)
for case in abandoned:
    case.give_up()
for case in abandoned:
    write(healthy, case.key, b"new")
signal_harness("resume")
for case in cases:
    if case not in abandoned:
        # Its deadline has not passed, but a long stall can make the peers look down.
        error = case.pending.exception()
        assert error is None or " down" in error.details(), error
write(connect(stalled), b"resumed", b"")
# A write that must not happen gives nothing to wait for.
time.sleep(3)
# A connection that was idle throughout is not blamed for the stall.
idle.Put(kv.PutRequest(key=b"idle", timeout_ms=int(timeout * 1000) + 2900), WAIT_TIMEOUT)
undone = [case.key.decode() for case in abandoned if value(idle, case.key) != [b"new"]]
print("undone:", *undone, flush=True)

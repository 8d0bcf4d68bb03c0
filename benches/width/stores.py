"""The same operations on keys through HTTP, through gRPC, and as the commands of a peer."""

import http.client
import itertools
import json
from collections.abc import Sequence
from typing import Any, Protocol
from urllib.parse import quote

import kvorum

from feature import Client, RefusedError
from redis_client import RedisClient
from servers import HOST, Node

KEYSPACE_NUMBERS = itertools.count()


class Store(Client, Protocol):
    """Each call waits for its reply."""

    def create(self, options: str) -> None:
        """Begins with an empty keyspace, which has these options of `kvctl keyspace create`."""

    def get(self, key: str) -> None: ...
    def put(self, key: str, value: str) -> None: ...
    def delete(self, key: str) -> None: ...
    def increment(self, key: str) -> None: ...
    def put_if_absent(self, key: str, value: str) -> None: ...
    def get_many(self, keys: Sequence[str]) -> None: ...
    def put_many(self, keys: Sequence[str], value: str) -> None: ...
    def delete_many(self, keys: Sequence[str]) -> None: ...

    def transact(self, keys: Sequence[str]) -> None:
        """Increments the keys atomically."""

    def range(self, start: str, limit: int, keys_only: bool = False) -> None: ...

    def scan(self, prefix: str) -> None:
        """Reads all keys with the prefix, and their values."""

    def watch(self, key: str) -> None:
        """Opens a watch, which is never read."""


class NodeStore:
    """What HTTP and gRPC share: a keyspace of its own."""

    def __init__(self, node: Node) -> None:
        self.node = node
        self.keyspace = f"width{next(KEYSPACE_NUMBERS)}"

    def create(self, options: str) -> None:
        self.node.kvctl("keyspace", "create", self.keyspace, "--max-pair=1MiB", *options.split())

    def finish(self) -> None:
        pass

    def close(self) -> None:
        self.node.kvctl("keyspace", "drop", self.keyspace, "--yes")


class HttpStore(NodeStore):
    def __init__(self, node: Node) -> None:
        super().__init__(node)
        self._connections = [self._connect()]

    def get(self, key: str) -> None:
        self._request("GET", "kv", f"/{quote(key)}")

    def put(self, key: str, value: str) -> None:
        self._request("PUT", "kv", f"/{quote(key)}", value)

    def delete(self, key: str) -> None:
        self._request("DELETE", "kv", f"/{quote(key)}")

    def increment(self, key: str) -> None:
        self._request("POST", "incr", f"/{quote(key)}")

    def put_if_absent(self, key: str, value: str) -> None:
        self._request("PUT", "kv", f"/{quote(key)}", value, {"If-None-Match": "*"})

    def get_many(self, keys: Sequence[str]) -> None:
        self._batch([{"get": {"key": key}} for key in keys])

    def put_many(self, keys: Sequence[str], value: str) -> None:
        self._batch([{"put": {"key": key, "value": value}} for key in keys])

    def delete_many(self, keys: Sequence[str]) -> None:
        self._batch([{"delete": {"key": key}} for key in keys])

    def transact(self, keys: Sequence[str]) -> None:
        steps = [{"incr": {"key": key}} for key in keys]
        self._request("POST", "txn", "", json.dumps({"then": steps}))

    def range(self, start: str, limit: int, keys_only: bool = False) -> None:
        query = f"?from={quote(start)}&limit={limit}&keys_only={json.dumps(keys_only)}"
        self._request("GET", "range", query)

    def scan(self, prefix: str) -> None:
        token = ""
        while token is not None:
            page = self._request("GET", "scan", f"?prefix={quote(prefix)}&next={token}")
            token = json.loads(page)["next"]

    def watch(self, key: str) -> None:
        connection = self._connect()
        self._connections.append(connection)
        connection.request("GET", f"/v1/watch/{self.keyspace}?key={quote(key)}")
        if (status := connection.getresponse().status) != 200:
            raise RefusedError(f"a watch has got the status {status}")

    def close(self) -> None:
        for connection in self._connections:
            connection.close()
        super().close()

    def _connect(self) -> http.client.HTTPConnection:
        return http.client.HTTPConnection(HOST, self.node.port, timeout=300)

    def _batch(self, operations: list[Any]) -> None:
        reply = self._request("POST", "batch", "", json.dumps({"operations": operations}))
        if failed := json.loads(reply)["failed"]:
            raise RefusedError(f"{failed} operations of a batch have failed")

    def _request(
        self,
        method: str,
        kind: str,
        rest: str,
        body: str = "",
        headers: dict[str, str] | None = None,
    ) -> bytes:
        connection = self._connections[0]
        connection.request(method, f"/v1/{kind}/{self.keyspace}{rest}", body or None, headers or {})
        response = connection.getresponse()
        content = response.read()
        if response.status >= 400:
            raise RefusedError(content.decode())
        return content


class GrpcStore(NodeStore):
    def __init__(self, node: Node) -> None:
        super().__init__(node)
        self._client = kvorum.Client(f"{HOST}:{node.port}", self.keyspace, timeout=60)
        self._watches: list[kvorum.Watch] = []

    def get(self, key: str) -> None:
        self._client.get(key)

    def put(self, key: str, value: str) -> None:
        self._client.put(key, value)

    def delete(self, key: str) -> None:
        self._client.delete(key)

    def increment(self, key: str) -> None:
        self._client.incr(key)

    def put_if_absent(self, key: str, value: str) -> None:
        self._client.compare_and_set(key, None, value)

    def get_many(self, keys: Sequence[str]) -> None:
        self._client.get_many(keys)

    def put_many(self, keys: Sequence[str], value: str) -> None:
        self._client.put_many(dict.fromkeys(keys, value))

    def delete_many(self, keys: Sequence[str]) -> None:
        self._client.delete_many(keys)

    def transact(self, keys: Sequence[str]) -> None:
        self._client.transact(then=[kvorum.Step.incr(key) for key in keys])

    def range(self, start: str, limit: int, keys_only: bool = False) -> None:
        list(self._client.range(start=start, limit=limit, keys_only=keys_only))

    def scan(self, prefix: str) -> None:
        list(self._client.scan(prefix=prefix))

    def watch(self, key: str) -> None:
        self._watches.append(self._client.watch(key=key))

    def close(self) -> None:
        for watch in self._watches:
            watch.close()
        self._client.close()
        super().close()


class ValkeyStore:
    """A sorted set keeps the order of the keys that batches write, for ranges and scans."""

    def __init__(self, port: int) -> None:
        self._client = RedisClient(port)

    def create(self, options: str) -> None:
        pass

    def get(self, key: str) -> None:
        self._client.call("GET", key)

    def put(self, key: str, value: str) -> None:
        self._client.call("SET", key, value)

    def delete(self, key: str) -> None:
        self._client.call("DEL", key)

    def increment(self, key: str) -> None:
        self._client.call("INCR", key)

    def put_if_absent(self, key: str, value: str) -> None:
        self._client.call("SET", key, value, "NX")

    def get_many(self, keys: Sequence[str]) -> None:
        self._client.call("MGET", *keys)

    def put_many(self, keys: Sequence[str], value: str) -> None:
        self._client.queue("ZADD", "order", *(word for key in keys for word in ("0", key)))
        self._client.call("MSET", *(word for key in keys for word in (key, value)))

    def delete_many(self, keys: Sequence[str]) -> None:
        self._client.queue("ZREM", "order", *keys)
        self._client.call("DEL", *keys)

    def transact(self, keys: Sequence[str]) -> None:
        self._client.queue("MULTI")
        for key in keys:
            self._client.queue("INCR", key)
        self._client.call("EXEC")

    def range(self, start: str, limit: int, keys_only: bool = False) -> None:
        keys = self._client.call("ZRANGEBYLEX", "order", f"[{start}", "+", "LIMIT", 0, limit)
        if keys and not keys_only:
            self.get_many(keys)

    def scan(self, prefix: str) -> None:
        if keys := self._client.call("ZRANGEBYLEX", "order", f"[{prefix}", f"({prefix}\x7f"):
            self.get_many(keys)

    def watch(self, key: str) -> None:
        self._client.add_bystander("SUBSCRIBE", key)

    def finish(self) -> None:
        pass

    def close(self) -> None:
        self._client.close()

//! What a node tells systemd. A datagram socket takes the place of systemd.

use std::os::unix::net::UnixDatagram;

use rustix::process::Signal;

use crate::harness::{Node, wait_for};

struct Notifications {
    socket: UnixDatagram,
    /// The assignments received so far, in order.
    lines: Vec<String>,
}

impl Notifications {
    /// Receives until a line matches, and returns its position.
    fn wait_for(&mut self, what: &str, matches: impl Fn(&str) -> bool) -> usize {
        wait_for(what, || {
            let mut buffer = [0; 4096];
            while let Ok(length) = self.socket.recv(&mut buffer) {
                let text = std::str::from_utf8(&buffer[..length]).unwrap();
                self.lines.extend(text.lines().map(str::to_owned));
            }
            self.lines.iter().position(|line| matches(line))
        })
    }
}

#[test]
fn the_first_of_three_nodes_starts_alone_and_says_whom_it_waits_for() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("notify");
    let socket = UnixDatagram::bind(&path).unwrap();
    socket.set_nonblocking(true).unwrap();
    let mut systemd = Notifications { socket, lines: Vec::new() };

    let mut nodes = ["n1", "n2", "n3"].map(|name| Node::configured(directory.path(), name, &[]));
    let peers = nodes.each_ref().map(|node| node.peer.clone());
    for node in &mut nodes {
        node.variables.push(("KVORUM_SEEDS", peers.join(",")));
    }
    let [first, others @ ..] = &mut nodes;
    first.variables.push(("NOTIFY_SOCKET", path.to_str().unwrap().to_owned()));
    first.launch();

    let is_extension = |line: &str| line.starts_with("EXTEND_TIMEOUT_USEC=");
    let ready = systemd.wait_for("READY=1", |line| line == "READY=1");
    assert!(systemd.lines[..ready].iter().any(|line| is_extension(line)), "{:?}", systemd.lines);
    // As `systemctl reload` does; the node must survive it.
    first.process().signal(Signal::HUP);
    assert!(first.returns_ok("/livez") && !first.returns_ok("/readyz"));
    systemd.wait_for("the status is that of /readyz, and names the missing seeds", |line| {
        line.strip_prefix("STATUS=").is_some_and(|status| {
            peers[1..].iter().all(|peer| status.contains(peer))
                && first.http("/readyz").ends_with(&format!("\r\n{status}\n"))
        })
    });

    others.iter_mut().for_each(Node::launch);
    systemd.wait_for("the status is `ready`", |line| line == "STATUS=ready");

    first.process().signal(Signal::TERM);
    let stopping = systemd.wait_for("STOPPING=1", |line| line == "STOPPING=1");
    assert!(systemd.lines[stopping..].iter().any(|line| is_extension(line)), "{:?}", systemd.lines);
    assert!(first.process().wait().success());
    assert_eq!(systemd.lines.iter().filter(|line| *line == "READY=1").count(), 1);
}

#[test]
#[cfg(target_os = "linux")]
fn a_socket_in_the_abstract_namespace_is_notified() {
    use std::os::linux::net::SocketAddrExt;

    let directory = tempfile::tempdir().unwrap();
    let name = directory.path().to_str().unwrap();
    let address = std::os::unix::net::SocketAddr::from_abstract_name(name).unwrap();
    let socket = UnixDatagram::bind_addr(&address).unwrap();
    socket.set_nonblocking(true).unwrap();
    let mut node = Node::configured(directory.path(), "n1", &["--engine", "memory"]);
    node.variables.push(("NOTIFY_SOCKET", format!("@{name}")));
    node.launch();
    Notifications { socket, lines: Vec::new() }.wait_for("READY=1", |line| line == "READY=1");
}

//! A running `kvctl import --follow`, and a link to its source that can be cut.

use std::fs::{self, File};
use std::io;
use std::net::{Shutdown, TcpListener, TcpStream};
use std::path::PathBuf;
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::{Duration, Instant};

use rustix::process::Signal;

use crate::harness::{Cluster, Process, binary, free_port, pause_polling};

/// Long enough to load a million keys on a slow machine.
const TIMEOUT: Duration = Duration::from_secs(900);

pub(super) struct Follower {
    pub(super) process: Process,
    log: PathBuf,
    /// The length of the log that earlier waits have passed.
    seen: usize,
}

/// A proxy in front of a server.
pub(super) struct Link {
    pub(super) address: String,
    /// The open connections, or `None` while the link is cut.
    connections: Arc<Mutex<Option<Vec<TcpStream>>>>,
}

impl Follower {
    /// `source` is an address, which a database and flags may follow.
    pub(super) fn start(cluster: &Cluster, source: &str) -> Follower {
        let log = cluster.path(&format!("follow-{}.log", free_port()));
        let mut command = binary("kvctl");
        command.args(["-e", &cluster.node("n1").client, "import", "--follow"]);
        command.args(format!("redis://{source}").split(' ')).stderr(File::create(&log).unwrap());
        Follower { process: Process::start("kvctl", command), log, seen: 0 }
    }

    pub(super) fn log(&self) -> String {
        fs::read_to_string(&self.log).unwrap()
    }

    /// Waits for a condition, for as long as the process runs.
    #[track_caller]
    pub(super) fn wait_until(&self, what: &str, mut condition: impl FnMut() -> bool) {
        let start = Instant::now();
        loop {
            let is_hopeless = self.process.ended().is_some() || start.elapsed() > TIMEOUT;
            if condition() {
                return;
            }
            assert!(!is_hopeless, "kvctl never got so far that {what}:\n{}", self.log());
            pause_polling(start);
        }
    }

    /// Waits until this text is printed, after the one that was last waited for.
    #[track_caller]
    pub(super) fn expect(&mut self, text: &str) {
        let find = || self.log()[self.seen..].find(text);
        self.wait_until(&format!("it printed {text:?}"), || find().is_some());
        self.seen += find().unwrap() + text.len();
    }

    /// Cuts over, and returns the exit code.
    pub(super) fn stop(&mut self) -> Option<i32> {
        self.process.signal(Signal::TERM);
        self.process.wait().code()
    }

    #[track_caller]
    pub(super) fn finish(mut self) {
        assert_eq!(self.stop(), Some(0), "{}", self.log());
    }
}

impl Link {
    pub(super) fn to(server: &str) -> Link {
        let address = format!("127.0.0.1:{}", free_port());
        let listener = TcpListener::bind(&address).unwrap();
        let connections = Arc::new(Mutex::new(Some(Vec::new())));
        let shared = Arc::downgrade(&connections);
        let server = server.to_owned();
        thread::spawn(move || {
            for client in listener.incoming().flatten() {
                let Some(shared) = shared.upgrade() else { return };
                if let Some(open) = shared.lock().unwrap().as_mut() {
                    let server = TcpStream::connect(&server).unwrap();
                    relay(&client, &server);
                    relay(&server, &client);
                    open.push(client);
                }
            }
        });
        Link { address, connections }
    }

    /// Breaks all connections, and closes new ones.
    pub(super) fn cut(&self) {
        for connection in self.connections.lock().unwrap().take().unwrap_or_default() {
            let _ = connection.shutdown(Shutdown::Both);
        }
    }

    pub(super) fn heal(&self) {
        self.connections.lock().unwrap().get_or_insert_default();
    }
}

impl Drop for Link {
    fn drop(&mut self) {
        self.cut();
    }
}

fn relay(from: &TcpStream, to: &TcpStream) {
    let mut from = from.try_clone().unwrap();
    let mut to = to.try_clone().unwrap();
    to.set_nodelay(true).unwrap();
    thread::spawn(move || {
        let _ = io::copy(&mut from, &mut to);
        let _ = to.shutdown(Shutdown::Both);
    });
}

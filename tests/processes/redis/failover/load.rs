//! Clients of the `redis` crate that record what they see. Each has a thread and one node, to which
//! it reconnects. None sends a command twice.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread::{JoinHandle, sleep};
use std::time::{Duration, Instant};

use redis::{Connection, RedisResult};

use super::model::{Command, Event, History, Reply};
use crate::harness::{Node, WAIT_TIMEOUT, wait_for};

/// The number of successful commands that shows progress: far more than can be in flight.
const PROGRESS: usize = 300;
const DELAY: Duration = Duration::from_millis(20);

#[derive(Clone, Copy, Debug)]
pub(super) enum Workload {
    /// `INCR` of one key.
    Counter,
    /// All commands of the model, on a few keys.
    Mixed,
}

impl Workload {
    pub(super) fn keys(self) -> &'static [&'static str] {
        match self {
            Self::Counter => &["counter"],
            Self::Mixed => &["a", "b", "c", "d"],
        }
    }

    /// A client's next command. `seen` is the last value that it has read or written.
    fn command(self, client: u64, step: u64, seen: Reply) -> Command {
        // Values are unique, and too far apart for increments to reach one another.
        let new = ((step * 100 + client + 1) * 1000).try_into().unwrap();
        let mut hasher = DefaultHasher::new();
        (client, step).hash(&mut hasher);
        match (self, hasher.finish() % 9) {
            (Self::Counter, _) | (Self::Mixed, 0) => Command::Increment,
            (Self::Mixed, 1) => Command::Set(new),
            (Self::Mixed, 2) => Command::SetIfAbsent(new),
            (Self::Mixed, 3) => Command::Delete,
            (Self::Mixed, 4 | 5) => Command::CompareAndSet { old: seen.unwrap_or(0), new },
            (Self::Mixed, _) => Command::Get,
        }
    }
}

/// A database on one node.
#[derive(Clone)]
pub(super) struct Target {
    node: String,
    url: String,
}

impl Target {
    pub(super) fn new(node: &Node, database: u8) -> Self {
        Self { node: node.name.clone(), url: format!("redis://{}/{database}", node.redis) }
    }

    fn connect(&self) -> RedisResult<Connection> {
        let connection =
            redis::Client::open(&*self.url)?.get_connection_with_timeout(WAIT_TIMEOUT)?;
        connection.set_read_timeout(Some(WAIT_TIMEOUT))?;
        Ok(connection)
    }
}

/// Clients that run until they are stopped.
pub(super) struct Load {
    threads: Vec<JoinHandle<()>>,
    shared: Arc<Shared>,
}

struct Shared {
    workload: Workload,
    targets: Vec<Target>,
    started: Instant,
    history: Mutex<History>,
    successes: AtomicUsize,
    /// The node of which every second client waits between two commands.
    held_node: Mutex<Option<String>>,
    held_clients: AtomicUsize,
    is_stopped: AtomicBool,
}

impl Load {
    /// Spreads the clients evenly over the targets. The workload's keys must not exist.
    pub(super) fn start(workload: Workload, targets: &[Target], clients: usize) -> Self {
        let shared = Arc::new(Shared {
            workload,
            targets: targets.to_vec(),
            started: Instant::now(),
            history: Mutex::default(),
            successes: AtomicUsize::new(0),
            held_node: Mutex::default(),
            held_clients: AtomicUsize::new(0),
            is_stopped: AtomicBool::new(false),
        });
        let spawn = |client| {
            let shared = Arc::clone(&shared);
            std::thread::spawn(move || shared.run(client))
        };
        Self { threads: (0..clients).map(spawn).collect(), shared }
    }

    pub(super) fn wait_for_progress(&self, situation: &str) {
        let successes = || self.shared.successes.load(Ordering::SeqCst);
        let (started, before) = (Instant::now(), successes());
        wait_for(&format!("the clients make progress while {situation}"), || {
            (successes() > before + PROGRESS).then_some(())
        });
        println!("{situation}: progress after {:.1?}", started.elapsed());
    }

    /// Makes half of the node's clients wait before their next command.
    pub(super) fn hold_back_some_clients_of(&self, node: &str) {
        *self.shared.held_node.lock().unwrap() = Some(node.to_owned());
        let half = self.threads.len() / self.shared.targets.len() / 2;
        self.wait_until_held(half);
    }

    pub(super) fn release_clients(&self) {
        *self.shared.held_node.lock().unwrap() = None;
        self.wait_until_held(0);
    }

    fn wait_until_held(&self, clients: usize) {
        wait_for(&format!("{clients} clients are held back"), || {
            (self.shared.held_clients.load(Ordering::SeqCst) == clients).then_some(())
        });
    }

    /// Stops the clients, and ends the history with a read of each key through each target.
    pub(super) fn stop(mut self) -> History {
        let shared = &self.shared;
        shared.is_stopped.store(true, Ordering::SeqCst);
        self.threads.drain(..).for_each(|thread| thread.join().unwrap());
        for client in 0..shared.targets.len() {
            let mut connection = shared.target(client).connect().unwrap();
            for key in shared.workload.keys() {
                wait_for(&format!("{key} is read"), || {
                    shared.record(client, &mut connection, key, Command::Get)
                });
            }
        }
        let history = std::mem::take(&mut *shared.history.lock().unwrap());
        println!("{history}");
        history
    }
}

/// Shows why the clients failed if the test times out.
impl Drop for Load {
    fn drop(&mut self) {
        self.shared.is_stopped.store(true, Ordering::SeqCst);
        if std::thread::panicking() {
            println!("{}", self.shared.history.lock().unwrap_or_else(PoisonError::into_inner));
        }
    }
}

impl Shared {
    fn target(&self, client: usize) -> &Target {
        &self.targets[client % self.targets.len()]
    }

    fn run(&self, client: usize) {
        let (keys, mut step, mut seen) = (self.workload.keys(), 0, None);
        while !self.is_stopped.load(Ordering::SeqCst) {
            let mut connection = self.target(client).connect().ok();
            while let Some(open) = &mut connection
                && !self.is_stopped.load(Ordering::SeqCst)
            {
                self.wait_while_held(client);
                step += 1;
                // Staying with a key for some steps gives a compare-and-set a chance.
                let key = keys[(client + step / 8) % keys.len()];
                let command = self.workload.command(client as u64, step as u64, seen);
                match (command, self.record(client, open, key, command)) {
                    (_, None) => connection = None,
                    (Command::Get | Command::Increment, Some(reply)) => seen = reply,
                    (Command::Set(value), _) => seen = Some(value),
                    _ => {}
                }
            }
            sleep(DELAY);
        }
    }

    fn wait_while_held(&self, client: usize) {
        let is_held = || {
            self.held_node.lock().unwrap().as_ref() == Some(&self.target(client).node)
                && !self.is_stopped.load(Ordering::SeqCst)
        };
        if client / self.targets.len() % 2 == 1 && is_held() {
            self.held_clients.fetch_add(1, Ordering::SeqCst);
            while is_held() {
                sleep(DELAY);
            }
            self.held_clients.fetch_sub(1, Ordering::SeqCst);
        }
    }

    /// Runs and records one command. Returns its reply unless it failed.
    fn record(
        &self,
        client: usize,
        connection: &mut Connection,
        key: &'static str,
        command: Command,
    ) -> Option<Reply> {
        let now = || self.started.elapsed().as_micros().try_into().unwrap();
        let (invoked, result, ended) = (now(), command.send(key, connection), now());
        let (reply, node) = (result.as_ref().ok().copied(), self.target(client).node.clone());
        let event = Event { client: client as u64, node, key, command, invoked, ended, result };
        self.history.lock().unwrap().0.push(event);
        self.successes.fetch_add(reply.is_some().into(), Ordering::SeqCst);
        reply
    }
}

//! The open connections of the Redis port, and what each has said about itself. The registry is
//! locked only to connect, to disconnect and to list.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock};
use std::task::Waker;
use std::time::{Duration, Instant};

use futures_util::task::AtomicWaker;
use kvorum_auth::ANONYMOUS;
use kvorum_frontend::lock;
use kvorum_frontend::remote::{Labels, Remote};
use kvorum_redis::resp::Protocol;
use kvorum_redis::{Command, Error, Reason};
use kvorum_redis_leader::Database;

use super::Server;
use crate::channels::Queue;
use crate::settings::RedisPort;

/// The limit on a connection's name, and on its library's name and version.
const MAX_LABEL_BYTES: usize = 256;
/// The index of the last command if there was none, or it was unknown.
const NO_COMMAND: usize = usize::MAX;

#[derive(Default)]
pub(super) struct Registry(Mutex<BTreeMap<u64, Arc<Peer>>>);

/// A connection as other connections see it.
pub(super) struct Peer {
    pub(super) id: u64,
    pub(super) remote: Remote,
    /// This and the next are seconds on the node's monotonic clock.
    pub(super) connected_at: u64,
    pub(super) active_at: AtomicU64,
    last_command: AtomicUsize,
    /// Whether its latest blocking command has a timeout.
    pub(super) has_timeout: AtomicBool,
    state: Mutex<State>,
    /// Its messages, once it can get any, and the task that has to learn of that.
    queue: OnceLock<Arc<Queue>>,
    task: AtomicWaker,
}

#[derive(Default)]
pub(super) struct State {
    pub(super) database: u8,
    protocol: Protocol,
    /// The numbers of its channels, patterns and shard channels.
    pub(super) subscriptions: [usize; 3],
    /// With tracking: the id of the connection that gets the invalidations, or 0 for this one.
    redirect: Option<u64>,
    pub(super) library: String,
    pub(super) library_version: String,
    pub(super) buffers: Buffers,
}

/// What a connection held after its last poll.
#[derive(Clone, Copy, Default)]
pub(crate) struct Buffers {
    pub(crate) input_bytes: usize,
    pub(crate) command_bytes: usize,
    pub(crate) transaction_bytes: usize,
    /// The number of commands since `MULTI`.
    pub(crate) queued_commands: Option<usize>,
    pub(crate) reply_bytes: usize,
    pub(crate) output_chunks: usize,
    /// Since when the oldest command has been waiting for its reply.
    pub(crate) waiting_since: Option<Instant>,
    pub(crate) awaits_memory: bool,
}

/// A connection's entry in the registry, which is removed when this is dropped.
pub(crate) struct Client {
    server: Arc<Server>,
    peer: Arc<Peer>,
    is_killed: AtomicBool,
    pub(crate) port: RedisPort,
}

impl Registry {
    pub(super) fn get(&self, id: u64) -> Option<Arc<Peer>> {
        lock(&self.0).get(&id).cloned()
    }

    /// The open connections, oldest first.
    pub(super) fn all(&self) -> Vec<Arc<Peer>> {
        lock(&self.0).values().cloned().collect()
    }
}

impl Client {
    pub(super) fn register(server: Arc<Server>, remote: Remote, port: RedisPort) -> Self {
        let now = server.host.elapsed().as_secs();
        let peer = Arc::new(Peer {
            id: server.shared.usage.on_connect(),
            remote,
            connected_at: now,
            active_at: AtomicU64::new(now),
            last_command: AtomicUsize::new(NO_COMMAND),
            has_timeout: AtomicBool::new(false),
            state: Mutex::default(),
            queue: OnceLock::new(),
            task: AtomicWaker::new(),
        });
        lock(&server.clients.0).insert(peer.id, Arc::clone(&peer));
        Self { server, peer, port, is_killed: AtomicBool::new(false) }
    }

    pub(super) fn server(&self) -> &Server {
        &self.server
    }

    pub(super) fn database(&self) -> Database {
        Database::new(self.peer.state().database)
    }

    pub(super) fn peer(&self) -> &Arc<Peer> {
        &self.peer
    }

    pub(crate) fn id(&self) -> u64 {
        self.peer.id
    }

    /// Counts a command as it is received; `None` is an unknown one. It is also counted as
    /// unsupported if it is unknown, or the table says so. Returns the time on the node's clock.
    pub(crate) fn record(&self, command: Option<&'static Command>) -> Duration {
        if command.is_none_or(|command| command.unsupported().is_some()) {
            self.record_unsupported(command);
        }
        self.record_received(command)
    }

    /// Counts a `SENTINEL` that this connection cannot run.
    pub(crate) fn record_sentinel_probe(&self) {
        self.server.counters().count_sentinel_probe();
        self.record_received(None);
    }

    fn record_received(&self, command: Option<&'static Command>) -> Duration {
        let server = &self.server;
        let peer = &self.peer;
        server.counters().count_received(command);
        peer.last_command.store(command.map_or(NO_COMMAND, Command::index), Ordering::Relaxed);
        let now = server.host.elapsed();
        peer.active_at.store(now.as_secs(), Ordering::Relaxed);
        now
    }

    /// Counts a command that is supported, but not with these arguments.
    pub(crate) fn record_unsupported(&self, command: Option<&'static Command>) {
        self.server.counters().count_unsupported(command);
    }

    pub(crate) fn set_buffers(&self, buffers: Buffers) {
        self.peer.state().buffers = buffers;
    }

    pub(crate) fn set_has_timeout(&self, has_timeout: bool) {
        self.peer.has_timeout.store(has_timeout, Ordering::Relaxed);
    }

    pub(crate) fn set_database(&self, database: u8) {
        self.peer.state().database = database;
    }

    pub(crate) fn set_protocol(&self, protocol: Protocol) {
        self.peer.state().protocol = protocol;
    }

    pub(crate) fn set_subscriptions(&self, counts: [usize; 3]) {
        self.peer.state().subscriptions = counts;
    }

    pub(crate) fn set_redirect(&self, redirect: Option<u64>) {
        self.peer.state().redirect = redirect;
    }

    /// Has a task woken when [`Self::queue`] is opened.
    pub(crate) fn await_queue(&self, task: &Waker) {
        self.peer.task.register(task);
    }

    pub(crate) fn queue(&self) -> Option<&Arc<Queue>> {
        self.peer.queue.get()
    }

    pub(crate) fn open_queue(&self) -> Arc<Queue> {
        Arc::clone(self.peer.open_queue())
    }

    /// An empty name removes the name.
    pub(crate) fn set_name(&self, name: &[u8]) -> Result<(), Error> {
        self.peer.remote.labels().name = label("Client names", name)?;
        Ok(())
    }

    /// Forgets everything that the client has set, and its user.
    pub(crate) fn reset(&self) {
        *self.peer.state() = State::default();
        *self.peer.remote.labels() = Labels::default();
    }

    /// Whether the client has killed its own connection, which must end after the reply.
    pub(crate) fn is_killed(&self) -> bool {
        self.is_killed.load(Ordering::Relaxed)
    }

    /// Closes a connection on behalf of this client.
    pub(super) fn kill(&self, peer: &Peer) {
        peer.remote.log_disconnect("a client has sent CLIENT KILL");
        if peer.id == self.peer.id {
            self.is_killed.store(true, Ordering::Relaxed);
        } else {
            // Its task may run on another thread, and must not be listed until it notices.
            lock(&self.server.clients.0).remove(&peer.id);
            peer.remote.close();
        }
    }
}

impl Drop for Client {
    fn drop(&mut self) {
        lock(&self.server.clients.0).remove(&self.peer.id);
        self.server.shared.usage.on_disconnect();
    }
}

impl Peer {
    pub(super) fn state(&self) -> MutexGuard<'_, State> {
        lock(&self.state)
    }

    pub(super) fn user(&self) -> Option<Arc<str>> {
        self.remote.labels().user.clone()
    }

    pub(super) fn last_command(&self) -> Option<&'static str> {
        Command::all().get(self.last_command.load(Ordering::Relaxed)).map(Command::name)
    }

    /// The size of its unsent messages.
    pub(super) fn message_bytes(&self) -> usize {
        self.queue.get().map_or(0, |queue| queue.bytes())
    }

    pub(super) fn protocol(&self) -> Protocol {
        self.state().protocol
    }

    pub(super) fn is_subscriber(&self) -> bool {
        self.state().subscriptions != [0; 3]
    }

    /// As `CLIENT GETREDIR` has it.
    pub(super) fn redirect(&self) -> i64 {
        self.state().redirect.map_or(-1, u64::cast_signed)
    }

    pub(super) fn open_queue(&self) -> &Arc<Queue> {
        let queue = self.queue.get_or_init(|| Queue::new(self.remote.clone()));
        self.task.wake();
        queue
    }

    /// The user as Redis names it: a client without credentials is `default`.
    pub(super) fn shown_user(&self) -> Arc<str> {
        self.user().filter(|user| **user != *ANONYMOUS).unwrap_or_else(|| "default".into())
    }

    /// Its type, as `CLIENT LIST` and `CLIENT KILL` select it.
    pub(super) fn kind(&self) -> &'static str {
        if self.is_subscriber() { "pubsub" } else { "normal" }
    }

    pub(super) fn address(&self) -> String {
        self.remote.address().map_or_default(|address| address.to_string())
    }
}

/// Checks text that will appear as one word in `CLIENT LIST`. `what` starts the error message.
pub(super) fn label(what: &str, text: &[u8]) -> Result<String, Error> {
    if !text.iter().all(u8::is_ascii_graphic) {
        let problem = "cannot contain spaces, newlines or special characters.";
        return Err(Error::new(format!("ERR {what} {problem}")));
    }
    if text.len() > MAX_LABEL_BYTES {
        return Err(Error::new(format!(
            "ERR {what} cannot be longer than {MAX_LABEL_BYTES} bytes"
        ))
        .with_reason(Reason::RequestSize));
    }
    Ok(String::from_utf8_lossy(text).into_owned())
}

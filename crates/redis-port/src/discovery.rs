//! Sentinel and Cluster discovery. Every node forwards every command, so an answer decides only
//! speed and availability. `docs/internals/redis.md` has the rules.

pub(crate) mod cluster;
mod directory;
pub(crate) mod sentinel;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU16, Ordering};
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use futures_util::StreamExt;
use kvorum_frontend::{Host, lock};
use kvorum_node::broadcast::Audience;
use kvorum_record::NodeId;
use kvorum_redis::Error;
use kvorum_redis_leader::messages::encode;
use tokio::sync::{Notify, watch};

use crate::channels::Channels;

pub(crate) use directory::Directory;

/// The label with the reason why a node should get no clients.
const STATE: &str = "redis-state";
const NOT_READY: &str = "not ready";
const STOPPING: &str = "stopping";
/// The label of a node which knows that clients use Sentinel discovery.
const IN_USE: &str = "redis-sentinel-used";
/// The label with the databases that a node has taken over, so that all Sentinels keep naming it.
const TAKEN_OVER: &str = "redis-taken-over";
/// The memory for the subscribers of the Sentinel port.
const EVENT_BYTES: usize = 16 << 20;

/// What the connections of a node share.
pub(crate) struct Discovery {
    directory: Mutex<Arc<Directory>>,
    /// The channels of the Sentinel port, which applications can neither read nor publish to.
    pub(crate) events: Arc<Channels>,
    /// Notified for each `SENTINEL` command.
    asked: Notify,
    /// A bit for each database that such a command has named.
    asked_for: AtomicU16,
    /// Each connection holds a receiver for as long as it may still send a reply.
    replying: watch::Sender<()>,
}

impl Discovery {
    pub(crate) fn new(me: NodeId, master_names: &BTreeMap<String, u8>) -> Arc<Self> {
        Arc::new(Self {
            directory: Mutex::new(Arc::new(Directory::empty(me, sentinel::names(master_names)))),
            events: Channels::new(EVENT_BYTES, Arc::default()),
            asked: Notify::new(),
            asked_for: AtomicU16::new(0),
            replying: watch::Sender::new(()),
        })
    }

    /// Keeps a stopping node from sending Sentinel clients elsewhere, until the result is dropped.
    pub(crate) fn delay_switch(&self) -> watch::Receiver<()> {
        self.replying.subscribe()
    }

    /// Notes that a client uses Sentinel discovery, and for which database.
    pub(crate) fn on_sentinel_command(&self, args: &[Bytes]) {
        self.asked.notify_one();
        for (name, database) in self.directory().names.iter() {
            if args.get(2).is_some_and(|asked| asked == name) {
                self.asked_for.fetch_or(1 << database, Ordering::Relaxed);
            }
        }
    }

    pub(crate) fn directory(&self) -> Arc<Directory> {
        Arc::clone(&lock(&self.directory))
    }
}

/// Keeps this node's labels and its directory up to date. `on_cut_off` is called when Sentinel
/// clients should leave this node.
pub(crate) async fn follow(
    discovery: &Discovery,
    channels: &Channels,
    host: &dyn Host,
    has_own_port: bool,
    on_cut_off: impl Fn(),
) {
    let mut standings = host.standings();
    let mut stopped = host.stopped();
    let mut is_in_use = false;
    let Some(mut standing) = standings.next().await else { return };
    loop {
        let view = &standing.view;
        // On `+switch-master`, some clients close their connections and send the unanswered
        // commands to the new master. So the replies must leave first, or writes would be doubled.
        let is_stopping = *stopped.borrow_and_update();
        let has_replied = discovery.replying.is_closed();
        let state = match view.layout {
            _ if is_stopping && has_replied => STOPPING,
            Some(_) if !standing.is_ready => NOT_READY,
            _ => "",
        };
        if view.label(view.me, STATE).unwrap_or("") != state {
            host.announce_label(STATE, state.to_owned()).await;
        }
        is_in_use |= view.members.keys().any(|id| view.label(*id, IN_USE).is_some());
        if is_in_use && view.label(view.me, IN_USE).is_none() {
            host.announce_label(IN_USE, String::new()).await;
        }
        if is_in_use || has_own_port {
            let old = discovery.directory();
            let members = directory::members(view, &standing.disconnected);
            let new = Arc::new(old.next(
                view,
                members,
                host.new_database_placement(),
                is_in_use,
                host.elapsed(),
            ));
            *lock(&discovery.directory) = Arc::clone(&new);
            let asked_for = discovery.asked_for.load(Ordering::Relaxed);
            for (database, event) in sentinel::events(&old, &new, asked_for) {
                discovery.events.deliver(encode(database, &event).ok().as_slice());
            }
            let owners = if new.is_sharded() { &new.owners[..] } else { &[] };
            channels.set_foreign_slots(owners.iter().map(|owner| *owner != view.me).collect());
            if new.taken_over() != old.taken_over() {
                host.announce_label(TAKEN_OVER, new.taken_over().to_string()).await;
            }
            // Sentinel clients look for another node only once their connection breaks.
            if is_in_use && old.has_majority && !new.has_majority {
                on_cut_off();
            }
        }
        tokio::select! {
            Some(next) = standings.next() => standing = next,
            Ok(()) = stopped.changed() => {}
            () = discovery.replying.closed(), if is_stopping && !has_replied => {}
            () = discovery.asked.notified(), if !is_in_use => is_in_use = true,
            else => return,
        }
    }
}

/// The subcommand in lower case, and its arguments.
fn subcommand(args: &[Bytes]) -> (Vec<u8>, &[Bytes]) {
    (
        args.get(1).map_or_default(|name| name.to_ascii_lowercase()),
        args.get(2..).unwrap_or_default(),
    )
}

fn unknown_subcommand(known: &str) -> Error {
    Error::new(format!(
        "ERR unknown subcommand or wrong number of arguments; Kvorum fails over by itself, and \
         supports only {known}"
    ))
}

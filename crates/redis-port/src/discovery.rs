//! Sentinel and Cluster discovery. Every node forwards every command, so an answer decides only
//! speed and availability. `docs/internals/redis.md` has the rules.

pub(super) mod cluster;
mod directory;
pub(super) mod sentinel;
#[cfg(test)]
mod tests;

use std::sync::{Arc, Mutex};

use bytes::Bytes;
use kvorum_node::NodeId;
use kvorum_node::broadcast::Audience;
use kvorum_redis::Error;
use tokio::sync::Notify;

use super::channels::{Channels, encode};
use super::memory::lock;
use super::server::Server;
use crate::runtime::control_loop::ControlEvent;
pub(super) use directory::Directory;

/// The label with the reason why a node should get no clients.
const STATE: &str = "redis-state";
const NOT_READY: &str = "not ready";
const STOPPING: &str = "stopping";
/// The label of a node which knows that clients use Sentinel discovery.
const IN_USE: &str = "redis-sentinel-used";
/// The memory for the subscribers of the Sentinel port.
const EVENT_BYTES: usize = 16 << 20;

/// What the connections of a node share.
pub(super) struct Discovery {
    directory: Mutex<Arc<Directory>>,
    /// The channels of the Sentinel port, which applications can neither read nor publish to.
    pub(super) events: Arc<Channels>,
    /// Notified for each `SENTINEL` command.
    pub(super) asked: Notify,
}

impl Discovery {
    pub(super) fn new(me: NodeId) -> Arc<Self> {
        Arc::new(Self {
            directory: Mutex::new(Arc::new(Directory::empty(me))),
            events: Channels::new(EVENT_BYTES),
            asked: Notify::new(),
        })
    }

    pub(super) fn directory(&self) -> Arc<Directory> {
        Arc::clone(&lock(&self.directory))
    }
}

/// Keeps this node's labels and its directory up to date.
pub(crate) async fn follow(server: Server) {
    let Server { node, discovery, .. } = &server;
    let announce =
        async |name, text| drop(node.control.send(ControlEvent::Label(name, text)).await);
    let mut snapshots = node.snapshot.clone();
    let mut stopped = node.stopped.clone();
    let mut is_in_use = false;
    loop {
        let snapshot = snapshots.borrow_and_update().clone();
        let view = &snapshot.view;
        let state = match view.layout {
            _ if *stopped.borrow_and_update() => STOPPING,
            Some(_) if !snapshot.ready => NOT_READY,
            _ => "",
        };
        if view.label(view.me, STATE).unwrap_or("") != state {
            announce(STATE, state).await;
        }
        is_in_use |= view.members.keys().any(|id| view.label(*id, IN_USE).is_some());
        if is_in_use && view.label(view.me, IN_USE).is_none() {
            announce(IN_USE, "").await;
        }
        if is_in_use || server.settings.ports().count() > 1 {
            let old = discovery.directory();
            let members = directory::members(view, &snapshot.disconnected);
            let new = Arc::new(old.next(
                view,
                members,
                node.new_database_placement(view),
                node.clock.elapsed(),
            ));
            *lock(&discovery.directory) = Arc::clone(&new);
            for (database, event) in sentinel::events(&old, &new) {
                discovery.events.deliver(encode(database, &event).ok().as_slice());
            }
            // Sentinel clients look for another node only once their connection breaks.
            if is_in_use && old.has_majority && !new.has_majority {
                server.close_connections();
            }
        }
        tokio::select! {
            Ok(()) = snapshots.changed() => {}
            Ok(()) = stopped.changed() => {}
            () = discovery.asked.notified(), if !is_in_use => is_in_use = true,
            else => return,
        }
    }
}

/// The subcommand in lower case, and its arguments.
fn subcommand(args: &[Bytes]) -> (Vec<u8>, &[Bytes]) {
    (
        args.get(1).map(|name| name.to_ascii_lowercase()).unwrap_or_default(),
        args.get(2..).unwrap_or_default(),
    )
}

fn unknown_subcommand(known: &str) -> Error {
    Error::new(format!(
        "ERR unknown subcommand or wrong number of arguments; Kvorum fails over by itself, and \
         supports only {known}"
    ))
}

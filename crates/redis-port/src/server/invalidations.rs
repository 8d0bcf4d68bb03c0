//! Sends a connection's invalidations to itself, or to the one that it has named with `REDIRECT`.

use std::sync::{Arc, Weak};

use kvorum_frontend::Rights;
use kvorum_redis::resp::{Protocol, encode};
use kvorum_redis::{Error, Reply};
use kvorum_redis_leader::Database;

use super::registry::{Client, Peer};
use crate::channels::Channels;
use crate::shared::tracking::{Invalidation, Recipient};

/// Where a connection in RESP2 gets them, once it has subscribed.
const CHANNEL: &str = "__redis__:invalidate";
const NO_TARGET: Error = Error::fixed(
    "ERR The client ID you want redirect to does not exist on this node for this user; connect \
     both to the same node, or use RESP3 without REDIRECT",
);

#[derive(Clone)]
pub(crate) struct Destination {
    channels: Arc<Channels>,
    source: Arc<Peer>,
    target: Weak<Peer>,
    target_id: u64,
    /// `None` while the source is logged out.
    pub(crate) rights: Option<Arc<dyn Rights>>,
}

impl Destination {
    pub(crate) fn new(client: &Client, redirect: Option<u64>) -> Result<Self, Error> {
        let server = client.server();
        let target_id = redirect.unwrap_or(client.id());
        let destination = Self {
            channels: Arc::clone(&server.shared.leading.channels),
            source: Arc::clone(client.peer()),
            target: Arc::downgrade(&server.clients.get(target_id).ok_or(NO_TARGET)?),
            target_id,
            rights: None,
        };
        destination.target().ok_or(NO_TARGET)?;
        Ok(destination)
    }

    pub(crate) fn is_broken(&self) -> bool {
        self.target().is_none()
    }

    /// The names of keys must not reach another user, who may log in on the target at any time.
    fn target(&self) -> Option<Arc<Peer>> {
        self.target.upgrade().filter(|target| target.user() == self.source.user())
    }

    fn push(&self, peer: &Peer, protocol: Protocol, message: Vec<Reply>) {
        let mut bytes = Vec::new();
        encode(&Reply::Push(message), protocol, &mut bytes);
        self.channels.push(peer.open_queue(), bytes);
    }
}

impl Recipient for Destination {
    fn send(&mut self, invalidation: Invalidation<'_>) {
        let Some(target) = self.target() else {
            if self.source.protocol() == Protocol::Resp3 {
                let id = Reply::Integer(self.target_id.cast_signed());
                let message = vec![Reply::bulk("tracking-redir-broken"), id];
                self.push(&self.source, Protocol::Resp3, message);
            }
            return;
        };
        let keys = match invalidation {
            Invalidation::Keys(keys) => {
                Reply::Array(keys.iter().cloned().map(Reply::Bulk).collect())
            }
            Invalidation::All => Reply::Null,
        };
        if target.protocol() == Protocol::Resp3 {
            self.push(&target, Protocol::Resp3, vec![Reply::bulk("invalidate"), keys]);
        } else if target.is_subscriber() {
            let message = vec![Reply::bulk("message"), Reply::bulk(CHANNEL), keys];
            self.push(&target, Protocol::Resp2, message);
        }
    }

    fn may_read(&mut self, database: Database) -> bool {
        let Some(rights) = &mut self.rights else { return false };
        if let Some(newest) = rights.refreshed() {
            *rights = newest;
        }
        rights.may_read(database.keyspace())
    }
}

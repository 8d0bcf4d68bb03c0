//! Numbered databases: the strong keyspaces `db0` to `db15`, and the keyspace of their scripts.
//! The rights on a database also cover its creation, its truncation and the scripts.

use std::time::Duration;

use bytes::Bytes;
use kvorum_node::strong::{Outcome, Update};
use kvorum_node::{Attempt, ClientOperation, Now};
use kvorum_redis::Notifications;

use super::data::ApiRequest;
use super::{Action, Principal, Refusal, Right};
use crate::runtime::shard_loop;

/// The number of databases.
pub(crate) const DATABASES: u8 = 16;

/// The keyspaces of the databases by number, followed by that of the scripts.
pub(super) const KEYSPACES: [&str; DATABASES as usize + 1] = [
    "db0",
    "db1",
    "db2",
    "db3",
    "db4",
    "db5",
    "db6",
    "db7",
    "db8",
    "db9",
    "db10",
    "db11",
    "db12",
    "db13",
    "db14",
    "db15",
    "redis-scripts",
];

/// A database, or the scripts as a client of that database reaches them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Database {
    number: u8,
    is_scripts: bool,
}

impl Database {
    /// # Panics
    /// If `number` is not below [`DATABASES`].
    pub(crate) fn new(number: u8) -> Self {
        assert!(number < DATABASES, "only existing databases can be selected");
        Self { number, is_scripts: false }
    }

    pub(crate) fn all() -> impl Iterator<Item = Self> {
        (0..DATABASES).map(Self::new)
    }

    pub(crate) fn number(self) -> u8 {
        self.number
    }

    pub(crate) fn notifications(self) -> Notifications {
        let bits = super::data::with_view(|view| {
            Some(view.catalog.notifications(view.catalog.by_name(self.keyspace())?.id))
        });
        Notifications::from_bits(bits.unwrap_or(0))
    }

    /// The scripts, which all databases share, under the rights of this one.
    pub(crate) fn scripts(self) -> Self {
        Self { is_scripts: true, ..self }
    }

    /// The keyspace that holds the data.
    pub(crate) fn keyspace(self) -> &'static str {
        KEYSPACES[self.index()]
    }

    /// A request that is not an update.
    pub(crate) fn request(self, timeout: Duration, operation: ClientOperation) -> ApiRequest {
        let mut request = ApiRequest::new(self.authority().to_owned(), timeout, operation);
        request.stored_in = self.target();
        request
    }

    pub(crate) fn update(
        self,
        timeout: Duration,
        key: Bytes,
        update: Update,
        attempt: Attempt,
    ) -> ApiRequest {
        let keyspace = self.authority().to_owned();
        let mut request = ApiRequest::update(keyspace, timeout, key, update, Some(attempt));
        request.stored_in = self.target();
        request
    }

    /// Checks a right before a command of several requests starts, so that it is refused as a
    /// whole. `right` is [`Right::Read`] or [`Right::Write`].
    pub(crate) fn authorize(self, principal: &mut Principal, right: Right) -> Result<(), Refusal> {
        refresh(principal);
        principal.authorize(self.action(if right == Right::Read { "get" } else { "update" }, right))
    }

    /// Authorises, charges and audits a request that is answered without the shards: a read of a
    /// database that does not exist, or with [`Right::Write`], a script that touches no key.
    pub(crate) fn admit(self, principal: &mut Principal, right: Right) -> Result<(), Refusal> {
        let now = refresh(principal);
        let get = ClientOperation::Get { key: Bytes::new(), level: None, consistency: None };
        let mut request = self.request(Duration::ZERO, get);
        request.acts_as = (right == Right::Write).then_some(("script", right));
        if let Some(observer) = principal.admit(&request, now)? {
            observer.on_reply(&Outcome::unapplied(None).into_value());
        }
        Ok(())
    }

    /// The position in [`KEYSPACES`].
    pub(super) fn index(self) -> usize {
        usize::from(if self.is_scripts { DATABASES } else { self.number })
    }

    pub(super) fn action(self, name: &'static str, right: Right) -> Action<'static> {
        Action { target: self.target(), ..Action::new(name, right).on_keyspace(self.authority()) }
    }

    /// The keyspace whose rights apply.
    fn authority(self) -> &'static str {
        KEYSPACES[usize::from(self.number)]
    }

    fn target(self) -> Option<&'static str> {
        self.is_scripts.then(|| self.keyspace())
    }
}

/// Brings a client's rights up to date, and returns the time.
pub(super) fn refresh(principal: &mut Principal) -> Now {
    shard_loop::with(|shard| {
        shard.adopt_posted_view();
        let now = shard.clock().now();
        if let Some(refreshed) = principal.refreshed(shard.view(), now) {
            *principal = refreshed;
        }
        now
    })
}

//! What a database's placement means for a command: its order in the pipeline, or its refusal.

use bytes::Bytes;
use kvorum_redis::pipeline::Access;
use kvorum_redis::{Attribute, Command, Error, Reply};
use kvorum_redis_leader::Database;
use kvorum_ring::Placement;

use super::Dispatcher;
use super::lane::Lane;
use crate::by_key;
use crate::settings::has_journals;

impl Dispatcher {
    /// A pipeline treats a group like a key.
    pub(super) fn group_access(
        &self,
        command: &Command,
        args: &[Bytes],
        placement: Placement,
    ) -> Access {
        let key_of = |name| Lane::Group { db: self.database, name }.into_key();
        if command.blocking(args).is_some() {
            return Access::Alone;
        }
        if placement != Placement::Tag {
            return Access::Barrier(key_of(Bytes::new()));
        }
        let mut slots = command.keys(args).filter_map(|key| placement.token_of(key));
        let Some(slot) = slots.next().filter(|first| slots.all(|slot| slot == *first)) else {
            return Access::Alone;
        };
        let key = key_of(Bytes::copy_from_slice(&slot.0.to_be_bytes()));
        if self.server.shared.settings.is_ordered || command.has(Attribute::Script) {
            Access::Barrier(key)
        } else {
            Access::of(command, args, key)
        }
    }

    /// Adds to an error how the database gets the journal that it lacks.
    pub(crate) fn with_remedy(&self, reply: Reply) -> Reply {
        let Reply::Error(error) = &reply else { return reply };
        let database = self.next_database();
        if !by_key::lacks_journal(error) || has_journals(self.server.shared.placement(database)) {
            return reply;
        }
        self.server.host.with_view(|view| by_key::with_remedy(error, database, view)).into()
    }

    /// The database of the next command, after the `SELECT`s that a transaction has queued.
    pub(super) fn next_database(&self) -> Database {
        Database::new(self.queueing.as_ref().map_or(self.database, |queued| queued.database))
    }
}

/// Why a `CONFIG SET` is not supported.
pub(super) fn setting_refusal(
    command: &Command,
    args: &[Bytes],
    placement: Placement,
) -> Option<Error> {
    match args {
        _ if command.name() != "config|set" => None,
        [_, _, name, classes] if name.eq_ignore_ascii_case(b"notify-keyspace-events") => {
            if has_journals(placement) || classes.is_empty() {
                return None;
            }
            Some(command.refusal(by_key::NO_NOTIFICATIONS))
        }
        _ => Some(command.refusal(
            "only notify-keyspace-events applies; configure the node or the keyspace instead",
        )),
    }
}

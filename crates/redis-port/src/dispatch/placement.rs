//! What a database's placement means for a command: its order in the pipeline, or its refusal.

use bytes::Bytes;
use kvorum_redis::pipeline::Access;
use kvorum_redis::{Attribute, Command, Error, Reply};
use kvorum_redis_leader::Database;
use kvorum_ring::Placement;

use super::Dispatcher;
use super::lane::Lane;
use crate::by_key;
use crate::keyless::config;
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
        if let Placement::Range(_) = placement {
            // The job decides how many of its commands go into each call.
            return Access::Sequence(key_of(Bytes::new()));
        }
        if placement != Placement::Tag {
            return Access::Barrier(key_of(Bytes::new()));
        }
        let mut slots = command.keys(args).filter_map(|key| placement.token_of(key));
        let Some(slot) = slots.next().filter(|first| slots.all(|slot| slot == *first)) else {
            return Access::Alone;
        };
        let key = key_of(Bytes::copy_from_slice(&slot.0.to_be_bytes()));
        if self.is_ordered() || command.has(Attribute::Script) {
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

/// Why a setting is not supported.
pub(super) fn setting_refusal(
    command: &Command,
    args: &[Bytes],
    placement: Placement,
) -> Option<Error> {
    let lacking = match command.name() {
        "client|tracking" if args[2].eq_ignore_ascii_case(b"on") => "invalidations",
        "config|set" => match config::Change::parse(command, args) {
            Err(error) if error.unsupported_command().is_some() => return Some(error),
            Ok(change) if change.has_notifications() => "notifications",
            Ok(change) if change.cache.is_active() => "eviction",
            _ => return None,
        },
        _ => return None,
    };
    if has_journals(placement) {
        return None;
    }
    Some(command.refusal(&format!("a database with placement `key` has no {lacking}")))
}

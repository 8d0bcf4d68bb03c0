//! What a database's placement means for a command: its order in the pipeline, or its refusal.

use bytes::Bytes;
use kvorum_redis::pipeline::Access;
use kvorum_redis::{Command, Error, Reason, Reply};
use kvorum_ring::Placement;

use super::Dispatcher;
use crate::api::data;
use crate::api::database::{DATABASES, Database};

impl Dispatcher {
    /// A pipeline treats a group like a key, in a database whose number is [`DATABASES`] higher.
    pub(super) fn group_access(
        &self,
        command: &Command,
        args: &[Bytes],
        placement: Placement,
    ) -> Access {
        let database = self.database + DATABASES;
        if command.blocking(args).is_some() {
            return Access::Alone;
        }
        if placement != Placement::Tag {
            return Access::Barrier((database, Bytes::new()));
        }
        let mut slots = command.keys(args).filter_map(|key| placement.token_of(key));
        let Some(slot) = slots.next().filter(|first| slots.all(|slot| slot == *first)) else {
            return Access::Alone;
        };
        let key = (database, Bytes::copy_from_slice(&slot.0.to_be_bytes()));
        if self.server.settings.is_ordered || command.name().starts_with("eval") {
            Access::Barrier(key)
        } else {
            Access::of(command, args, key)
        }
    }

    /// Adds to an error how the database gets the journal that it lacks.
    pub(in crate::frontend::redis) fn with_remedy(&self, reply: Reply) -> Reply {
        let Reply::Error(error) = &reply else { return reply };
        let needs_journal = match error.unsupported_command() {
            Some(command) if command.name() == "config|set" => {
                *error == command.refusal(NO_NOTIFICATIONS)
            }
            Some(command) => command.unsupported().is_none(),
            None => matches!(
                error.reason(),
                Some(Reason::MultiKeyScript | Reason::MultiKeyWatch | Reason::MultiKeyTransaction)
            ),
        };
        let database = self.next_database();
        if !needs_journal || self.server.store.placement(database) != Placement::Key {
            return reply;
        }
        let name = database.keyspace();
        let mut text =
            format!("{error}. To allow it, run `kvctl keyspace convert {name} --placement single`");
        if data::with_view(|view| view.catalog.by_name(name).is_none()) {
            text += &format!(
                " or, while it does not exist, `kvctl keyspace create {name} --mode strong \
                 --placement single --max-pair 1MiB`"
            );
        }
        error.reworded(text).into()
    }

    /// The database of the next command, after the `SELECT`s that a transaction has queued.
    pub(super) fn next_database(&self) -> Database {
        Database::new(self.queueing.as_ref().map_or(self.database, |queued| queued.database))
    }
}

const NO_NOTIFICATIONS: &str = "a database with placement `key` has no notifications";

/// Why a `CONFIG SET` is not supported.
pub(super) fn setting_refusal(
    command: &Command,
    args: &[Bytes],
    placement: Placement,
) -> Option<Error> {
    match args {
        _ if command.name() != "config|set" => None,
        [_, _, name, classes] if name.eq_ignore_ascii_case(b"notify-keyspace-events") => {
            (placement == Placement::Key && !classes.is_empty())
                .then(|| command.refusal(NO_NOTIFICATIONS))
        }
        _ => Some(command.refusal(
            "only notify-keyspace-events applies; configure the node or the keyspace instead",
        )),
    }
}

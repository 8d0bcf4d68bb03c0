//! A data command whose keys are known, and that is ready to run.

use bytes::Bytes;
use kvorum_redis::pipeline::Access;
use kvorum_redis::{Command, Error, Gather, Reply, Route, Split, Step, number};

use super::db::Db;
use super::fault::Fault;
use super::{Args, DATABASES, scripts, several};
use crate::api::Right;
use crate::api::database::Database;

pub(super) type Key = (Database, Bytes);

pub(super) enum Task {
    /// It touches no key, and has run.
    Done(Reply),
    /// It runs on the leader of a journal.
    InGroup(Database, super::group::Step),
    OnKey(Key, Step),
    Split(Database, Split),
    Gather {
        database: Database,
        gather: Gather,
        /// The keys that it may write.
        written: Vec<Bytes>,
        /// Whether it is a `SUNIONSTORE` into one of its sources.
        extends_set: bool,
    },
    /// `COPY` with a database.
    Copy {
        from: Key,
        to: Key,
        replaces: bool,
    },
    /// A command on a whole database, on its scripts, or `WATCH`.
    Other(Database, &'static Command, Args),
}

impl Task {
    /// Finds a command's keys, without changing any.
    pub(super) async fn of(
        db: Db<'_>,
        command: &'static Command,
        args: Args,
    ) -> Result<Self, Fault> {
        Ok(match command.route(&args) {
            Route::Key(key) => Self::OnKey((db.database, key), Step::Command(command, args)),
            Route::Split(split) => {
                several::check_sizes(db, command, &args)?;
                Self::Split(db.database, split)
            }
            Route::Gather(gather) => {
                db.authorize(several::right(command))?;
                let written = match command.name() {
                    _ if !command.is_write() => 0..0,
                    "rename" | "renamenx" => 1..3,
                    "copy" | "bitop" => 2..3,
                    _ => 1..2,
                };
                Self::Gather {
                    database: db.database,
                    gather,
                    written: args[written].to_vec(),
                    extends_set: command.name() == "sunionstore" && args[2..].contains(&args[1]),
                }
            }
            Route::Reply(reply) => Self::Done(reply),
            Route::Refused(error) => return Err(error.into()),
            _ if scripts::is_eval(command) => scripts::prepare(db, command, args).await?,
            _ if command.name() == "copy" => match Self::copy(db.database, &args) {
                Ok((target, copy)) => db.with(target).authorize(Right::Write).map(|()| copy)?,
                Err(error) => Self::Done(error.into()),
            },
            _ => Self::Other(db.database, command, args),
        })
    }

    /// Its keys, each with whether it may remove or overwrite data there.
    pub(super) fn keys(&self) -> Vec<(Key, bool)> {
        match self {
            Self::Done(_) | Self::Other(..) => Vec::new(),
            Self::InGroup(database, step) => step
                .command
                .keys(&step.args)
                .map(|key| ((*database, key.clone()), step.command.is_write()))
                .collect(),
            Self::OnKey(key, step) => vec![(key.clone(), may_discard(step))],
            Self::Split(database, split) => (split.parts().iter())
                .map(|(key, step)| ((*database, key.clone()), may_discard(step)))
                .collect(),
            Self::Gather { database, gather, written, .. } => (gather.keys().iter())
                .map(|key| ((*database, key.clone()), written.contains(key)))
                .collect(),
            Self::Copy { from, to, .. } => vec![(from.clone(), false), (to.clone(), true)],
        }
    }

    /// Whether its purpose may be to take data out of a key.
    pub(super) fn reads_keys(&self) -> bool {
        match self {
            Self::Done(_) | Self::Other(..) => false,
            Self::InGroup(_, step) => step.command.is_read() || scripts::is_eval(step.command),
            Self::OnKey(_, step) => step.is_read_only() || matches!(step, Step::Script(_)),
            Self::Split(_, split) => split.parts().iter().any(|(_, step)| step.is_read_only()),
            Self::Gather { .. } | Self::Copy { .. } => true,
        }
    }

    /// Whether it consists of steps on single keys.
    pub(super) fn is_per_key(&self) -> bool {
        matches!(self, Self::Done(_) | Self::OnKey(..) | Self::Split(..))
    }

    /// Parses `COPY`, and also returns the destination's database.
    fn copy(database: Database, args: &[Bytes]) -> Result<(Database, Self), Error> {
        let from = (database, args[1].clone());
        let mut to = (database, args[2].clone());
        let mut replaces = false;
        let mut options = args[3..].iter();
        while let Some(option) = options.next() {
            if option.eq_ignore_ascii_case(b"replace") {
                replaces = true;
            } else if option.eq_ignore_ascii_case(b"db") {
                to.0 = Database::new(parse_database(options.next().ok_or(Error::SYNTAX)?)?);
            } else {
                return Err(Error::SYNTAX);
            }
        }
        if from == to {
            return Err(Error::fixed("ERR source and destination objects are the same"));
        }
        Ok((to.0, Self::Copy { from, to, replaces }))
    }
}

/// Whether a step may remove or overwrite what another client has written.
fn may_discard(step: &Step) -> bool {
    let Step::Command(command, args) = step else { return true };
    let name = command.name();
    let only_adds = name.contains("incr")
        || name.starts_with("decr")
        || matches!(name, "append" | "sadd" | "lpush" | "rpush" | "setnx" | "hsetnx")
        || matches!(Access::of(command, args, Default::default()), Access::Expiry(_));
    command.is_write() && !only_adds
}

/// Parses the number of a database.
pub(crate) fn parse_database(index: &[u8]) -> Result<u8, Error> {
    let index = i32::try_from(number::parse_integer(index)?).map_err(|_| {
        Error::fixed("ERR value is out of range, value must between -2147483648 and 2147483647")
    })?;
    let database = u8::try_from(index).ok().filter(|database| *database < DATABASES);
    database.ok_or(Error::fixed("ERR DB index is out of range"))
}

//! A data command whose keys are known, and that is ready to run.

use bytes::Bytes;
use kvorum_frontend::Right;
use kvorum_redis::pipeline::Access;
use kvorum_redis::{Attribute, Command, Error, Gather, Reply, Route, Script, Slot, Split, Step};
use kvorum_redis_leader::tier::{Ending, Tier};
use kvorum_redis_leader::{Database, Prepared, keys_and_arguments};

use crate::db::escalation::escalate;
use crate::db::{Db, parse_database, right_for, sizes};
use crate::fault::Fault;
use crate::keyless::scripts;
use crate::shared::Key;

const SAME_OBJECTS: Error = Error::fixed("ERR source and destination objects are the same");

pub(crate) enum Task {
    /// It touches no key, and has run.
    Done(Reply),
    /// It runs on the leader of a journal.
    InGroup(Database, Prepared),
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
    Move {
        from: Key,
        to: Key,
    },
    /// A command on a whole database, on its scripts, or `WATCH`.
    Other(Database, &'static Command, Vec<Bytes>),
}

impl Task {
    /// Finds a command's keys, without changing any.
    pub(crate) async fn of(
        db: Db<'_>,
        command: &'static Command,
        args: Vec<Bytes>,
    ) -> Result<Self, Fault> {
        Ok(match command.route(&args) {
            Route::Key(key) => Self::OnKey((db.database, key), Step::Command(command, args)),
            Route::Split(split) => {
                sizes::check_sizes(db, command, &args).await?;
                Self::Split(db.database, split)
            }
            Route::Gather(gather) => {
                db.authorize(right_for(command))?;
                let written = if !command.is_write() {
                    Vec::new()
                } else if command.has(Attribute::Renames) {
                    args[1..3].to_vec()
                } else if command.has(Attribute::WritesSecondArgument) {
                    vec![args[2].clone()]
                } else if command.has(Attribute::WritesLastKey) {
                    Vec::from_iter(command.keys(&args).last().cloned())
                } else {
                    vec![args[1].clone()]
                };
                Self::Gather {
                    database: db.database,
                    gather,
                    written,
                    extends_set: command.name() == "sunionstore" && args[2..].contains(&args[1]),
                }
            }
            Route::Reply(reply) => Self::Done(reply),
            Route::Refused(error) => return Err(error.into()),
            _ if command.has(Attribute::Script) => of_script(db, command, args).await?,
            _ if command.name() == "copy" => match Self::copy(db.database, &args) {
                Ok((target, copy)) => db.with(target).authorize(Right::Write).map(|()| copy)?,
                Err(error) => Self::Done(error.into()),
            },
            _ if command.name() == "move" => match parse_database(&args[2]).map(Database::new) {
                Ok(target) if target == db.database => Self::Done(SAME_OBJECTS.into()),
                Ok(target) => {
                    db.authorize(Right::Write)?;
                    db.with(target).authorize(Right::Write)?;
                    Self::Move {
                        from: (db.database, args[1].clone()),
                        to: (target, args[1].clone()),
                    }
                }
                Err(error) => Self::Done(error.into()),
            },
            _ => Self::Other(db.database, command, args),
        })
    }

    /// Its keys, each with whether it may remove or overwrite data there.
    pub(crate) fn keys(&self) -> Vec<(Key, bool)> {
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
            Self::Move { from, to } => vec![(from.clone(), true), (to.clone(), true)],
        }
    }

    /// Whether its purpose may be to take data out of a key.
    pub(crate) fn reads_keys(&self) -> bool {
        match self {
            Self::Done(_) | Self::Other(..) => false,
            Self::InGroup(_, step) => step.command.is_read() || step.command.has(Attribute::Script),
            Self::OnKey(_, step) => step.is_read_only() || matches!(step, Step::Script(_)),
            Self::Split(_, split) => split.parts().iter().any(|(_, step)| step.is_read_only()),
            Self::Gather { .. } | Self::Copy { .. } | Self::Move { .. } => true,
        }
    }

    /// Whether it consists of steps on single keys.
    pub(crate) fn is_per_key(&self) -> bool {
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
            return Err(SAME_OBJECTS);
        }
        Ok((to.0, Self::Copy { from, to, replaces }))
    }
}

/// Whether a step may remove or overwrite what another client has written.
fn may_discard(step: &Step) -> bool {
    let Step::Command(command, args) = step else { return true };
    let only_adds = command.has(Attribute::OnlyAdds)
        || matches!(Access::of(command, args, Default::default()), Access::Expiry(_));
    command.is_write() && !only_adds
}

/// Finds the one key that a script can have in a database without journals.
async fn of_script(db: Db<'_>, command: &Command, args: Vec<Bytes>) -> Result<Task, Fault> {
    let source = scripts::resolve(db, command, &args).await?.source;
    let (keys, rest) = keys_and_arguments(&args)?;
    let only_key = keys.first().filter(|first| keys.iter().all(|key| key == *first)).cloned();
    let script = Script::new(source, keys.to_vec(), rest.to_vec(), !command.is_write());
    let ending = match only_key {
        Some(key) => Ending::NeedsKey(key),
        None => Box::pin(run_without_key(db, &script)).await?,
    };
    Ok(match ending {
        Ending::Reply(reply) => Task::Done(reply),
        Ending::NeedsKey(key) => Task::OnKey((db.database, key), Step::Script(script)),
    })
}

/// Runs a script until it ends or touches a key.
async fn run_without_key(db: Db<'_>, script: &Script) -> Result<Ending, Fault> {
    db.admit(Right::Write)?;
    let context = db.context(&[]);
    let script = std::sync::Arc::new(script.clone());
    let run =
        move |tier: &mut Tier| Ok(tier.run_script(&script, None, &mut Slot::new(None, context))?);
    // Perhaps nothing else here waits, and a transaction of such scripts would keep the thread.
    tokio::task::yield_now().await;
    Ok(escalate(db, run).await?.0)
}

//! Tells the node about the keys of a job: a sample of them for the statistics of hot keys, and
//! those of its writes if they are audited. The job takes its commands with it, so both are noted
//! when it starts, and reported when it ends.

use bytes::Bytes;
use kvorum_frontend::{KeyDraw, KeySample, KeyWrite, Outcome, Session};
use kvorum_redis::pipeline::reply_bytes;
use kvorum_redis::{Attribute, Command, Reply};
use kvorum_redis_leader::{Database, Resolved};

use crate::db::{JobResult, parse_database};
use crate::jobs::Job;
use crate::usage::counting::outcome;

/// Most jobs leave both lists empty, and so allocate nothing.
#[derive(Default)]
pub(super) struct JobKeys {
    sampled: Vec<Sampled>,
    audited: Vec<Audited>,
    /// The size of the pieces of a reply that have left before the job's end.
    pub(super) streamed_bytes: usize,
}

struct Sampled {
    /// The position of the command in its job.
    index: usize,
    command: &'static Command,
    database: Database,
    key: Bytes,
    /// The position of the key among the command's keys, and their number.
    position: usize,
    keys: usize,
    request_bytes: usize,
}

struct Audited {
    index: usize,
    command: &'static Command,
    database: Database,
    key: Option<Bytes>,
}

impl JobKeys {
    pub(super) fn of(job: &Job, draw: &KeyDraw, session: &dyn Session) -> Self {
        let mut keys = Self::default();
        // Consecutive commands mostly have the same database, so the last answer is kept.
        let mut known = None;
        let mut is_audited = |database: Database| match known {
            Some((last, is_audited)) if last == database => is_audited,
            _ => known.insert((database, session.audits_writes(database.keyspace()))).1,
        };
        let mut note = |index: usize, db: u8, command: &Resolved| {
            keys.sample(index, Database::new(db), command, draw);
            if command.command.is_write() {
                keys.audit(index, Database::new(db), command, &mut is_audited);
            }
        };
        match job {
            Job::Key { db, commands, .. }
            | Job::Group { db, commands }
            | Job::Reads { db, commands, .. } => {
                for (index, command) in commands.iter().enumerate() {
                    note(index, *db, command);
                }
            }
            Job::Command { db, command } => note(0, *db, command),
            Job::Exec { commands, .. } => {
                for (index, (db, command)) in commands.iter().enumerate() {
                    note(index, *db, command);
                }
            }
            Job::Publish { .. } => {}
        }
        keys
    }

    /// Commands without a reply have not run. They come again in a later job.
    pub(super) fn finish(&self, session: &dyn Session, result: &JobResult) {
        let reply_to = |index: usize| match result {
            JobResult::Aborted(reply) => Some(reply),
            _ => result.replies().get(index),
        };
        for sampled in &self.sampled {
            let Some(reply) = reply_to(sampled.index) else { continue };
            // A client without rights must not put keys of its choice on an operator's screen.
            if outcome(reply, Outcome::TimedOut) == Outcome::Rejected {
                continue;
            }
            session.sample_key(KeySample {
                keyspace: sampled.database.keyspace(),
                key: &sampled.key,
                is_write: sampled.command.is_write(),
                bytes: sampled.bytes(reply) + self.streamed_bytes / sampled.keys,
            });
        }
        for audited in &self.audited {
            let Some(reply) = reply_to(audited.index) else { continue };
            let has_run = !matches!(result, JobResult::Aborted(_));
            let outcome = match outcome(reply, Outcome::Rejected) {
                Outcome::Ok if !has_run => Outcome::Rejected,
                // A script that fails keeps the writes that it has made until then.
                Outcome::Invalid if has_run && audited.command.has(Attribute::Script) => {
                    Outcome::Indeterminate
                }
                outcome => outcome,
            };
            audited.report(session, outcome);
        }
    }

    /// The connection has ended, but the job's requests may still take effect.
    pub(super) fn abandon(&self, session: &dyn Session) {
        for audited in &self.audited {
            audited.report(session, Outcome::Indeterminate);
        }
    }

    fn sample(&mut self, index: usize, database: Database, resolved: &Resolved, draw: &KeyDraw) {
        let Resolved { command, args } = resolved;
        // The number of keys, and the size of all other arguments.
        let mut sizes = None;
        for (position, key) in command.keys(args).enumerate() {
            if !draw.draws() {
                continue;
            }
            let (keys, other_bytes) = *sizes.get_or_insert_with(|| {
                let key_bytes: usize = command.keys(args).map(Bytes::len).sum();
                let bytes: usize = args[1..].iter().map(Bytes::len).sum();
                (command.keys(args).count(), bytes.saturating_sub(key_bytes))
            });
            let has_pairs = command.has(Attribute::Stores) && args.len() == 1 + 2 * keys;
            let share = if has_pairs { args[2 + 2 * position].len() } else { other_bytes / keys };
            self.sampled.push(Sampled {
                index,
                command,
                database,
                // A slice would keep all the input that arrived with it.
                key: Bytes::copy_from_slice(key),
                position,
                keys,
                request_bytes: key.len() + share,
            });
        }
    }

    fn audit(
        &mut self,
        index: usize,
        database: Database,
        resolved: &Resolved,
        is_audited: &mut impl FnMut(Database) -> bool,
    ) {
        let Resolved { command, args } = resolved;
        let mut push = |database, key: Option<&Bytes>| {
            let key = key.map(|key| Bytes::copy_from_slice(key));
            self.audited.push(Audited { index, command, database, key });
        };
        if is_audited(database) {
            for key in command.keys(args) {
                push(database, Some(key));
            }
            if command.keys(args).next().is_none() {
                push(database, None);
            }
        }
        if let Some((destination, key)) = destination(resolved)
            && destination != database
            && is_audited(destination)
        {
            push(destination, Some(key));
        }
    }
}

impl Sampled {
    /// The key's part of the request and the reply. Keys without a part of their own share evenly.
    fn bytes(&self, reply: &Reply) -> usize {
        let share = match reply {
            Reply::Array(values) if self.command.has(Attribute::ReturnsEachKey) => {
                values.get(self.position).map_or(0, reply_bytes)
            }
            _ => reply_bytes(reply) / self.keys,
        };
        // `reply_bytes` counts memory, which includes the reply itself.
        self.request_bytes + share.saturating_sub(size_of::<Reply>())
    }
}

impl Audited {
    fn report(&self, session: &dyn Session, outcome: Outcome) {
        session.audit_write(KeyWrite {
            keyspace: self.database.keyspace(),
            command: self.command.name(),
            key: self.key.as_deref(),
            outcome,
        });
    }
}

/// The database and the key that a `MOVE`, or a `COPY` with the option `DB`, writes to.
fn destination(Resolved { command, args }: &Resolved) -> Option<(Database, &Bytes)> {
    let (number, key) = match command.name() {
        "move" => (&args[2], &args[1]),
        "copy" => {
            let option = args[3..].windows(2).rfind(|pair| pair[0].eq_ignore_ascii_case(b"db"))?;
            (&option[1], &args[2])
        }
        _ => return None,
    };
    Some((Database::new(parse_database(number).ok()?), key))
}

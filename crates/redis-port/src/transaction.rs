//! `EXEC`. In one group, a transaction is one call to the leader. Without journals, its commands on
//! one key are one program, and so atomic.
//!
//! Any other transaction is refused, unless the node allows those that are not atomic. A command
//! that reads several keys together, or a whole database, then divides it into stages. If a stage
//! may discard what an earlier one has touched, the commands run in [`across`] instead.

mod flush;

use std::collections::BTreeSet;

use bytes::Bytes;
use futures_util::{StreamExt, stream};
use kvorum_frontend::lock;
use kvorum_frontend::memory::{Cost, Reservation};
use kvorum_redis::pipeline::reply_bytes;
use kvorum_redis::{Attribute, Command, Error, Reason, Reply};
use kvorum_redis_leader::tier::{weight, within_limits};
use kvorum_redis_leader::{Database, Resolved};

use crate::across::{Stopped, Versions};
use crate::by_group::transaction::{GroupStage, not_one_group};
use crate::by_key::stage::{Batch, Stage};
use crate::by_key::{ONE_WATCHED_KEY, program};
use crate::db::sizes::CONCURRENT_KEYS;
use crate::db::{Db, JobResult, right_for, sizes};
use crate::fault::Fault;
use crate::keyless::keyspace;
use crate::settings::is_one_group;
use crate::shared::client::{ClientState, Flaw, KeyWatch};
use crate::task::Task;
use crate::usage::Incompatibility;
use crate::{across, by_group, route};

const FAILED_WATCH: &str = "the WATCH before it has failed; repeat the WATCH, or send UNWATCH";
const OTHER_THAN_WATCHED: &str = "after WATCH, a transaction can touch only the watched key, \
    because transactions are atomic for each key only; keep the values in one key, such as a hash";
/// For placement `key`. [`crate::by_key::with_remedy`] appends the command for a conversion.
const SEVERAL_KEYS: &str = "it cannot be atomic, because it is not confined to one key \
    (--redis-single-key-transactions false accepts partial transactions)";
const SEVERAL_SLOTS: &str = "it cannot be atomic, because it is not confined to one slot of one \
    database; run `kvctl keyspace convert DB --placement single`, or accept partial transactions \
    with --redis-single-key-transactions false";
const SEVERAL_STAGES: &str = "it cannot be atomic, because it uses more than one database, or \
    changes a setting; use one transaction for each, or accept partial transactions with \
    --redis-single-key-transactions false";
const FLUSH_AFTER_READ: &str = "it is not atomic across keys, so its flush could delete writes \
    that its reads have missed; delete the keys with DEL, or flush outside the transaction";

/// A part of a transaction that starts when the one before it has ended.
enum Part {
    Group(GroupStage),
    Stage(Stage),
    Linked(Vec<Task>),
    Alone(Database, &'static Command, Vec<Bytes>),
}

/// The progress of a transaction.
struct Run<'a> {
    db: Db<'a>,
    replies: Vec<Reply>,
    memory: Reservation,
    /// `None` if no part relies on what an earlier one has read.
    versions: Option<Versions>,
    /// The first failure, after which nothing else starts.
    fault: Option<Fault>,
    may_be_applied: bool,
    is_watch_broken: bool,
}

pub(crate) async fn exec(
    client: &ClientState,
    watch: Option<KeyWatch>,
    commands: Vec<(u8, Resolved)>,
) -> JobResult {
    let watched = lock(&client.group_watch).take();
    let has_journals = |database| Db::new(client, 0).with(database).has_journals();
    let was_converted = watch.as_ref().is_some_and(|watch| has_journals(watch.database))
        || watched.as_ref().is_some_and(|watched| !has_journals(watched.database));
    if was_converted {
        return JobResult::Aborted(Reply::NullArray);
    }
    let flushed = flush::atomic_in(client, &commands, watched.is_some());
    let flushes_others = flushed.is_some() && flush::includes_others(&commands);
    let is_in_one_group = |(number, _): &(u8, Resolved)| {
        is_one_group(client.shared.placement(Database::new(*number)))
    };
    let why_not_atomic = if commands.iter().all(is_in_one_group) {
        SEVERAL_STAGES
    } else if commands.iter().all(|(number, _)| has_journals(Database::new(*number))) {
        SEVERAL_SLOTS
    } else {
        SEVERAL_KEYS
    };
    if flushes_others && let Err(fault) = keyspace::authorize_flush_all(Db::new(client, 0)) {
        return abort(fault);
    }
    let planned = plan(client, commands, flushed).await.and_then(|(tasks, memory)| {
        let is_linked = discards_across_stages(&tasks)?;
        let first = watched.map(GroupStage::watching).transpose()?;
        let is_watched = first.is_some();
        let parts = divide(first, tasks, is_linked);
        if is_watched && (watch.is_some() || !is_atomic(&parts)) {
            return Err(not_one_group());
        }
        let parts = add_watch(watch, parts)?;
        if !is_atomic(&parts) && client.shared.settings.has_single_key_transactions {
            return Err(Fault::limit(Reason::MultiKeyTransaction, why_not_atomic));
        }
        Ok((parts, is_linked, memory))
    });
    let (parts, is_linked, memory) = match planned {
        Ok(planned) => planned,
        Err(fault) => return abort(fault),
    };
    let db = Db::new(client, 0);
    let is_atomic = is_atomic(&parts);
    let is_in_group = matches!(parts.last(), Some(Part::Group(_)));
    if !is_atomic {
        client.counters().count_incompatibility(&Incompatibility::NON_ATOMIC_TRANSACTION);
    }
    let mut run = Run {
        db: if is_atomic { db } else { db.patient() },
        replies: Vec::new(),
        memory,
        versions: is_linked.then(Versions::new),
        fault: None,
        may_be_applied: false,
        is_watch_broken: false,
    };
    for part in parts {
        match part {
            Part::Stage(stage) => run.stage(stage).await,
            Part::Group(stage) => Box::pin(run.group(stage)).await,
            Part::Linked(tasks) => Box::pin(run.linked(tasks)).await,
            Part::Alone(database, command, args) => {
                Box::pin(run.alone(database, command, &args)).await;
            }
        }
    }
    // The other databases come last, because a transaction that is discarded must flush none.
    if let Some(flushed) = flushed
        && flushes_others
        && run.fault.is_none()
        && !run.is_watch_broken
        && let Err(fault) = Box::pin(keyspace::flush_others(db.with(flushed))).await
    {
        let why = format!("it has run, but other databases are not flushed: {}", fault.why());
        run.fault = Some(Fault::Indeterminate(why, fault.reason()));
    }
    match run.fault {
        _ if run.is_watch_broken => JobResult::Aborted(Reply::NullArray),
        Some(fault @ Fault::Indeterminate(..)) if is_atomic => JobResult::Aborted(fault.into()),
        Some(fault) if is_atomic && is_in_group => abort(fault),
        Some(fault) if !run.may_be_applied => JobResult::Aborted(fault.into()),
        _ => JobResult::Replies(run.replies),
    }
}

fn abort(fault: Fault) -> JobResult {
    let Fault::Refused(error) = &fault else { return JobResult::Aborted(fault.into()) };
    if error.code() == "CROSSSLOT" {
        return JobResult::Aborted(fault.into());
    }
    JobResult::Aborted(
        error
            .reworded(format!("EXECABORT Transaction discarded because of: {}", fault.why()))
            .into(),
    )
}

/// Authorises all commands and finds their keys, without changing any. `flushed` is the database
/// whose leader runs the flushes.
async fn plan(
    client: &ClientState,
    commands: Vec<(u8, Resolved)>,
    flushed: Option<Database>,
) -> Result<(Vec<Task>, Reservation), Fault> {
    let mut keys = 0;
    for (number, Resolved { command, args }) in &commands {
        Db::new(client, *number).authorize(right_for(command))?;
        keys += command.keys(args).count().max(1);
    }
    let mut memory = sizes::reserve(Db::new(client, 0), keys).await?;
    let mut tasks = Vec::with_capacity(commands.len());
    for (number, mut resolved) in commands {
        let db = Db::new(client, number).patient();
        let command = resolved.command;
        // A later command of the transaction may need the script, and neither should divide it.
        let runs_first = command.has(Attribute::RunsFirst);
        let task = if command.has(Attribute::Flushes) && flushed == Some(db.database) {
            Box::pin(flush::prepare(db, &resolved.args[1..])).await
        } else if route::runs_in_group(
            command,
            &resolved.args,
            db.database,
            client.shared.placement(db.database),
            true,
        ) {
            by_group::prepare(db, &mut resolved).await.map(|step| Task::InGroup(db.database, step))
        } else {
            Task::of(db, command, resolved.args).await
        };
        let task = match task {
            Ok(Task::Other(.., args)) if runs_first => {
                Box::pin(route::run_other(db, command, &args)).await.map(Task::Done)
            }
            task => task,
        };
        let task = match task {
            Err(Fault::Refused(error)) if runs_first || command.has(Attribute::Script) => {
                Task::Done(error.into())
            }
            task => task.map_err(Fault::in_preparation)?,
        };
        if let Task::Done(reply) = &task {
            within_limits(std::slice::from_ref(reply))?;
            memory.grow(reply_bytes(reply), "return less from one transaction")?;
            db.acquire(Cost::Known(0)).await?;
        }
        tasks.push(task);
    }
    Ok((tasks, memory))
}

/// Whether a command may remove or overwrite data in a key that an earlier stage has touched.
/// Another client could write to the key in between.
fn discards_across_stages(tasks: &[Task]) -> Result<bool, Fault> {
    if tasks.iter().all(|task| task.is_per_key() || matches!(task, Task::InGroup(..))) {
        return Ok(false);
    }
    let mut read = BTreeSet::new();
    for task in tasks {
        if task.reads_keys() {
            read.extend(task.keys().into_iter().map(|((database, _), _)| database));
        } else if let Task::Other(flushed, command, _) = task
            && read.iter().any(|database| flushes(command, *flushed, *database))
        {
            return Err(Fault::limit(Reason::MultiKeyInterrupted, FLUSH_AFTER_READ));
        }
    }
    let mut touched = BTreeSet::new();
    Ok(tasks.chunk_by(|left, right| left.is_per_key() && right.is_per_key()).any(|stage| {
        let keys: Vec<_> = stage.iter().flat_map(Task::keys).collect();
        let discards = keys.iter().any(|(key, discards)| *discards && touched.contains(key));
        touched.extend(keys.into_iter().map(|(key, _)| key));
        discards
    }))
}

/// Whether a command on the database `selected` empties `database`.
fn flushes(command: &Command, selected: Database, database: Database) -> bool {
    command.name() == "flushall" || command.name() == "flushdb" && selected == database
}

fn divide(watched: Option<GroupStage>, tasks: Vec<Task>, is_linked: bool) -> Vec<Part> {
    let mut parts = vec![Part::Stage(Stage::default())];
    parts.extend(watched.map(Part::Group));
    for task in tasks {
        match (task, parts.last_mut()) {
            (Task::Other(database, command, args), _) => {
                parts.push(Part::Alone(database, command, args));
            }
            (Task::Done(reply), Some(Part::Group(stage))) => stage.push_reply(reply),
            (Task::InGroup(database, step), Some(Part::Group(stage)))
                if stage.database == database =>
            {
                stage.push(step);
            }
            (Task::InGroup(database, step), _) => {
                let mut stage = GroupStage::new(database);
                stage.push(step);
                parts.push(Part::Group(stage));
            }
            (task, Some(Part::Linked(tasks))) if is_linked => tasks.push(task),
            (task, _) if is_linked || !task.is_per_key() => parts.push(Part::Linked(vec![task])),
            (task, Some(Part::Stage(stage))) => stage.push(task),
            (task, _) => {
                let mut stage = Stage::default();
                stage.push(task);
                parts.push(Part::Stage(stage));
            }
        }
    }
    parts
}

/// Adds the condition of a `WATCH` without journals, or refuses a transaction that cannot have one.
fn add_watch(watch: Option<KeyWatch>, mut parts: Vec<Part>) -> Result<Vec<Part>, Fault> {
    let is_watched = watch.is_some();
    if let Some(KeyWatch { database, key, version, flaw }) = watch {
        match flaw {
            Some(Flaw::Failed) => return Err(Fault::refused(FAILED_WATCH)),
            Some(Flaw::SecondKey) => {
                return Err(Fault::limit(Reason::MultiKeyWatch, ONE_WATCHED_KEY));
            }
            None => {}
        }
        if let Some(Part::Stage(stage)) = parts.first_mut() {
            stage.require(database, key, version);
        }
    }
    if is_watched && !is_atomic(&parts) {
        return Err(Fault::limit(Reason::MultiKeyWatch, OTHER_THAN_WATCHED));
    }
    Ok(parts)
}

/// Whether a transaction touches at most one key or one group, or is one command without keys.
fn is_atomic(parts: &[Part]) -> bool {
    match parts {
        [Part::Stage(stage)] => stage.batches().len() <= 1,
        [Part::Stage(stage), Part::Group(_)] => stage.batches().is_empty(),
        [Part::Stage(stage), Part::Alone(_, command, _)] => {
            stage.batches().is_empty() && !command.has(Attribute::ListsKeys)
        }
        _ => false,
    }
}

impl Run<'_> {
    async fn stage(&mut self, stage: Stage) {
        let db = self.db;
        let batches = stage.batches();
        let mut results = vec![None; batches.len()];
        for wave in stage.waves(db.shared().settings.is_ordered) {
            if self.fault.is_some() {
                break;
            }
            let run = |index: usize| async move {
                let Batch { database, key, program, .. } = &batches[index];
                (index, program::run(db.with(*database), key, program).await)
            };
            let mut running = stream::iter(wave).map(run).buffer_unordered(CONCURRENT_KEYS);
            while let Some((index, result)) = running.next().await {
                results[index] = Some(match result {
                    Ok(replies) => {
                        self.is_watch_broken |= replies.is_none();
                        self.may_be_applied |= !batches[index].program.is_read_only();
                        let replies = replies.unwrap_or_default();
                        self.memory.add(weight(&replies));
                        if let Err(error) = within_limits(&replies) {
                            self.fail(error.into());
                        }
                        Ok(replies)
                    }
                    Err(fault) => Err(self.fail(fault)),
                });
            }
        }
        let results =
            results.into_iter().map(|result| result.unwrap_or_else(|| Err(self.skipped())));
        let replies = stage.into_replies(results.collect());
        self.replies.extend(replies);
    }

    async fn group(&mut self, stage: GroupStage) {
        let end = self.replies.len() + stage.len();
        if self.fault.is_some() {
            return self.replies.resize(end, self.skipped().into());
        }
        match stage.run(self.db).await {
            Ok(Some(replies)) => {
                self.may_be_applied = true;
                self.memory.add(weight(&replies));
                self.replies.extend(replies);
            }
            Ok(None) => self.is_watch_broken = true,
            Err(fault) => {
                let error = self.fail(fault);
                self.replies.resize(end, error.into());
            }
        }
    }

    async fn linked(&mut self, tasks: Vec<Task>) {
        let end = self.replies.len() + tasks.len();
        let mut error = self.skipped();
        if self.fault.is_none() {
            let mut unrelated = Versions::new();
            let versions = self.versions.as_mut().unwrap_or(&mut unrelated);
            let result = across::run(self.db, tasks, versions).await;
            let replies = result.unwrap_or_else(|Stopped { replies, fault }| {
                error = self.fail(fault);
                replies
            });
            self.may_be_applied |= !replies.is_empty();
            self.memory.add(weight(&replies));
            self.replies.extend(replies);
        }
        self.replies.resize(end, error.into());
    }

    async fn alone(&mut self, database: Database, command: &'static Command, args: &[Bytes]) {
        if self.fault.is_some() {
            return self.replies.push(self.skipped().into());
        }
        let reply = match route::run_other(self.db.with(database), command, args).await {
            Ok(reply) => {
                self.may_be_applied |= command.is_write();
                if let Some(versions) = &mut self.versions {
                    versions.retain(|key, _| !flushes(command, database, key.0));
                }
                self.memory.add(reply_bytes(&reply));
                reply
            }
            Err(Fault::Refused(error)) if error.reason().is_none() => error.into(),
            Err(fault) => self.fail(fault).into(),
        };
        self.replies.push(reply);
    }

    /// Notes a failure, and returns the error for the commands that it has hit. That is never
    /// `TRYAGAIN`, for which some clients would repeat the parts that were applied.
    fn fail(&mut self, fault: Fault) -> Error {
        self.may_be_applied |= matches!(fault, Fault::Indeterminate(..));
        self.fault.get_or_insert_with(|| fault.clone());
        match fault {
            Fault::Refused(_) | Fault::Indeterminate(..) => fault.into(),
            _ => not_applied(Some(&fault)),
        }
    }

    fn skipped(&self) -> Error {
        not_applied(self.fault.as_ref())
    }
}

fn not_applied(fault: Option<&Fault>) -> Error {
    let why = fault.map_or("", Fault::why);
    let reason = match fault.and_then(Fault::reason) {
        Some(
            reason @ (Reason::UnsupportedInScript
            | Reason::UnsupportedCommand
            | Reason::MultiKeyScript),
        ) => reason,
        _ => Reason::MultiKeyInterrupted,
    };
    Error::new(format!("ERR the transaction has run only in part, and without this command: {why}"))
        .with_reason(reason)
}

//! Runs a call on its group's leader, unit by unit.
//!
//! A unit starts again whenever it meets a row that is not loaded. One that does so too often, or
//! is too slow for the shard thread, moves to a worker, as the first of its call.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use kvorum_journal::{Miss, Page, Range, Row, Transaction};
use kvorum_node::strong::{self, Procedure, ProcedureInput};
use kvorum_node::{Record, StoredKey};
use kvorum_redis::database::Settings;
use kvorum_redis::{
    Budget, Command, Context, Error, Exhausted, Interruption, Notifications, Outcome, Reply, paged,
};
use prost::Message;

use super::call::{Call, Mode, Output, Stamp, Verdict, Words};
use super::unit::{self, Evaluated, Scope, Source, Stop};
use super::worker::Worker;
use super::{Runtime, Step, declared_keys};
use crate::api::database::Database;
use crate::engine::{Engine, TryGet};
use crate::frontend::redis::channels;
use crate::frontend::redis::store::evaluator::Tier;
use crate::frontend::redis::store::program::weight;
use crate::frontend::redis::store::random;
use crate::frontend::redis::store::script_cache::Storage;
use crate::frontend::redis::store::scripts::{Source as Script, is_eval};
use crate::runtime::mailbox::Mailbox;

/// What a call may use of the shard thread, with all its repeated work: some 10 ms.
const INLINE: Budget = Budget::new(1_000_000).with_memory(4 << 20);
const MAX_MISSES: usize = 16;
/// A value that has shrunk may have far more pages, which are free.
const BYTES_PER_PREFETCH: usize = 512;
/// The steps that count like one byte of a journal's batch.
const STEPS_PER_BYTE: u64 = 8;

/// One for each shard.
#[derive(Clone)]
pub(crate) struct Interpreter {
    pub(crate) engine: Arc<dyn Engine>,
    pub(crate) runtime: Arc<Runtime>,
    pub(crate) mailbox: Arc<Mailbox>,
}

impl std::fmt::Debug for Interpreter {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.write_str("Interpreter")
    }
}

// Its shared state is a cache, queues and subscriptions, which are valid at any point.
impl std::panic::RefUnwindSafe for Interpreter {}

impl strong::Interpreter for Interpreter {
    fn start(&self, input: &Bytes) -> Option<(Box<dyn Procedure>, Vec<Bytes>)> {
        let mut call = Call::decode(input.clone()).ok()?;
        let cache = &self.runtime.sources;
        let sent: BTreeMap<_, _> = call
            .sources
            .drain(..)
            .map(|source| (kvorum_script::sha1_hex(&source), source))
            .collect();
        sent.iter().for_each(|(digest, source)| cache.insert(digest, source, Storage::default()));
        let find = |digest: &Bytes| {
            let name = str::from_utf8(digest).ok()?;
            let source = sent.get(name).cloned().or_else(|| cache.get(name, Storage::default()))?;
            Some(Script { digest: digest.clone(), source })
        };
        let step = |Words { args }| {
            let command = Command::resolve(&args).ok()?;
            Some(Step { command, script: is_eval(command).then(|| find(&args[1])).flatten(), args })
        };
        let steps: Vec<_> = call.commands.drain(..).map(step).collect::<Option<_>>()?;
        let keys = declared_keys(&steps)
            .chain(call.watched.iter().map(|stamp| &stamp.key))
            .cloned()
            .collect();
        Some((Box::new(Run { interpreter: self.clone(), call, steps, progress: None }), keys))
    }

    fn flatten(
        &self,
        root: &Row,
        rows: &mut Transaction<'_>,
        limit_bytes: usize,
    ) -> Result<Option<Bytes>, Miss> {
        let Some((kind, extent)) = unit::kind_of(root).zip(root.extent) else { return Ok(None) };
        let entry = unit::entry_of(kind, root.clone());
        let bytes = paged::flat_bytes(&entry) as usize;
        if bytes > 2 * limit_bytes {
            return Ok(None);
        }
        rows.load_pages(extent.id(), (0..extent.count).take(bytes.div_ceil(BYTES_PER_PREFETCH)))?;
        let mut source = Inline { rows, is_first: true, miss: None };
        // An uploaded root can understate its size.
        let mut room = 16 * limit_bytes;
        let flat = paged::flatten(&entry, &mut |number| {
            let page = source.page(extent.id(), number)??;
            room = room.checked_sub(page.len())?;
            Some(page)
        });
        source.miss.map_or(Ok(flat.ok().filter(|flat| flat.len() <= limit_bytes)), Err)
    }

    fn needs_journal(&self, row: &Row) -> bool {
        unit::kind_of(row) == Some(kvorum_redis::Kind::Stream)
    }

    fn try_load(&self, key: &StoredKey) -> Option<Option<Record>> {
        match self.engine.try_get(key) {
            TryGet::Hit(record) => Some(Some(record)),
            TryGet::Absent => Some(None),
            TryGet::Failed(_) | TryGet::WouldBlock => None,
        }
    }

    fn limit_bytes(&self) -> usize {
        2 * self.runtime.limits.command
    }

    fn expired(&self, keyspace: &str, notifications: u32, key: &[u8]) -> Vec<Bytes> {
        let Some(number) =
            Database::all().find(|database| database.keyspace() == keyspace).map(Database::number)
        else {
            return Vec::new();
        };
        let messages = Notifications::from_bits(notifications).expired(number, key);
        messages.iter().flat_map(|message| channels::encode(number, message)).collect()
    }
}

#[derive(Debug)]
struct Run {
    interpreter: Interpreter,
    call: Call,
    steps: Vec<Step>,
    progress: Option<Progress>,
}

/// The units that have run in one turn.
#[derive(Debug)]
struct Progress {
    turn: u64,
    scope: Scope,
    budget: Budget,
    done: Evaluated,
    output: Output,
    is_finished: bool,
    /// Those of the current unit.
    misses: usize,
    worker: Option<Worker>,
}

impl Procedure for Run {
    fn run(&mut self, rows: &mut Transaction<'_>, input: ProcedureInput) -> Result<Bytes, Miss> {
        let mut progress =
            match self.progress.take().filter(|progress| progress.turn == rows.turn()) {
                Some(progress) => progress,
                None => match self.check(rows)? {
                    Some(output) => return Ok(output.encode_to_vec().into()),
                    None => self.begin(rows.turn(), input),
                },
            };
        apply(&progress.done, rows);
        let result = self.advance(&mut progress, rows);
        let progress = self.progress.insert(progress);
        result?;
        rows.charge(((INLINE.remaining() - progress.budget.remaining()) / STEPS_PER_BYTE) as usize);
        Ok(progress.output.encode_to_vec().into())
    }
}

impl Run {
    /// The output of a call that runs no command.
    fn check(&self, rows: &mut Transaction<'_>) -> Result<Option<Output>, Miss> {
        if self.steps.iter().any(|step| step.script.is_none() && is_eval(step.command)) {
            return Ok(Some(Verdict::UnknownScript(()).into()));
        }
        let mut stamps = Vec::new();
        let mut absent = BTreeMap::new();
        for Stamp { key, exists, version } in &self.call.watched {
            let current = rows.get(key)?.map(|row| row.version);
            if self.call.mode() == Mode::Watch {
                stamps.push(Stamp {
                    key: key.clone(),
                    exists: current.is_some(),
                    version: current.unwrap_or(rows.last_version()),
                });
            } else if current != exists.then_some(*version) {
                return Ok(Some(Verdict::WatchBroken(()).into()));
            } else if !exists {
                absent.insert(&key[..], *version);
            }
        }
        let is_later = |(key, version)| absent.get(key).is_some_and(|watched| *watched < version);
        let came_and_went =
            absent.values().min().is_some_and(|first| rows.deleted_since(*first).any(is_later));
        Ok(if came_and_went {
            Some(Verdict::WatchBroken(()).into())
        } else {
            self.steps
                .is_empty()
                .then(|| Output { stamps, ..Verdict::Replies(encode(Vec::new())).into() })
        })
    }

    fn begin(&self, turn: u64, input: ProcedureInput) -> Progress {
        let mut context = Context::new(input.unix_ms, random());
        context.max_value_bytes = input.pair_bytes;
        context.default_ttl_ms = input.default_ttl_ms;
        let slot = input.placement.token_of(&self.call.key);
        let mut settings = Settings::new(self.call.database as u8, context);
        settings.notifications = Notifications::from_bits(input.notifications);
        settings.is_whole = slot.is_none();
        settings.is_resumed = self.call.mode() == Mode::Resumed;
        Progress {
            turn,
            scope: Scope { settings, slot },
            budget: INLINE,
            done: Evaluated::default(),
            output: Output::default(),
            is_finished: false,
            misses: 0,
            worker: None,
        }
    }

    fn advance(&self, progress: &mut Progress, rows: &mut Transaction<'_>) -> Result<(), Miss> {
        while !progress.is_finished {
            let rest = &self.steps[progress.done.replies.len()..];
            let unit = if self.call.mode() == Mode::Transaction { rest } else { &rest[..1] };
            let refused = |error: Error| Some(Verdict::Refused(encode(vec![error.into()])));
            progress.output.verdict = match self.evaluate(unit, progress, rows)? {
                Some(Ok(evaluated)) => {
                    progress.output.reply_bytes += weight(&evaluated.replies) as u64;
                    if progress.output.reply_bytes <= self.call.reply_bytes {
                        apply(&evaluated, rows);
                        progress.add(evaluated);
                        if unit.len() < rest.len() && progress.worker.is_none() {
                            continue;
                        }
                    }
                    None
                }
                Some(Err(Stop::Refused(error))) => refused(error),
                Some(Err(Stop::Interrupted(Interruption::OtherKey(key)))) => {
                    Some(Verdict::OtherGroup(key))
                }
                Some(Err(Stop::Interrupted(_))) => refused(Exhausted.into()),
                None => Some(Verdict::NoWorker(())),
            };
            progress.is_finished = true;
            // Whatever has stopped a later unit, it finds out again as the first of its call.
            if !progress.done.replies.is_empty() {
                progress.output.verdict =
                    Some(Verdict::Replies(encode(std::mem::take(&mut progress.done.replies))));
            }
        }
        Ok(())
    }

    /// Returns `None` if the unit needs a worker, and gets none.
    fn evaluate(
        &self,
        unit: &[Step],
        progress: &mut Progress,
        rows: &mut Transaction<'_>,
    ) -> Result<Option<Result<Evaluated, Stop>>, Miss> {
        if let Some(worker) = &mut progress.worker {
            return worker.poll(rows);
        }
        let is_first = progress.done.replies.is_empty();
        if progress.misses < MAX_MISSES {
            let mut source = Inline { rows, is_first, miss: None };
            let mut tier = Tier::shard();
            tier.budget = progress.budget;
            let result = unit::evaluate(
                unit,
                &mut source,
                progress.scope,
                &mut tier,
                &self.interpreter.runtime,
            );
            progress.budget = tier.budget;
            if let Some(miss) = source.miss {
                progress.misses += 1;
                return Err(miss);
            }
            if tier.is_enough()
                && !matches!(
                    result,
                    Err(Stop::Interrupted(Interruption::Unavailable | Interruption::Exhausted))
                )
            {
                return Ok(Some(result));
            }
        }
        if !is_first {
            return Ok(None);
        }
        progress
            .worker
            .insert(Worker::start(&self.interpreter, unit, progress.scope, rows)?)
            .poll(rows)
    }
}

impl Progress {
    fn add(&mut self, Evaluated { replies, writes, messages, pages, resolved }: Evaluated) {
        self.output.resolved = resolved.unwrap_or_default();
        self.done.pages.extend(pages);
        self.output.has_messages |= !messages.is_empty();
        append(&mut self.done.replies, replies);
        append(&mut self.done.writes, writes);
        self.done.messages.extend(messages);
        self.misses = 0;
        self.scope.settings.context.seed = random();
    }
}

/// Most calls have one unit, which then needs no allocation.
fn append<T>(all: &mut Vec<T>, more: Vec<T>) {
    if all.is_empty() {
        *all = more;
    } else {
        all.extend(more);
    }
}

fn apply(evaluated: &Evaluated, rows: &mut Transaction<'_>) {
    for (key, row) in evaluated.writes.iter().cloned() {
        match row {
            Some(row) => rows.put(key, row),
            None => rows.delete(key),
        }
    }
    for ((id, number), page) in &evaluated.pages {
        rows.put_page(*id, *number, page.clone());
    }
    evaluated.messages.iter().for_each(|message| rows.announce(message.clone()));
}

fn encode(replies: Vec<Reply>) -> Bytes {
    Outcome::Replies(replies).encode_for(true, usize::MAX).unwrap_or_default()
}

/// The rows as the shard thread has them.
struct Inline<'a, 'b> {
    rows: &'a mut Transaction<'b>,
    is_first: bool,
    miss: Option<Miss>,
}

impl Source for Inline<'_, '_> {
    fn row(&mut self, key: &Bytes) -> Option<Option<Row>> {
        self.rows.get(key).map(Option::<&Row>::cloned).map_err(|miss| self.miss = Some(miss)).ok()
    }

    fn scan(&mut self, _: Range) -> Option<Page> {
        None
    }

    fn page(&mut self, id: u128, number: u32) -> Option<Option<Bytes>> {
        self.rows.get_page(id, number).map_err(|miss| self.miss = Some(miss)).ok()
    }

    fn count(&mut self) -> Option<u64> {
        self.is_first.then(|| self.rows.counts().keys)
    }
}

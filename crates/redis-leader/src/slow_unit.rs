//! Runs a [unit](crate::unit) that is too slow for the shard thread on a worker thread.
//!
//! The worker reads from a [`Snapshot`] of the journal. It asks the shard only for scans, for the
//! number of keys, and for rows that the snapshot cannot return, such as expired ones.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use kvorum_journal::{Detail, Guesses, Miss, Page, Range, Row, Snapshot, Transaction};
use kvorum_redis::Interruption;
use kvorum_script::{Limit, Limits};

use crate::call::{GroupCall, Sender, StandIn};
use crate::command::Prepared;
use crate::large_effects::LargeEffects;
use crate::services::Leader;
use crate::tier::{SMALLER, Tier, too_large};
use crate::unit;
use crate::unit::{Evaluated, Scope, Source, Stop};

/// The shard's handle on a worker. Dropping the handle should kill the unit.
pub trait Worker: std::fmt::Debug + Send {
    /// Returns each event once, and `None` while the unit computes.
    fn poll(&mut self) -> Option<WorkerEvent>;

    /// Answers the last [`WorkerEvent::Read`].
    fn answer(&mut self, found: Found);
}

#[derive(Debug)]
pub enum WorkerEvent {
    Read(Read),
    Ended(UnitEnd),
}

#[derive(Clone, Debug, PartialEq)]
pub enum Read {
    Row(Bytes),
    Scan(Range),
    Page { id: u128, number: u32 },
    Count,
}

/// The result of the [`Read`] with the same name.
#[derive(Clone, Debug)]
pub enum Found {
    Row(Option<Row>),
    Scan(Page),
    Page(Option<Bytes>),
    Count(u64),
}

#[derive(Debug)]
pub enum UnitEnd {
    Evaluated(Evaluated),
    Stopped(Stop),
    /// The unit needs a worker, and has not run: it may not use one in this call, or none is free.
    NoWorker,
    /// The unit needs keys of other journals, and has to start again once those have come.
    Missed(Miss),
}

impl From<Result<Evaluated, Stop>> for UnitEnd {
    fn from(result: Result<Evaluated, Stop>) -> Self {
        match result {
            Ok(evaluated) => Self::Evaluated(evaluated),
            Err(stop) => Self::Stopped(stop),
        }
    }
}

#[derive(Debug)]
pub struct SlowUnit {
    leader: Arc<Leader>,
    steps: Vec<Prepared>,
    scope: Scope,
    snapshot: Snapshot,
    sender: Option<Box<Sender>>,
    /// Whether the shard replaces the unit's write with the root of a large string.
    has_staged_string: bool,
    downloaded: Vec<StandIn>,
}

impl SlowUnit {
    pub fn database(&self) -> u8 {
        self.scope.settings.number
    }

    pub fn steps(&self) -> &[Prepared] {
        &self.steps
    }

    /// The client that sent the unit; `None` if the call does not name one, as from an older node.
    pub fn sender(&self) -> Option<&Sender> {
        self.sender.as_deref()
    }

    /// The number of the unit's database, if the unit runs a script.
    pub fn script_database(&self) -> Option<u8> {
        self.steps.iter().find(|step| step.script.is_some())?;
        Some(self.scope.settings.number)
    }

    /// Evaluates the unit. It stops if `kill` is set, or `read` returns `None`.
    pub fn run(
        &self,
        scripts: Limits,
        kill: &Arc<AtomicBool>,
        read: &mut dyn FnMut(Read) -> Option<Found>,
    ) -> UnitEnd {
        let Leader { services, command_bytes, .. } = &*self.leader;
        let mut tier = Tier::worker(*command_bytes, scripts, Arc::clone(kill));
        let mut source = Remote { unit: self, kill, read, guesses: Guesses::default() };
        let result = unit::evaluate(
            &self.steps,
            &mut source,
            &self.downloaded,
            self.scope,
            &mut tier,
            services.for_units(),
        )
        .and_then(|evaluated| self.finish(evaluated, &mut source));
        if kill.load(Ordering::Relaxed) {
            return UnitEnd::Stopped(Limit::Killed.error(&scripts).into());
        }
        // After a guess the result may be wrong, even if it is an error or a limit.
        if let Some(miss) = source.guesses.into_miss() {
            return UnitEnd::Missed(miss);
        }
        if tier.budget.lacks_memory() {
            let remedy = tier.budget.remedy().unwrap_or(SMALLER);
            return UnitEnd::Stopped(too_large(*command_bytes, remedy).into());
        }
        result.into()
    }

    /// Does the part of the commit that needs no access to the journal.
    fn finish(&self, mut evaluated: Evaluated, source: &mut Remote<'_>) -> Result<Evaluated, Stop> {
        let keys = evaluated.writes.iter().map(|(key, _)| key);
        // A flush deletes keys that it has only listed.
        self.snapshot.require_locked(keys.clone(), &mut source.guesses);
        if !source.guesses.is_empty() {
            return Err(Interruption::Unavailable.into());
        }
        let others = evaluated.pages.len() + evaluated.messages.len();
        if !self.has_staged_string && self.snapshot.should_prepare(&evaluated.writes, others) {
            let large = LargeEffects::take(&mut evaluated, &self.snapshot, source)?;
            evaluated.large = Some(Box::new(large));
        } else {
            evaluated.replaced = Some(self.snapshot.replaced(keys));
        }
        Ok(evaluated)
    }

    /// Lets the simulator run a worker without a thread. Evaluates the unit from its start with the
    /// recorded `answers`, and returns the first read that has no answer, or else the unit's end.
    pub fn replay(&self, answers: &[(Read, Found)]) -> WorkerEvent {
        let mut unanswered = None;
        let end = self.run(Limits::WORKER, &Arc::default(), &mut |read| {
            let answer = answers.iter().find(|(earlier, _)| *earlier == read);
            if answer.is_none() {
                unanswered.get_or_insert(read);
            }
            answer.map(|(_, found)| found.clone())
        });
        unanswered.map_or(WorkerEvent::Ended(end), WorkerEvent::Read)
    }
}

/// The shard's side of a slow unit.
#[derive(Debug)]
pub(crate) struct RunningUnit {
    worker: Box<dyn Worker>,
    /// A read of the worker that waits for the journal to load its rows.
    unanswered: Option<Read>,
}

impl RunningUnit {
    pub(crate) fn start(
        leader: &Arc<Leader>,
        steps: &[Prepared],
        scope: Scope,
        call: &GroupCall,
        rows: &Transaction<'_>,
    ) -> Self {
        let unit = SlowUnit {
            leader: Arc::clone(leader),
            steps: steps.to_vec(),
            scope,
            snapshot: rows.snapshot(),
            sender: call.sender.clone(),
            has_staged_string: !call.uploaded.is_empty(),
            downloaded: call.downloaded.clone(),
        };
        Self { worker: leader.services.start_worker(unit), unanswered: None }
    }

    /// Serves the worker's next read. Returns a [`Miss`] until the unit has ended, so that the
    /// journal calls again and runs no other transaction meanwhile.
    pub(crate) fn poll(&mut self, rows: &mut Transaction<'_>) -> Result<UnitEnd, Miss> {
        let read = match &self.unanswered {
            Some(read) => read,
            None => match self.worker.poll() {
                Some(WorkerEvent::Read(read)) => self.unanswered.insert(read),
                Some(WorkerEvent::Ended(end)) => return Ok(end),
                None => return Err(Miss::BUSY),
            },
        };
        let found = match read {
            Read::Row(key) => Found::Row(rows.get(key)?.cloned()),
            Read::Scan(range) => Found::Scan(rows.list(range)?),
            Read::Page { id, number } => Found::Page(rows.get_page(*id, *number)?),
            Read::Count => Found::Count(rows.count_keys()?),
        };
        self.unanswered = None;
        self.worker.answer(found);
        Err(Miss::BUSY)
    }
}

/// The [`Source`] of a unit on a worker: the snapshot, or else a blocking request to the shard.
struct Remote<'a> {
    unit: &'a SlowUnit,
    kill: &'a AtomicBool,
    read: &'a mut dyn FnMut(Read) -> Option<Found>,
    guesses: Guesses,
}

impl<'a> Remote<'a> {
    fn snapshot(&self) -> Result<&'a Snapshot, Interruption> {
        if self.kill.load(Ordering::Relaxed) {
            return Err(Interruption::Unavailable);
        }
        Ok(&self.unit.snapshot)
    }

    /// Asks the shard for something that may be in another journal. After a guess, the unit ends
    /// instead: the shard would drop this worker to fetch only that, and lose the guessed keys.
    fn read_anywhere(&mut self, read: Read) -> Option<Found> {
        if self.guesses.is_empty() { (self.read)(read) } else { None }
    }

    /// Asks the shard for what the snapshot has missed.
    fn read_missed(&mut self, read: Read, miss: &Miss) -> Option<Found> {
        if miss.steps_aside() { self.read_anywhere(read) } else { (self.read)(read) }
    }
}

impl Source for Remote<'_> {
    fn row(&mut self, key: &Bytes, detail: Detail) -> Result<Option<Row>, Interruption> {
        let miss = match self.snapshot()?.get_or_guess(key, detail, &mut self.guesses) {
            Ok(row) => return Ok(row),
            Err(miss) => miss,
        };
        match self.read_missed(Read::Row(key.clone()), &miss) {
            Some(Found::Row(row)) => Ok(row),
            _ => Err(Interruption::Unavailable),
        }
    }

    fn scan(&mut self, range: Range) -> Result<Page, Interruption> {
        match self.read_anywhere(Read::Scan(range)) {
            Some(Found::Scan(page)) => Ok(page),
            _ => Err(Interruption::Unavailable),
        }
    }

    fn count(&mut self) -> Result<u64, Interruption> {
        match self.read_anywhere(Read::Count) {
            Some(Found::Count(keys)) => Ok(keys),
            _ => Err(Interruption::Unavailable),
        }
    }

    fn page(&mut self, id: u128, number: u32) -> Result<Option<Bytes>, Interruption> {
        let miss = match self.snapshot()?.get_page(id, number) {
            Ok(page) => return Ok(page),
            Err(miss) => miss,
        };
        match self.read_missed(Read::Page { id, number }, &miss) {
            Some(Found::Page(page)) => Ok(page),
            _ => Err(Interruption::Unavailable),
        }
    }
}

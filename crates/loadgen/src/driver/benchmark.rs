//! Sets up a benchmark: files, connections and clients, for one run or several. `measurement.rs`
//! times a run, and `workers.rs` is the loop of one client.

mod notes;
mod support;

use std::num::{NonZeroU64, NonZeroUsize};
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};
use std::{fmt, io};

use kvorum_client::{
    Bytes, Client, DeleteOptions, GetOptions, Placement, PutOptions, RangeOptions, ScanOptions,
    UpdateOptions,
};
use tokio::task::JoinSet;
use tokio::time::sleep_until;

use super::caller::Caller;
use super::chaos::Chaos;
#[cfg(feature = "redis")]
use super::consumers::Consumers;
use super::measurement::Measurement;
use super::pacer::Pacer;
use super::run_state::RunState;
use super::schedule::Schedule;
use super::signals::Signals;
use super::watchers;
use super::workers::{Job, work};
use super::{Rate, Run, RunOptions};
use crate::report::file::ReportFile;
use crate::report::hdr_log::HdrLog;
use crate::report::history_file::HistoryFile;
use crate::report::schema::{Repeat, State};
use crate::report::writer::ReportWriter;
use crate::target::connections::{keyspace_mode, open_stores, require_journals};
use crate::target::store::{RequestOptions, Store};
use crate::workload::Operation;
use crate::workload::keys::Keys;
use crate::workload::random::{Random, seed_of_run};
use crate::workload::records::Records;
use crate::workload::values::Values;
use crate::workload::versions::Versions;
use crate::{Error, Observer};

/// A generator that misses `start_at` by more than this warns.
const NOTABLE_DELAY: Duration = Duration::from_millis(100);

/// A benchmark that is ready to run: once, repeatedly, or as a search for the highest rate.
pub struct Benchmark {
    options: RunOptions,
    observer: Arc<dyn Observer>,
    pub(super) report: Option<ReportFile>,
    pub(super) history: Option<HistoryFile>,
    hdr_log: Option<HdrLog>,
    /// One for each client; empty until `connect` has been called.
    stores: Vec<Store>,
    partitions: u32,
    placement: Placement,
    chaos: Option<Chaos>,
    /// The number of runs that have started. Each has a seed of its own.
    runs: u64,
    /// `None` before the first run, so that a signal still terminates the process during setup.
    signals: Option<Signals>,
}

impl Benchmark {
    /// Validates the options and opens the report and history files. Does not connect yet.
    ///
    /// # Errors
    /// An option is invalid, or a file cannot be created.
    pub fn new(mut options: RunOptions, observer: Arc<dyn Observer>) -> Result<Benchmark, Error> {
        options.validate()?;
        support::check(&options, &*observer)?;
        options.connections = options.connections.for_backend(options.target.backend);
        Ok(Benchmark {
            report: options.report.as_deref().map(ReportFile::open).transpose()?,
            history: options.history.as_deref().map(HistoryFile::create).transpose()?,
            options,
            observer,
            hdr_log: None,
            stores: Vec::new(),
            partitions: 0,
            placement: Placement::Key,
            chaos: None,
            runs: 0,
            signals: None,
        })
    }

    /// Runs once. Failed operations are counted, not returned; see [`Run::check`].
    ///
    /// # Errors
    /// The target is unreachable or does not support an option, or the run cannot be set up.
    pub async fn run(mut self) -> Result<Run, Error> {
        self.connect().await?;
        let file = self.report.take();
        let mut run = self.measure(self.options.rate, file, Vec::new()).await?;
        run.history = self.history;
        Ok(run)
    }

    /// Runs `times` times or until interrupted, and passes each run to `on_run` with its number,
    /// from 1. Returns the run with the median throughput, whose report lists all runs.
    ///
    /// # Errors
    /// Those of [`Benchmark::run`]; a file cannot be written; `on_run` fails.
    pub async fn repeat<E: From<Error>>(
        mut self,
        times: NonZeroUsize,
        mut on_run: impl FnMut(usize, &Run) -> Result<(), E>,
    ) -> Result<Run, E> {
        self.connect().await?;
        let mut runs: Vec<Run> = Vec::new();
        let mut repeats: Vec<Repeat> = Vec::new();
        while runs.len() < times.get()
            && runs.last().is_none_or(|run| run.report.state == State::Done)
        {
            let file = self.report.take();
            let mut run = self.measure(self.options.rate, file, repeats.clone()).await?;
            let handled = on_run(runs.len() + 1, &run);
            run.finish()?;
            handled?;
            repeats.push(Repeat::from(&run.report));
            runs.push(run);
            self.report = self.options.report.as_deref().map(ReportFile::open).transpose()?;
        }
        runs.sort_by(|one, other| one.report.throughput.total_cmp(&other.report.throughput));
        let mut median = runs.swap_remove(runs.len() / 2);
        median.report.repeats = repeats;
        median.file = self.report;
        median.history = self.history;
        Ok(median)
    }

    /// Connects, and checks that the target supports the options. A run does that too; call this
    /// first to find mistakes before a [load](super::load()).
    ///
    /// # Errors
    /// Those of [`Benchmark::run`].
    pub async fn connect(&mut self) -> Result<(), Error> {
        if !self.stores.is_empty() {
            return Ok(());
        }
        let options = &self.options;
        let stores = open_stores(
            &options.target,
            options.connections,
            options.clients.get(),
            options.retries,
        )
        .await?;
        self.placement = stores[0].placement(&options.target.keyspace).await;
        if let Some(client) = stores[0].kvorum() {
            if options.workload.has(Operation::Scan) && self.placement == Placement::Key {
                check_unordered(options, &*self.observer)?;
                self.partitions = count_partitions(client).await?;
            }
            if options.workload.needs_journals() {
                let purpose = format!("workload {}", options.workload.name);
                require_journals(client, &options.target.keyspace, &purpose).await?;
            }
            if options.workload.is_atomic() || options.workload.needs_journals() {
                require_strong(client, options).await?;
            }
            if let Some(plan) = &options.chaos {
                let key = first_key(options, self.placement);
                self.chaos = Some(
                    Chaos::prepare(plan, client, key, options.duration, &*self.observer).await?,
                );
            }
        }
        self.hdr_log = options.hdr_log.as_deref().map(HdrLog::create).transpose()?;
        notes::warn(options, &*self.observer).await;
        self.stores = stores;
        Ok(())
    }

    /// Performs one run, at `rate` or in a closed loop, and keeps `file` updated. `repeats` lists
    /// the earlier runs.
    pub(super) async fn measure(
        &mut self,
        rate: Option<Rate>,
        file: Option<ReportFile>,
        repeats: Vec<Repeat>,
    ) -> Result<Run, Error> {
        let setup_error =
            |error: io::Error| Error::Other(format!("cannot prepare the run: {error}"));
        let options = RunOptions { rate, ..self.options.clone() };
        let seed = seed_of_run(options.dataset.seed, self.runs);
        self.runs += 1;
        // The watchers or the consumers.
        let mut receivers = JoinSet::new();
        let mut job = self.job(&options, seed);
        if options.workload.has(Operation::Watch) {
            let started = watchers::start(&options, self.placement, &self.observer, &mut receivers);
            job.watchers = Some(started.await?);
        }
        #[cfg(feature = "redis")]
        if options.workload.has(Operation::Queue) {
            let started = Consumers::start(&options, seed, &self.observer, &mut receivers);
            job.consumers = Some(started.await?);
        }
        let start_at = self.options.start_at.take();
        let wait = start_at.and_then(|at| at.duration_since(SystemTime::now()).ok());
        let start = Instant::now() + wait.unwrap_or_default();
        if let Some(rate) = options.rate {
            // A ramp spans the duration of the run.
            let length = options.duration.unwrap_or_default();
            let schedule = Schedule::ramp(start, rate, options.warm_up, length);
            job.pacer = Some(Pacer::new(schedule).map_err(setup_error)?);
        }
        let job = Arc::new(job);
        let callers = (0..).zip(&self.stores).map(|(number, store)| Caller {
            job: Arc::clone(&job),
            store: store.clone(),
            number,
        });
        let callers = if self.history.is_some() || options.workload.has(Operation::Cas) {
            read_initial_state(callers, &options).await?
        } else {
            callers.collect()
        };
        if let Some(start_at) = start_at {
            sleep_until(start.into()).await;
            self.warn_if_late(start_at);
        }
        let signals = match &mut self.signals {
            Some(signals) => signals,
            none => none.insert(Signals::new(options.handle_signals).map_err(setup_error)?),
        };
        let mut tasks = JoinSet::new();
        for caller in callers {
            let random = Random::new(seed, caller.number as u64);
            tasks.spawn(work(caller, random));
        }
        self.observer.start(None);
        let file = file.map(|file| ReportWriter::start(file, Arc::clone(&self.observer)));
        let mut measurement =
            Measurement::new(options, Arc::clone(&job), Arc::clone(&self.observer), file, repeats);
        measurement.chaos.clone_from(&self.chaos);
        measurement.hdr_log = self.hdr_log.take();
        let report = measurement.measure(tasks, signals).await;
        receivers.shutdown().await;
        #[cfg(feature = "redis")]
        if let Some(consumers) = &job.consumers {
            consumers.clean_up(&*self.observer).await;
        }
        Ok(Run { report, measurement, file: None, history: None })
    }

    /// The state of a closed loop without watchers or consumers.
    fn job(&self, options: &RunOptions, seed: u64) -> Job {
        let RunOptions { target, dataset, workload, .. } = options;
        let (read, write) = (target.read_level, target.write_level);
        let (consistency, ttl) = (target.consistency, workload.ttl);
        let versioned = if workload.has(Operation::Cas) { dataset.records } else { 0 };
        Job {
            workload: workload.clone(),
            placement: self.placement,
            key_prefix: dataset.key_prefix,
            records: Records::new(workload, dataset.records, seed),
            values: Values::new(dataset.value_size, dataset.compressibility),
            versions: Versions::new(versioned, options.clients.get()),
            request_options: RequestOptions {
                reading: GetOptions::new().level(read).consistency(consistency),
                writing: PutOptions::new().level(write).consistency(consistency).ttl(ttl),
                deleting: DeleteOptions::new().level(write).consistency(consistency),
                scanning: ScanOptions::new().level(read),
                ranging: RangeOptions::new().level(read),
                updating: UpdateOptions::new().ttl(ttl),
                partitions: self.partitions,
                ttl,
            },
            run_state: RunState::new(options.ops.map(NonZeroU64::get)),
            pacer: None,
            history: self.history.as_ref().map(|file| file.events.clone()),
            watchers: None,
            #[cfg(feature = "redis")]
            consumers: None,
        }
    }

    fn warn_if_late(&self, start_at: SystemTime) {
        let delay = start_at.elapsed().unwrap_or_default();
        if delay > NOTABLE_DELAY {
            self.observer.warn(&format!(
                "note: the run starts {:.1} s after --start-at; leave more time to prepare it",
                delay.as_secs_f64()
            ));
        }
    }
}

impl fmt::Debug for Benchmark {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Benchmark").field("options", &self.options).finish_non_exhaustive()
    }
}

/// Reads every record. The checker of a history needs the values to explain the first reads, and a
/// compare-and-set needs the versions.
async fn read_initial_state(
    callers: impl Iterator<Item = Caller>,
    options: &RunOptions,
) -> Result<Vec<Caller>, Error> {
    let (records, clients) = (options.dataset.records, options.clients.get());
    let mut reading = JoinSet::new();
    for caller in callers {
        reading.spawn(async move {
            let read = caller.read_initial_state(records, clients).await;
            read.map(|()| caller).map_err(|error| Error::client("read the records", &error))
        });
    }
    let mut callers: Vec<Caller> =
        reading.join_all().await.into_iter().collect::<Result<_, _>>()?;
    callers.sort_by_key(|caller| caller.number);
    Ok(callers)
}

/// The key whose leader a chaos plan can name.
fn first_key(options: &RunOptions, placement: Placement) -> Bytes {
    let mut keys = Keys::new(placement, options.dataset.key_prefix);
    if options.workload.has(Operation::Increment) { keys.counter(0) } else { keys.key(0) }
}

/// Placement `key` has no ranges. Scans of partitions can replace them, except for `newest`.
fn check_unordered(options: &RunOptions, observer: &dyn Observer) -> Result<(), Error> {
    let remedy = "ranges need a keyspace with placement single, range or tag; create one with \
                  kvctl keyspace create NAME --placement single, and select it with -k";
    let name = &options.target.keyspace;
    if options.workload.newest.is_some() {
        return Err(Error::Invalid(format!("cannot run workload newest on {name}: {remedy}")));
    }
    observer.warn(&format!("note: each scan of {name} starts in a random partition: {remedy}"));
    Ok(())
}

/// Fails early if every compare-and-set and increment would be rejected.
async fn require_strong(client: &Client, options: &RunOptions) -> Result<(), Error> {
    let (name, workload) = (&options.target.keyspace, &options.workload.name);
    match keyspace_mode(client, name).await? {
        Some(mode) if mode != "strong" => Err(Error::Invalid(format!(
            "workload {workload} needs a strong keyspace, but the mode of {name} is {mode}; create \
             one with kvctl keyspace create NAME --mode strong, and select it with -k"
        ))),
        _ => Ok(()),
    }
}

/// Returns the number of partitions. Each scan starts in a random one.
async fn count_partitions(client: &Client) -> Result<u32, Error> {
    let outline = client.outline().await;
    outline
        .map(|outline| outline.partitions)
        .map_err(|error| Error::client("get the cluster status", &error))
}

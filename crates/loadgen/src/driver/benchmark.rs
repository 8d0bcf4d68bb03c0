//! Sets up a benchmark: files, connections and clients, for one run or several. `measurement.rs`
//! times a run, and `workers.rs` is the loop of one client.

mod notes;

use std::num::{NonZeroU64, NonZeroUsize};
use std::sync::Arc;
use std::time::Instant;
use std::{fmt, io};

use kvorum_client::{
    Bytes, Client, DeleteOptions, GetOptions, Placement, PutOptions, RangeOptions, ScanOptions,
    UpdateOptions,
};
use tokio::task::JoinSet;

use super::caller::Caller;
use super::chaos::Chaos;
use super::measurement::Measurement;
use super::pacer::Pacer;
use super::run_state::RunState;
use super::schedule::Schedule;
use super::signals::Signals;
use super::watchers::{self, Watchers};
use super::workers::{Job, work};
use super::{Rate, Run, RunOptions};
use crate::report::file::ReportFile;
use crate::report::hdr_log::HdrLog;
use crate::report::history_file::{Events, HistoryFile};
use crate::report::schema::{Repeat, State};
use crate::report::writer::ReportWriter;
use crate::target::Backend;
use crate::target::connections::{keyspace_mode, open_stores, require_journals};
use crate::target::store::{RequestOptions, Store};
use crate::workload::Operation;
use crate::workload::keys::Keys;
use crate::workload::random::Random;
use crate::workload::records::Records;
use crate::workload::values::Values;
use crate::workload::versions::Versions;
use crate::{Error, Observer};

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
    /// `None` before the first run, so that a signal still terminates the process during setup.
    signals: Option<Signals>,
}

impl Benchmark {
    /// Validates the options and opens the report and history files. Does not connect yet.
    ///
    /// # Errors
    /// An option is invalid, or a file cannot be created.
    pub fn new(options: RunOptions, observer: Arc<dyn Observer>) -> Result<Benchmark, Error> {
        options.validate()?;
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
        match stores[0].kvorum() {
            Some(client) => {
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
                        Chaos::prepare(plan, client, key, options.duration, &*self.observer)
                            .await?,
                    );
                }
            }
            None => check_supported(options, &*self.observer)?,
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
        let history = self.history.as_ref().map(|file| file.events.clone());
        let mut watching = JoinSet::new();
        let watchers = if options.workload.has(Operation::Watch) {
            Some(watchers::start(&options, self.placement, &self.observer, &mut watching).await?)
        } else {
            None
        };
        let job = job(&options, self.partitions, self.placement, history, watchers);
        let job = Arc::new(job.map_err(setup_error)?);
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
        let signals = match &mut self.signals {
            Some(signals) => signals,
            none => none.insert(Signals::new(options.handle_signals).map_err(setup_error)?),
        };
        let mut tasks = JoinSet::new();
        for caller in callers {
            let random = Random::new(options.dataset.seed, caller.number as u64);
            tasks.spawn(work(caller, random));
        }
        self.observer.start(None);
        let file = file.map(|file| ReportWriter::start(file, Arc::clone(&self.observer)));
        let mut measurement =
            Measurement::new(options, job, Arc::clone(&self.observer), file, repeats);
        measurement.chaos.clone_from(&self.chaos);
        measurement.hdr_log = self.hdr_log.take();
        let report = measurement.measure(tasks, signals).await;
        Ok(Run { report, measurement, file: None, history: None })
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

fn job(
    options: &RunOptions,
    partitions: u32,
    placement: Placement,
    history: Option<Events>,
    watchers: Option<Arc<Watchers>>,
) -> io::Result<Job> {
    let consistency = options.target.consistency;
    // A ramp spans the duration of the run.
    let length = options.duration.unwrap_or_default();
    let schedule =
        options.rate.map(|rate| Schedule::ramp(Instant::now(), rate, options.warm_up, length));

    let (write, ttl) = (options.target.write_level, options.workload.ttl);
    let versioned = if options.workload.has(Operation::Cas) { options.dataset.records } else { 0 };
    Ok(Job {
        workload: options.workload.clone(),
        placement,
        records: Records::new(
            options.workload.distribution,
            options.dataset.records,
            options.clients.get(),
        ),
        values: Values::new(options.dataset.value_size, options.dataset.seed),
        versions: Versions::new(versioned, options.clients.get()),
        request_options: RequestOptions {
            reading: GetOptions::new().level(options.target.read_level).consistency(consistency),
            writing: PutOptions::new().level(write).consistency(consistency).ttl(ttl),
            deleting: DeleteOptions::new().level(write).consistency(consistency),
            scanning: ScanOptions::new().level(options.target.read_level),
            ranging: RangeOptions::new().level(options.target.read_level),
            updating: UpdateOptions::new().ttl(ttl),
            partitions,
            ttl,
        },
        run_state: RunState::new(options.ops.map(NonZeroU64::get)),
        pacer: schedule.map(Pacer::new).transpose()?,
        history,
        watchers,
    })
}

/// The key whose leader a chaos plan can name.
fn first_key(options: &RunOptions, placement: Placement) -> Bytes {
    let mut keys = Keys::new(placement);
    if options.workload.has(Operation::Increment) { keys.counter(0) } else { keys.key(0) }
}

/// Rejects options that a target other than Kvorum does not support.
fn check_supported(options: &RunOptions, observer: &dyn Observer) -> Result<(), Error> {
    let target = &options.target;
    let has_consistency_options = target.read_level.or(target.write_level).is_some()
        || target.consistency.is_some()
        || target.retry_indeterminate;
    let is_split = options.target.backend == Backend::Redis && target.endpoints.len() > 1;
    if is_split && options.workload.has(Operation::Insert) {
        observer.warn(
            "note: each insert goes to one Redis server, so reads from the others will miss it",
        );
    }
    let unsupported = match options.target.backend {
        _ if options.chaos.is_some() => "--chaos",
        _ if options.workload.newest.is_some() => "workload newest",
        _ if has_consistency_options => "consistency levels, --strict, --sloppy or --retry",
        Backend::Redis if options.workload.has(Operation::Scan) => "ordered scans",
        Backend::Redis if options.workload.has(Operation::Cas) => "compare-and-set",
        Backend::Redis if options.workload.is_atomic() && options.workload.ttl.is_some() => {
            "increments with a TTL"
        }
        Backend::Redis if options.workload.needs_journals() => "workloads txn and watch",
        Backend::Etcd if options.workload.ttl.is_some() => "TTLs without leases",
        _ => return Ok(()),
    };
    let message =
        format!("--target {} does not support {unsupported}", options.target.backend.name());
    Err(Error::Invalid(message))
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

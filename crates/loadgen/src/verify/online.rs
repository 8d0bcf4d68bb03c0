//! Verifies a running cluster: chooses the test for the keyspace's mode, and runs it during faults.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use tokio::task::JoinSet;
use tokio::time::sleep;

use super::groups::Job;
use super::groups::append::Lists;
use super::groups::feed::Feeds;
use super::groups::spread::Spread;
use super::groups::transfer::Banks;
use super::ledger::Counts;
use super::single_writer::SingleWriter;
use super::strong::Contention;
use super::verdict::Findings;
use super::{Mode, Verdict, VerifyOptions};
use crate::driver::chaos::Chaos;
use crate::driver::members::Members;
use crate::driver::signals::Signals;
use crate::report::history_file::HistoryFile;
use crate::target::Connections;
use crate::target::connections::{keyspace_mode, open, require_journals};
use crate::{Error, Observer};

/// The keys expire this long after the run.
const KEY_RETENTION: Duration = Duration::from_secs(3600);
const TICK: Duration = Duration::from_secs(1);

/// The clients of a verification, and the checks of their results.
pub(super) trait Test {
    /// Spawns the clients, which run until `is_done` returns true.
    fn start(&self, seed: u64, is_done: impl Fn() -> bool + Clone + Send + 'static) -> JoinSet<()>;

    /// Does the final reads. Returns the number of keys that could not be read.
    fn settle(&self) -> impl Future<Output = usize> + Send;

    /// The results so far.
    fn findings(&self) -> Findings;
}

/// Writes and reads keys with the prefix `kvbench-verify/`, which expire an hour after the test.
/// To reach all ranges of a keyspace, some modes put the start of a range before that prefix.
/// Violations are reported in the [`Verdict`].
///
/// # Errors
/// An option is invalid, the cluster is unreachable, or the history file cannot be created.
pub async fn verify(options: VerifyOptions, observer: Arc<dyn Observer>) -> Result<Verdict, Error> {
    options.validate()?;
    let history = options.history.as_deref().map(HistoryFile::create).transpose()?;
    let clients =
        open(&options.target, Connections::PerClient, options.clients.get(), true).await?;
    if options.mode.has_transactions() {
        let purpose = format!("--mode {}", options.mode.name());
        require_journals(&clients[0], &options.target.keyspace, &purpose).await?;
    }
    let mode = keyspace_mode(&clients[0], &options.target.keyspace).await?;
    let is_contended = is_contended(&options, mode.as_deref())?;
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    // Runs that start together must not share keys.
    let prefix = format!("kvbench-verify/{:x}{:x}/", now.as_nanos(), std::process::id());
    // A watch is ordered only within a journal, so the groups of a feed stay in one range.
    let spread = if matches!(options.mode, Mode::Transfer | Mode::Append) {
        Spread::over_ranges(&clients[0], &options.target.keyspace, &prefix, &*observer).await?
    } else {
        Spread::default()
    };
    let chaos = match &options.chaos {
        Some(plan) => {
            let first = if options.mode.has_transactions() { "{0}/" } else { "00000000" };
            let key = spread.place(0, &format!("{prefix}{first}"));
            Some(Chaos::prepare(plan, &clients[0], key, Some(options.duration), &*observer).await?)
        }
        None => None,
    };
    let keys = (prefix, options.duration + KEY_RETENTION);
    let (events, progress) = (history.as_ref().map(|file| file.events.clone()), observer.clone());
    if options.mode.has_transactions() {
        let job = Job::new(clients, keys, spread, progress);
        match options.mode {
            Mode::Transfer => run(Banks::open(job).await?, &options, chaos, None, observer).await,
            Mode::Append => run(Lists::new(job), &options, chaos, None, observer).await,
            _ => {
                let mut watching = JoinSet::new();
                run(Feeds::open(job, &mut watching).await?, &options, chaos, None, observer).await
            }
        }
    } else if is_contended {
        let test = Contention::new(&options, clients, keys, events, progress);
        run(test, &options, chaos, history, observer).await
    } else {
        let test = SingleWriter::new(&options, &clients, keys, events, progress);
        run(test, &options, chaos, history, observer).await
    }
}

/// Whether clients share keys, given the keyspace's mode, if it is known. A `causal` keyspace
/// cannot be verified, because a write there does not replace the previous value.
fn is_contended(options: &VerifyOptions, keyspace_mode: Option<&str>) -> Result<bool, Error> {
    let target = &options.target;
    let has_levels =
        target.read_level.or(target.write_level).is_some() || target.consistency.is_some();
    let problem = match (keyspace_mode, options.mode) {
        (Some("strong"), _) if has_levels => {
            "a strong keyspace always uses strict quorums; omit -r, -w and --sloppy".into()
        }
        (Some("strong"), mode) => return Ok(mode != Mode::Set),
        (None, mode) => return Ok(mode == Mode::Cas),
        (Some(other), Mode::Cas) => {
            format!("its mode is {other}; for --mode cas, select a strong keyspace with -k")
        }
        (Some("lww"), _) => return Ok(false),
        (Some(other), _) => {
            format!("its mode is {other}; select an lww or strong keyspace with -k")
        }
    };
    Err(Error::Invalid(format!("cannot verify keyspace {}: {problem}", target.keyspace)))
}

async fn run(
    test: impl Test,
    options: &VerifyOptions,
    chaos: Option<Chaos>,
    history: Option<HistoryFile>,
    observer: Arc<dyn Observer>,
) -> Result<Verdict, Error> {
    let mut signals = Signals::new(options.handle_signals)
        .map_err(|error| Error::Other(format!("cannot wait for signals: {error}")))?;
    observer.start(None);
    let started = Instant::now();
    let mut watching = JoinSet::new();
    let (target, progress) = (options.target.clone(), observer.clone());
    watching.spawn(async move { Members::default().watch(&target, &*progress).await });
    if let Some(chaos) = chaos {
        let progress = observer.clone();
        watching.spawn(async move { chaos.execute(&Members::default(), &*progress).await });
    }
    let is_done = Arc::new(AtomicBool::new(false));
    let flag = Arc::clone(&is_done);
    let working = test.start(options.seed, move || flag.load(Ordering::Relaxed));
    tokio::select! {
        () = sleep(options.duration) => {}
        () = signals.next() => {}
        () = show_progress(&test, started, &*observer) => {}
    }
    is_done.store(true, Ordering::Relaxed);
    let time = started.elapsed();
    let ending = async {
        working.join_all().await;
        test.settle().await
    };
    let unread = tokio::select! {
        unread = ending => Some(unread),
        () = signals.next() => None,
        () = show_progress(&test, started, &*observer) => None,
    };
    drop(watching);
    observer.finish();
    Ok(Verdict::new(options, test.findings(), time, unread, history))
}

/// Never returns.
async fn show_progress(test: &impl Test, started: Instant, observer: &dyn Observer) {
    loop {
        let counts @ Counts { writes, reads, in_doubt, failed, .. } = test.findings().counts;
        observer.status(&format!(
            "{:.0} s  {writes} writes  {reads} reads  {in_doubt} indeterminate  {failed} failed  \
             {} violations",
            started.elapsed().as_secs_f64(),
            counts.violations(),
        ));
        sleep(TICK).await;
    }
}

//! Verifies a running cluster: clients write and read during faults, and every read is checked
//! against the acknowledged writes.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use kvorum_client::{Client, Consistency, GetOptions, Level, PutOptions};
use tokio::task::JoinSet;
use tokio::time::sleep;

use super::client::{Job, Worker};
use super::ledger::{Counts, Ledger};
use super::{Verdict, VerifyOptions, final_reads};
use crate::driver::chaos::Chaos;
use crate::driver::members::Members;
use crate::driver::signals::Signals;
use crate::report::history_file::{Events, HistoryFile};
use crate::target::Connections;
use crate::target::connections::open;
use crate::workload::random::Random;
use crate::{Error, Observer};

/// The keys expire this long after the run.
const KEY_RETENTION: Duration = Duration::from_secs(3600);
const TICK: Duration = Duration::from_secs(1);

/// Writes and reads keys with the prefix `kvbench-verify/`, which expire an hour after the test.
/// Violations are reported in the [`Verdict`].
///
/// # Errors
/// An option is invalid, the cluster is unreachable, or the history file cannot be created.
pub async fn verify(options: VerifyOptions, observer: Arc<dyn Observer>) -> Result<Verdict, Error> {
    options.validate()?;
    let history = options.history.as_deref().map(HistoryFile::create).transpose()?;
    let clients =
        open(&options.target, Connections::PerClient, options.clients.get(), true).await?;
    check_mode(&clients[0], &options.target.keyspace).await?;
    let chaos = match &options.chaos {
        Some(plan) => {
            Some(Chaos::prepare(plan, &clients[0], Some(options.duration), &*observer).await?)
        }
        None => None,
    };
    let mut signals = Signals::new(options.handle_signals)
        .map_err(|error| Error::Other(format!("cannot wait for signals: {error}")))?;
    observer.start(None);
    let events = history.as_ref().map(|file| file.events.clone());
    let job = Arc::new(job(&options, events, observer));
    let workers: Vec<Arc<Worker>> = (0..clients.len())
        .map(|number| {
            // The next client's first endpoint is another one, if there are several.
            let endpoints = &options.target.endpoints;
            let (reader, job) = ((number + 1) % clients.len(), Arc::clone(&job));
            Arc::new(Worker {
                job,
                number,
                writing: clients[number].clone(),
                reading: clients[reader].clone(),
                reads_from: endpoints[reader % endpoints.len()].clone(),
            })
        })
        .collect();
    let started = Instant::now();
    let mut watching = watch(&options, &job, started);
    if let Some(chaos) = chaos {
        let progress = job.progress.clone();
        watching.spawn(async move { chaos.execute(&Members::default(), &*progress).await });
    }
    let is_done = Arc::new(AtomicBool::new(false));
    let mut working = JoinSet::new();
    for worker in &workers {
        let (worker, is_done) = (Arc::clone(worker), Arc::clone(&is_done));
        let random = Random::new(options.seed, worker.number as u64);
        working.spawn(async move {
            worker.work(random, || is_done.load(Ordering::Relaxed)).await;
        });
    }
    tokio::select! {
        () = sleep(options.duration) => {}
        () = signals.next() => {}
    }
    is_done.store(true, Ordering::Relaxed);
    let time = started.elapsed();
    let ending = async {
        working.join_all().await;
        final_reads::settle(&workers).await
    };
    let unread = tokio::select! {
        unread = ending => Some(unread),
        () = signals.next() => None,
    };
    drop(watching);
    job.progress.finish();
    Ok(Verdict::new(&options, &job.ledger, time, unread, history))
}

fn job(options: &VerifyOptions, history: Option<Events>, progress: Arc<dyn Observer>) -> Job {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    let prefix = format!("kvbench-verify/{:x}/", now.as_millis());
    let consistency = options.target.consistency.unwrap_or(Consistency::Strict);
    // A strict read validates its result even if it asks only one replica. The point of `-r one` is
    // to show the staleness of single-replica reads, so they are sloppy.
    let is_one = options
        .target
        .read_level
        .is_some_and(|level| level == Level::One || level.to_string() == "1");
    let reading = if is_one { Consistency::Sloppy } else { consistency };
    Job {
        mode: options.mode,
        reading: GetOptions::new().level(options.target.read_level).consistency(reading),
        writing: PutOptions::new()
            .level(options.target.write_level)
            .consistency(consistency)
            .ttl(options.duration + KEY_RETENTION),
        ledger: Ledger::new(prefix, Instant::now()),
        history,
        progress,
    }
}

/// Requires an `lww` keyspace. In one that keeps siblings, a write does not replace the previous
/// value.
async fn check_mode(client: &Client, name: &str) -> Result<(), Error> {
    // If the keyspaces cannot be listed, a wrong mode shows up in the results instead.
    let Ok(keyspaces) = client.keyspaces().await else { return Ok(()) };
    match keyspaces.keyspaces.iter().find(|keyspace| keyspace.name == name) {
        None => Err(Error::Invalid(format!("unknown keyspace {name}; see kvctl keyspace list"))),
        Some(keyspace) if keyspace.mode != "lww" => Err(Error::Invalid(format!(
            "cannot verify keyspace {name}: its mode is {}; select an lww keyspace with -k",
            keyspace.mode
        ))),
        Some(_) => Ok(()),
    }
}

/// Spawns the tasks that report progress and state changes of nodes.
fn watch(options: &VerifyOptions, job: &Arc<Job>, started: Instant) -> JoinSet<()> {
    let mut watching = JoinSet::new();
    let (target, progress) = (options.target.clone(), job.progress.clone());
    watching.spawn(async move { Members::default().watch(&target, &*progress).await });
    let job = Arc::clone(job);
    watching.spawn(async move {
        loop {
            let Counts { writes, reads, in_doubt, failed, .. } = job.ledger.counts();
            let wrong = job.ledger.counts().violations();
            job.progress.status(&format!(
                "{:.0} s  {writes} writes  {reads} reads  {in_doubt} indeterminate  {failed} \
                 failed  {wrong} violations",
                started.elapsed().as_secs_f64()
            ));
            sleep(TICK).await;
        }
    });
    watching
}

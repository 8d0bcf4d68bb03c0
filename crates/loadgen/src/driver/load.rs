//! Writes every record of a dataset once. The first failure ends the load, because a run needs all
//! records.

use std::fmt;
use std::num::NonZeroUsize;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use kvorum_client::{Error as ClientError, Placement, PutOptions};
use tokio::task::JoinSet;
use tokio::time::{Instant, MissedTickBehavior, interval, sleep};

use crate::report::format::grouped;
use crate::stats::per_second;
use crate::target::connections::open_stores;
use crate::target::store::{RequestOptions, Store};
use crate::target::{Connections, Target};
use crate::workload::keys::Keys;
use crate::workload::random::Random;
use crate::workload::values::Values;
use crate::workload::{Dataset, KeyPrefix};
use crate::{Error, Observer};

const TICK: Duration = Duration::from_millis(250);
const INITIAL_BACKOFF: Duration = Duration::from_millis(50);
const MAX_BACKOFF: Duration = Duration::from_secs(1);
/// A load that has begun fails once the cluster has taken no record for this many timeouts.
const PATIENCE_FACTOR: u32 = 12;

/// State shared by all clients.
struct Job {
    records: u64,
    placement: Placement,
    key_prefix: KeyPrefix,
    /// The next unclaimed record.
    next: AtomicU64,
    done: AtomicU64,
    values: Values,
    request_options: RequestOptions,
    /// How long to keep retrying a record.
    retry_timeout: Duration,
}

/// A completed load. `Display` gives one line with the size and the throughput.
#[derive(Debug)]
pub struct Loaded {
    dataset: Dataset,
    time: Duration,
}

impl fmt::Display for Loaded {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Dataset { records, value_size, .. } = self.dataset;
        writeln!(
            f,
            "loaded {} records of {value_size} in {:.1} s ({} per second)",
            grouped(records),
            self.time.as_secs_f64(),
            grouped(per_second(records, self.time).round() as u64)
        )
    }
}

/// Writes the dataset with `clients` concurrent writers. Redis and memcached servers share no data,
/// so each gets its own copy. `on_loaded` is called after each copy.
///
/// # Errors
/// An option is invalid, the target is unreachable, a write fails, or `on_loaded` fails.
pub async fn load<E: From<Error>>(
    target: &Target,
    dataset: Dataset,
    clients: NonZeroUsize,
    observer: &dyn Observer,
    mut on_loaded: impl FnMut(Loaded) -> Result<(), E>,
) -> Result<(), E> {
    target.validate()?;
    dataset.validate()?;
    if !target.backend.has_independent_servers() {
        return on_loaded(load_into(target, dataset, clients, observer).await?);
    }
    for endpoint in &target.endpoints {
        let server = Target { endpoints: vec![endpoint.clone()], ..target.clone() };
        on_loaded(load_into(&server, dataset, clients, observer).await?)?;
    }
    Ok(())
}

async fn load_into(
    target: &Target,
    dataset: Dataset,
    clients: NonZeroUsize,
    observer: &dyn Observer,
) -> Result<Loaded, Error> {
    let handles = open_stores(target, Connections::PerNode, clients.get(), true).await?;
    let placement = handles[0].placement(&target.keyspace).await;
    let job = Arc::new(Job {
        records: dataset.records,
        placement,
        key_prefix: dataset.key_prefix,
        next: AtomicU64::new(0),
        done: AtomicU64::new(0),
        values: Values::new(dataset.value_size, dataset.compressibility),
        retry_timeout: target.timeout,
        request_options: RequestOptions {
            writing: PutOptions::new().level(target.write_level).consistency(target.consistency),
            ..RequestOptions::default()
        },
    });
    let started = Instant::now();
    let mut tasks = JoinSet::new();
    for (number, store) in (0u64..).zip(handles) {
        tasks.spawn(write_records(Arc::clone(&job), store, Random::new(dataset.seed, number)));
    }
    observer.start(Some(dataset.records));
    let outcome = watch(&mut tasks, &job, observer, started).await;
    observer.finish();
    outcome.map_err(|(key, source)| {
        let done = grouped(job.done.load(Ordering::Relaxed));
        let nodes = target.addresses().join(",");
        let context = format!("cannot load {key} into {nodes} ({done} records loaded)");
        Error::Load { context, source }
    })?;
    Ok(Loaded { dataset, time: started.elapsed() })
}

/// The key that failed, and why.
type LoadFailure = (String, ClientError);

/// Claims and writes records until none are left.
async fn write_records(job: Arc<Job>, store: Store, mut random: Random) -> Result<(), LoadFailure> {
    let mut keys = Keys::new(job.placement, job.key_prefix);
    loop {
        let record = job.next.fetch_add(1, Ordering::Relaxed);
        if record >= job.records {
            return Ok(());
        }
        let key = keys.key(record);
        let value = job.values.draw(&key, &mut random);
        let put = || store.put(key.clone(), value.clone(), &job.request_options);
        if let Err(error) = put_with_backoff(put, job.retry_timeout, &job.done).await {
            return Err((String::from_utf8_lossy(&key).into_owned(), error));
        }
        job.done.fetch_add(1, Ordering::Relaxed);
    }
}

/// Retries a write with exponential backoff while the cluster is overloaded. Clients that back off
/// reduce the concurrency, so the load settles at the rate that the cluster can sustain. A rate
/// limit is waited out however long it takes. Once any record is `done`, so are stalled disks and
/// failovers.
async fn put_with_backoff<F>(
    put: impl Fn() -> F,
    timeout: Duration,
    done: &AtomicU64,
) -> Result<(), ClientError>
where
    F: Future<Output = Result<(), ClientError>>,
{
    let mut last_done = done.load(Ordering::Relaxed);
    let mut progress_at = Instant::now();
    let mut pause = INITIAL_BACKOFF;
    loop {
        let result = put().await;
        let now_done = done.load(Ordering::Relaxed);
        if now_done > last_done {
            last_done = now_done;
            progress_at = Instant::now();
        }
        let has_begun = now_done > 0;
        let until = progress_at + if has_begun { timeout * PATIENCE_FACTOR } else { timeout };
        let may_pass = |error: &ClientError| match error {
            ClientError::Overloaded { .. } => true,
            ClientError::Rejected { .. }
            | ClientError::Indeterminate { .. }
            | ClientError::TimedOut { .. } => has_begun,
            _ => false,
        };
        match result {
            Err(error) if may_pass(&error) && Instant::now() + pause < until => {
                sleep(pause).await;
                pause = MAX_BACKOFF.min(2 * pause);
            }
            Err(ClientError::RateLimited { retry_after, .. }) => {
                sleep(retry_after).await;
                progress_at = Instant::now();
            }
            outcome => return outcome,
        }
    }
}

/// Reports progress until all clients finish or one fails.
async fn watch(
    tasks: &mut JoinSet<Result<(), LoadFailure>>,
    job: &Job,
    progress: &dyn Observer,
    started: Instant,
) -> Result<(), LoadFailure> {
    let mut ticks = interval(TICK);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Skip);
    loop {
        tokio::select! {
            ended = tasks.join_next() => match ended {
                None => return Ok(()),
                Some(ended) => ended.expect("a client does not panic")?,
            },
            _ = ticks.tick() => {
                let done = job.done.load(Ordering::Relaxed);
                let rate = per_second(done, started.elapsed());
                progress.advance(done);
                let rate = grouped(rate.round() as u64);
                progress.status(&format!("{} records, {rate}/s", grouped(done)));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;

    /// Rejects a write `refusals` times. Returns whether it finally succeeded, and the number of
    /// attempts.
    async fn tries(
        refusals: u32,
        refusal: fn() -> ClientError,
        retry_timeout: Duration,
    ) -> (bool, u32) {
        let tries = Cell::new(0);
        let put = || async {
            if tries.replace(tries.get() + 1) < refusals { Err(refusal()) } else { Ok(()) }
        };
        (put_with_backoff(put, retry_timeout, &AtomicU64::new(0)).await.is_ok(), tries.get())
    }

    #[tokio::test]
    async fn a_load_that_has_begun_waits_for_a_stalled_disk() {
        for has_begun in [false, true] {
            let stalled = ClientError::Rejected { endpoint: String::new(), message: String::new() };
            let next = Cell::new(Err(stalled));
            let put = || async { next.replace(Ok(())) };
            let result =
                put_with_backoff(put, Duration::from_secs(60), &AtomicU64::new(has_begun.into()))
                    .await;
            assert_eq!(result.is_ok(), has_begun);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_record_is_retried_as_long_as_others_succeed() {
        let done = AtomicU64::new(1);
        let put = || async {
            if done.fetch_add(1, Ordering::Relaxed) == 1000 {
                return Ok(());
            }
            Err(ClientError::Overloaded { endpoint: String::new(), message: String::new() })
        };
        put_with_backoff(put, Duration::from_secs(1), &done).await.unwrap();
    }

    #[tokio::test]
    async fn at_first_only_overload_is_retried_and_only_until_the_timeout() {
        let overloaded =
            || ClientError::Overloaded { endpoint: String::new(), message: String::new() };
        let invalid = || ClientError::Invalid { endpoint: String::new(), message: String::new() };
        assert_eq!(tries(2, overloaded, Duration::from_secs(60)).await, (true, 3));
        assert_eq!(tries(2, invalid, Duration::from_secs(60)).await, (false, 1));
        assert!(!tries(u32::MAX, overloaded, 2 * INITIAL_BACKOFF).await.0);
    }
}

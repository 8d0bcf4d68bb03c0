//! `kvbench load`: writes every record once. The first that cannot be written ends it, since a run
//! needs them all.

use std::num::NonZeroUsize;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use kvorum_cli::{Exit, Failure, ProgressLine, print, verdict};
use kvorum_client::{Consistency, Error, PutOptions};
use tokio::task::JoinSet;
use tokio::time::{MissedTickBehavior, interval, sleep};

use crate::KVBENCH;
use crate::args::{LoadArgs, Target};
use crate::connections::{Sharing, open_stores};
use crate::figures::{grouped, per_second};
use crate::keys::Keys;
use crate::random::Random;
use crate::store::{Kind, Manner, Store};
use crate::values::Values;

const TICK: Duration = Duration::from_millis(250);
const FIRST_PAUSE: Duration = Duration::from_millis(50);

/// What the clients share.
struct Job {
    records: u64,
    /// The first record that nobody has taken.
    next: AtomicU64,
    done: AtomicU64,
    values: Values,
    manner: Manner,
    /// For how long a record is tried again.
    patience: Duration,
}

pub(crate) async fn load(args: LoadArgs) -> Result<(), Failure> {
    let LoadArgs { target, clients } = args;
    if target.kind != Kind::Redis {
        return load_into(target, clients).await;
    }
    // Redis servers share no data, and a client of a run reads from only one of them.
    for endpoint in &target.cluster.endpoints {
        let mut server = target.clone();
        server.cluster.endpoints = vec![endpoint.clone()];
        load_into(server, clients).await?;
    }
    Ok(())
}

async fn load_into(target: Target, clients: NonZeroUsize) -> Result<(), Failure> {
    let sizes = target.value_size.expect("the command line was checked");
    let handles = open_stores(&target, Sharing::PerNode, clients.get(), true).await?;
    let job = Arc::new(Job {
        records: target.records,
        next: AtomicU64::new(0),
        done: AtomicU64::new(0),
        values: Values::new(sizes, target.seed),
        patience: target.cluster.timeout,
        manner: Manner {
            writing: PutOptions::new()
                .level(target.cluster.write)
                .consistency(target.strict.then_some(Consistency::Strict)),
            ..Manner::default()
        },
    });
    let begin = Instant::now();
    let mut tasks = JoinSet::new();
    for (number, store) in (0u64..).zip(handles) {
        tasks.spawn(write_records(Arc::clone(&job), store, Random::new(target.seed, number)));
    }
    let progress = ProgressLine::new(KVBENCH, Some(target.records));
    let outcome = watch(&mut tasks, &job, &progress, begin).await;
    progress.clear();
    outcome.map_err(|(key, error)| {
        let done = grouped(job.done.load(Ordering::Relaxed));
        let nodes = target.cluster.endpoints.join(",");
        // The error names the one of them that refused.
        let message = format!("cannot load {key} into {nodes} ({done} records are in): {error}");
        match verdict(&error) {
            // Nothing that was asked for is missing: there is no place to load into.
            (Exit::Nothing, _) => Failure::new(Exit::Unavailable, message),
            (exit, "") => Failure::new(exit, message),
            (exit, advice) => Failure::new(exit, format!("{message}; {advice}")),
        }
    })?;
    let time = begin.elapsed();
    print(format!(
        "loaded {} records of {sizes} in {:.1} s ({} per second)\n",
        grouped(target.records),
        time.as_secs_f64(),
        grouped(per_second(target.records, time).round() as u64)
    ))
}

/// The key that failed, and why.
type Refused = (String, Error);

/// Takes records until none is left.
async fn write_records(job: Arc<Job>, store: Store, mut random: Random) -> Result<(), Refused> {
    let mut keys = Keys::default();
    loop {
        let record = job.next.fetch_add(1, Ordering::Relaxed);
        if record >= job.records {
            return Ok(());
        }
        let key = keys.key(record);
        let value = job.values.draw(&key, &mut random);
        let put = || store.put(key.clone(), value.clone(), &job.manner);
        if let Err(error) = patiently(put, job.patience).await {
            return Err((String::from_utf8_lossy(&key).into_owned(), error));
        }
        job.done.fetch_add(1, Ordering::Relaxed);
    }
}

/// Writes, and again after ever longer pauses while the cluster is overloaded. Each client that
/// pauses is one less, so loading goes as fast as the cluster can.
async fn patiently<F>(put: impl Fn() -> F, patience: Duration) -> Result<(), Error>
where
    F: Future<Output = Result<(), Error>>,
{
    let (until, mut pause) = (Instant::now() + patience, FIRST_PAUSE);
    loop {
        match put().await {
            Err(Error::Overloaded { .. }) if Instant::now() + pause < until => sleep(pause).await,
            outcome => return outcome,
        }
        pause *= 2;
    }
}

/// Until all clients are done or one has failed.
async fn watch(
    tasks: &mut JoinSet<Result<(), Refused>>,
    job: &Job,
    progress: &ProgressLine,
    begin: Instant,
) -> Result<(), Refused> {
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
                let rate = per_second(done, begin.elapsed());
                progress.reached(done);
                progress.say(|| {
                    format!("{} records, {}/s", grouped(done), grouped(rate.round() as u64))
                });
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;

    /// Whether a record gets in that is refused so often, and how often it was tried.
    async fn tries(refusals: u32, refusal: fn() -> Error, patience: Duration) -> (bool, u32) {
        let tries = Cell::new(0);
        let put = || async {
            if tries.replace(tries.get() + 1) < refusals { Err(refusal()) } else { Ok(()) }
        };
        (patiently(put, patience).await.is_ok(), tries.get())
    }

    #[tokio::test]
    async fn overload_is_waited_out_for_a_while_and_other_refusals_are_not() {
        let overloaded = || Error::Overloaded { endpoint: String::new(), message: String::new() };
        let invalid = || Error::Invalid { endpoint: String::new(), message: String::new() };
        assert_eq!(tries(2, overloaded, Duration::from_secs(60)).await, (true, 3));
        assert_eq!(tries(2, invalid, Duration::from_secs(60)).await, (false, 1));
        assert!(!tries(u32::MAX, overloaded, 2 * FIRST_PAUSE).await.0);
    }
}

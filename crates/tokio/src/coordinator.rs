//! Runs the state machines of `kvorum-quorum`, with a task for each request.

use std::any::Any;
use std::collections::BTreeMap;
use std::fmt;
use std::future::poll_fn;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::pin;
use std::sync::Mutex;
use std::task::Poll;
use std::time::Duration;

use kvorum_quorum::{Effect, HedgeBudget, Input, Outcome, Quorums, Read, ReplicaSet, Write};
use tokio::sync::mpsc;
use tokio::time::{Instant, timeout};

use crate::lock;

/// Each operation counts time from its own start.
const START: Duration = Duration::ZERO;

/// Coordinates reads and writes on N replicas. Share one between tasks, so that their reads share a
/// budget for hedging.
#[derive(Debug)]
pub struct Coordinator {
    quorums: Quorums,
    budget: Mutex<HedgeBudget>,
}

/// A write that W replicas have acknowledged. Dropping it cancels nothing.
#[derive(Debug)]
pub struct Written<E> {
    write: Write,
    requests: Requests<(), E>,
}

/// Too few replicas have succeeded. A write may have been applied on some of them nevertheless.
#[derive(Debug)]
#[non_exhaustive]
pub struct NoQuorum<E> {
    /// [`Outcome::Impossible`] or [`Outcome::TimedOut`].
    pub outcome: Outcome,
    /// The errors so far, by replica.
    pub errors: BTreeMap<usize, E>,
    /// The messages of the requests that have panicked, by replica. Each counts as a failure.
    pub panics: BTreeMap<usize, String>,
}

impl<E: fmt::Display> fmt::Display for NoQuorum<E> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self.outcome {
            Outcome::TimedOut => "too few replicas responded in time",
            _ => "too many replicas failed",
        })?;
        for (replica, error) in &self.errors {
            write!(f, "; replica {replica}: {error}")?;
        }
        for (replica, message) in &self.panics {
            write!(f, "; the request to replica {replica} panicked: {message}")?;
        }
        Ok(())
    }
}

impl<E: fmt::Debug + fmt::Display> std::error::Error for NoQuorum<E> {}

impl Coordinator {
    /// The timeout is that of `quorums`: a second, unless [`Quorums::with_timeout`] sets another.
    #[must_use]
    pub fn new(quorums: Quorums) -> Self {
        Self { quorums, budget: Mutex::default() }
    }

    /// Runs `store` for every replica, and returns as soon as W have succeeded.
    ///
    /// # Errors
    /// Fails once that is impossible, or at the timeout.
    pub async fn write<F, E>(
        &self,
        mut store: impl FnMut(usize) -> F,
    ) -> Result<Written<E>, NoQuorum<E>>
    where
        F: Future<Output = Result<(), E>> + Send + 'static,
        E: Send + 'static,
    {
        let mut requests = Requests::new(&self.quorums);
        let write = Write::start(START, self.quorums.write_config(START), &mut requests.effects);
        requests.send(&mut store);
        let mut written = Written { write, requests };
        while written.write.outcome().is_none() {
            written.advance().await;
        }
        written.requests.check(written.write.outcome())?;
        Ok(written)
    }

    /// Runs `load` for R replicas, and for others if some fail or are slow. Returns R responses by
    /// replica.
    ///
    /// # Errors
    /// Fails once that is impossible, or at the timeout.
    pub async fn read<F, T, E>(
        &self,
        mut load: impl FnMut(usize) -> F,
    ) -> Result<BTreeMap<usize, T>, NoQuorum<E>>
    where
        F: Future<Output = Result<T, E>> + Send + 'static,
        T: Send + 'static,
        E: Send + 'static,
    {
        lock(&self.budget).earn();
        let mut requests = Requests::new(&self.quorums);
        let mut read = Read::start(START, self.quorums.read_config(START), &mut requests.effects);
        while let Some(due) = read.next_timeout() {
            requests.send(&mut load);
            match requests.next(due).await {
                Some(input) => read.handle(requests.now(), input, &mut requests.effects),
                None => read.handle_timeout(
                    requests.now(),
                    &mut lock(&self.budget),
                    &mut requests.effects,
                ),
            }
        }
        requests.check(read.outcome())?;
        Ok(requests.responses)
    }

    /// Reads the greatest of R responses, and returns it once W replicas have it. With R + W > N,
    /// no later read then returns a smaller one, provided that `store` never replaces a greater
    /// record. So order records by their version first.
    ///
    /// # Errors
    /// As for [`read`](Self::read) and [`write`](Self::write). Each step has the whole timeout.
    pub async fn read_and_repair<F, G, T, E>(
        &self,
        load: impl FnMut(usize) -> F,
        mut store: impl FnMut(usize, T) -> G,
    ) -> Result<T, NoQuorum<E>>
    where
        F: Future<Output = Result<T, E>> + Send + 'static,
        G: Future<Output = Result<(), E>> + Send + 'static,
        T: Ord + Clone + Send + 'static,
        E: Send + 'static,
    {
        let responses = self.read(load).await?;
        let newest = responses.values().max().expect("R is at least 1").clone();
        let asked: ReplicaSet = responses.keys().copied().collect();
        let holders = asked.iter().filter(|replica| responses[replica] == newest).collect();
        let stale = asked.difference(holders);

        let mut requests = Requests::new(&self.quorums);
        let mut repair = self.quorums.start_repair(START, holders, stale, &mut requests.effects);
        loop {
            // A repair that is done from the start still updates the stale replicas.
            requests.send(|replica| store(replica, newest.clone()));
            let Some(due) = repair.next_timeout() else { break };
            match requests.next(due).await {
                Some(input) => repair.handle(requests.now(), input, &mut requests.effects),
                None => repair.handle_timeout(requests.now(), &mut requests.effects),
            }
        }
        requests.check(repair.outcome())?;
        Ok(newest)
    }
}

impl<E: Send + 'static> Written<E> {
    /// Waits up to a tenth of the timeout for the other replicas. Returns those that have failed or
    /// are still silent, and so need a hint.
    pub async fn missed(mut self) -> Vec<usize> {
        while !self.write.is_settled() {
            self.advance().await;
        }
        self.write.hinted().iter().collect()
    }

    async fn advance(&mut self) {
        let Self { write, requests } = self;
        let due = write.next_timeout().expect("a write has a timer until it is settled");
        match requests.next(due).await {
            Some(input) => write.handle(requests.now(), input, &mut requests.effects),
            None => write.handle_timeout(requests.now(), &mut requests.effects),
        }
    }
}

/// How the request to one replica has ended.
enum Reply<T, E> {
    Response(T),
    Error(E),
    Panic(String),
}

/// The requests of one operation, and their results.
#[derive(Debug)]
struct Requests<T, E> {
    started: Instant,
    deadline: Duration,
    effects: Vec<Effect>,
    sender: mpsc::Sender<(usize, Reply<T, E>)>,
    receiver: mpsc::Receiver<(usize, Reply<T, E>)>,
    responses: BTreeMap<usize, T>,
    errors: BTreeMap<usize, E>,
    panics: BTreeMap<usize, String>,
}

impl<T: Send + 'static, E: Send + 'static> Requests<T, E> {
    fn new(quorums: &Quorums) -> Self {
        let (sender, receiver) = mpsc::channel(quorums.n());
        Self {
            started: Instant::now(),
            deadline: quorums.write_config(START).deadline,
            effects: Vec::new(),
            sender,
            receiver,
            responses: BTreeMap::new(),
            errors: BTreeMap::new(),
            panics: BTreeMap::new(),
        }
    }

    fn now(&self) -> Duration {
        self.started.elapsed()
    }

    /// Starts the requests that the effects ask for. They outlive the operation, so that slow
    /// replicas get a write too, but end at its deadline.
    fn send<F>(&mut self, mut request: impl FnMut(usize) -> F)
    where
        F: Future<Output = Result<T, E>> + Send + 'static,
    {
        let left = self.deadline.saturating_sub(self.now());
        for effect in self.effects.drain(..) {
            let (Effect::Send { replica } | Effect::Repair { replica }) = effect else { continue };
            let response = timeout(left, reply_of(request(replica)));
            let sender = self.sender.clone();
            tokio::spawn(async move {
                if let Ok(reply) = response.await {
                    let _ = sender.send((replica, reply)).await;
                }
            });
        }
    }

    /// The next result, or `None` if the state machine's timer is `due` first.
    async fn next(&mut self, due: Duration) -> Option<Input> {
        match timeout(due.saturating_sub(self.now()), self.receiver.recv()).await.ok()?? {
            (replica, Reply::Response(response)) => {
                self.responses.insert(replica, response);
                Some(Input::Answer { replica })
            }
            (replica, Reply::Panic(message)) => {
                self.panics.insert(replica, message);
                Some(Input::Error { replica })
            }
            (replica, Reply::Error(error)) => {
                self.errors.insert(replica, error);
                Some(Input::Error { replica })
            }
        }
    }

    fn check(&mut self, outcome: Option<Outcome>) -> Result<(), NoQuorum<E>> {
        match outcome.expect("the operation has ended") {
            Outcome::Reached => Ok(()),
            outcome => Err(NoQuorum {
                outcome,
                errors: std::mem::take(&mut self.errors),
                panics: std::mem::take(&mut self.panics),
            }),
        }
    }
}

/// Runs a request. A panic would otherwise end its task without a reply, and look like a timeout.
async fn reply_of<T, E>(request: impl Future<Output = Result<T, E>>) -> Reply<T, E> {
    let mut request = pin!(request);
    // A request that has panicked is never polled again, so nothing sees its broken state.
    poll_fn(|context| match catch_unwind(AssertUnwindSafe(|| request.as_mut().poll(context))) {
        Ok(Poll::Pending) => Poll::Pending,
        Ok(Poll::Ready(Ok(response))) => Poll::Ready(Reply::Response(response)),
        Ok(Poll::Ready(Err(error))) => Poll::Ready(Reply::Error(error)),
        Err(payload) => Poll::Ready(Reply::Panic(panic_message(&*payload))),
    })
    .await
}

fn panic_message(payload: &(dyn Any + Send)) -> String {
    let formatted = payload.downcast_ref::<String>().map(String::as_str);
    let literal = payload.downcast_ref::<&str>().copied();
    formatted.or(literal).unwrap_or("no message").to_owned()
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use tokio::time::sleep;

    use super::*;

    /// A replica's delay in milliseconds. A dead one fails at once.
    type Health = Option<u64>;
    const FAST: Health = Some(1);
    const SLOW: Health = Some(500);
    const HUNG: Health = Some(60_000);
    const DEAD: Health = None;

    #[derive(Clone)]
    struct Replicas {
        health: [Health; 3],
        versions: Arc<Mutex<[u64; 3]>>,
    }

    impl Replicas {
        fn new(health: [Health; 3], versions: [u64; 3]) -> Self {
            Self { health, versions: Arc::new(Mutex::new(versions)) }
        }

        async fn load(self, replica: usize) -> Result<u64, &'static str> {
            sleep(Duration::from_millis(self.health[replica].ok_or("refused")?)).await;
            Ok(lock(&self.versions)[replica])
        }

        async fn store(self, replica: usize, version: u64) -> Result<(), &'static str> {
            let stored = self.clone().load(replica).await?;
            lock(&self.versions)[replica] = stored.max(version);
            Ok(())
        }

        async fn write(&self) -> Result<Written<&'static str>, NoQuorum<&'static str>> {
            coordinator().write(|replica| self.clone().store(replica, 1)).await
        }

        async fn read(self) -> Result<u64, NoQuorum<&'static str>> {
            let load = |replica| self.clone().load(replica);
            let store = |replica, version| self.clone().store(replica, version);
            coordinator().read_and_repair(load, store).await
        }
    }

    fn coordinator() -> Coordinator {
        Coordinator::new(Quorums::new(3, 2, 2).unwrap())
    }

    #[tokio::test(start_paused = true)]
    async fn a_write_does_not_wait_for_a_slow_replica_which_still_gets_it_until_the_timeout() {
        for (health, version) in [(SLOW, 1), (HUNG, 0), (DEAD, 0)] {
            let replicas = Replicas::new([FAST, health, FAST], [0; 3]);
            assert_eq!(replicas.write().await.unwrap().missed().await, [1]);
            assert_eq!(*lock(&replicas.versions), [1, 0, 1]);
            sleep(Duration::from_secs(100)).await;
            assert_eq!(*lock(&replicas.versions), [1, version, 1]);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_read_goes_round_a_bad_replica_and_repairs_a_stale_one_before_it_returns() {
        for health in [HUNG, DEAD] {
            let replicas = Replicas::new([FAST, health, FAST], [1, 2, 2]);
            assert_eq!(tokio::spawn(replicas.clone().read()).await.unwrap().unwrap(), 2);
            assert_eq!(*lock(&replicas.versions), [2; 3]);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_request_that_panics_counts_as_a_failure_and_is_named() {
        async fn request(replica: usize, first_healthy: usize) -> Result<(), &'static str> {
            assert!(replica >= first_healthy, "bug {replica}");
            Ok(())
        }
        let written = coordinator().write(|replica| request(replica, 1)).await.unwrap();
        assert_eq!(written.missed().await, [0]);
        let error = coordinator().read(|replica| request(replica, 2)).await.unwrap_err();
        assert_eq!(
            error.to_string(),
            "too many replicas failed; the request to replica 0 panicked: bug 0; the request to \
             replica 1 panicked: bug 1"
        );
    }

    #[tokio::test(start_paused = true)]
    async fn two_bad_replicas_fail_an_operation_with_their_errors() {
        for (health, message) in [
            (DEAD, "too many replicas failed; replica 1: refused; replica 2: refused"),
            (HUNG, "too few replicas responded in time; replica 2: refused"),
        ] {
            let replicas = Replicas::new([FAST, health, DEAD], [0; 3]);
            assert_eq!(replicas.write().await.unwrap_err().to_string(), message);
            assert_eq!(replicas.read().await.unwrap_err().to_string(), message);
        }
    }
}

//! Host name lookups for connections. A lookup has no timeout of ours: the C library waits 5 s for
//! each name server that is down, and then asks the next, so a slow answer is still a good one.
//!
//! Each name has at most one lookup in progress, on a thread that nothing waits for at exit. It
//! outlives callers that give up, and its answer serves their next attempt.

use std::collections::HashMap;
use std::future::Future;
use std::io;
use std::net::{SocketAddr, ToSocketAddrs};
use std::pin::Pin;
use std::sync::{Arc, LazyLock, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll};
use std::time::Duration;

use hyper_util::client::legacy::connect::dns::Name;
use tokio::sync::watch;
use tokio::time::{Instant, timeout};
use tonic::codegen::Service;

/// An answer of this age is used without a new lookup, so that the connections of one client or
/// node share it.
const FRESH: Duration = Duration::from_millis(100);
/// How long a connection waits for a lookup before it uses the previous answer.
const PATIENCE: Duration = Duration::from_millis(250);
/// An answer of this age is forgotten, because its addresses may belong to other machines by now.
const MAX_AGE: Duration = Duration::from_secs(60);

static SYSTEM: LazyLock<Names> =
    LazyLock::new(|| Names::new(|host| Ok((host, 0).to_socket_addrs()?.collect())));

/// The addresses of `HOST:PORT`.
///
/// # Errors
/// The address has no port, or the lookup has failed.
pub async fn resolve(address: &str) -> io::Result<Vec<SocketAddr>> {
    if let Ok(address) = address.parse() {
        return Ok(vec![address]);
    }
    let (host, port) = split(address).ok_or(io::ErrorKind::InvalidInput)?;
    let mut addresses = SYSTEM.resolve(host).await?;
    for address in &mut addresses {
        address.set_port(port);
    }
    Ok(addresses)
}

/// Whether connections to `HOST:PORT` are waiting for the name servers.
#[must_use]
pub fn is_pending(address: &str) -> bool {
    split(address).is_some_and(|(host, _)| SYSTEM.is_pending(host))
}

fn split(address: &str) -> Option<(&str, u16)> {
    let (host, port) = address.rsplit_once(':')?;
    Some((host, port.parse().ok()?))
}

/// These lookups as a resolver of hyper's connector.
#[derive(Clone)]
pub(crate) struct Resolver;

impl Service<Name> for Resolver {
    type Response = std::vec::IntoIter<SocketAddr>;
    type Error = io::Error;
    type Future = Pin<Box<dyn Future<Output = io::Result<Self::Response>> + Send>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, host: Name) -> Self::Future {
        Box::pin(async move { Ok(SYSTEM.resolve(host.as_str()).await?.into_iter()) })
    }
}

type LookUp = dyn Fn(&str) -> io::Result<Vec<SocketAddr>> + Send + Sync;
/// The result of a lookup, which is `None` while the lookup runs.
type Lookup = watch::Receiver<Option<Result<Answer, String>>>;

#[derive(Clone)]
struct Answer {
    addresses: Vec<SocketAddr>,
    received: std::time::Instant,
}

impl Answer {
    fn is_younger_than(&self, age: Duration) -> bool {
        Instant::now().into_std().saturating_duration_since(self.received) < age
    }
}

struct Host {
    latest: Lookup,
    /// The answer of the lookup before `latest`.
    previous: Option<Answer>,
}

impl Host {
    fn is_running(&self) -> bool {
        self.latest.borrow().is_none()
    }

    /// The newest answer that may still be used. A failed lookup ends the use of earlier answers.
    fn answer(&self) -> Option<Answer> {
        let answer = match &*self.latest.borrow() {
            None => self.previous.clone(),
            Some(result) => result.clone().ok(),
        };
        answer.filter(|answer| answer.is_younger_than(MAX_AGE))
    }
}

struct Names {
    look_up: Arc<LookUp>,
    hosts: Mutex<HashMap<String, Host>>,
}

impl Names {
    fn new(look_up: impl Fn(&str) -> io::Result<Vec<SocketAddr>> + Send + Sync + 'static) -> Self {
        Self { look_up: Arc::new(look_up), hosts: Mutex::default() }
    }

    fn hosts(&self) -> MutexGuard<'_, HashMap<String, Host>> {
        self.hosts.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn is_pending(&self, name: &str) -> bool {
        self.hosts().get(name).is_some_and(|host| host.is_running() && host.answer().is_none())
    }

    async fn resolve(&self, name: &str) -> io::Result<Vec<SocketAddr>> {
        let (mut lookup, known) = self.join_or_start(name)?;
        let finished = async {
            let result = lookup.wait_for(Option::is_some).await.map_err(io::Error::other)?;
            let result = result.clone().expect("the lookup has finished");
            let failed = |why| io::Error::other(format!("cannot look up the name {name}: {why}"));
            result.map(|answer| answer.addresses).map_err(failed)
        };
        match known {
            Some(known) => timeout(PATIENCE, finished).await.unwrap_or(Ok(known.addresses)),
            None => finished.await,
        }
    }

    /// Returns the lookup to wait for, and the answer to use if that takes long.
    fn join_or_start(&self, name: &str) -> io::Result<(Lookup, Option<Answer>)> {
        let mut hosts = self.hosts();
        hosts.retain(|_, host| host.is_running() || host.answer().is_some());
        let known = hosts.get(name).and_then(Host::answer);
        let is_fresh = known.as_ref().is_some_and(|answer| answer.is_younger_than(FRESH));
        if let Some(host) = hosts.get(name)
            && (host.is_running() || is_fresh)
        {
            return Ok((host.latest.clone(), known));
        }
        let (finish, latest) = watch::channel(None);
        let look_up = Arc::clone(&self.look_up);
        let host = name.to_owned();
        std::thread::Builder::new().name("kvorum-lookup".to_owned()).spawn(move || {
            let result = match look_up(&host) {
                Ok(addresses) => Ok(Answer { addresses, received: std::time::Instant::now() }),
                Err(error) => Err(error.to_string()),
            };
            finish.send_replace(Some(result));
        })?;
        hosts.insert(name.to_owned(), Host { latest: latest.clone(), previous: known.clone() });
        Ok((latest, known))
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use super::*;

    /// Names whose lookups end only when the test sends their result: a port, or a failure.
    fn scripted() -> (Names, mpsc::Sender<Option<u16>>) {
        let (results, receiver) = mpsc::channel();
        let receiver = Mutex::new(receiver);
        let names = Names::new(move |_| match receiver.lock().unwrap().recv() {
            Ok(Some(port)) => Ok(vec![SocketAddr::from(([127, 0, 0, 1], port))]),
            _ => Err(io::Error::other("no such name")),
        });
        (names, results)
    }

    async fn port(names: &Names) -> u16 {
        names.resolve("n1").await.unwrap()[0].port()
    }

    /// Gives the running lookup its result, and waits until it has ended.
    async fn finish(names: &Names, results: &mpsc::Sender<Option<u16>>, result: Option<u16>) {
        let mut lookup = names.hosts()["n1"].latest.clone();
        results.send(result).unwrap();
        lookup.wait_for(Option::is_some).await.unwrap();
    }

    async fn is_waiting(names: &Names) -> bool {
        timeout(PATIENCE * 2, names.resolve("n1")).await.is_err()
    }

    #[tokio::test]
    async fn a_lookup_outlives_its_callers_and_serves_their_next_attempt() {
        let (names, results) = scripted();
        assert!(is_waiting(&names).await);
        assert!(is_waiting(&names).await);
        assert!(names.is_pending("n1"));
        // One result is enough, because both attempts have shared one lookup.
        finish(&names, &results, Some(1)).await;
        assert!(!names.is_pending("n1"));
        assert_eq!(port(&names).await, 1);
    }

    #[tokio::test]
    async fn the_previous_answer_bridges_a_slow_lookup_until_that_ends() {
        let (names, results) = scripted();
        results.send(Some(1)).unwrap();
        assert_eq!(port(&names).await, 1);
        tokio::time::sleep(FRESH).await;
        assert_eq!(port(&names).await, 1);
        finish(&names, &results, Some(2)).await;
        tokio::time::sleep(FRESH).await;
        assert_eq!(port(&names).await, 2);

        finish(&names, &results, None).await;
        assert!(is_waiting(&names).await, "a name that is gone has no previous answer");
        drop(results);
        let error = names.resolve("n1").await.unwrap_err();
        assert_eq!(error.to_string(), "cannot look up the name n1: no such name");
    }

    #[tokio::test]
    async fn an_old_answer_is_forgotten() {
        let (names, results) = scripted();
        results.send(Some(1)).unwrap();
        assert_eq!(port(&names).await, 1);
        tokio::time::pause();
        tokio::time::advance(MAX_AGE).await;
        assert!(is_waiting(&names).await);
    }
}

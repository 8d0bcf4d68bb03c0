//! The public client API, which turns calls into requests. Routing is in `routing/route.rs`, and
//! retries are in `retry/perform.rs`.

use core::time::Duration;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use bytes::Bytes;
use kvorum_wire::v1::request::Operation;
use kvorum_wire::v1::response::Result as Answer;
use kvorum_wire::{Priority, v1};
use tokio::task::AbortHandle;
use tokio::time::Instant;

use crate::admin::calls;
use crate::config::{MIN_TIMEOUT, check_timeout};
use crate::data::options::Ttl;
use crate::data::typed::require_plain;
use crate::data::{consistency, level};
use crate::retry::budget::Budget;
use crate::retry::failures::{Failures, unreachable};
use crate::retry::perform::perform;
use crate::routing::mode::KnownMode;
use crate::routing::refresh::{refresh, refresh_loop};
use crate::routing::route::{Routes, Target};
use crate::{
    Admin, Config, DeleteOptions, Error, GetOptions, Got, PutOptions, Ring, Route, Scan,
    ScanOptions, Trace, Written,
};

pub(crate) const RESPONSE_MATCHES: &str =
    "a mismatched response has already been turned into an error";

/// A client of one cluster. Clones share its sessions, and concurrent calls are batched.
///
/// Dropping a call's future cancels the call. A cancelled write may or may not be applied.
#[derive(Debug, Clone)]
pub struct Client {
    core: Arc<Core>,
    keyspace: Arc<BoundKeyspace>,
    priority: Priority,
    /// Not part of `core`, because the refresh task itself holds `core` at times.
    _refreshing: Option<Arc<Refreshing>>,
}

/// State shared by all clones of a client.
#[derive(Debug)]
pub(crate) struct Core {
    pub(crate) config: Config,
    pub(crate) routes: Routes,
    pub(crate) budget: Budget,
    /// A busy cluster turns bulk requests away first, which must not use up the others' retries.
    pub(crate) bulk_budget: Budget,
    /// See `retry/anchor.rs`.
    pub(crate) newest_version: AtomicU64,
}

/// The keyspace that a client reads and writes.
#[derive(Debug)]
struct BoundKeyspace {
    name: String,
    mode: KnownMode,
}

impl BoundKeyspace {
    fn new(name: String) -> Arc<BoundKeyspace> {
        Arc::new(BoundKeyspace { name, mode: KnownMode::default() })
    }
}

impl Core {
    fn new(config: Config) -> Result<Core, Error> {
        config.check()?;
        let routes = Routes::new(&config)?;
        let budget = Budget::full(config.retry_reserve);
        let bulk_budget = Budget::full(config.retry_reserve);
        Ok(Core { config, routes, budget, bulk_budget, newest_version: AtomicU64::new(0) })
    }
}

/// Aborts the topology refresh task when dropped.
#[derive(Debug)]
struct Refreshing(AbortHandle);

impl Drop for Refreshing {
    fn drop(&mut self) {
        self.0.abort();
    }
}

impl Client {
    /// Creates a client and connects it. With [`Route::Replicas`] this fetches the topology; with
    /// the other routes it opens a session with one endpoint.
    ///
    /// # Errors
    /// [`Error::Config`], or [`Error::Connect`] with the failure of each endpoint if none is
    /// reachable. Every endpoint is tried once. [`Error::Unauthenticated`] if a node refuses the
    /// credentials.
    pub async fn connect(config: Config) -> Result<Client, Error> {
        let core = Core::new(config)?;
        match core.config.route {
            Route::Replicas => refresh(&core).await?,
            Route::Endpoints | Route::InOrder => connect_any(&core.routes).await?,
        }
        Ok(Client::of(core))
    }

    /// Creates a client that connects on first use. Must be called within a tokio runtime.
    ///
    /// # Errors
    /// [`Error::Config`].
    ///
    /// # Panics
    /// Outside of a tokio runtime.
    pub fn lazy(config: Config) -> Result<Client, Error> {
        Core::new(config).map(Client::of)
    }

    fn of(core: Core) -> Client {
        let core = Arc::new(core);
        let needs_topology = core.config.route == Route::Replicas || core.config.member_failover;
        let refreshing = needs_topology.then(|| {
            let task = tokio::spawn(refresh_loop(Arc::downgrade(&core)));
            Arc::new(Refreshing(task.abort_handle()))
        });
        let keyspace = BoundKeyspace::new(core.config.keyspace.clone());
        Client { core, keyspace, priority: Priority::Normal, _refreshing: refreshing }
    }

    /// Returns a client of another keyspace, which shares this one's connections and settings.
    /// Sends nothing, so a missing keyspace fails the first request.
    ///
    /// Keep the handle instead of creating one for each call: it learns whether its keyspace is
    /// `strong`, and then sends writes straight to the leader.
    ///
    /// ```no_run
    /// # async fn example(client: kvorum_client::Client) -> Result<(), kvorum_client::Error> {
    /// let (users, counters) = (client.in_keyspace("users"), client.in_keyspace("counters"));
    /// users.put("ada", "Ada Lovelace").await?;
    /// counters.increment("users", 1).await?;
    /// # Ok(()) }
    /// ```
    #[must_use]
    pub fn in_keyspace(&self, name: impl Into<String>) -> Client {
        Client { keyspace: BoundKeyspace::new(name.into()), ..self.clone() }
    }

    /// Returns a client whose reads and writes are bulk work, which yields to other requests. On a
    /// busy cluster they wait, and fail with [`Error::Overloaded`] if that takes their whole
    /// timeout. Watches, admin calls and the renewals of locks never wait.
    ///
    /// The handle is cheap. All such handles of a client share a second connection to each node,
    /// and a second retry budget.
    ///
    /// ```no_run
    /// # async fn example(client: kvorum_client::Client) -> Result<(), kvorum_client::Error> {
    /// let backfill = client.in_keyspace("users").bulk();
    /// backfill.put("ada", "Ada Lovelace").await?;
    /// # Ok(()) }
    /// ```
    #[must_use]
    pub fn bulk(&self) -> Client {
        self.with_priority(Priority::Bulk)
    }

    /// The id of the cluster that this client is pinned to: [`Config::cluster`], or else the id
    /// that the first node reported. `None` until then, and with older nodes, which report no id.
    #[must_use]
    pub fn cluster_id(&self) -> Option<&str> {
        self.core.routes.dialer.cluster.id()
    }

    /// Reads a key.
    ///
    /// # Errors
    /// Any error except [`Error::Indeterminate`]. A Redis collection causes [`Error::WrongType`];
    /// [`Client::get_typed`] reads it.
    pub async fn get(&self, key: impl Into<Bytes>) -> Result<Got, Error> {
        self.get_with(key, &GetOptions::new()).await
    }

    /// Reads a key with the given options.
    ///
    /// # Errors
    /// As [`Client::get`].
    pub async fn get_with(
        &self,
        key: impl Into<Bytes>,
        options: &GetOptions,
    ) -> Result<Got, Error> {
        let key = key.into();
        let get = self.read(key.clone(), options).await?;
        require_plain(&key, &get.versions)?;
        Ok(get.into())
    }

    pub(crate) async fn read(
        &self,
        key: Bytes,
        options: &GetOptions,
    ) -> Result<v1::GetResponse, Error> {
        let timeout = self.timeout_of(options.timeout)?;
        let get = v1::GetRequest {
            keyspace: self.keyspace(),
            key: key.clone(),
            level: options.level.map(level::to_wire),
            timeout_ms: 0,
            consistency: consistency::to_wire(options.consistency),
            asked_ms: None,
        };
        match perform(self, Target::Key(&key), Operation::Get(get), timeout).await? {
            Answer::Get(get) => Ok(get),
            _ => unreachable!("{RESPONSE_MATCHES}"),
        }
    }

    /// Writes a key. On success, the write is durable on as many replicas as the consistency level
    /// requires.
    ///
    /// # Errors
    /// [`Error::outcome`] indicates whether a failed write may still have been applied.
    pub async fn put(
        &self,
        key: impl Into<Bytes>,
        value: impl Into<Bytes>,
    ) -> Result<Written, Error> {
        self.put_with(key, value, &PutOptions::new()).await
    }

    /// Writes a key with the given options.
    ///
    /// # Errors
    /// As [`Client::put`].
    pub async fn put_with(
        &self,
        key: impl Into<Bytes>,
        value: impl Into<Bytes>,
        options: &PutOptions,
    ) -> Result<Written, Error> {
        let timeout = self.timeout_of(options.timeout)?;
        let key = key.into();
        let put = v1::PutRequest {
            keyspace: self.keyspace(),
            key: key.clone(),
            value: value.into(),
            ttl_ms: options.ttl.and_then(Ttl::millis),
            expires_at: options.ttl.and_then(Ttl::expires_at),
            context: options.context.clone(),
            level: options.level.map(level::to_wire),
            timeout_ms: 0,
            consistency: consistency::to_wire(options.consistency),
            attempt: self.attempt()?,
            asked_ms: None,
            copy: options.copy.map(|(number, at)| v1::Copied { number, at }),
        };
        match perform(self, self.mode().write_target(&key), Operation::Put(put), timeout).await? {
            Answer::Put(put) => Ok(put.into()),
            _ => unreachable!("{RESPONSE_MATCHES}"),
        }
    }

    /// Deletes a key, whether or not it exists. In a `causal` keyspace, the key is first read at
    /// the delete's consistency level, and the versions returned are deleted.
    ///
    /// # Errors
    /// As [`Client::put`].
    pub async fn delete(&self, key: impl Into<Bytes>) -> Result<Written, Error> {
        self.delete_with(key, &DeleteOptions::new()).await
    }

    /// Deletes a key with the given options.
    ///
    /// # Errors
    /// As [`Client::put`].
    pub async fn delete_with(
        &self,
        key: impl Into<Bytes>,
        options: &DeleteOptions,
    ) -> Result<Written, Error> {
        let started = Instant::now();
        let timeout = self.timeout_of(options.timeout)?;
        let key = key.into();
        match self.delete_seen(&key, options, options.context.clone(), timeout).await {
            // A causal keyspace requires a context, so read the key first.
            Err(Error::Precondition { .. }) if options.context.is_empty() => {
                let left = || timeout.saturating_sub(started.elapsed()).max(MIN_TIMEOUT);
                let read = GetOptions::new().level(options.level).consistency(options.consistency);
                let read = read.timeout(left());
                let seen = self.get_with(key.clone(), &read).await?;
                if seen.replicas.sloppy && seen.versions.is_empty() {
                    let message = "the reachable nodes have no version to delete, but the other \
                                   replicas may. Try again, or use level `one`";
                    let endpoint = self.core().config.endpoints.join(",");
                    return Err(Error::Rejected { endpoint, message: message.into() });
                }
                self.delete_seen(&key, options, seen.context, left()).await
            }
            result => result,
        }
    }

    async fn delete_seen(
        &self,
        key: &Bytes,
        options: &DeleteOptions,
        context: Bytes,
        timeout: Duration,
    ) -> Result<Written, Error> {
        let delete = v1::DeleteRequest {
            keyspace: self.keyspace(),
            key: key.clone(),
            level: options.level.map(level::to_wire),
            timeout_ms: 0,
            context,
            consistency: consistency::to_wire(options.consistency),
            attempt: self.attempt()?,
            asked_ms: None,
        };
        match perform(self, self.mode().write_target(key), Operation::Delete(delete), timeout)
            .await?
        {
            Answer::Delete(delete) => Ok(delete.into()),
            _ => unreachable!("{RESPONSE_MATCHES}"),
        }
    }

    /// Starts a scan, which reads keys page by page. See also [`Client::scan_rows`].
    #[must_use]
    pub fn scan(&self, options: ScanOptions) -> Scan {
        Scan::new(self.clone(), options)
    }

    /// Returns the calls for the cluster's status and health, the replicas of a key, and listing,
    /// creating and altering keyspaces.
    #[must_use]
    pub fn admin(&self) -> Admin<'_> {
        Admin { client: self }
    }

    /// Locates a key of the client's keyspace or, without a key, returns the balance of the layout.
    ///
    /// # Errors
    /// As [`Admin::status`].
    pub async fn ring(&self, key: Option<&[u8]>) -> Result<Ring, Error> {
        let core = &self.core;
        let keyspace = if key.is_some() { self.keyspace() } else { String::new() };
        calls::ring(&core.routes, core.config.timeout, keyspace, key).await.map(Ring::from)
    }

    /// Reads a key, or writes `value`, and returns the timeline of the request. A traced write is a
    /// normal write, and is never retried.
    ///
    /// # Errors
    /// As [`Admin::status`]. A failure of the traced request itself is reported in
    /// [`Trace::error`].
    pub async fn trace(&self, key: impl Into<Bytes>, value: Option<Bytes>) -> Result<Trace, Error> {
        let (core, keyspace) = (&self.core, self.keyspace());
        let request = v1::TraceRequest { keyspace, key: key.into(), value, timeout_ms: 0 };
        calls::trace(&core.routes, core.config.timeout, request).await
    }

    pub(crate) async fn page(
        &self,
        target: Target<'_>,
        scan: v1::ScanRequest,
        timeout: Duration,
    ) -> Result<v1::ScanResponse, Error> {
        match perform(self, target, Operation::Scan(scan), timeout).await? {
            Answer::Scan(page) => Ok(page),
            _ => unreachable!("{RESPONSE_MATCHES}"),
        }
    }

    /// The name of the keyspace that this client reads and writes.
    #[must_use]
    pub fn keyspace_name(&self) -> &str {
        // Nodes take an empty name for the default keyspace.
        if self.keyspace.name.is_empty() { "default" } else { &self.keyspace.name }
    }

    /// The timeout of calls that do not set their own.
    #[must_use]
    pub fn timeout(&self) -> Duration {
        self.core().config.timeout
    }

    pub(crate) fn core(&self) -> &Core {
        &self.core
    }

    pub(crate) fn priority(&self) -> Priority {
        self.priority
    }

    pub(crate) fn with_priority(&self, priority: Priority) -> Client {
        Client { priority, ..self.clone() }
    }

    pub(crate) fn keyspace(&self) -> String {
        self.keyspace.name.clone()
    }

    pub(crate) fn mode(&self) -> &KnownMode {
        &self.keyspace.mode
    }

    pub(crate) fn timeout_of(&self, own: Option<Duration>) -> Result<Duration, Error> {
        own.map_or(Ok(self.core.config.timeout), |own| check_timeout(own).map(|()| own))
    }

    /// Returns the attempt id that makes it safe to retry an indeterminate write, if that is
    /// enabled.
    fn attempt(&self) -> Result<Option<v1::Attempt>, Error> {
        self.core.config.retry_indeterminate.then(new_attempt).transpose()
    }
}

/// Returns the first attempt of a write that can be retried.
pub(crate) fn new_attempt() -> Result<v1::Attempt, Error> {
    Ok(v1::Attempt { id: random_id()?, ..Default::default() })
}

pub(crate) fn random_id() -> Result<u64, Error> {
    let why =
        |error| format!("cannot generate the random id that a retryable write needs: {error}");
    getrandom::u64().map_err(|error| Error::Config(why(error)))
}

/// Waits for a session with one of the endpoints, tried in turn.
async fn connect_any(routes: &Routes) -> Result<(), Error> {
    let mut failures = Failures::default();
    for node in routes.endpoints() {
        let opened = match node.session(Priority::Normal) {
            Ok(session) => session.opened().await,
            Err(failure) => Err(failure),
        };
        match opened {
            Ok(()) => return Ok(()),
            Err(failure) => failures.add(unreachable(node.address(), failure)),
        }
        if failures.is_denied() {
            break;
        }
    }
    Err(failures.into_error())
}

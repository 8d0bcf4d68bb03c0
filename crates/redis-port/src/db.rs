//! Requests to one database, with their retries. A database that does not exist is read as empty,
//! and is created by the first write.

pub(crate) mod calls;
pub(crate) mod escalation;
mod result;
pub(crate) mod sizes;

use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;
use futures_util::FutureExt;
use kvorum_cluster::{PAIR_BYTES_RANGE, View};
use kvorum_frontend::memory::{Cost, MEMORY_TIMEOUT, Permit, Reservation, Shortage, Ticket};
use kvorum_frontend::{Dropped, Host, RequestKind, Right, Target, random, scan_in};
use kvorum_node::strong::{Update, Updated};
use kvorum_node::{Attempt, ClientOperation, ClientResponse, request};
use kvorum_record::{KeyspaceId, Record};
use kvorum_redis::database::KeyQuery;
use kvorum_redis::{Command, Context, Error, Slot, number};
use kvorum_redis_leader::evaluator::decode_entry;
use kvorum_redis_leader::{DATABASES, Database, check_key};
use kvorum_ring::{PartitionId, Placement};
use tokio::time::Instant;

use crate::fault::{Fault, Retry};
use crate::settings::has_journals;
use crate::shared::Shared;
use crate::shared::client::ClientState;

pub(crate) use result::JobResult;

/// A connection's access to a database.
#[derive(Clone, Copy)]
pub(crate) struct Db<'a> {
    pub(crate) client: &'a ClientState,
    pub(crate) database: Database,
    waits_for_rate_limit: bool,
    pub(crate) is_blocking: bool,
    /// For a blocking command, the key whose new element has woken it.
    pub(crate) awaited: Option<&'a Bytes>,
    /// Whether the commands are a pipeline for several ranges, to be run as one transaction.
    pub(crate) crosses_journals: bool,
    /// How long the commands have spent in a combined procedure that did not run them.
    pub(crate) waited: Duration,
    /// The job, if others of the connection may run beside it.
    job: Option<u64>,
    /// The placement that pages follow. With `single`, they number its partition as 0.
    pub(crate) placement: Placement,
}

/// A key as it was read.
pub(crate) struct Found {
    pub(crate) slot: Slot,
    /// 0 for an absent key.
    pub(crate) version: u64,
    pub(crate) memory: Reservation,
}

/// Keys of one partition, in order, each with the tag of its type.
pub(crate) struct Page {
    pub(crate) rows: Vec<(Bytes, u8)>,
    /// The key after which the partition goes on.
    pub(crate) next: Option<Bytes>,
    pub(crate) memory: Reservation,
}

enum Presence {
    Strong(KeyspaceId),
    OtherMode,
    /// The catalog in this version does not have it.
    Missing(u64),
}

impl<'a> Db<'a> {
    pub(crate) fn new(client: &'a ClientState, number: u8) -> Self {
        Self {
            client,
            database: Database::new(number),
            waits_for_rate_limit: false,
            is_blocking: false,
            awaited: None,
            crosses_journals: false,
            waited: Duration::ZERO,
            job: None,
            placement: Placement::default(),
        }
    }

    /// For a command of several requests, which a rate limit slows down instead of breaking it off.
    pub(crate) fn patient(self) -> Self {
        Self { waits_for_rate_limit: true, ..self }
    }

    /// For a command that reads pages. They all follow one placement, even across a conversion.
    pub(crate) fn scanning(self) -> Self {
        let placement = self.with_view(|view| {
            Some(view.catalog.placement(view.catalog.by_name(self.database.keyspace())?.id))
        });
        Self { placement: placement.unwrap_or_default(), ..self.patient() }
    }

    pub(crate) fn retry(self) -> Retry<'a> {
        Retry::new(self.host(), self.waits_for_rate_limit).after_waiting(self.waited)
    }

    pub(crate) fn has_journals(self) -> bool {
        has_journals(self.shared().placement(self.database))
    }

    /// Whether the commands on the whole database include a partition.
    pub(crate) fn covers(self, partition: PartitionId) -> bool {
        self.client.cluster.as_ref().is_none_or(|discovery| {
            let directory = discovery.directory();
            !directory.is_sharded() || directory.owns(partition)
        })
    }

    pub(crate) fn has_full_disk(self, key: &[u8]) -> bool {
        self.with_view(|view| view.has_full_disk(self.database.keyspace(), key))
    }

    pub(crate) fn was_converted(self) -> bool {
        self.with_view(|view| {
            view.catalog.context_id(view.catalog.by_name(self.database.keyspace())?.id)
        })
        .is_some()
    }

    pub(crate) fn in_job(self, id: u64) -> Self {
        Self { job: Some(id), ..self }
    }

    /// For work that may need much memory, and so only for the job of the next reply.
    pub(crate) fn as_next(self) -> Result<Self, Fault> {
        if !self.client.account.is_next(self.job) {
            return Err(Fault::NotNext);
        }
        Ok(Self { job: None, ..self })
    }

    /// Waits for the memory of a request or a worker task.
    pub(crate) async fn acquire(self, cost: Cost) -> Result<Permit, Fault> {
        self.acquire_with(&self.client.account.ticket(), cost).await
    }

    async fn acquire_with(self, ticket: &Ticket<'_>, cost: Cost) -> Result<Permit, Fault> {
        if let Some(permit) = ticket.acquire(cost, self.job).now_or_never() {
            return Ok(permit?);
        }
        let permit = Box::pin(tokio::time::timeout(MEMORY_TIMEOUT, ticket.acquire(cost, self.job)));
        Ok(permit.await.unwrap_or(Err(Shortage::GivenUp))?)
    }

    pub(crate) fn with(self, database: Database) -> Self {
        Self { database, ..self }
    }

    pub(crate) fn shared(self) -> &'a Shared {
        &self.client.shared
    }

    pub(crate) fn host(self) -> &'a dyn Host {
        &*self.shared().host
    }

    pub(crate) fn with_view<T>(self, read: impl FnMut(&View) -> T) -> T {
        self.host().with_view(read)
    }

    pub(crate) fn authorize(self, right: Right) -> Result<(), Fault> {
        Ok(self.client.principal.authorize(target_of(self.database), right)?)
    }

    /// Authorises and charges a request that this node answers alone.
    pub(crate) fn admit(self, right: Right) -> Result<(), Fault> {
        Ok(self.client.principal.admit(target_of(self.database), right)?)
    }

    /// The inputs of commands that this node evaluates on `key`.
    pub(crate) fn context(self, key: &[u8]) -> Context {
        let now = self.shared().host.now();
        let mut context = Context::new(now.unix_ms, random());
        let pair_bytes = self.with_view(|view| {
            context.now_ms =
                view.agreed_time_ms(self.database.keyspace(), key, now).unwrap_or(now.unix_ms);
            let keyspace = view.catalog.by_name(self.database.keyspace())?;
            context.default_ttl_ms = keyspace.settings.ttl_ms;
            view.catalog
                .pair_bytes(keyspace.id)
                .or(view.layout.as_ref().map(|layout| layout.pair_bytes()))
        });
        let pair_bytes = pair_bytes.unwrap_or(*PAIR_BYTES_RANGE.end()) as usize;
        context.max_value_bytes = pair_bytes.saturating_sub(key.len());
        context
    }

    pub(crate) async fn read(self, key: &Bytes) -> Result<Found, Fault> {
        let get = || ClientOperation::Get { key: key.clone(), level: None, consistency: None };
        let (response, memory) = match check_key(key) {
            Ok(()) => self.fetch(RequestKind::Get, get).await?,
            Err(_) => self.nothing()?,
        };
        let record = match response {
            Some(ClientResponse::Value { record, .. }) => record,
            Some(_) => return Err(unexpected()),
            None => None,
        };
        let entry = record.as_ref().and_then(Record::entry);
        let version = record.filter(|_| entry.is_some()).map_or(0, |record| record.version());
        let entry = entry.as_ref().map(decode_entry).transpose()?;
        Ok(Found { slot: Slot::new(entry, self.context(key)), version, memory })
    }

    /// Up to `rows` keys that start with `prefix`.
    pub(crate) async fn page(
        self,
        partition: u32,
        prefix: &Bytes,
        after: Option<Bytes>,
        rows: Option<u32>,
    ) -> Result<Page, Fault> {
        let mut query = KeyQuery::default();
        query.prefix = prefix.clone();
        query.after = after;
        query.limit = rows;
        self.query_keys(partition, &query).await
    }

    /// Like [`Self::page`]. Only a placement with journals can be read in reverse.
    pub(crate) async fn query_keys(self, partition: u32, query: &KeyQuery) -> Result<Page, Fault> {
        let partition = self.placement.first_partition().unwrap_or(PartitionId(partition as u16));
        let scan = || {
            let page = request::Scan {
                partition,
                prefix: query.prefix.clone(),
                after: query.after.clone(),
                limit_bytes: u32::MAX,
                limit_rows: query.limit,
                keys_only: true,
                level: None,
            };
            let mut operation = scan_in(self.placement, page);
            match &mut operation {
                ClientOperation::Range(range) => range.reverse = query.is_reverse,
                _ => assert!(!query.is_reverse, "placement `key` is read only forwards"),
            }
            operation
        };
        let (response, memory) = if self.covers(partition) {
            self.fetch(RequestKind::Scan, scan).await?
        } else {
            self.authorize(Right::Read)?;
            (None, self.client.account.hold(0))
        };
        match response {
            Some(ClientResponse::Page { rows, next, .. }) => {
                // A key may share its buffer with the values of its page.
                let row =
                    |(key, record): &(Bytes, Record)| (Bytes::copy_from_slice(key), record.tag());
                Ok(Page { rows: rows.iter().map(row).collect(), next, memory })
            }
            Some(_) => Err(unexpected()),
            None => Ok(Page { rows: Vec::new(), next: None, memory }),
        }
    }

    /// The number of partitions to scan; 0 if the database does not exist.
    pub(crate) async fn partitions(self) -> Result<u32, Fault> {
        let mut retry = self.retry();
        loop {
            let count =
                |view: &View| view.layout.as_ref().map(|layout| layout.hash_space().count());
            let fault = match self.exists(&retry).await {
                Ok(false) => return self.admit(Right::Read).map(|()| 0),
                // One scan reads all ranges in order.
                Ok(true) if self.placement.first_partition().is_some() => return Ok(1),
                Ok(true) => match self.with_view(count) {
                    Some(count) => return Ok(count),
                    None => Fault::Unavailable(self.with_view(View::not_ready_because), None),
                },
                Err(fault) => fault,
            };
            retry.after(fault).await?;
        }
    }

    /// Those of the [partitions](Self::partitions) that can have keys with this prefix.
    pub(crate) fn narrow(self, partitions: u32, prefix: &[u8]) -> Range<u32> {
        let only = self.with_view(|view| {
            let all = view.layout.as_ref()?.hash_space();
            self.placement.partition_of_range(all, prefix, &[], None)
        });
        match only.map(|partition| u32::from(partition.0)) {
            Some(only) if self.placement == Placement::Tag && only < partitions => only..only + 1,
            _ => 0..partitions,
        }
    }

    /// Runs an update that carries `bytes`. It is sent again only if it was certainly not applied.
    pub(crate) async fn update(
        self,
        key: &Bytes,
        update: Update,
        bytes: usize,
    ) -> Result<Updated, Fault> {
        let mut retry = self.retry();
        loop {
            let attempt = async {
                self.open_for_writing(&retry).await?;
                let attempt = Attempt { id: random(), retried_after_ms: None, first_asked: None };
                let operation = ClientOperation::update(key.clone(), update.clone(), Some(attempt));
                let request = target_of(self.database).request(retry.timeout(), operation);
                let answer =
                    self.client.link.send(RequestKind::CompareAndSet, bytes, usize::MAX, request);
                let (response, _) = answer.await?.expect("the reply to a write is always kept");
                Ok(response.into_updated()?)
            };
            match attempt.await {
                Err(fault) => retry.after(fault).await?,
                updated => return updated,
            }
        }
    }

    /// Fails if the keyspace exists and is not strong.
    pub(crate) fn check_mode(self, right: Right) -> Result<(), Fault> {
        match self.presence() {
            Presence::OtherMode => Err(self.other_mode(right)),
            Presence::Strong(_) | Presence::Missing(_) => Ok(()),
        }
    }

    /// Creates the database if it is missing.
    pub(crate) async fn open_for_writing(self, retry: &Retry<'_>) -> Result<(), Fault> {
        let is_writable = || match self.presence() {
            Presence::Strong(id) => Ok(self.shared().is_writable(self.database, id)),
            Presence::OtherMode => Err(self.other_mode(Right::Write)),
            Presence::Missing(_) => Ok(false),
        };
        if is_writable()? {
            return Ok(());
        }
        let deadline = Instant::now() + retry.timeout();
        let created = self.client.principal.create(target_of(self.database), deadline).await;
        let id = created.map_err(|failure| self.catalog_fault("create", failure.into()))?;
        self.shared().set_writable(self.database, id);
        if is_writable()? { Ok(()) } else { Err(out_of_date()) }
    }

    /// Whether the database exists in the cluster, and not just as far as this node knows.
    pub(crate) async fn exists(self, retry: &Retry<'_>) -> Result<bool, Fault> {
        let mut current = None;
        loop {
            match (self.presence(), current) {
                (Presence::Strong(_), _) => return Ok(true),
                (Presence::OtherMode, _) => return Err(self.other_mode(Right::Read)),
                (Presence::Missing(known), Some(current)) if known >= current => return Ok(false),
                (Presence::Missing(_), Some(_)) => return Err(out_of_date()),
                (Presence::Missing(_), None) => {
                    self.authorize(Right::Read)?;
                    current = Some(Box::pin(self.current_catalog(retry)).await?);
                }
            }
        }
    }

    /// A catalog version that has all databases with data.
    pub(crate) async fn current_catalog(self, retry: &Retry<'_>) -> Result<u64, Fault> {
        let version = self.host().current_catalog(Instant::now() + retry.timeout());
        version.await.map_err(|error| self.catalog_fault("look up", error.into()))
    }

    /// The response to a read; `None` if the database does not exist.
    async fn fetch(
        self,
        kind: RequestKind,
        operation: impl Fn() -> ClientOperation,
    ) -> Result<(Option<ClientResponse>, Reservation), Fault> {
        // A read that is repeated for lack of memory keeps its place.
        let ticket = self.client.account.ticket();
        let mut cost = Cost::Request(0);
        loop {
            let permit = self.acquire_with(&ticket, cost).await?;
            let mut retry = self.retry();
            let bytes = loop {
                let answer = match self.exists(&retry).await {
                    Ok(true) => {
                        let request =
                            target_of(self.database).request(retry.timeout(), operation());
                        self.client
                            .link
                            .send(kind, 0, permit.bytes, request)
                            .await
                            .map_err(Fault::from)
                    }
                    Ok(false) => match self.nothing() {
                        Err(fault) => Err(fault),
                        nothing => return nothing,
                    },
                    Err(fault) => Err(fault),
                };
                match answer {
                    Ok(Ok((response, memory))) => return Ok((Some(response), memory)),
                    Ok(Err(Dropped { bytes })) => break bytes,
                    Err(fault) => retry.after(fault.in_preparation()).await?,
                }
            };
            // The value may be growing.
            cost = Cost::Known(bytes + bytes / 4);
        }
    }

    /// The result of a read that needs no request.
    fn nothing(self) -> Result<(Option<ClientResponse>, Reservation), Fault> {
        self.admit(Right::Read).map(|()| (None, self.client.account.hold(0)))
    }

    fn presence(self) -> Presence {
        self.with_view(|view| match view.catalog.by_name(self.database.keyspace()) {
            Some(found) if view.catalog.is_strong(found.id) => Presence::Strong(found.id),
            Some(_) => Presence::OtherMode,
            None => Presence::Missing(view.catalog.version()),
        })
    }

    /// Only a client with the right learns that the keyspace exists.
    fn other_mode(self, right: Right) -> Fault {
        self.authorize(right).err().unwrap_or_else(|| Fault::refused(not_strong(self.database)))
    }

    fn catalog_fault(self, verb: &str, fault: Fault) -> Fault {
        let name = self.database.keyspace();
        let explain = |why: &str| format!("cannot {verb} the keyspace `{name}`: {why}");
        match fault.in_preparation() {
            Fault::Unavailable(why, reason) => Fault::Unavailable(explain(&why), reason),
            Fault::Refused(error) if error.code() == "ERR" => {
                Fault::refused(explain(Fault::Refused(error).why()))
            }
            other => other,
        }
    }
}

pub(crate) fn target_of(database: Database) -> Target {
    let stored_in = if database.is_scripts() { Some(database.keyspace()) } else { None };
    Target { keyspace: database.authority(), stored_in }
}

pub(crate) fn right_for(command: &Command) -> Right {
    if command.is_write() { Right::Write } else { Right::Read }
}

/// Parses the number of a database.
pub(crate) fn parse_database(index: &[u8]) -> Result<u8, Error> {
    let index = i32::try_from(number::parse_integer(index)?).map_err(|_| {
        Error::fixed("ERR value is out of range, value must between -2147483648 and 2147483647")
    })?;
    let database = u8::try_from(index).ok().filter(|database| *database < DATABASES);
    database.ok_or(Error::fixed("ERR DB index is out of range"))
}

/// Why a keyspace of another mode cannot be a database, with the remedy.
pub(crate) fn not_strong(database: Database) -> String {
    let name = database.keyspace();
    format!(
        "the keyspace `{name}` is not strong, so the Redis port cannot use it; select another \
         database, or drop the keyspace with `kvctl keyspace drop {name}`"
    )
}

pub(crate) fn out_of_date() -> Fault {
    Fault::Unavailable("this node's list of keyspaces is out of date".to_owned(), None)
}

fn unexpected() -> Fault {
    Fault::refused("the node's response does not fit the request")
}

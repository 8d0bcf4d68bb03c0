//! Requests to one database, with their retries. A database that does not exist is read as empty,
//! and is created by the first write.

use std::time::Duration;

use bytes::Bytes;
use futures_util::FutureExt;
use kvorum_node::strong::{Update, Updated};
use kvorum_node::{
    Attempt, ClientOperation, ClientResponse, KeyspaceId, Limits, PAIR_BYTES_RANGE, Record, View,
    request,
};
use kvorum_redis::{Context, Reason, Slot};
use kvorum_ring::{PartitionId, Placement};
use tokio::time::Instant;

use super::evaluator::decode_entry;
use super::fault::{Fault, Retry};
use super::link::{Dropped, Link};
use super::{Shared, random};
use crate::api::Right;
use crate::api::data::{self, RequestKind};
use crate::api::database::Database;
use crate::frontend::redis::memory::{Cost, Permit, Reservation, Shortage, Ticket};

/// How long a request waits for memory.
const MEMORY_TIMEOUT: Duration = Duration::from_secs(60);

/// A connection's access to a database.
#[derive(Clone, Copy)]
pub(super) struct Db<'a> {
    pub(super) link: &'a Link,
    pub(super) database: Database,
    waits_for_rate_limit: bool,
    pub(super) is_blocking: bool,
    /// The job, if others of the connection may run beside it.
    job: Option<u64>,
    /// The placement that pages follow. With `single`, they number its partition as 0.
    pub(super) placement: Placement,
}

/// A key as it was read.
pub(super) struct Found {
    pub(super) slot: Slot,
    /// 0 for an absent key.
    pub(super) version: u64,
    pub(super) memory: Reservation,
}

/// Keys of one partition, in order, each with the tag of its type.
pub(super) struct Page {
    pub(super) rows: Vec<(Bytes, u8)>,
    /// The key after which the partition goes on.
    pub(super) next: Option<Bytes>,
    pub(super) memory: Reservation,
}

enum Presence {
    Strong(KeyspaceId),
    OtherMode,
    /// The catalog in this version does not have it.
    Missing(u64),
}

/// Checks that the store can hold a key. Any other key is simply absent.
pub(super) fn check_key(key: &[u8]) -> Result<(), Fault> {
    let limit = Limits::default().key_bytes;
    match key.len() {
        0 => Err(Fault::limit(
            Reason::KeySize,
            "the key is empty; a key must have at least one byte",
        )),
        bytes if bytes > limit => Err(Fault::limit(
            Reason::KeySize,
            format_args!(
                "the key has {bytes} bytes, but at most {limit} are allowed; use a shorter key, \
                 such as a hash of this one"
            ),
        )),
        _ => Ok(()),
    }
}

impl<'a> Db<'a> {
    pub(super) fn new(link: &'a Link, number: u8) -> Self {
        Self {
            link,
            database: Database::new(number),
            waits_for_rate_limit: false,
            is_blocking: false,
            job: None,
            placement: Placement::Key,
        }
    }

    /// For a command of several requests, which a rate limit slows down instead of breaking it off.
    pub(super) fn patient(self) -> Self {
        Self { waits_for_rate_limit: true, ..self }
    }

    /// For a command that reads pages. They all follow one placement, even across a conversion.
    pub(super) fn scanning(self) -> Self {
        let placement = data::with_view(|view| {
            Some(view.catalog.placement(view.catalog.by_name(self.database.keyspace())?.id))
        });
        Self { placement: placement.unwrap_or_default(), ..self.patient() }
    }

    pub(super) fn retry(self) -> Retry {
        Retry::new(self.waits_for_rate_limit)
    }

    pub(super) fn has_journals(self) -> bool {
        self.shared().placement(self.database) != Placement::Key
    }

    /// Whether the commands on the whole database include a partition.
    pub(super) fn covers(self, partition: PartitionId) -> bool {
        self.link.cluster.as_ref().is_none_or(|discovery| {
            let directory = discovery.directory();
            !directory.is_sharded() || directory.owns(partition)
        })
    }

    pub(super) fn was_converted(self) -> bool {
        data::with_view(|view| {
            view.catalog.context_id(view.catalog.by_name(self.database.keyspace())?.id)
        })
        .is_some()
    }

    pub(super) fn in_job(self, id: u64) -> Self {
        Self { job: Some(id), ..self }
    }

    /// For work that may need much memory, and so only for the job of the next reply.
    pub(super) fn as_next(self) -> Result<Self, Fault> {
        let is_next = self.link.account.is_next(self.job);
        is_next.then_some(Self { job: None, ..self }).ok_or(Fault::NotNext)
    }

    /// Waits for the memory of a request or a worker task.
    pub(super) async fn acquire(self, cost: Cost) -> Result<Permit, Fault> {
        self.acquire_with(&self.link.account.ticket(), cost).await
    }

    async fn acquire_with(self, ticket: &Ticket<'_>, cost: Cost) -> Result<Permit, Fault> {
        if let Some(permit) = ticket.acquire(cost, self.job).now_or_never() {
            return Ok(permit?);
        }
        let permit = Box::pin(tokio::time::timeout(MEMORY_TIMEOUT, ticket.acquire(cost, self.job)));
        Ok(permit.await.unwrap_or(Err(Shortage::GivenUp))?)
    }

    pub(super) fn with(self, database: Database) -> Self {
        Self { database, ..self }
    }

    pub(super) fn shared(self) -> &'a Shared {
        &self.link.shared
    }

    pub(super) fn authorize(self, right: Right) -> Result<(), Fault> {
        Ok(self.database.authorize(&mut self.link.principal(), right)?)
    }

    /// Authorises and charges a request that this node answers alone.
    pub(super) fn admit(self, right: Right) -> Result<(), Fault> {
        Ok(self.database.admit(&mut self.link.principal(), right)?)
    }

    /// The inputs of commands that this node evaluates on `key`.
    pub(super) fn context(self, key: &[u8]) -> Context {
        let now = self.shared().node.clock.now();
        let mut context = Context::new(now.unix_ms, random());
        let pair_bytes = data::with_view(|view| {
            context.now_ms =
                view.agreed_time_ms(self.database.keyspace(), key, now).unwrap_or(now.unix_ms);
            let keyspace = view.catalog.by_name(self.database.keyspace())?;
            context.default_ttl_ms = keyspace.settings.ttl_ms;
            view.catalog.pair_bytes(keyspace.id).or(view.layout.as_ref().map(|it| it.pair_bytes()))
        });
        let pair_bytes = pair_bytes.unwrap_or(*PAIR_BYTES_RANGE.end()) as usize;
        context.max_value_bytes = pair_bytes.saturating_sub(key.len());
        context
    }

    pub(super) async fn read(self, key: &Bytes) -> Result<Found, Fault> {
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
    pub(super) async fn page(
        self,
        partition: u32,
        prefix: &Bytes,
        after: Option<Bytes>,
        rows: Option<u32>,
    ) -> Result<Page, Fault> {
        let partition = match self.placement {
            Placement::Single(only) => only,
            _ => PartitionId(partition as u16),
        };
        let scan = || {
            let page = request::Scan {
                partition,
                prefix: prefix.clone(),
                after: after.clone(),
                limit_bytes: u32::MAX,
                limit_rows: rows,
                keys_only: true,
                level: None,
            };
            data::scan_in(self.placement, page)
        };
        let (response, memory) = if self.covers(partition) {
            self.fetch(RequestKind::Scan, scan).await?
        } else {
            self.authorize(Right::Read)?;
            (None, self.link.account.hold(0))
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
    pub(super) async fn partitions(self) -> Result<u32, Fault> {
        let mut retry = self.retry();
        loop {
            let count = |view: &View| view.layout.as_ref().map(|it| it.partitions().count());
            let fault = match self.exists(&retry).await {
                Ok(false) => return self.admit(Right::Read).map(|()| 0),
                Ok(true) if matches!(self.placement, Placement::Single(_)) => return Ok(1),
                Ok(true) => match data::with_view(count) {
                    Some(count) => return Ok(count),
                    None => Fault::Unavailable(data::with_view(View::not_ready_because), None),
                },
                Err(fault) => fault,
            };
            retry.after(fault).await?;
        }
    }

    /// Runs an update that carries `bytes`. It is sent again only if it was certainly not applied.
    pub(super) async fn update(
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
                let (key, update) = (key.clone(), update.clone());
                let request = self.database.update(retry.timeout(), key, update, attempt);
                let answer = self.link.send(RequestKind::CompareAndSet, bytes, usize::MAX, request);
                let (response, _) = answer.await?.expect("the reply to a write is always kept");
                Ok(response.into_updated()?)
            };
            match attempt.await {
                Err(fault) => retry.after(fault).await?,
                updated => return updated,
            }
        }
    }

    /// Creates the database if it is missing.
    pub(super) async fn open_for_writing(self, retry: &Retry) -> Result<(), Fault> {
        let databases = &self.shared().databases;
        let is_writable = || match self.presence() {
            Presence::Strong(id) => Ok(databases.is_writable(self.database, id)),
            Presence::OtherMode => Err(self.other_mode(Right::Write)),
            Presence::Missing(_) => Ok(false),
        };
        if is_writable()? {
            return Ok(());
        }
        let (principal, deadline) =
            (self.link.principal().clone(), Instant::now() + retry.timeout());
        let created = Box::pin(databases.create(principal, self.database, deadline)).await;
        created.map_err(|error| self.catalog_fault("create", error.into()))?;
        is_writable()?.then_some(()).ok_or_else(out_of_date)
    }

    /// Whether the database exists in the cluster, and not just as far as this node knows.
    pub(super) async fn exists(self, retry: &Retry) -> Result<bool, Fault> {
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
    pub(super) async fn current_catalog(self, retry: &Retry) -> Result<u64, Fault> {
        let version = self.shared().databases.current_version(Instant::now() + retry.timeout());
        version.await.map_err(|error| self.catalog_fault("look up", error.into()))
    }

    /// The response to a read; `None` if the database does not exist.
    async fn fetch(
        self,
        kind: RequestKind,
        operation: impl Fn() -> ClientOperation,
    ) -> Result<(Option<ClientResponse>, Reservation), Fault> {
        // A read that is repeated for lack of memory keeps its place.
        let ticket = self.link.account.ticket();
        let mut cost = Cost::Request(0);
        loop {
            let permit = self.acquire_with(&ticket, cost).await?;
            let mut retry = self.retry();
            let bytes = loop {
                let answer = match self.exists(&retry).await {
                    Ok(true) => {
                        let request = self.database.request(retry.timeout(), operation());
                        self.link.send(kind, 0, permit.bytes, request).await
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
        self.admit(Right::Read).map(|()| (None, self.link.account.hold(0)))
    }

    fn presence(self) -> Presence {
        data::with_view(|view| match view.catalog.by_name(self.database.keyspace()) {
            Some(it) if view.catalog.is_strong(it.id) => Presence::Strong(it.id),
            Some(_) => Presence::OtherMode,
            None => Presence::Missing(view.catalog.version()),
        })
    }

    /// Only a client with the right learns that the keyspace exists.
    fn other_mode(self, right: Right) -> Fault {
        let name = self.database.keyspace();
        self.authorize(right).err().unwrap_or_else(|| {
            Fault::refused(format_args!(
                "the keyspace `{name}` is not strong, so the Redis port cannot use it; select \
                 another database, or drop the keyspace with `kvctl keyspace drop {name}`"
            ))
        })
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

pub(super) fn out_of_date() -> Fault {
    Fault::Unavailable("this node's list of keyspaces is out of date".to_owned(), None)
}

fn unexpected() -> Fault {
    Fault::refused("the node's response does not fit the request")
}

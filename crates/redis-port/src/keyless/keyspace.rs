//! Commands over a whole database. They read or truncate all its partitions.

use bytes::Bytes;
use futures_util::StreamExt;
use futures_util::future::{BoxFuture, try_join_all};
use futures_util::stream::FuturesUnordered;
use kvorum_node::View;
use kvorum_redis::{Error, Notifications, Reply};
use tokio::time::Instant;

use super::db::{Db, Page, out_of_date};
use super::fault::{Fault, Retry};
use super::program::weight;
use super::random;
use super::scan::{CONCURRENT_PARTITIONS, Pattern, TimeLimit};
use crate::api::database::Database;
use crate::api::{Right, data};

const USE_SCAN: &str = "use SCAN";

pub(super) async fn keys(db: Db<'_>, glob: &Bytes) -> Result<Reply, Fault> {
    let db = db.scanning();
    let pattern = Pattern::new(Some(glob));
    let mut keys = Vec::new();
    let mut memory = db.link.account.hold(0);
    let mut pages = Pages::start(db, &pattern.prefix).await?;
    while let Some(page) = pages.next().await? {
        let selected = pattern.select(db, page.rows).await?;
        memory.grow(weight(&selected), USE_SCAN)?;
        keys.extend(selected);
    }
    Ok(Reply::Array(keys))
}

pub(super) async fn size(db: Db<'_>) -> Result<Reply, Fault> {
    if db.has_journals() {
        db.admit(Right::Read)?;
        if let Some(counts) =
            super::group::counts::count(db.database, |partition| db.covers(partition)).await?
        {
            return Ok(Reply::count(counts.keys as usize));
        }
    }
    let (mut pages, mut count) = (Pages::start(db.scanning(), &Bytes::new()).await?, 0);
    while let Some(page) = pages.next().await? {
        count += page.rows.len();
    }
    Ok(Reply::count(count))
}

/// Chooses among the first keys of the next partitions after a random one.
pub(super) async fn random_key(db: Db<'_>) -> Result<Reply, Fault> {
    let db = db.scanning();
    let time = TimeLimit::start();
    let partitions = db.partitions().await?;
    let choose = |partition: u32| async move {
        let mut after = None;
        loop {
            time.check(USE_SCAN)?;
            let page = db.page(partition, &Bytes::new(), after, None).await?;
            if !page.rows.is_empty() || page.next.is_none() {
                let index = (random() as usize).checked_rem(page.rows.len());
                return Ok::<_, Fault>(index.map(|index| page.rows[index].0.clone()));
            }
            after = page.next;
        }
    };
    let (start, mut read, mut width) = (random() as u16, 0, 1);
    while read < partitions {
        let wave = read..partitions.min(read + width);
        let wave: Vec<_> =
            wave.map(|offset| choose((u32::from(start) + offset) % partitions)).collect();
        let keys: Vec<_> = try_join_all(wave).await?.into_iter().flatten().collect();
        if let Some(index) = (random() as usize).checked_rem(keys.len()) {
            return Ok(Reply::Bulk(keys[index].clone()));
        }
        (read, width) = (read + width, CONCURRENT_PARTITIONS.min(4 * width));
    }
    Ok(Reply::Null)
}

pub(super) async fn flush(db: Db<'_>, options: &[Bytes]) -> Result<Reply, Fault> {
    let mut retry = start_flush(db, options)?;
    loop {
        let attempt = async {
            let existing = db.exists(&retry).await?.then_some(db.database);
            truncate(db, existing.as_slice(), &retry).await
        };
        match attempt.await {
            Ok(()) => return Ok(Reply::OK),
            Err(fault) => retry.after(fault).await?,
        }
    }
}

/// Truncates the databases that exist. It needs the right `write` on each of them.
pub(super) async fn flush_all(db: Db<'_>, options: &[Bytes]) -> Result<Reply, Fault> {
    let mut retry = start_flush(db, options)?;
    loop {
        let attempt = async {
            // A truncation brings the catalog up to date, so the voters need not be asked twice.
            let known = data::with_view(existing);
            let current = if known.is_empty() { db.current_catalog(&retry).await? } else { 0 };
            truncate(db, &known, &retry).await?;
            let all =
                data::with_view(|view| (view.catalog.version() >= current).then(|| existing(view)));
            let mut others = all.ok_or_else(out_of_date)?;
            others.retain(|database| !known.contains(database));
            truncate(db, &others, &retry).await.map_err(|fault| match known.is_empty() {
                true => fault,
                false => Fault::Indeterminate(
                    format!("some databases are not flushed: {}", fault.why()),
                    fault.reason(),
                ),
            })
        };
        match attempt.await {
            Ok(()) => return Ok(Reply::OK),
            Err(fault) => retry.after(fault).await?,
        }
    }
}

/// `CONFIG SET notify-keyspace-events`, for the selected database.
pub(super) async fn set_notifications(db: Db<'_>, classes: &[u8]) -> Result<Reply, Fault> {
    db.authorize(Right::Write)?;
    let bits = Notifications::parse(classes)?.bits();
    let mut retry = db.retry();
    while bits != 0 || db.has_journals() {
        let attempt = async {
            db.open_for_writing(&retry).await?;
            let principal = db.link.principal().clone();
            Ok::<_, Fault>(
                db.shared()
                    .databases
                    .set_notifications(
                        principal,
                        db.database,
                        bits,
                        Instant::now() + retry.timeout(),
                    )
                    .await?,
            )
        };
        let Err(fault) = attempt.await else { break };
        retry.after(fault.in_preparation()).await?;
    }
    Ok(Reply::OK)
}

/// Whether the options of a flush are valid. Both modes are synchronous.
pub(super) fn is_flush_mode(options: &[Bytes]) -> bool {
    match options {
        [] => true,
        [mode] => mode.eq_ignore_ascii_case(b"sync") || mode.eq_ignore_ascii_case(b"async"),
        _ => false,
    }
}

pub(super) async fn truncate(
    db: Db<'_>,
    databases: &[Database],
    retry: &Retry,
) -> Result<(), Fault> {
    if databases.is_empty() {
        return Ok(());
    }
    let (principal, deadline) = (db.link.principal().clone(), Instant::now() + retry.timeout());
    Ok(db.shared().databases.truncate(principal, databases, deadline).await?)
}

fn start_flush(db: Db<'_>, options: &[Bytes]) -> Result<Retry, Fault> {
    db.authorize(Right::Write)?;
    is_flush_mode(options).then(|| Retry::new(false)).ok_or(Error::SYNTAX.into())
}

fn existing(View { catalog, .. }: &View) -> Vec<Database> {
    let is_strong = |name| catalog.by_name(name).is_some_and(|it| catalog.is_strong(it.id));
    Database::all().filter(|database| is_strong(database.keyspace())).collect()
}

/// All pages of a database, in no particular order.
struct Pages<'a> {
    db: Db<'a>,
    prefix: Bytes,
    unread: std::ops::Range<u32>,
    reading: FuturesUnordered<BoxFuture<'a, Result<(u32, Page), Fault>>>,
    time: TimeLimit,
}

impl<'a> Pages<'a> {
    async fn start(db: Db<'a>, prefix: &Bytes) -> Result<Self, Fault> {
        let (unread, reading) = (0..db.partitions().await?, FuturesUnordered::new());
        Ok(Self { db, prefix: prefix.clone(), unread, reading, time: TimeLimit::start() })
    }

    async fn next(&mut self) -> Result<Option<Page>, Fault> {
        self.time.check(USE_SCAN)?;
        while self.reading.len() < CONCURRENT_PARTITIONS as usize
            && let Some(partition) = self.unread.next()
        {
            self.read(partition, None);
        }
        let Some((partition, page)) = self.reading.next().await.transpose()? else {
            return Ok(None);
        };
        if page.next.is_some() {
            self.read(partition, page.next.clone());
        }
        Ok(Some(page))
    }

    fn read(&mut self, partition: u32, after: Option<Bytes>) {
        let (db, prefix) = (self.db, self.prefix.clone());
        let page = async move { Ok((partition, db.page(partition, &prefix, after, None).await?)) };
        self.reading.push(Box::pin(page));
    }
}

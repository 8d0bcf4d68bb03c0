//! Commands over a whole database. They read or truncate all its partitions.

use std::ops::ControlFlow;

use bytes::Bytes;
use futures_util::StreamExt;
use futures_util::future::{BoxFuture, try_join_all};
use futures_util::stream::FuturesUnordered;
use kvorum_cluster::{Keyspace, View};
use kvorum_frontend::{Right, random};
use kvorum_redis::database::KeyPicker;
use kvorum_redis::{Error, Reply};
use kvorum_redis_leader::Database;
use kvorum_redis_leader::tier::weight;
use kvorum_ring::Placement;
use tokio::time::Instant;

use crate::db::sizes::CONCURRENT_PARTITIONS;
use crate::db::{Db, Page, out_of_date, target_of};
use crate::fault::{Fault, Retry};
use crate::keyless::scan::{Pattern, TimeLimit, USE_SCAN};
use crate::keyless::snapshot;
use crate::settings::is_one_group;

pub(crate) async fn keys(db: Db<'_>, glob: &Bytes) -> Result<Reply, Fault> {
    let pattern = Pattern::new(Some(glob));
    let time = TimeLimit::start();
    while is_one_group(db.scanning().placement) {
        if let Some(keys) = Box::pin(snapshot::keys(db.scanning(), &pattern, time)).await? {
            return Ok(Reply::Array(keys));
        }
    }
    let db = db.scanning();
    let mut keys = Vec::new();
    let mut memory = db.client.account.hold(0);
    let mut pages = Pages::start(db, &pattern.prefix).await?;
    while let Some(page) = pages.next().await? {
        let selected = pattern.select(db, page.rows).await?;
        memory.grow(weight(&selected), USE_SCAN)?;
        keys.extend(selected);
    }
    Ok(Reply::Array(keys))
}

pub(crate) async fn size(db: Db<'_>) -> Result<Reply, Fault> {
    if db.has_journals() {
        db.admit(Right::Read)?;
        if let Some(keys) = kvorum_frontend::count_ranges(db.host(), db.database.keyspace()).await?
        {
            return Ok(Reply::count(keys as usize));
        }
        if let Some(counts) =
            kvorum_frontend::count(db.host(), db.database.keyspace(), |partition| {
                db.covers(partition)
            })
            .await?
        {
            return Ok(Reply::count(counts.keys as usize));
        }
    }
    let mut pages = Pages::start(db.scanning(), &Bytes::new()).await?;
    let mut count = 0;
    while let Some(page) = pages.next().await? {
        count += page.rows.len();
    }
    Ok(Reply::count(count))
}

/// Chooses a key from the next partitions after a random one.
pub(crate) async fn random_key(db: Db<'_>) -> Result<Reply, Fault> {
    let db = db.scanning();
    let time = TimeLimit::start();
    let partitions = db.partitions().await?;
    let choose = |partition| random_key_in(db, partition, time);
    let start = random() as u16;
    let mut read = 0;
    let mut width = 1;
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

async fn random_key_in(
    db: Db<'_>,
    partition: u32,
    time: TimeLimit,
) -> Result<Option<Bytes>, Fault> {
    if db.placement == Placement::Key {
        return any_of_first_page(db, partition, time).await;
    }
    let mut picker = KeyPicker::new(random());
    loop {
        time.check(USE_SCAN)?;
        let page = db.query_keys(partition, picker.query()).await?;
        let keys = page.rows.into_iter().map(|(key, _)| key).collect();
        if let ControlFlow::Break(key) = picker.advance(keys, page.next) {
            return Ok(key);
        }
    }
}

/// With placement `key`, a partition has a random sample of the keys, and is read only forwards.
async fn any_of_first_page(
    db: Db<'_>,
    partition: u32,
    time: TimeLimit,
) -> Result<Option<Bytes>, Fault> {
    let mut after = None;
    loop {
        time.check(USE_SCAN)?;
        let page = db.page(partition, &Bytes::new(), after, None).await?;
        if !page.rows.is_empty() || page.next.is_none() {
            let index = (random() as usize).checked_rem(page.rows.len());
            return Ok(index.map(|index| page.rows[index].0.clone()));
        }
        after = page.next;
    }
}

pub(crate) async fn flush(db: Db<'_>, options: &[Bytes]) -> Result<Reply, Fault> {
    let mut retry = start_flush(db, options)?;
    loop {
        let attempt = async {
            if !db.exists(&retry).await? {
                return Ok(());
            }
            truncate(db, &[db.database], &retry).await
        };
        match attempt.await {
            Ok(()) => return Ok(Reply::OK),
            Err(fault) => retry.after(fault).await?,
        }
    }
}

/// Truncates the databases that exist. It needs the right `write` on each of them.
pub(crate) async fn flush_all(db: Db<'_>, options: &[Bytes]) -> Result<Reply, Fault> {
    truncate_all(db, start_flush(db, options)?, None).await
}

/// Like [`flush_all`], but leaves out the database `db` itself.
pub(crate) async fn flush_others(db: Db<'_>) -> Result<Reply, Fault> {
    truncate_all(db, start_flush(db, &[])?, Some(db.database)).await
}

pub(crate) fn authorize_flush_all(db: Db<'_>) -> Result<(), Fault> {
    for database in db.with_view(existing) {
        db.with(database).authorize(Right::Write)?;
        check_unprotected(db.with(database))?;
    }
    Ok(())
}

/// The voters refuse to truncate a protected database. A flush that deletes keys must ask itself.
pub(crate) fn check_unprotected(db: Db<'_>) -> Result<(), Fault> {
    let checked = db.with_view(|view| {
        view.catalog.by_name(db.database.keyspace()).map_or(Ok(()), Keyspace::check_unprotected)
    });
    checked.map_err(Fault::refused)
}

async fn truncate_all(
    db: Db<'_>,
    mut retry: Retry<'_>,
    spared: Option<Database>,
) -> Result<Reply, Fault> {
    let existing = |view: &View| {
        let mut databases = existing(view);
        databases.retain(|database| Some(*database) != spared);
        databases
    };
    loop {
        let attempt = async {
            // A truncation brings the catalog up to date, so the voters need not be asked twice.
            let known = db.with_view(existing);
            let current = if known.is_empty() { db.current_catalog(&retry).await? } else { 0 };
            truncate(db, &known, &retry).await?;
            if db.with_view(|view| view.catalog.version()) < current {
                return Err(out_of_date());
            }
            let mut others = db.with_view(existing);
            others.retain(|database| !known.contains(database));
            truncate(db, &others, &retry).await.map_err(|fault| {
                if known.is_empty() {
                    return fault;
                }
                let why = format!("some databases are not flushed: {}", fault.why());
                Fault::Indeterminate(why, fault.reason())
            })
        };
        match attempt.await {
            Ok(()) => return Ok(Reply::OK),
            Err(fault) => retry.after(fault).await?,
        }
    }
}

/// Whether the options of a flush are valid. Both modes are synchronous.
pub(crate) fn is_flush_mode(options: &[Bytes]) -> bool {
    match options {
        [] => true,
        [mode] => mode.eq_ignore_ascii_case(b"sync") || mode.eq_ignore_ascii_case(b"async"),
        _ => false,
    }
}

pub(crate) async fn truncate(
    db: Db<'_>,
    databases: &[Database],
    retry: &Retry<'_>,
) -> Result<(), Fault> {
    if databases.is_empty() {
        return Ok(());
    }
    let targets = databases.iter().copied().map(target_of).collect();
    Ok(db.client.principal.truncate(targets, Instant::now() + retry.timeout()).await?)
}

fn start_flush<'a>(db: Db<'a>, options: &[Bytes]) -> Result<Retry<'a>, Fault> {
    db.authorize(Right::Write)?;
    if !is_flush_mode(options) {
        return Err(Error::SYNTAX.into());
    }
    Ok(Retry::new(db.host(), false))
}

fn existing(View { catalog, .. }: &View) -> Vec<Database> {
    let is_strong = |name| catalog.by_name(name).is_some_and(|found| catalog.is_strong(found.id));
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
        let unread = db.narrow(db.partitions().await?, prefix);
        let reading = FuturesUnordered::new();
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
        let db = self.db;
        let prefix = self.prefix.clone();
        let page = async move { Ok((partition, db.page(partition, &prefix, after, None).await?)) };
        self.reading.push(Box::pin(page));
    }
}

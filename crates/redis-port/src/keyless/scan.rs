//! `SCAN`. A reply ends with a partition, unless that is large: such a cursor is good on any node.

use std::time::Duration;

use bytes::Bytes;
use futures_util::future::try_join_all;
use kvorum_frontend::memory::Reservation;
use kvorum_node::Limits;
use kvorum_redis::{Budget, Error, Exhausted, Kind, Reason, Reply, glob, number};
use kvorum_ring::Placement;
use tokio::time::Instant;

use crate::db::sizes::CONCURRENT_PARTITIONS;
use crate::db::{Db, Page};
use crate::fault::Fault;
use crate::shared::cursor::Cursor;

const DEFAULT_COUNT: usize = 10;
const MAX_COUNT: usize = 10_000;
/// A reply ends within a partition only after this many of its keys, or after [`MAX_PAGES`].
const MIN_PART: usize = 1000;
const MAX_PAGES: usize = 16;
/// A reply ends after this many partitions, even without a key.
const MAX_PARTITIONS: u32 = 1024;
/// The limit for commands that read a whole database or partition.
const MAX_TIME: Duration = Duration::from_secs(60);
pub(crate) const USE_SCAN: &str = "use SCAN";
const SAME_NODE: &str = "continue the scan on the node that returned the cursor";

type Rows = Vec<(Bytes, u8)>;

/// Selects keys by a glob pattern.
pub(crate) struct Pattern {
    /// `None` matches every key.
    glob: Option<Bytes>,
    /// What all matching keys start with.
    pub(crate) prefix: Bytes,
}

impl Pattern {
    pub(crate) fn new(glob: Option<&Bytes>) -> Self {
        let mut prefix = glob.map_or_default(|glob| glob::literal_prefix(glob));
        prefix.truncate(Limits::default().key_bytes);
        Self { glob: glob.filter(|glob| *glob != "*").cloned(), prefix: prefix.into() }
    }

    /// The matching keys.
    pub(crate) async fn select(&self, db: Db<'_>, rows: Rows) -> Result<Vec<Reply>, Fault> {
        let select = |mut budget: Budget, glob: Option<&Bytes>, rows: &Rows| {
            let mut keys = Vec::new();
            for (key, _) in rows {
                if glob.map_or(Ok(true), |glob| glob::matches_within(glob, key, &mut budget))? {
                    keys.push(Reply::Bulk(key.clone()));
                }
            }
            Ok::<_, Exhausted>(keys)
        };
        if let Ok(keys) = select(Budget::SHARD, self.glob.as_ref(), &rows) {
            return Ok(keys);
        }
        let glob = self.glob.clone();
        let keys =
            db.shared().leading.workers.run(move || select(Budget::FULL, glob.as_ref(), &rows));
        keys.await?.map_err(|_| {
            Fault::limit(Reason::WorkLimit, "the pattern takes too long to match; simplify it")
        })
    }
}

/// The time limit of a command that reads an unknown number of pages.
#[derive(Clone, Copy)]
pub(crate) struct TimeLimit(Instant);

impl TimeLimit {
    pub(crate) fn start() -> Self {
        Self(Instant::now() + MAX_TIME)
    }

    pub(crate) fn check(self, remedy: &str) -> Result<(), Fault> {
        if Instant::now() < self.0 {
            return Ok(());
        }
        let seconds = MAX_TIME.as_secs();
        Err(Fault::limit(
            Reason::WorkLimit,
            format_args!("the keys cannot be read within {seconds} s; {remedy}"),
        ))
    }
}

struct Scan<'a> {
    db: Db<'a>,
    pattern: Pattern,
    count: usize,
    time: TimeLimit,
}

pub(crate) async fn scan(db: Db<'_>, args: &[Bytes]) -> Result<Reply, Fault> {
    let cursor = Cursor::parse(&args[1])?;
    let mut glob = None;
    let mut count = DEFAULT_COUNT;
    let mut kind = None;
    for option in args[2..].chunks(2) {
        match option {
            [name, value] if name.eq_ignore_ascii_case(b"match") => glob = Some(value),
            [name, value] if name.eq_ignore_ascii_case(b"type") => {
                kind = Some(Kind::from_name(value));
            }
            [name, value] if name.eq_ignore_ascii_case(b"count") => {
                let asked = usize::try_from(number::parse_integer(value)?).ok();
                count = asked.filter(|count| *count > 0).ok_or(Error::SYNTAX)?.min(MAX_COUNT);
            }
            _ => return Err(Error::SYNTAX.into()),
        }
    }
    let db = db.scanning();
    let pattern = Pattern::new(glob);
    let time = TimeLimit::start();
    let cursor = cursor.for_clients(db.placement);
    // A scan may repeat keys, so it starts again after a conversion.
    let is_stale = cursor != cursor.under(db.placement) && db.was_converted();
    let cursor = if is_stale { Cursor::ZERO } else { cursor.under(Placement::Key) };
    let scan = Scan { db, pattern, count, time };
    let (next, mut rows) = scan.read_from(cursor).await?;
    rows.retain(|(_, tag)| kind.is_none_or(|kind| kind.map(Kind::tag) == Some(*tag)));
    let keys = scan.pattern.select(db, rows).await?;
    Ok(Reply::Array(vec![Reply::Bulk(next.under(db.placement).to_bytes()), Reply::Array(keys)]))
}

impl Scan<'_> {
    /// Reads more and more partitions at a time, until it has enough keys.
    async fn read_from(&self, cursor: Cursor) -> Result<(Cursor, Rows), Fault> {
        let wanted = self.db.narrow(self.db.partitions().await?, &self.pattern.prefix);
        let partitions = wanted.end;
        let cursor = if cursor.partition() < wanted.start {
            Cursor::at_start_of(wanted.start)
        } else {
            cursor
        };
        let first = cursor.partition();
        if first >= partitions {
            return Ok((Cursor::ZERO, Rows::new()));
        }
        let mut after = self.resume(cursor).await?;
        let end = partitions.min(first + MAX_PARTITIONS);
        if cursor.has_key() && after.is_none() {
            return self.read_again(first, partitions).await;
        }
        let mut next = first;
        let mut width = 1;
        let mut rows = Rows::new();
        let mut memory = self.db.client.account.hold(0);
        while next < end && rows.len() < self.count {
            let wave = next..end.min(next + width);
            let pages = wave.clone().map(|partition| self.page(partition, after.take()));
            for (partition, page) in wave.zip(try_join_all(pages.collect::<Vec<_>>()).await?) {
                if rows.len() >= self.count.max(MIN_PART) {
                    break;
                }
                if let Some(cursor) = self.read_on(partition, page, &mut rows, &mut memory).await? {
                    return Ok((cursor, rows));
                }
                next += 1;
            }
            width = CONCURRENT_PARTITIONS.min(4 * width);
        }
        Ok((Cursor::at_start_of(next % partitions), rows))
    }

    /// Reads a whole partition, as far as memory allows. With less, a client that deletes keys and
    /// changes nodes could start the partition again and again.
    async fn read_again(&self, partition: u32, partitions: u32) -> Result<(Cursor, Rows), Fault> {
        let shared = self.db.shared();
        let mut rows = Rows::new();
        let mut after = None;
        let mut memory = self.db.client.account.hold(0);
        loop {
            self.time.check(SAME_NODE)?;
            let mut page = self.db.page(partition, &self.pattern.prefix, after, None).await?;
            memory.add(page.memory.bytes());
            rows.append(&mut page.rows);
            if page.next.is_none() {
                return Ok((Cursor::at_start_of((partition + 1) % partitions), rows));
            }
            if memory.bytes() > shared.memory.limits.command / 2
                && let Some((last, _)) = rows.last()
            {
                return Ok((
                    shared.leading.cursors.remember(self.db.database, partition, last),
                    rows,
                ));
            }
            after = page.next;
        }
    }

    /// Adds a partition's keys to `rows`. Returns a cursor if it stops before their end.
    async fn read_on(
        &self,
        partition: u32,
        mut page: Page,
        rows: &mut Rows,
        memory: &mut Reservation,
    ) -> Result<Option<Cursor>, Fault> {
        let before = rows.len();
        let mut pages = 1;
        loop {
            rows.append(&mut page.rows);
            memory.add(page.memory.bytes());
            let Some(next) = page.next else { return Ok(None) };
            let is_enough = rows.len() - before >= self.count.max(MIN_PART) || pages >= MAX_PAGES;
            // A page may end at a deleted key, which another node could not find.
            if is_enough && let Some((last, _)) = rows[before..].last() {
                return Ok(Some(self.db.shared().leading.cursors.remember(
                    self.db.database,
                    partition,
                    last,
                )));
            }
            self.time.check("try again when the deleted keys have been purged")?;
            (page, pages) = (self.page(partition, Some(next)).await?, pages + 1);
        }
    }

    /// The key after which a cursor goes on. `None` if it has none, or that key is gone.
    async fn resume(&self, cursor: Cursor) -> Result<Option<Bytes>, Fault> {
        let database = self.db.database;
        let partition = cursor.partition();
        let remembered = self.db.shared().leading.cursors.key(database, cursor);
        if !cursor.has_key() || remembered.is_some() {
            return Ok(remembered);
        }
        let mut after = None;
        loop {
            let page = self.db.page(partition, &self.pattern.prefix, after, None).await?;
            let mut keys = page.rows.into_iter().map(|(key, _)| key);
            let found = keys.find(|key| Cursor::after(database, partition, key) == cursor);
            if found.is_some() || page.next.is_none() {
                return Ok(found);
            }
            self.time.check(SAME_NODE)?;
            after = page.next;
        }
    }

    async fn page(&self, partition: u32, after: Option<Bytes>) -> Result<Page, Fault> {
        let rows = self.count.max(MIN_PART) as u32;
        self.db.page(partition, &self.pattern.prefix, after, Some(rows)).await
    }
}

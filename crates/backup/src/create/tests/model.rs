//! A cluster as a map, with random changes.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use fastrand::Rng;
use kvorum_client::{Root, Timestamp, ValueType, Version};
use kvorum_ring::{Partitions, Placement};

use crate::create::cluster::Described;
use crate::create::source::{Changes, Page, PagedKey, Part, Row, Source};
use crate::format::keyspace::Keyspace;
use crate::{Error, unix_ms};

const PARTITIONS: u32 = 4;
const PAGE_ROWS: usize = 5;
const ACCOUNTS: u64 = 60;
const NAMES: [&str; 2] = ["first", "second"];

/// The type, and the values with their expiry, by keyspace and key.
pub(super) type Content = BTreeMap<(String, Bytes), (ValueType, Vec<(Bytes, Option<u64>)>)>;

#[derive(Clone)]
pub(super) struct Model {
    /// The id and the keys of each of [`NAMES`].
    keyspaces: RefCell<[(u32, BTreeMap<Bytes, Row>); 2]>,
    /// The placement of both keyspaces.
    pub(super) placement: Cell<Placement>,
    /// The time that a page takes.
    latency: Duration,
    pub(super) journal: RefCell<Journal>,
}

/// The journal that the first keyspace has with placement `single` or `range`.
#[derive(Clone)]
pub(super) struct Journal {
    /// The rows of each transfer. Their versions count from 1.
    pub(super) commits: Vec<[Row; 2]>,
    /// Whether the accounts are paged values, whose pages follow from their roots.
    pub(super) is_paged: bool,
    /// Whether a transfer precedes every page and every get.
    pub(super) is_busy: bool,
    /// The number of polls for changes that will find their cursor expired.
    pub(super) expiries: u32,
    /// The number of reads of a value's pages that will miss it, because it has another key for a
    /// moment.
    pub(super) renames: u32,
    /// The indexes of the commits of those renames, which write no pages.
    renamed: BTreeSet<usize>,
    random: Rng,
}

impl Model {
    pub(super) fn new() -> Model {
        let keyspaces = RefCell::new([1, 2].map(|id| (id, BTreeMap::new())));
        Model {
            keyspaces,
            placement: Cell::default(),
            latency: Duration::from_millis(300),
            journal: RefCell::new(Journal {
                commits: Vec::new(),
                is_paged: false,
                is_busy: false,
                expiries: 0,
                renames: 0,
                renamed: BTreeSet::new(),
                random: Rng::with_seed(0),
            }),
        }
    }

    pub(super) fn without_latency(&self) -> Model {
        Model { latency: Duration::ZERO, ..self.clone() }
    }

    /// Writes, deletes and expires keys. Timestamps are random, so they are of no help to a backup.
    pub(super) fn change(&self, random: &mut Rng, count: u32) {
        for _ in 0..count {
            let (_, rows) = &mut self.keyspaces.borrow_mut()[random.u64(..2) as usize];
            let key = Bytes::from(random.u64(..150).to_string());
            let mut versions = rows.remove(&key).map_or_default(|row| row.versions);
            let length = [0, 5, 30, 200][random.u64(..4) as usize];
            let version = Version {
                value: (0..length).map(|_| random.u64(..256) as u8).collect(),
                actor: random.u64(..3),
                timestamp: Timestamp(random.u64(..u64::MAX)),
                expires_at_ms: (random.u64(..3) == 0).then(|| random.u64(..1 << 50)),
            };
            match random.u64(..8) {
                0 => versions.clear(),
                1 => drop(versions.pop()),
                2 => versions.insert(0, version),
                _ => versions = vec![version],
            }
            if let Some(newest) = versions.first() {
                let value_type = ValueType::from_tag((newest.timestamp.0 % 5) as u8);
                rows.insert(key.clone(), Row { key, value_type, versions });
            }
        }
    }

    /// Moves a part of a balance to another account, if the journal is busy. A balance is the
    /// length of a value, or 10 for an absent key, so transfers also create and delete keys.
    pub(super) fn transfer(&self, from: Option<&Bytes>) {
        let Journal { commits, random, is_paged, is_busy: true, .. } =
            &mut *self.journal.borrow_mut()
        else {
            return;
        };
        let mut account = || Bytes::from(random.u64(..ACCOUNTS).to_string());
        let from = from.cloned().unwrap_or_else(&mut account);
        let to = std::iter::repeat_with(account).find(|to| *to != from).unwrap();
        let rows = &mut self.keyspaces.borrow_mut()[0].1;
        let extent_bytes = if *is_paged { 20 } else { 0 };
        let mut withdraw = |key: &Bytes| {
            rows.remove(key).map_or(10, |row| row.versions[0].value.len() - extent_bytes)
        };
        let total = withdraw(&from) + withdraw(&to);
        let kept = random.u64(..total as u64 / 5 + 1) as usize * 5;
        let timestamp = Timestamp(commits.len() as u64 + 1);
        let written = [(from, kept), (to, total - kept)].map(|(key, balance)| {
            let id = blake3::hash(&key);
            let extent = [&id.as_bytes()[..16], &(balance as u32 / 5).to_be_bytes()].concat();
            let value =
                [&extent[..extent_bytes], &vec![timestamp.0 as u8; balance][..]].concat().into();
            let value_type = ValueType::from_tag(if *is_paged { 0x81 } else { 1 });
            // This makes every version differ in `Content`.
            let expires_at_ms = Some(timestamp.0);
            let mut row = Row { key, value_type, versions: Vec::new() };
            if balance != 10 {
                row.versions.push(Version { value, actor: 0, timestamp, expires_at_ms });
                rows.insert(row.key.clone(), row.clone());
            }
            row
        });
        commits.push(written);
    }

    fn has_journal(&self, keyspace: u32) -> bool {
        keyspace == 1 && self.placement.get().first_partition().is_some()
    }

    /// Writes all keys of the second keyspace again.
    pub(super) fn rewrite_keyspace(&self) {
        let (_, rows) = &mut self.keyspaces.borrow_mut()[1];
        rows.values_mut().for_each(|row| row.versions[0].actor += 1);
    }

    /// Makes the second keyspace large. Call it before the first backup.
    pub(super) fn inflate_keyspace(&self) {
        for row in self.keyspaces.borrow_mut()[1].1.values_mut() {
            row.versions[0].value = row.key.repeat(200).into();
        }
    }

    /// Leaves the first keyspace with one small key in each partition.
    pub(super) fn shrink_keyspace(&self) {
        let (_, rows) = &mut self.keyspaces.borrow_mut()[0];
        let small =
            rows.values().find(|it| it.versions.len() == 1 && it.versions[0].value.len() == 5);
        let small = small.unwrap().clone();
        let keys = ["0", "1", "2", "3"].map(Bytes::from);
        *rows = keys.map(|key| (key.clone(), Row { key, ..small.clone() })).into();
    }

    pub(super) fn recreate_keyspace(&self) {
        let (id, rows) = &mut self.keyspaces.borrow_mut()[1];
        *id += 1;
        rows.clear();
    }

    pub(super) fn content(&self) -> Content {
        let mut content = Content::new();
        for (name, (_, rows)) in NAMES.iter().zip(&*self.keyspaces.borrow()) {
            for row in rows.values() {
                let values = row.versions.iter().map(|it| (it.value.clone(), it.expires_at_ms));
                let key = ((*name).to_owned(), row.key.clone());
                content.insert(key, (row.value_type, values.collect()));
            }
        }
        content
    }

    pub(super) fn describe(&self) -> Described {
        let ids = self.keyspaces.borrow().each_ref().map(|(id, _)| *id);
        let keyspace = |(name, id): (&str, u32)| Keyspace {
            name: name.into(),
            id,
            mode: if self.has_journal(id) { "strong" } else { "causal" }.into(),
            placement: self.placement.get(),
            ..Keyspace::default()
        };
        Described {
            started_ms: unix_ms(),
            cluster: "model".into(),
            partitions: PARTITIONS,
            keyspaces: NAMES.into_iter().zip(ids).map(keyspace).collect(),
            ..Described::default()
        }
    }
}

/// Each page repeats its root, so a page from another instant differs.
fn pages_of(row: &Row) -> Vec<Row> {
    let Some(version) = row.versions.first() else { return Vec::new() };
    let Some(root) = Root::parse(row.value_type, &version.value) else { return Vec::new() };
    let page = |number: u32| Row {
        key: [&root.page_prefix()[..], &number.to_be_bytes()].concat().into(),
        value_type: ValueType::STRING,
        versions: vec![Version { expires_at_ms: None, ..version.clone() }],
    };
    (0..root.count).map(page).collect()
}

/// Like requests to a cluster, these find a keyspace by its name, even if it has a new id.
impl Source for Model {
    type Position = usize;
    type Watch = ();

    fn has_reached(position: &usize, target: &usize) -> bool {
        position >= target
    }

    async fn page(
        &self,
        Part { keyspace, partition, is_pages }: Part,
        after: Option<Bytes>,
        with_values: bool,
    ) -> Result<Page<usize>, Error> {
        tokio::time::sleep(self.latency).await;
        self.transfer(None);
        let snapshot = self.has_journal(keyspace).then(|| self.journal.borrow().commits.len());
        let (_, rows) = &self.keyspaces.borrow()[usize::from(keyspace > 1)];
        let pages: BTreeMap<_, _> =
            rows.values().flat_map(pages_of).map(|page| (page.key.clone(), page)).collect();
        let rows = if is_pages { &pages } else { rows };
        let partitions = Partitions::new(PARTITIONS).unwrap();
        let is_wanted = |row: &&Row| {
            let home = match self.placement.get() {
                Placement::Key => u32::from(row.key[row.key.len() - 1]) % PARTITIONS,
                other => u32::from(other.partition_of(partitions, &row.key).0),
            };
            home == partition && Some(&row.key) > after.as_ref()
        };
        let mut rows: Vec<_> = rows.values().filter(is_wanted).take(PAGE_ROWS).cloned().collect();
        if !with_values {
            rows.iter_mut().flat_map(|row| &mut row.versions).for_each(|it| it.value.clear());
        }
        Ok(Page { next: rows.get(PAGE_ROWS - 1).map(|row| row.key.clone()), rows, snapshot })
    }

    async fn get(&self, Part { keyspace, .. }: Part, key: Bytes) -> Result<Row, Error> {
        self.transfer(Some(&key));
        let row = self.keyspaces.borrow()[usize::from(keyspace > 1)].1.get(&key).cloned();
        Ok(row.unwrap_or(Row::absent(key)))
    }

    async fn pages_of(&self, _: Part, value: &PagedKey, first: u32) -> Result<Vec<Row>, Error> {
        self.transfer(Some(&value.key));
        let Some(row) = self.keyspaces.borrow()[0].1.get(&value.key).cloned() else {
            return Ok(Vec::new());
        };
        let journal = &mut *self.journal.borrow_mut();
        if journal.renames > 0 {
            journal.renames -= 1;
            journal.renamed.insert(journal.commits.len());
            journal.commits.push([Row::absent(row.key.clone()), row]);
            return Ok(Vec::new());
        }
        Ok(pages_of(&row).into_iter().skip(first as usize).take(2).collect())
    }

    async fn start_of_ranges(&self, keyspace: u32) -> Result<Option<usize>, Error> {
        if self.has_journal(keyspace) && matches!(self.placement.get(), Placement::Range(_)) {
            return Ok(Some(self.journal.borrow().commits.len()));
        }
        Ok(None)
    }

    async fn cut(&self, _: u32) -> Result<usize, Error> {
        self.transfer(None);
        Ok(self.journal.borrow().commits.len())
    }

    async fn changes(
        &self,
        _: u32,
        partition: u32,
        from: &usize,
        _: Option<&usize>,
        _: &mut Option<()>,
    ) -> Result<Changes<usize>, Error> {
        if self.journal.borrow().expiries > 0 {
            self.journal.borrow_mut().expiries -= 1;
            return Err(Error::FellBehind { keyspace: NAMES[0].into(), partition });
        }
        loop {
            tokio::time::sleep(self.latency / 3).await;
            if let Some(rows) = self.journal.borrow().commits.get(*from) {
                let next = from + 1;
                let has_pages = !self.journal.borrow().renamed.contains(from);
                return Ok(Changes {
                    rows: rows.to_vec(),
                    pages: rows.iter().filter(|_| has_pages).flat_map(pages_of).collect(),
                    highest_version: next as u64,
                    next,
                });
            }
        }
    }

    async fn is_converted(&self, _: u32) -> bool {
        false
    }

    async fn changed_keyspaces(&self) -> Result<Option<BTreeMap<u32, String>>, Error> {
        Ok(Some(self.describe().keyspaces.into_iter().map(|it| (it.id, it.name)).collect()))
    }

    async fn diagnose(&self, _: u32, _: u32, error: Error) -> Error {
        error
    }
}

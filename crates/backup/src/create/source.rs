//! Reads keys from the cluster, at a quorum of their replicas.

use std::collections::BTreeMap;
use std::num::NonZeroU8;
use std::sync::Mutex;
use std::time::Duration;

use bytes::Bytes;
use futures_util::{StreamExt, stream};
use kvorum_bulk::is_transient;
use kvorum_client::{
    Client, Consistency, Cursor, GetOptions, Level, Root, ScanOptions, TypedRow, ValueType,
    Version, Watch, WatchCursor, WatchError, WatchEvent, WatchEventKind, WatchOptions,
};
use kvorum_ring::Placement;

use super::cluster::{self, Described, Journal};
use crate::format::keyspace::Keyspace;
use crate::retry::retrying;
use crate::{Error, lock, placement};

/// Limits of the search for all partitions without a quorum.
const PROBE_TIMEOUT: Duration = Duration::from_secs(2);
const CONCURRENT_PROBES: usize = 32;
/// The node that lists the keyspaces may learn of a conversion a moment after the one that reads.
const LISTING_TRIES: u32 = 10;
const LISTING_PAUSE: Duration = Duration::from_millis(100);
/// How often a value may move between the reads of its root and of its next pages.
const MAX_MOVES: u32 = 100;

/// The data to back up. Tests replace the cluster with a model.
pub(super) trait Source {
    /// A place in the changes of a partition with a journal.
    type Position: Clone;
    type Watch;

    fn has_reached(position: &Self::Position, target: &Self::Position) -> bool;

    /// Reads the keys that follow `after`.
    async fn page(
        &self,
        part: Part,
        after: Option<Bytes>,
        with_values: bool,
    ) -> Result<Page<Self::Position>, Error>;

    /// Reads one key with its values. It has no versions if it does not exist.
    async fn get(&self, part: Part, key: Bytes) -> Result<Row, Error>;

    /// With placement `range`: some pages of a value, from the number `first` on. There are none
    /// if its key has another value by now.
    async fn pages_of(&self, part: Part, value: &PagedKey, first: u32) -> Result<Vec<Row>, Error>;

    /// Begins an attempt at a partition. Returns the present positions of all journals, if the
    /// keyspace has placement `range` now.
    async fn start_of_ranges(&self, keyspace: u32) -> Result<Option<Self::Position>, Error>;

    /// The positions of those journals at one instant, with no transaction on both sides.
    async fn cut(&self, keyspace: u32) -> Result<Self::Position, Error>;

    /// Waits for the changes after `from`, up to `until`. `watch` stays open for the call that
    /// continues them with the same `until`.
    async fn changes(
        &self,
        keyspace: u32,
        partition: u32,
        from: &Self::Position,
        until: Option<&Self::Position>,
        watch: &mut Option<Self::Watch>,
    ) -> Result<Changes<Self::Position>, Error>;

    /// Whether a keyspace has changed between `single` and `range`, or has moved to its own pool,
    /// since its attempt began.
    async fn is_converted(&self, keyspace: u32) -> bool;

    /// The names of the keyspaces by id, if the cluster state is newer than at the start.
    async fn changed_keyspaces(&self) -> Result<Option<BTreeMap<u32, String>>, Error>;

    /// Adds to the failure of a read which partitions are unavailable.
    async fn diagnose(&self, keyspace: u32, partitions: u32, error: Error) -> Error;
}

/// The rows of a partition, or the pages of its paged values, which are read like rows.
#[derive(Debug, Clone, Copy)]
pub(super) struct Part {
    pub(super) keyspace: u32,
    pub(super) partition: u32,
    pub(super) is_pages: bool,
}

#[derive(Debug)]
pub(super) struct Page<P> {
    /// In ascending order of their keys.
    pub(super) rows: Vec<Row>,
    /// Where the next page of the partition starts; `None` at its end.
    pub(super) next: Option<Bytes>,
    /// The instant of the page, if the partition has a journal.
    pub(super) snapshot: Option<P>,
}

/// Whole commits, oldest first; possibly none.
#[derive(Debug)]
pub(super) struct Changes<P> {
    pub(super) rows: Vec<Row>,
    pub(super) pages: Vec<Row>,
    /// Deletions have versions too, which their rows do not show.
    pub(super) highest_version: u64,
    pub(super) next: P,
}

#[derive(Debug, Clone)]
pub(super) struct Row {
    pub(super) key: Bytes,
    pub(super) value_type: ValueType,
    pub(super) versions: Vec<Version>,
}

/// A key whose value has pages.
#[derive(Debug)]
pub(super) struct PagedKey {
    pub(super) key: Bytes,
    pub(super) id: u128,
    pub(super) count: u32,
}

impl PagedKey {
    pub(super) fn page_key(&self, number: u32) -> Bytes {
        page_key(self.id, number)
    }
}

fn page_key(id: u128, number: u32) -> Bytes {
    [&id.to_be_bytes()[..], &number.to_be_bytes()].concat().into()
}

pub(super) fn page_number(key: &[u8]) -> u32 {
    key.last_chunk().map_or(u32::MAX, |number| u32::from_be_bytes(*number))
}

/// Replaces the id at the start of a root, or of a page's key, by its lineage. A move changes the
/// ids of pages, so a root and its pages would not fit if they were read on both sides of one.
fn with_stable_id(bytes: &Bytes) -> Bytes {
    let Some((id, rest)) = bytes.split_first_chunk() else { return bytes.clone() };
    let lineage = u128::from(Root::lineage_of(u128::from_be_bytes(*id)));
    [&lineage.to_be_bytes()[..], rest].concat().into()
}

impl Row {
    fn stabilise_root(&mut self) {
        if self.value_type.is_root() {
            for version in &mut self.versions {
                version.value = with_stable_id(&version.value);
            }
        }
    }

    fn stabilise_page(&mut self) {
        self.key = with_stable_id(&self.key);
    }

    pub(super) fn absent(key: Bytes) -> Row {
        Row { key, value_type: ValueType::STRING, versions: Vec::new() }
    }
}

#[derive(Debug)]
pub(super) struct Cluster {
    client: Client,
    /// The version of the cluster state at the start.
    version: u64,
    /// By keyspace id. A strong keyspace has no level.
    keyspaces: BTreeMap<u32, (Client, Option<Level>, Placement)>,
    /// By the id of a keyspace with placement `range`.
    journals: BTreeMap<u32, Vec<Journal>>,
    /// The placements of keyspaces with `single` or `range` when their last attempts began. A
    /// backup stores both alike, so the manifest keeps the placement from the start.
    current: Mutex<BTreeMap<u32, Placement>>,
}

impl Cluster {
    pub(super) fn new(client: &Client, described: &Described, level: Option<Level>) -> Cluster {
        let reader = |keyspace: &Keyspace| {
            let replicas = described.replicas[&keyspace.id];
            let level = level.unwrap_or_else(|| default_level(replicas, keyspace.min_read));
            let level = (keyspace.mode != "strong").then_some(level);
            (keyspace.id, (client.in_keyspace(&keyspace.name), level, keyspace.placement))
        };
        let keyspaces = described.keyspaces.iter().map(reader).collect();
        Cluster {
            client: client.clone(),
            version: described.version,
            keyspaces,
            journals: described.journals.clone(),
            current: Mutex::default(),
        }
    }

    fn placement(&self, keyspace: u32) -> Placement {
        lock(&self.current).get(&keyspace).copied().unwrap_or(self.keyspaces[&keyspace].2)
    }

    fn has_ranges(&self, keyspace: u32) -> bool {
        matches!(self.placement(keyspace), Placement::Range(_))
    }

    /// The placement of a keyspace, if it was `single` or `range` at the start, and still is one of
    /// those.
    async fn listed_placement(&self, keyspace: u32) -> Result<Option<Placement>, Error> {
        let (_, _, at_start) = &self.keyspaces[&keyspace];
        if at_start.first_partition().is_none() {
            return Ok(None);
        }
        let listed = cluster::keyspaces(&self.client).await?.keyspaces;
        let found = listed.iter().find(|found| found.id == keyspace).map(|found| found.placement);
        Ok(found.filter(|placement| placement.first_partition().is_some()))
    }

    /// Reads a key with a scan, since only that returns a root.
    async fn row_with_root(&self, part: Part, key: Bytes) -> Result<Row, Error> {
        let part = Part { is_pages: false, ..part };
        let page = self.scan(part, None, ScanOptions::new().prefix(key.clone()).limit(1)).await?;
        let found = page.rows.into_iter().find(|row| row.key == key);
        Ok(found.unwrap_or_else(|| Row::absent(key)))
    }

    fn fell_behind(&self, keyspace: u32) -> Error {
        let (client, _, placement) = &self.keyspaces[&keyspace];
        let partition = placement::nth(*placement, 0);
        Error::FellBehind { keyspace: client.keyspace_name().into(), partition }
    }

    /// Where a watch with these options starts.
    async fn start_of(&self, keyspace: u32, options: WatchOptions) -> Result<WatchCursor, Error> {
        let (client, ..) = &self.keyspaces[&keyspace];
        let name = client.keyspace_name();
        let opened = retrying(|| async {
            match client.watch(options.clone()).await {
                Err(WatchError::Failed(error)) => Err(error),
                opened => Ok(opened.ok()),
            }
        });
        let action = format!("read the positions of the journals of keyspace `{name}`");
        match opened.await.map_err(|error| Error::cluster(action, error))? {
            Some(watch) => Ok(watch.cursor().clone()),
            None => Err(self.fell_behind(keyspace)),
        }
    }

    async fn scan(
        &self,
        Part { keyspace, partition, is_pages }: Part,
        after: Option<Bytes>,
        options: ScanOptions,
    ) -> Result<Page<WatchCursor>, Error> {
        let (client, level, _) = &self.keyspaces[&keyspace];
        let placement = self.placement(keyspace);
        let partition = placement::nth(placement, partition);
        let cursor = Cursor::new(placement, partition, after);
        let options = options.level(*level).from(cursor.clone());
        let options = match placement {
            // After a conversion, the backup would have roots without their pages.
            Placement::Key => options,
            _ if is_pages => options.pages(),
            _ => options.roots(),
        };
        let page =
            retrying(|| async { client.bulk().scan(options.clone()).next_typed_page().await });
        let page = page.await.map_err(|error| {
            let name = client.keyspace_name();
            Error::cluster(format!("scan partition {partition} of keyspace `{name}`"), error)
        })?;
        let page = page.expect("a new scan has a first page");
        // Only a journal has snapshots. Its transactions span the partitions of placement `key`,
        // which this backup reads at different instants.
        if placement == Placement::Key && page.snapshot.is_some() {
            return Err(Error::Converted { keyspace: client.keyspace_name().into() });
        }
        let row = |TypedRow { row, value_type, .. }| Row {
            key: row.key,
            value_type,
            versions: row.versions,
        };
        let rows = page.rows.into_iter().map(row).filter(|row| !row.versions.is_empty());
        Ok(Page {
            rows: rows.collect(),
            next: page
                .next
                .filter(|next| placement::continues(placement, cursor.partition, next))
                .and_then(|next| next.after),
            snapshot: page.snapshot,
        })
    }
}

impl Source for Cluster {
    type Position = WatchCursor;
    type Watch = Watch;

    fn has_reached(position: &WatchCursor, target: &WatchCursor) -> bool {
        position.has_reached(target)
    }

    async fn page(
        &self,
        part: Part,
        after: Option<Bytes>,
        with_values: bool,
    ) -> Result<Page<Self::Position>, Error> {
        let options = ScanOptions::new();
        let options = if with_values { options } else { options.keys_only() };
        let mut page = self.scan(part, after, options).await?;
        if self.has_ranges(part.keyspace) {
            page.rows.iter_mut().for_each(Row::stabilise_root);
        }
        Ok(page)
    }

    async fn get(&self, part: Part, key: Bytes) -> Result<Row, Error> {
        let (client, level, placement) = &self.keyspaces[&part.keyspace];
        if level.is_none() && *placement != Placement::Key {
            let mut row = self.row_with_root(part, key).await?;
            if self.has_ranges(part.keyspace) {
                row.stabilise_root();
            }
            return Ok(row);
        }
        // A strict read would also need a write quorum, which may be all replicas.
        let options =
            GetOptions::new().level(*level).consistency(level.map(|_| Consistency::Sloppy));
        let read = retrying(|| async {
            let read = client.bulk().get_typed(key.clone(), &options).await?;
            if read.got.replicas.sloppy {
                // A fallback node has only hints, so its response proves nothing.
                let message = "too few replicas of the key are up".into();
                return Err(kvorum_client::Error::Rejected { endpoint: "a node".into(), message });
            }
            Ok(read)
        });
        let read = read.await.map_err(|error| {
            Error::cluster(format!("read a key of keyspace `{}`", client.keyspace_name()), error)
        })?;
        Ok(Row { key, value_type: read.value_type, versions: read.got.versions })
    }

    async fn pages_of(&self, part: Part, value: &PagedKey, first: u32) -> Result<Vec<Row>, Error> {
        for _ in 0..MAX_MOVES {
            let row = self.row_with_root(part, value.key.clone()).await?;
            let version = row.versions.first();
            let root = version.and_then(|version| Root::parse(row.value_type, &version.value));
            let Some(root) = root.filter(|root| u128::from(Root::lineage_of(root.id)) == value.id)
            else {
                return Ok(Vec::new());
            };
            let after = first.checked_sub(1).map(|last| page_key(root.id, last));
            let options = ScanOptions::new().pages_of(value.key.clone()).prefix(root.page_prefix());
            let mut pages = self.scan(part, after, options).await?.rows;
            // Without any, the value was replaced or has moved since its root was read.
            if !pages.is_empty() {
                pages.iter_mut().for_each(Row::stabilise_page);
                return Ok(pages);
            }
        }
        Err(self.fell_behind(part.keyspace))
    }

    async fn start_of_ranges(&self, keyspace: u32) -> Result<Option<WatchCursor>, Error> {
        if let Some(placement) = self.listed_placement(keyspace).await? {
            lock(&self.current).insert(keyspace, placement);
        }
        if !self.has_ranges(keyspace) {
            return Ok(None);
        }
        self.start_of(keyspace, WatchOptions::new().keys_only()).await.map(Some)
    }

    async fn cut(&self, keyspace: u32) -> Result<WatchCursor, Error> {
        self.start_of(keyspace, WatchOptions::new().keys_only().at_cut()).await
    }

    async fn changes(
        &self,
        keyspace: u32,
        partition: u32,
        from: &WatchCursor,
        until: Option<&WatchCursor>,
        watch: &mut Option<Watch>,
    ) -> Result<Changes<WatchCursor>, Error> {
        let (client, ..) = &self.keyspaces[&keyspace];
        let name = client.keyspace_name();
        let has_ranges = self.has_ranges(keyspace);
        let options = || {
            let options = WatchOptions::new().from(from.clone()).until(until.cloned()).pages("");
            if has_ranges { options.by_lineage() } else { options.partial() }
        };
        let batch = retrying(|| next_batch(client, options(), watch.take())).await;
        let batch = batch.map_err(|error| {
            Error::cluster(format!("watch partition {partition} of keyspace `{name}`"), error)
        })?;
        let Some((open, mut events)) = batch else {
            return Err(Error::FellBehind { keyspace: name.into(), partition });
        };
        let row = |WatchEvent { key, value_type, value, .. }| Row {
            key,
            value_type,
            versions: value.into_iter().collect(),
        };
        let highest_version = events.iter().map(|event| event.version).max().unwrap_or(0);
        let pages = events.extract_if(.., |event| event.kind == WatchEventKind::Page);
        let mut pages: Vec<_> = pages.map(row).collect();
        let mut rows: Vec<_> = events.into_iter().map(row).collect();
        if has_ranges {
            pages.iter_mut().for_each(Row::stabilise_page);
            rows.iter_mut().for_each(Row::stabilise_root);
        }
        Ok(Changes { rows, pages, highest_version, next: watch.insert(open).cursor().clone() })
    }

    async fn is_converted(&self, keyspace: u32) -> bool {
        for _ in 0..LISTING_TRIES {
            match self.listed_placement(keyspace).await {
                Ok(Some(listed)) if listed == self.placement(keyspace) => {}
                Ok(Some(_)) => return true,
                Ok(None) | Err(_) => return false,
            }
            tokio::time::sleep(LISTING_PAUSE).await;
        }
        false
    }

    async fn changed_keyspaces(&self) -> Result<Option<BTreeMap<u32, String>>, Error> {
        let listed = cluster::keyspaces(&self.client).await?;
        let names = listed.keyspaces.into_iter().map(|it| (it.id, it.name));
        // A node that lags would make a new keyspace look dropped.
        Ok((listed.version > self.version).then(|| names.collect()))
    }

    async fn diagnose(&self, keyspace: u32, partitions: u32, error: Error) -> Error {
        let (client, level, placement) = &self.keyspaces[&keyspace];
        let Error::Cluster { action, source } = error else { return error };
        if !is_transient(&source) {
            return Error::Cluster { action, source };
        }
        let journals = self.journals.get(&keyspace);
        let probe = |index| async move {
            let mut partition = placement::nth(*placement, index);
            let options = ScanOptions::new().level(*level).keys_only().timeout(PROBE_TIMEOUT);
            // No key has this prefix, as a rule, so the replicas have nothing to read.
            let mut options =
                options.prefix(&[0xff; 16][..]).from(Cursor::new(*placement, partition, None));
            if let Some(journals) = journals {
                let journal = &journals[index as usize];
                partition = journal.partition;
                options = options.pages_of(journal.key.clone());
            }
            // This is no bulk request, or a busy partition would seem to have no quorum.
            let page = client.scan(options).next_page().await;
            page.is_err_and(|error| is_transient(&error)).then_some(partition)
        };
        let count = match journals {
            Some(journals) => journals.len() as u32,
            None => placement::count(*placement, partitions),
        };
        let probes = stream::iter(0..count).map(probe).buffered(CONCURRENT_PROBES);
        let partitions: Vec<_> = probes.filter_map(std::future::ready).collect().await;
        if partitions.is_empty() {
            return Error::Cluster { action, source };
        }
        Error::NoQuorum { keyspace: client.keyspace_name().to_owned(), partitions, source }
    }
}

/// Continues a watch, or opens one with these options. `None` if its cursor has expired.
async fn next_batch(
    client: &Client,
    options: WatchOptions,
    open: Option<Watch>,
) -> Result<Option<(Watch, Vec<WatchEvent>)>, kvorum_client::Error> {
    let batch = async {
        let mut watch = match open {
            Some(watch) => watch,
            None => client.watch(options).await?,
        };
        let events = watch.next_batch().await?;
        Ok::<_, WatchError>((watch, events))
    };
    match batch.await {
        Err(WatchError::Failed(error)) => Err(error),
        batch => Ok(batch.ok()),
    }
}

/// A quorum, unless the keyspace demands more. `replicas` counts those in all data centres.
fn default_level(replicas: u32, min_read: u32) -> Level {
    let majority = replicas / 2 + 1;
    let minimum = u8::try_from(min_read).ok().and_then(NonZeroU8::new);
    minimum.filter(|_| min_read > majority).map_or(Level::Quorum, Level::Number)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reads_use_a_quorum_unless_the_minimum_is_higher() {
        assert_eq!(default_level(3, 2), Level::Quorum);
        assert_eq!(default_level(3, 3), Level::Number(NonZeroU8::new(3).unwrap()));
        assert_eq!(default_level(5, 3), Level::Quorum);
    }

    #[test]
    fn a_minimum_that_covers_one_of_three_centres_does_not_replace_the_quorum() {
        assert_eq!(default_level(9, 3), Level::Quorum);
        assert_eq!(default_level(9, 6), Level::Number(NonZeroU8::new(6).unwrap()));
    }
}

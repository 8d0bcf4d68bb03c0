//! Compares a running Redis with the keyspaces of its databases. Both sides may be changing, so a
//! key that differs is read again before it is reported.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use kvorum_client::{Bytes, Client, Error, GetOptions, ScanOptions};
use kvorum_dump::{Expiry, Record, Value};
use tokio::sync::mpsc;

use super::servers::{RedisAddress, RedisDatabases, Scope, Topology};
use super::walk::{Found, Keys};
use super::{QUEUE, RedisSource, SkipReason};
use crate::export::values::Values;
use crate::import::builder::Capacity;
use crate::import::compare::fingerprint::{Fingerprint, SourceValues, difference, fingerprints};
use crate::import::compare::ledger::{Ledger, Side};
use crate::import::compare::{CompareError, CompareEvent, CompareSummary};
use crate::import::compare::{Difference, add_keyspace};
use crate::import::store::unix_ms;
use crate::{ImportOptions, InFlight, Retries};

/// The number of differing keys that are collected before they are read again.
const RECHECK_KEYS: usize = 4096;
/// How often they are read again at most, and the pause in which a running `follow_redis` can
/// catch up. A round that finds no further key equal is the last.
const ROUNDS: usize = 5;
const PAUSE: Duration = Duration::from_millis(200);
/// What a get counts towards the bytes in flight, which allows 32 at once.
const GET_BYTES: usize = 256 << 10;

/// One database on all servers of a source, and its keyspace.
pub(super) struct Sides<'a> {
    pub(super) sources: Vec<(RedisSource, Scope)>,
    pub(super) client: Client,
    pub(super) has_keyspace: bool,
    pub(super) options: &'a ImportOptions,
}

/// What is known about a key of the source.
enum Read {
    Value(Vec<Fingerprint>),
    Skipped(SkipReason),
}

/// Compares the databases of a Redis, or of all primaries of a Redis Cluster, with their keyspaces,
/// in both directions. Neither side is written.
///
/// The comparison is no snapshot, so it proves equality only while the writers are stopped. Of a
/// stream, it covers the entries, the last id, the groups' positions, and the pending entries with
/// their consumers. Of the options, `prefix`, `ttl` and `accept_loss` apply.
///
/// # Errors
/// If either side cannot be read. Differences are events, not errors.
pub async fn compare_redis(
    client: &Client,
    address: &RedisAddress,
    databases: RedisDatabases,
    options: &ImportOptions,
    mut on_event: impl FnMut(CompareEvent<'_>),
) -> Result<CompareSummary, CompareError> {
    let topology = Topology::discover(address).await?;
    let existing = databases.existing(client).await?;
    let mut numbers: BTreeSet<_> = existing.iter().copied().collect();
    if let RedisDatabases::One(number) = databases {
        numbers.insert(number);
    }
    let mut used = Vec::new();
    for primary in &topology.primaries {
        used.extend(primary.address.connect(0).await?.used_databases());
    }
    numbers.extend(used.iter().filter(|number| databases.covers(**number)));
    let mut summary = CompareSummary::default();
    for number in numbers {
        let mut sources = Vec::new();
        for (index, primary) in topology.primaries.iter().enumerate() {
            // A Redis Cluster refuses to select a database that it does not have.
            if number == 0 || used.contains(&number) || !topology.is_cluster() {
                let source = topology.locate(index).await?.connect(number).await?;
                let scope = Scope { prefix: options.prefix.clone(), slots: primary.slots.clone() };
                sources.push((source, scope));
            }
        }
        if sources.is_empty() {
            continue;
        }
        let client = databases.client_of(number, client);
        let sides = Sides { sources, client, has_keyspace: existing.contains(&number), options };
        compare_database(sides, &mut summary, &mut on_event).await?;
    }
    Ok(summary)
}

async fn compare_database(
    mut sides: Sides<'_>,
    summary: &mut CompareSummary,
    on_event: &mut impl FnMut(CompareEvent<'_>),
) -> Result<(), CompareError> {
    let keyspace = sides.client.keyspace_name().to_owned();
    let mut count_and_report = |event: CompareEvent<'_>| {
        summary.differences += u64::from(matches!(event, CompareEvent::Differs { .. }));
        on_event(event);
    };
    let on_progress = |progress: Progress<'_>| match progress {
        Progress::Read(keys) => count_and_report(CompareEvent::Read(keys)),
        Progress::Skipped(key, reason) => {
            let difference = &Difference::Unreadable(reason.to_string());
            count_and_report(CompareEvent::Differs { keyspace: &keyspace, key, difference });
        }
    };
    let mut ledger = sides.survey(on_progress).await?;
    let mut suspects = Vec::new();
    let mut is_done = false;
    while !is_done {
        match ledger.next_differences(unix_ms())? {
            Some(more) => suspects.extend(more.into_iter().map(|(key, _)| key)),
            None => is_done = true,
        }
        if is_done || suspects.len() >= RECHECK_KEYS {
            for (key, difference) in &sides.confirm(std::mem::take(&mut suspects)).await? {
                count_and_report(CompareEvent::Differs { keyspace: &keyspace, key, difference });
            }
        }
    }
    summary.keys += ledger.keys();
    Ok(())
}

/// What [`Sides::survey`] reports while it runs.
pub(super) enum Progress<'a> {
    /// This many keys have been read, on both sides together.
    Read(u64),
    /// A key of the source cannot be read, and is left out of the ledger's differences.
    Skipped(&'a Bytes, SkipReason),
}

impl Sides<'_> {
    /// Reads all keys of both sides.
    pub(super) async fn survey(
        &mut self,
        mut on_progress: impl FnMut(Progress<'_>),
    ) -> Result<Ledger, CompareError> {
        let mut ledger = Ledger::new(false);
        let prefix = &self.options.prefix;
        for (source, scope) in &mut self.sources {
            let visit = |key: Bytes, read| {
                match read {
                    _ if !scope.may_contain(&key) => {}
                    Read::Value(prints) => ledger.add(Side::Source, &key, &prints)?,
                    Read::Skipped(reason) => {
                        ledger.add(Side::Source, &key, &[])?;
                        on_progress(Progress::Skipped(&key, reason));
                    }
                }
                on_progress(Progress::Read(ledger.rows()));
                Ok(())
            };
            read_source(source, Keys::WithPrefix(prefix), self.options, visit).await?;
        }
        if self.has_keyspace {
            let scopes: Vec<_> = self.sources.iter().map(|(_, scope)| scope).collect();
            let is_wanted = |key: &[u8]| scopes.iter().any(|scope| scope.contains(key));
            let on_read = |keys| on_progress(Progress::Read(keys));
            add_keyspace(&mut ledger, &self.client, prefix, is_wanted, on_read).await?;
        }
        Ok(ledger)
    }

    /// Returns those of the keys that differ each time that they are read again.
    async fn confirm(
        &mut self,
        mut keys: Vec<Bytes>,
    ) -> Result<Vec<(Bytes, Difference)>, CompareError> {
        let mut differences = Vec::new();
        for _ in 0..ROUNDS {
            if keys.is_empty() {
                break;
            }
            tokio::time::sleep(PAUSE).await;
            differences = self.compare_keys(&keys).await?;
            if differences.len() == keys.len() {
                break;
            }
            keys = differences.iter().map(|(key, _)| key.clone()).collect();
        }
        Ok(differences)
    }

    async fn compare_keys(
        &mut self,
        keys: &[Bytes],
    ) -> Result<Vec<(Bytes, Difference)>, CompareError> {
        let mut reads = BTreeMap::new();
        for (source, scope) in &mut self.sources {
            let own: Vec<_> = keys.iter().filter(|key| scope.contains(key)).cloned().collect();
            let visit = |key, read| {
                reads.insert(key, read);
                Ok(())
            };
            read_source(source, Keys::Listed(&own), self.options, visit).await?;
        }
        let mut stored = BTreeMap::new();
        let mut gets = InFlight::default();
        let mut unread = if self.has_keyspace { keys.iter() } else { [].iter() };
        loop {
            while gets.has_capacity(GET_BYTES)
                && let Some(key) = unread.next()
            {
                gets.start(GET_BYTES, read_stored(self.client.bulk(), key.clone()));
            }
            let Some(result) = gets.next().await else { break };
            let (key, prints) = result?;
            stored.insert(key, prints);
        }
        let compare = |key: &Bytes| {
            let stored = stored.get(key).map_or(&[][..], Vec::as_slice);
            let found = match reads.get(key) {
                Some(Read::Skipped(reason)) => Some(Difference::Unreadable(reason.to_string())),
                Some(Read::Value(prints)) => difference(prints, stored, unix_ms()),
                None => difference(&[], stored, unix_ms()),
            };
            Some((key.clone(), found?))
        };
        Ok(keys.iter().filter_map(compare).collect())
    }
}

/// Visits those of the keys that exist.
async fn read_source(
    source: &mut RedisSource,
    keys: Keys<'_>,
    options: &ImportOptions,
    mut visit: impl FnMut(Bytes, Read) -> std::io::Result<()>,
) -> Result<(), CompareError> {
    if options.accept_loss {
        source.drop_field_ttls();
    }
    let mut values = SourceValues::of_redis(options);
    let (sender, mut receiver) = mpsc::channel(QUEUE);
    let reading =
        async { source.read(keys, Capacity::LARGEST, sender).await.map_err(CompareError::Source) };
    let visiting = async {
        while let Some(found) = receiver.recv().await {
            match found {
                Found::Record(record) => match values.add(&record).await {
                    Ok(Some(prints)) => visit(record.key, Read::Value(prints))?,
                    Ok(None) => {}
                    Err(reason) => visit(record.key, Read::Skipped(SkipReason::Rejected(reason)))?,
                },
                Found::Skipped(key, reason) => visit(key, Read::Skipped(reason))?,
                Found::Vanished(_) => {}
            }
        }
        Ok(())
    };
    tokio::try_join!(reading, visiting).map(drop)
}

async fn read_stored(
    client: Client,
    key: Bytes,
) -> Result<(Bytes, Vec<Fingerprint>), CompareError> {
    let options = GetOptions::new();
    match Retries::default().run(|| client.get_typed(key.clone(), &options)).await {
        Ok(typed) => {
            let values = typed.got.versions.into_iter().map(|version| {
                let expiry = version.expires_at_ms.map_or(Expiry::Never, Expiry::At);
                Value::typed(typed.value_type.tag(), version.value, expiry)
            });
            let record = Record::new(key.clone(), values.collect());
            Ok((key, fingerprints([Ok(record)])?))
        }
        // The value is too large for a get.
        Err(Error::Precondition { .. }) => {
            let mut values = Values::of(&client, ScanOptions::new().prefix(key.clone()));
            while let Some((found, parts)) = values.next().await? {
                if found == key {
                    return Ok((key, fingerprints(parts)?));
                }
            }
            Ok((key, Vec::new()))
        }
        Err(error) => Err(error.into()),
    }
}

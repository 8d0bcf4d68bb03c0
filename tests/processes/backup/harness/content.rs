//! The whole content of a keyspace, read from a cluster or an export, and test data to fill it.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Cursor;

use kvorum_client::{Client, Level, ScanOptions, ValueType};
use kvorum_dump::{Expiry, Format, ReadOptions, Reader};

use crate::harness::{Cluster, block_on, config, for_each};

pub(crate) type Content = BTreeMap<Vec<u8>, Stored>;

/// All that a backup must preserve of one key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Stored {
    pub(crate) value_type: ValueType,
    /// The siblings, sorted, each with its expiry in milliseconds since 1970.
    pub(crate) values: Vec<(Vec<u8>, Option<u64>)>,
}

impl Stored {
    fn new(value_type: ValueType, values: impl Iterator<Item = (Vec<u8>, Option<u64>)>) -> Self {
        let mut values: Vec<_> = values.collect();
        values.sort();
        Self { value_type, values }
    }
}

/// A lazily connected client of all running nodes. Call it inside `block_on`.
pub(crate) fn client_of(cluster: &Cluster, keyspace: &str) -> Client {
    let running = cluster.nodes.iter().filter(|node| node.process.is_some());
    let names: Vec<&str> = running.map(|node| node.name.as_str()).collect();
    Client::lazy(config(cluster, &names).keyspace(keyspace)).unwrap()
}

/// Scans a keyspace at quorum.
pub(crate) fn content(cluster: &Cluster, keyspace: &str) -> Content {
    block_on(async {
        let mut scan = client_of(cluster, keyspace).scan(ScanOptions::new().level(Level::Quorum));
        let mut content = Content::new();
        while let Some(page) = scan.next_typed_page().await.unwrap() {
            for typed in page.rows {
                let versions = typed.row.versions.iter();
                let values = versions.map(|it| (it.value.to_vec(), it.expires_at_ms));
                content.insert(typed.row.key.to_vec(), Stored::new(typed.value_type, values));
            }
        }
        content
    })
}

pub(crate) fn parse_export(jsonl: Vec<u8>) -> Content {
    let mut options = ReadOptions::default();
    options.format = Some(Format::Jsonl);
    let mut content = Content::new();
    for entry in Reader::new(Cursor::new(jsonl), options).unwrap() {
        let record = entry.unwrap().record.unwrap();
        let values = record.values.iter().map(|value| match value.expiry {
            Expiry::At(unix_ms) => (value.bytes.to_vec(), Some(unix_ms)),
            _ => (value.bytes.to_vec(), None),
        });
        let stored = Stored::new(ValueType::from_tag(record.values[0].tag), values);
        let earlier = content.insert(record.key.to_vec(), stored);
        assert!(earlier.is_none(), "{:?} is exported twice", record.key);
    }
    content
}

/// Like `assert_eq!`, but prints only the first differences.
#[track_caller]
pub(crate) fn assert_same(found: &Content, expected: &Content, what: impl std::fmt::Display) {
    let keys: BTreeSet<_> = found.keys().chain(expected.keys()).collect();
    let different: Vec<_> = keys.iter().filter(|k| found.get(**k) != expected.get(**k)).collect();
    let describe = |key: &Vec<u8>| {
        let [found, expected] = [found, expected].map(|it| format!("{:?}", it.get(key)));
        format!("{}: found {found:.200}, expected {expected:.200}", key.escape_ascii())
    };
    let first: Vec<String> = different.iter().take(5).map(|key| describe(key)).collect();
    assert!(
        different.is_empty(),
        "{what}: {} of {} keys differ:\n{}",
        different.len(),
        keys.len(),
        first.join("\n")
    );
}

/// Writes [`key`] of each number, with incompressible values that differ in each `round`.
pub(crate) fn fill(
    cluster: &Cluster,
    keyspace: &str,
    numbers: impl IntoIterator<Item = usize>,
    value_bytes: usize,
    round: u64,
) {
    let numbers: Vec<usize> = numbers.into_iter().collect();
    block_on(async {
        let client = client_of(cluster, keyspace);
        let put = |at: usize| {
            let (client, number) = (client.clone(), numbers[at]);
            let value = noise(round << 32 | number as u64, value_bytes);
            async move {
                client.put(key(number), value).await.unwrap();
            }
        };
        for_each(0..numbers.len(), 32, put).await;
    });
}

pub(crate) fn key(number: usize) -> String {
    format!("key-{number:06}")
}

/// Incompressible bytes, from a linear congruential generator.
pub(crate) fn noise(seed: u64, len: usize) -> Vec<u8> {
    let mut state = seed.wrapping_mul(0x9e37_79b9_7f4a_7c15).rotate_left(29);
    let mut bytes = Vec::with_capacity(len + 4);
    while bytes.len() < len {
        state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        bytes.extend_from_slice(&state.to_be_bytes()[..4]);
    }
    bytes.truncate(len);
    bytes
}

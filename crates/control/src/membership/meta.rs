//! Encodes member metadata as gossip entries. Each independently changing value has its own key, so
//! that it spreads without the others. Strings are UTF-8, and numbers are varints.
//!
//! Decoding is defensive. An invalid entry counts as absent. Unknown keys and trailing bytes are
//! ignored, because a later version may have added them.

use std::sync::Arc;

use kvorum_cluster::{Address, ClusterVersion};
use kvorum_gossip::{Codec, MAX_VALUE_BYTES, Reader, Record};
use kvorum_record::{ActorId, DirectoryId, NodeId};
use kvorum_vclock::Timestamp;

use crate::{Load, MemberMeta};

const NAME: &str = "name";
const CLIENT: &str = "client";
const DC: &str = "dc";
const RACK: &str = "rack";
/// Weight, actor id, start time and join mode, which are normally fixed for a process.
const ABOUT: &str = "about";
const CEILING: &str = "ceiling";
/// The adopted cluster version.
const VERSION: &str = "version";
/// The data directory's id, the newest supported peer protocol, and the one that the node consents
/// to if that is older. They share an entry so that no peer learns one without the other.
const DIRECTORY: &str = "dir";
const RECOVERING: &str = "doubt";
const PULL: &str = "pull";
const BYTES: &str = "bytes";
const DISK_LOW: &str = "low";
const FAILED: &str = "failed";
const CLOCK: &str = "clock";
const OWES: &str = "owes";
const LOAD: &str = "load";

/// Maximum accepted length of a name, data centre, rack or address.
const MAX_LABEL_BYTES: usize = 255;
/// The store size is announced again when it changes by more than one part in this many.
const SIZE_CHANGE_DIVISOR: u64 = 20;

/// Whether the entry with this key affects the view.
pub(crate) fn affects_view(key: &str) -> bool {
    !matches!(key, CEILING | PULL | BYTES | DISK_LOW | FAILED | CLOCK | OWES | LOAD)
        && key != super::client_tls::KEY
        && !super::gc::KEYS.contains(&key)
        && key != super::tls::KEY
        && !matches!(key, super::usage::BYTES_KEY | super::usage::REQUESTS_KEY)
        && key != super::verify::KEY
        && !matches!(key, super::conversion::KEY | super::conversion::VERSION_KEY)
        && key != super::conversion::CLEARED_KEY
        && key != super::redis_placement::KEY
        && key != super::shards::KEY
}

/// Whether the store size has changed enough to be announced.
pub(crate) fn size_has_changed(announced: u64, bytes: u64) -> bool {
    announced.abs_diff(bytes) > announced / SIZE_CHANGE_DIVISOR
}

/// Whether the load has changed enough to be announced: by about a quarter, or to zero.
pub(crate) fn load_has_changed(announced: Load, load: Load) -> bool {
    let differs = |announced: u64, now: u64, threshold: u64| {
        announced.abs_diff(now) > (announced / 4).max(threshold)
    };
    differs(announced.operations, load.operations, 50)
        || announced.operations > 0 && load.operations == 0
        || differs(announced.queue_us, load.queue_us, 500)
        || announced.disk_permille.abs_diff(load.disk_permille) >= 10
        || announced.memory_permille.abs_diff(load.memory_permille) >= 50
        || differs(announced.disk_bytes, load.disk_bytes, 0)
}

/// All gossip entries. A `None` value means that the key is absent.
pub(crate) fn entries(meta: &MemberMeta, consent: u32) -> [(&'static str, Option<Vec<u8>>); 16] {
    let load = meta.load;
    let (disk, memory) = (load.disk_permille.into(), load.memory_permille.into());
    let load_values = [load.operations, load.queue_us, disk, memory, load.disk_bytes];
    let some = |number: u64| (number > 0).then(|| numbers([number]));
    let ClusterVersion { recoveries, line, number } = meta.version;
    let version = (number > 0).then(|| numbers([recoveries.into(), line, number]));
    let mut directory = meta.directory.0.to_be_bytes().to_vec();
    u64::from(meta.protocol).encode(&mut directory);
    if consent < meta.protocol {
        u64::from(consent).encode(&mut directory);
    }
    let mut about = numbers([meta.weight.into()]);
    meta.actor.0.to_be_bytes().encode(&mut about);
    meta.since_ms.encode(&mut about);
    meta.began_ms.encode(&mut about);
    u64::from(meta.joins).encode(&mut about);
    [
        (NAME, Some(text(&meta.name))),
        (CLIENT, Some(text(&meta.client))),
        (DC, Some(text(&meta.dc))),
        (RACK, Some(text(&meta.rack))),
        (ABOUT, Some(about)),
        (CEILING, some(meta.ceiling.to_bits())),
        (VERSION, version),
        (DIRECTORY, Some(directory)),
        (RECOVERING, meta.in_doubt.as_deref().map(text)),
        (PULL, (meta.to_pull > 0).then(|| numbers([meta.pulled.into(), meta.to_pull.into()]))),
        (BYTES, some(meta.bytes)),
        (DISK_LOW, some(meta.disk_low.into())),
        (FAILED, some(meta.store_failed.into())),
        (CLOCK, some(meta.clock_wrong.into())),
        (OWES, some(meta.owes_hints.into())),
        (LOAD, (load != Load::default()).then(|| numbers(load_values))),
    ]
}

pub(super) fn numbers(numbers: impl IntoIterator<Item = u64>) -> Vec<u8> {
    let mut bytes = Vec::new();
    numbers.into_iter().for_each(|number| number.encode(&mut bytes));
    bytes
}

/// Encodes a string, truncated to the maximum entry size.
fn text(text: &str) -> Vec<u8> {
    text.as_bytes()[..text.floor_char_boundary(MAX_VALUE_BYTES)].to_vec()
}

/// Decodes a member's metadata from the entries received so far.
///
/// The member's identity spans several entries, which may arrive separately. Until all are present,
/// it has actor id 0 and weight 0, and its id stands for a missing name.
pub(crate) fn read(id: NodeId, record: &Record<NodeId, Address>) -> MemberMeta {
    let get = |key: &str| record.get(key).map(|value| &**value);
    let label = |key: &str| get(key).and_then(label);
    let number =
        |key: &str| get(key).and_then(|value| Reader::new(value).number().ok()).unwrap_or(0);
    let about = get(ABOUT).and_then(about);
    let is_complete =
        about.is_some() && [NAME, CLIENT, DC, RACK].iter().all(|key| label(key).is_some());
    let About { weight, joins, process: Process { since_ms, began_ms, actor } } =
        about.filter(|_| is_complete).unwrap_or_default();
    let (directory, protocol) = get(DIRECTORY).and_then(directory).unwrap_or((DirectoryId(0), 0));
    let (pulled, to_pull) = get(PULL).and_then(pull).unwrap_or_default();
    MemberMeta {
        name: label(NAME).unwrap_or_else(|| id.to_string().into()),
        client: label(CLIENT).unwrap_or_default(),
        dc: label(DC).unwrap_or_default(),
        rack: label(RACK).unwrap_or_default(),
        weight,
        joins,
        actor,
        since_ms,
        began_ms,
        ceiling: Timestamp::from_bits(number(CEILING)),
        // The reason is only informational: the entry counts even if it is not valid UTF-8.
        in_doubt: get(RECOVERING).map(|why| String::from_utf8_lossy(why).into()),
        version: get(VERSION).and_then(version).unwrap_or_default(),
        directory,
        protocol,
        pulled,
        to_pull,
        bytes: number(BYTES),
        disk_low: number(DISK_LOW) > 0,
        store_failed: number(FAILED) > 0,
        clock_wrong: number(CLOCK) > 0,
        owes_hints: number(OWES) > 0,
        load: get(LOAD).and_then(load).unwrap_or_default(),
    }
}

/// One process of a node. Ordered by start time, so the greater one is the younger.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Process {
    /// See [`MemberMeta::since_ms`].
    since_ms: u64,
    began_ms: u64,
    pub(crate) actor: ActorId,
}

/// The process that published the record; `None` if the record does not identify it.
pub(crate) fn process(record: &Record<NodeId, Address>) -> Option<Process> {
    record.get(ABOUT).and_then(|value| about(value)).map(|about| about.process)
}

impl MemberMeta {
    /// The process that announces this metadata.
    pub(crate) fn process(&self) -> Process {
        let Self { since_ms, began_ms, actor, .. } = *self;
        Process { since_ms, began_ms, actor }
    }
}

#[derive(Clone, Copy)]
struct About {
    weight: u32,
    joins: bool,
    process: Process,
}

impl Default for About {
    fn default() -> Self {
        let process = Process { since_ms: 0, began_ms: 0, actor: ActorId(0) };
        Self { weight: 0, joins: false, process }
    }
}

fn about(value: &[u8]) -> Option<About> {
    let mut reader = Reader::new(value);
    let weight = u32::try_from(reader.number().ok()?).ok()?;
    let actor = ActorId(u64::from_be_bytes(<[u8; 8]>::decode(&mut reader).ok()?));
    let (since_ms, began_ms) = (reader.number().ok()?, reader.number().ok()?);
    let joins = reader.number().ok()? > 0;
    Some(About { weight, joins, process: Process { since_ms, began_ms, actor } })
}

fn version(value: &[u8]) -> Option<ClusterVersion> {
    let mut reader = Reader::new(value);
    let recoveries = u32::try_from(reader.number().ok()?).ok()?;
    Some(ClusterVersion { recoveries, line: reader.number().ok()?, number: reader.number().ok()? })
}

fn directory(value: &[u8]) -> Option<(DirectoryId, u32)> {
    let mut reader = Reader::new(value);
    let directory = DirectoryId(u64::from_be_bytes(<[u8; 8]>::decode(&mut reader).ok()?));
    Some((directory, u32::try_from(reader.number().ok()?).ok()?))
}

pub(super) fn consent(record: &Record<NodeId, Address>) -> Option<u32> {
    let mut reader = Reader::new(record.get(DIRECTORY)?.get(size_of::<DirectoryId>()..)?);
    let supported = reader.number().ok()?;
    u32::try_from(reader.number().unwrap_or(supported)).ok()
}

fn pull(value: &[u8]) -> Option<(u32, u32)> {
    let mut reader = Reader::new(value);
    let mut next = || u32::try_from(reader.number().ok()?).ok();
    Some((next()?, next()?))
}

fn load(value: &[u8]) -> Option<Load> {
    let mut reader = Reader::new(value);
    let mut next = || reader.number().ok();
    let (operations, queue_us) = (next()?, next()?);
    let mut permille = || u32::try_from(next()?).ok().map(|permille| permille.min(1000));
    let (disk_permille, memory_permille) = (permille()?, permille()?);
    let disk_bytes = next()?;
    Some(Load { operations, queue_us, disk_permille, memory_permille, disk_bytes })
}

/// Decodes a short string. Control characters are rejected because it appears in logs and tables.
fn label(value: &[u8]) -> Option<Arc<str>> {
    let text = core::str::from_utf8(value).ok()?;
    let is_label = (1..=MAX_LABEL_BYTES).contains(&text.len()) && !text.contains(char::is_control);
    is_label.then(|| text.into())
}

#[cfg(test)]
mod tests {
    use core::time::Duration;

    use kvorum_gossip::{Config, Gossip, Setup};

    use super::*;

    const ID: NodeId = NodeId(0xab);

    fn full() -> MemberMeta {
        MemberMeta {
            name: "n1".into(),
            client: "c:1".into(),
            dc: "dc1".into(),
            rack: "r1".into(),
            weight: 3,
            joins: true,
            actor: ActorId(u64::MAX - 4),
            since_ms: 1 << 40,
            began_ms: 1 << 39,
            ceiling: Timestamp::from_bits(u64::MAX),
            in_doubt: Some("why".into()),
            version: ClusterVersion { recoveries: 2, line: u64::MAX, number: 11 },
            directory: DirectoryId(u64::MAX - 9),
            protocol: 7,
            pulled: 15,
            to_pull: 16,
            bytes: 1 << 50,
            disk_low: true,
            store_failed: true,
            clock_wrong: true,
            owes_hints: true,
            load: Load {
                operations: 1 << 40,
                queue_us: 7,
                disk_permille: 8,
                memory_permille: 9,
                disk_bytes: 10,
            },
        }
    }

    /// The metadata that peers decode from these entries.
    fn seen<'a>(entries: impl IntoIterator<Item = (&'a str, Vec<u8>)>) -> MemberMeta {
        let mut gossip =
            Gossip::new(Config::default(), Setup::new(ID, Address::from("p:1")), Duration::ZERO)
                .unwrap();
        for (key, value) in entries {
            gossip.set(key, value).unwrap();
        }
        read(ID, gossip.member(&ID).unwrap().record())
    }

    fn present(meta: &MemberMeta) -> impl Iterator<Item = (&'static str, Vec<u8>)> + use<> {
        entries(meta, meta.protocol).into_iter().filter_map(|(key, value)| Some((key, value?)))
    }

    #[test]
    fn metadata_round_trips() {
        let plain = MemberMeta {
            ceiling: Timestamp::MIN,
            in_doubt: None,
            version: ClusterVersion::default(),
            pulled: 0,
            to_pull: 0,
            bytes: 0,
            disk_low: false,
            store_failed: false,
            clock_wrong: false,
            owes_hints: false,
            load: Load::default(),
            ..full()
        };
        assert_eq!(present(&plain).count(), 6, "default values are omitted");
        for meta in [full(), plain] {
            assert_eq!(seen(present(&meta)), meta);
        }
    }

    #[test]
    fn an_invalid_entry_counts_as_absent() {
        let mut random = 0x2545_f491_4f6c_dd1d_u64;
        let mut byte = || {
            random ^= random << 13;
            random ^= random >> 7;
            random ^= random << 17;
            random.to_le_bytes()[3]
        };
        for (key, value) in present(&full()) {
            for round in 0..200 {
                let garbage: Vec<u8> = match round {
                    0 => Vec::new(),
                    1 => vec![0xff; 512],
                    _ => (0..usize::from(byte()) % 20).map(|_| byte()).collect(),
                };
                let others = present(&full()).filter(|(other, _)| *other != key);
                let read = seen(others.chain([(key, garbage)]));
                assert!(!read.name.is_empty(), "a member always has a name");
                let is_complete = read.actor != ActorId(0) && read.weight > 0;
                assert!(
                    !is_complete
                        || !read.client.is_empty() && !read.dc.is_empty() && !read.rack.is_empty()
                );
            }
            // Truncated values must decode without a panic.
            for len in 0..value.len() {
                let others = present(&full()).filter(|(other, _)| *other != key);
                seen(others.chain([(key, value[..len].to_vec())]));
            }
        }
        let numbers = seen(present(&full()).map(|(key, value)| match key {
            VERSION | BYTES | PULL | DISK_LOW | FAILED | CLOCK | OWES | LOAD => (key, vec![0x80]),
            _ => (key, value),
        }));
        let zero = MemberMeta { version: ClusterVersion::default(), bytes: 0, ..full() };
        let load = Load::default();
        let zero = MemberMeta { pulled: 0, to_pull: 0, disk_low: false, load, ..zero };
        let zero = MemberMeta { owes_hints: false, store_failed: false, ..zero };
        let zero = MemberMeta { clock_wrong: false, ..zero };
        assert_eq!(numbers, zero);
    }

    #[test]
    fn a_member_with_incomplete_metadata_has_no_weight_or_actor() {
        for missing in [NAME, CLIENT, DC, RACK, ABOUT] {
            let read = seen(present(&full()).filter(|(key, _)| *key != missing));
            assert_eq!(
                (read.weight, read.actor, read.since_ms),
                (0, ActorId(0), 0),
                "without {missing}"
            );
        }
        let unknown = seen([]);
        assert_eq!((&*unknown.name, &*unknown.client), ("00000000000000ab", ""));
        let evil = seen(
            present(&full())
                .map(|(key, value)| (key, if key == NAME { b"a\nb".to_vec() } else { value })),
        );
        assert_eq!(&*evil.name, "00000000000000ab", "a name cannot inject lines into a log");
    }

    #[test]
    fn metadata_is_forward_and_backward_compatible() {
        let later = present(&full()).map(|(key, mut value)| {
            if matches!(key, ABOUT | VERSION | DIRECTORY | PULL) {
                value.extend([1, 2, 3]);
            }
            (key, value)
        });
        assert_eq!(seen(later.chain([("mood", vec![7])])), full());
        let is_later =
            |key| matches!(key, VERSION | PULL | BYTES | DISK_LOW | FAILED | CLOCK | OWES | LOAD);
        let earlier = present(&full()).filter(|(key, _)| !is_later(*key));
        let (bytes, load) = (0, Load::default());
        let less = MemberMeta { pulled: 0, to_pull: 0, bytes, load, disk_low: false, ..full() };
        let less = MemberMeta { owes_hints: false, store_failed: false, ..less };
        let less = MemberMeta { clock_wrong: false, ..less };
        let less = MemberMeta { version: ClusterVersion::default(), ..less };
        assert_eq!(seen(earlier), less);
    }

    #[test]
    fn long_strings_are_truncated() {
        let meta = MemberMeta { in_doubt: Some("ä".repeat(400).into()), ..full() };
        assert_eq!(seen(present(&meta)).in_doubt.map(|why| why.chars().count()), Some(256));
    }

    #[test]
    fn a_small_load_is_not_announced_but_its_end_is() {
        let load = |operations| Load { operations, ..Load::default() };
        assert!(!load_has_changed(load(0), load(42)) && !load_has_changed(load(0), load(0)));
        assert!(load_has_changed(load(42), load(0)));
    }

    #[test]
    fn only_significant_store_size_changes_are_announced() {
        assert!(size_has_changed(0, 1));
        assert!(!size_has_changed(1_000_000, 1_000_000));
        assert!(!size_has_changed(1_000_000, 1_040_000) && !size_has_changed(1_000_000, 960_000));
        assert!(size_has_changed(1_000_000, 1_060_000) && size_has_changed(1_000_000, 900_000));
    }
}

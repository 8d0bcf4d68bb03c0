//! Diagnostics for one key: each replica's versions and pending hints.

use std::collections::BTreeMap;

use kvorum_wire::v1;

use super::gc::waits;
#[cfg(feature = "serde")]
use crate::json::field;
use crate::{Agreement, GcWait, Place, Timestamp, ValueType};

/// The state of a key on each replica, and the hints stored for replicas that missed writes.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Why {
    /// The key's placement.
    pub place: Option<Place>,
    /// The mode of the key's keyspace: `lww`, `causal` or `strong`.
    pub mode: String,
    /// The replicas, in order of preference.
    pub replicas: Vec<WhyReplica>,
    /// The names of the members that did not report their hints because they are down, rejected the
    /// request, or timed out. They may hold further hints.
    pub silent: Vec<String>,
    /// The number of members that were not queried. At most 64 are queried besides the responding
    /// node: first the replicas, then the fallback nodes.
    pub unasked: u32,
    /// If the responding node is a replica: the sync state of the key's partition with each other
    /// replica.
    pub agreements: Vec<Agreement>,
    /// Why the key's tombstone or expired value is still stored; empty if there is none.
    pub purge_waits_for: Vec<GcWait>,
    /// In a `strong` keyspace: the ballot of each replica that has a record, by its name.
    pub ballots: BTreeMap<String, WhyBallot>,
    /// The type of the value on each replica that holds a collection, by its name.
    pub value_types: BTreeMap<String, ValueType>,
    /// The number of elements on each of those replicas.
    pub lengths: BTreeMap<String, u64>,
    /// The size of the value on each replica whose record holds only the root of its pages.
    pub paged_bytes: BTreeMap<String, u64>,
    /// For each replica with a journal's tombstone, how the key has gone: `deleted`, `expired`,
    /// `evicted`, or `unknown` if the journal no longer has that change. The tombstone's timestamp
    /// is then only the latest time at which it can have happened.
    pub removals: BTreeMap<String, String>,
}

/// The state of a key on one replica.
#[derive(Debug, Clone, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
pub struct WhyReplica {
    /// The replica's node name.
    pub name: String,
    /// The failure, if the replica did not respond.
    pub error: Option<String>,
    /// Whether the replica has a record, even one with only tombstones.
    pub found: bool,
    /// The record's versions, newest first, including tombstones and expired values.
    pub versions: Vec<WhyVersion>,
    /// The causal context: per actor, the timestamp up to which the replica has seen every write.
    pub context: Vec<WhyEntry>,
    /// The size of the record, in bytes.
    pub bytes: u64,
    /// The undelivered hints for this replica.
    pub hints: Vec<WhyHint>,
}

/// A hint that a member stores for a replica that missed a write.
#[derive(Debug, Clone, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
pub struct WhyHint {
    /// The name of the member that stores the hint.
    pub holder: String,
    /// The hint's versions, newest first, including tombstones and expired values.
    pub versions: Vec<WhyVersion>,
    /// Whether this is a counted hint: one that counted towards W in a sloppy quorum, and is never
    /// dropped. A member may hold both a counted and a best-effort hint.
    pub owed: bool,
}

/// One version on a replica, or in a hint.
#[derive(Debug, Clone, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
pub struct WhyVersion {
    /// The writer: one incarnation of a node.
    #[cfg_attr(feature = "serde", serde(serialize_with = "field::actor"))]
    pub actor: u64,
    /// The time of the write.
    #[cfg_attr(feature = "serde", serde(serialize_with = "field::display"))]
    pub timestamp: Timestamp,
    /// The name of the actor's node, if still known.
    pub node: Option<String>,
    /// Whether the version is a tombstone.
    pub tombstone: bool,
    /// The expiry time, in milliseconds since the Unix epoch.
    #[cfg_attr(feature = "serde", serde(rename = "expires_at"))]
    pub expires_at_ms: Option<u64>,
    /// Whether the version has expired.
    pub expired: bool,
    /// The size of the value, in bytes.
    pub bytes: u64,
}

/// One entry of a replica's causal context.
#[derive(Debug, Clone, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
pub struct WhyEntry {
    /// One incarnation of a node.
    #[cfg_attr(feature = "serde", serde(serialize_with = "field::actor"))]
    pub actor: u64,
    /// The replica has seen all of the actor's writes up to this timestamp.
    #[cfg_attr(feature = "serde", serde(serialize_with = "field::display"))]
    pub timestamp: Timestamp,
    /// The name of the actor's node, if still known.
    pub node: Option<String>,
}

/// Identifies a record of a `strong` keyspace. The record with the higher ballot is the newer one,
/// whatever the timestamps say. Displayed as its four numbers, separated by dots.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
#[non_exhaustive]
pub struct WhyBallot {
    /// The version of the partition's replica set.
    pub set_version: u64,
    /// The round in which the leader was elected.
    pub round: u64,
    /// The leader's position in that replica set.
    pub replica: u32,
    /// The number of the leader's proposal.
    pub counter: u64,
}

impl core::fmt::Display for WhyBallot {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        write!(f, "{}.{}.{}.{}", self.set_version, self.round, self.replica, self.counter)
    }
}

impl From<v1::WhyBallot> for WhyBallot {
    fn from(ballot: v1::WhyBallot) -> WhyBallot {
        let v1::WhyBallot { set_version, round, replica, counter } = ballot;
        WhyBallot { set_version, round, replica, counter }
    }
}

impl From<v1::WhyResponse> for Why {
    fn from(mut why: v1::WhyResponse) -> Why {
        let purge_waits_for = waits(core::mem::take(&mut why.purge_waits_for));
        let ballot =
            |replica: &v1::WhyReplica| Some((replica.name.clone(), replica.ballot?.into()));
        let ballots = why.replicas.iter().filter_map(ballot).collect();
        let typed = |replica: &v1::WhyReplica| {
            (replica.name.clone(), ValueType::from_wire(replica.value_type))
        };
        let value_types =
            why.replicas.iter().map(typed).filter(|(_, it)| !it.is_string()).collect();
        let by_replica = |figure: fn(&v1::WhyReplica) -> Option<u64>| {
            let replicas = why.replicas.iter();
            replicas.filter_map(|replica| Some((replica.name.clone(), figure(replica)?))).collect()
        };
        let lengths = by_replica(|replica| replica.length);
        let paged_bytes = by_replica(|replica| replica.paged_bytes);
        let removal = |replica: &v1::WhyReplica| {
            let version = replica.versions.first()?;
            let removal = if version.timestamp_is_bound { "unknown" } else { &version.removal };
            Some((replica.name.clone(), known(removal.to_owned())?))
        };
        let removals = why.replicas.iter().filter_map(removal).collect();
        Why {
            place: why.place.map(Place::from),
            mode: why.mode,
            replicas: why.replicas.into_iter().map(WhyReplica::from).collect(),
            silent: why.silent,
            unasked: why.unasked,
            agreements: why.agreements.into_iter().map(Agreement::from).collect(),
            purge_waits_for,
            ballots,
            value_types,
            lengths,
            paged_bytes,
            removals,
        }
    }
}

impl From<v1::WhyReplica> for WhyReplica {
    fn from(replica: v1::WhyReplica) -> WhyReplica {
        let entry = |entry: v1::WhyEntry| WhyEntry {
            actor: entry.actor,
            timestamp: Timestamp(entry.timestamp),
            node: known(entry.node),
        };
        WhyReplica {
            name: replica.name,
            error: known(replica.error),
            found: replica.found,
            versions: replica.versions.into_iter().map(WhyVersion::from).collect(),
            context: replica.context.into_iter().map(entry).collect(),
            bytes: replica.bytes,
            hints: replica.hints.into_iter().map(WhyHint::from).collect(),
        }
    }
}

impl From<v1::WhyHint> for WhyHint {
    fn from(hint: v1::WhyHint) -> WhyHint {
        let versions = hint.versions.into_iter().map(WhyVersion::from).collect();
        WhyHint { holder: hint.holder, versions, owed: hint.owed }
    }
}

impl From<v1::WhyVersion> for WhyVersion {
    fn from(version: v1::WhyVersion) -> WhyVersion {
        WhyVersion {
            actor: version.actor,
            timestamp: Timestamp(version.timestamp),
            node: known(version.node),
            tombstone: version.tombstone,
            expires_at_ms: version.expires_at,
            expired: version.expired,
            bytes: version.bytes,
        }
    }
}

fn known(text: String) -> Option<String> {
    Some(text).filter(|text| !text.is_empty())
}

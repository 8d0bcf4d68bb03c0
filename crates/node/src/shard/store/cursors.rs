//! What repair stores about each partition: cursors, the positions of streams, the backlogs of
//! peers, and the time of its verification. Losing it costs only reads and time.
//!
//! ```text
//! key      5
//! value    replica set version (8) | verified (8) | { kind | peer (8) | content }
//! kind 0   a cursor: opening (8) | sequence (8) | this store's sequence (8)
//! kind 1   a finished stream
//! kind 2   a stream: 1 if it moves the cursor | opening (8) | sequence (8) | length (4) | last key
//! kind 3   a backlog: its start, in milliseconds since the Unix epoch (8)
//! ```

use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};

use bytes::{Buf, BufMut};
use kvorum_record::{
    ActorId, HINTS_KEYSPACE, NodeId, Record, RowVersion, StoreSeq, StoredKey, put_bytes, take_bytes,
};
use kvorum_ring::PartitionId;
use kvorum_vclock::{Dot, Timestamp};

use super::backlog::{self, Backlog, Streak};
use crate::shard::context::Context;
use crate::{LogSeq, RepairMutant};

/// A replica stops counting as far behind this long after the last page that it had to fetch.
const LAG_MEMORY: Duration = Duration::from_secs(5);

#[derive(Debug, Default)]
pub(crate) struct Cursors {
    /// The partitions whose record is loaded.
    partitions: BTreeMap<PartitionId, RepairState>,
    /// The peers that are known to use cursors too.
    pullers: BTreeSet<NodeId>,
}

#[derive(Debug, Default)]
pub(crate) struct RepairState {
    /// The version for which the cursors and streams hold. Every move and every loss changes it.
    row: RowVersion,
    /// When the partition was last verified, or else first held.
    pub(crate) verified_ms: u64,
    pub(crate) cursors: BTreeMap<NodeId, Cursor>,
    /// The cursors as they were last appended.
    pub(crate) stored: BTreeMap<NodeId, Cursor>,
    pub(crate) streams: BTreeMap<NodeId, Stream>,
    /// Differences that a fetch from zero has not removed, so checkpoints need not repeat it. They
    /// are kept only in memory.
    pub(crate) lasting: BTreeMap<NodeId, Vec<u64>>,
    /// The source of a long pull of a journal, and the time of its last page. Also only in memory.
    pub(crate) lag: Option<(NodeId, Duration)>,
    /// The peers that have missed writes, and those that may have. The latter are only in memory.
    pub(crate) backlogs: BTreeMap<NodeId, Backlog>,
    pub(super) streaks: BTreeMap<NodeId, Streak>,
    /// Whether this replica has missed writes itself. Also only in memory.
    pub(crate) freshness: Freshness,
}

/// What a replica knows about its own missed writes, as far as their sources can be reached.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Freshness {
    /// It may have to fetch them from another data centre.
    #[default]
    AwaitsRemote,
    /// It has yet to ask or to pull from some replicas, but expects little from other centres.
    CatchingUp,
    UpToDate,
}

/// This replica has merged all that a peer stored up to `merged`, except what is below the floor.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Cursor {
    pub(crate) merged: StoreSeq,
    /// This store's sequence number at about that time. Listings start there.
    pub(crate) own: u64,
}

/// How far a source has been streamed.
#[derive(Clone, Debug)]
pub(crate) enum Stream {
    /// All keys up to `last` are covered, including those of lower keyspaces.
    At {
        last: StoredKey,
        target: StoreSeq,
        moves_cursor: bool,
    },
    Finished,
}

pub(crate) fn key(partition: PartitionId) -> StoredKey {
    StoredKey::new(HINTS_KEYSPACE, partition, &[5])
}

impl Cursors {
    pub(crate) fn get(&self, partition: PartitionId) -> Option<&RepairState> {
        self.partitions.get(&partition)
    }

    pub(crate) fn get_mut(&mut self, partition: PartitionId) -> Option<&mut RepairState> {
        self.partitions.get_mut(&partition)
    }

    pub(crate) fn cursor(&self, partition: PartitionId, node: NodeId) -> Option<Cursor> {
        self.get(partition)?.cursors.get(&node).copied()
    }

    pub(crate) fn freshness(&self, partition: PartitionId) -> Freshness {
        self.get(partition).map_or_default(|state| state.freshness)
    }

    /// Whether a peer fetches the writes that it has missed since its cursors.
    pub(crate) fn is_puller(&self, node: NodeId) -> bool {
        self.pullers.contains(&node)
    }

    /// Records whether a peer uses cursors. It may have restarted with other settings.
    pub(crate) fn set_puller(&mut self, node: NodeId, is_puller: bool) {
        if is_puller {
            self.pullers.insert(node);
        } else if self.pullers.remove(&node) {
            for state in self.partitions.values_mut() {
                state.backlogs.remove(&node);
            }
        }
    }

    /// The backlogs of all partitions.
    pub(crate) fn backlogs(&self) -> impl Iterator<Item = (NodeId, Backlog)> {
        let all = self.partitions.values().flat_map(|state| &state.backlogs);
        all.map(|(node, backlog)| (*node, *backlog))
    }

    /// The replica from which this one is fetching much of a journal.
    pub(crate) fn far_behind(&self, cx: &Context, partition: PartitionId) -> Option<NodeId> {
        let lag = self.get(partition)?.lag;
        lag.filter(|(_, at)| cx.now().elapsed < *at + LAG_MEMORY).map(|(source, _)| source)
    }

    /// The source whose stream has a position to resume from.
    pub(crate) fn resumable(&self, partition: PartitionId) -> Option<NodeId> {
        let mut streams = self.get(partition)?.streams.iter();
        streams.find_map(|(node, stream)| matches!(stream, Stream::At { .. }).then_some(*node))
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (PartitionId, NodeId, StoreSeq)> {
        self.partitions.iter().flat_map(|(partition, state)| {
            state.cursors.iter().map(|(node, cursor)| (*partition, *node, cursor.merged))
        })
    }

    pub(crate) fn on_loaded(
        &mut self,
        cx: &Context,
        partition: PartitionId,
        stored: Option<&Record>,
    ) {
        let fresh = || RepairState { verified_ms: cx.unix_ms(), ..RepairState::default() };
        let mut state = stored.and_then(RepairState::parse).unwrap_or_else(fresh);
        self.pullers.extend(state.cursors.keys().chain(state.backlogs.keys()));
        state.adopt(cx, partition);
        self.partitions.entry(partition).or_insert(state);
    }

    /// Applies a new view, and returns the partitions that have moved away.
    pub(super) fn adopt(&mut self, cx: &Context) -> Vec<PartitionId> {
        let changed = self
            .partitions
            .iter_mut()
            .filter_map(|(id, state)| state.adopt(cx, *id).then_some(*id));
        changed.filter(|partition| !cx.holds(*partition)).collect()
    }

    /// The record that is about to be appended. The log position makes it supersede the last one.
    pub(super) fn record(
        &mut self,
        cx: &Context,
        partition: PartitionId,
        seq: LogSeq,
    ) -> Option<Record> {
        let state = self.get_mut(partition)?;
        state.stored.clone_from(&state.cursors);
        let mut out = Vec::new();
        out.put_u64(state.row.0);
        out.put_u64(state.verified_ms);
        for (node, cursor) in &state.cursors {
            out.put_u8(0);
            out.put_u64(node.0);
            cursor.merged.encode(&mut out);
            out.put_u64(cursor.own);
        }
        for (node, stream) in &state.streams {
            out.put_u8(if matches!(stream, Stream::Finished) { 1 } else { 2 });
            out.put_u64(node.0);
            if let Stream::At { last, target, moves_cursor } = stream {
                out.put_u8((*moves_cursor).into());
                target.encode(&mut out);
                put_bytes(&mut out, last.as_bytes());
            }
        }
        if backlog::are_stored(cx) {
            for (node, backlog) in &state.backlogs {
                out.put_u8(3);
                out.put_u64(node.0);
                out.put_u64(backlog.since_ms);
            }
        }
        Some(Record::lww(
            Dot { time: Timestamp::from_bits(seq.0), actor: ActorId(0) },
            Some(&out),
            None,
        ))
    }
}

impl RepairState {
    /// Forgets what belongs to another replica set version, and returns whether that has changed.
    fn adopt(&mut self, cx: &Context, partition: PartitionId) -> bool {
        let row = cx.view().row_version(partition);
        let has_changed = core::mem::replace(&mut self.row, row) != row;
        if has_changed && !cx.omits_repair(RepairMutant::CursorOutlivesVersion) {
            self.cursors.clear();
            self.stored.clear();
            self.lasting.clear();
        }
        if has_changed && !cx.omits_repair(RepairMutant::PositionOutlivesVersion) {
            self.streams.clear();
        }
        if has_changed {
            let is_peer = |node: &NodeId| {
                cx.holds(partition) && cx.peers_in(partition).any(|peer| peer.id == *node)
            };
            self.backlogs.retain(|node, _| is_peer(node));
            self.streaks.retain(|node, _| is_peer(node));
        }
        has_changed
    }

    fn parse(record: &Record) -> Option<Self> {
        let input = &mut record.versions().next()?.value?;
        let row = RowVersion(input.try_get_u64().ok()?);
        let mut state = Self { row, verified_ms: input.try_get_u64().ok()?, ..Self::default() };
        while let Ok(kind) = input.try_get_u8() {
            let node = NodeId(input.try_get_u64().ok()?);
            match kind {
                0 => {
                    let merged = StoreSeq::decode(input)?;
                    state.cursors.insert(node, Cursor { merged, own: input.try_get_u64().ok()? });
                }
                1 => drop(state.streams.insert(node, Stream::Finished)),
                2 => {
                    let moves_cursor = input.try_get_u8().ok()? == 1;
                    let target = StoreSeq::decode(input)?;
                    let last = StoredKey::parse(take_bytes(input)?).ok()?;
                    state.streams.insert(node, Stream::At { last, target, moves_cursor });
                }
                3 => {
                    let since_ms = input.try_get_u64().ok()?;
                    state.backlogs.insert(node, Backlog { since_ms, covered_at: None });
                }
                _ => return None,
            }
        }
        state.stored.clone_from(&state.cursors);
        Some(state)
    }
}

//! A visit: one partition of this node beside that of another node. It is compared by its trees,
//! and what differs is fetched. Then it is compared once more: on the way to what differs only a
//! few bits are looked at, and something can be overlooked.

use std::collections::{BTreeMap, VecDeque};

use kvorum_merkle::Part;
use kvorum_ring::PartitionId;

use super::compare::{Compare, Compared};
use super::fetch::{Fetch, Fetched, Selection};
use crate::shard::common::Common;
use crate::shard::in_flight::Pending;
use crate::{KeyspaceId, NodeId, StoredKey};

/// So often it is compared after something was fetched, each time by other bits. What still differs
/// then is being written to.
const MOST_ROUNDS: u8 = 3;
/// If more parts of a keyspace differ, all of it is looked through.
const MOST_PARTS: usize = 1024;

#[derive(Debug)]
pub(super) struct Visit {
    pub(super) partition: PartitionId,
    pub(super) node: NodeId,
    /// Whether it goes on until nothing can have been overlooked. Otherwise it fetches once.
    is_thorough: bool,
    /// The keyspaces that are not known to be the same.
    left: Vec<KeyspaceId>,
    /// What is compared next.
    compare: Vec<(KeyspaceId, Part)>,
    /// What differs and is to be fetched.
    gaps: VecDeque<Gap>,
    rounds: u8,
    /// How many rows came since it was compared.
    rows: u64,
    standing: Finding,
}

/// What a visit has found.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Finding {
    /// This node lacks something, or that is not known.
    Lacking,
    /// This node lacks nothing.
    InStep,
    /// Both hold the same.
    Same,
}

/// What is to be fetched of a keyspace.
#[derive(Debug)]
struct Gap {
    keyspace: KeyspaceId,
    wanted: Selection,
    /// The last key that was looked at.
    after: Option<StoredKey>,
    /// Whether much of it was lacking.
    is_dense: bool,
}

impl Gap {
    fn new(keyspace: KeyspaceId, wanted: Selection) -> Self {
        Self { keyspace, wanted, after: None, is_dense: false }
    }
}

impl Visit {
    /// Compares these keyspaces.
    pub(super) fn new(
        node: NodeId,
        partition: PartitionId,
        keyspaces: Vec<KeyspaceId>,
        is_thorough: bool,
    ) -> Self {
        Self {
            partition,
            node,
            is_thorough,
            compare: keyspaces.iter().map(|keyspace| (*keyspace, Part::WHOLE)).collect(),
            left: keyspaces,
            gaps: VecDeque::new(),
            rounds: 0,
            rows: 0,
            standing: Finding::Lacking,
        }
    }

    /// Fetches everything that the other node holds, without comparing.
    pub(super) fn everything(mut self) -> Self {
        self.compare.clear();
        let gap = |keyspace: &KeyspaceId| Gap::new(*keyspace, Selection::Everything);
        self.gaps = self.left.iter().map(gap).collect();
        self
    }

    pub(super) fn standing(&self) -> Finding {
        self.standing
    }

    /// Whether something differs that was not fetched.
    pub(super) fn has_gaps(&self) -> bool {
        !self.gaps.is_empty()
    }

    /// Compares what differs once more before anything is fetched.
    pub(super) fn look_again(&mut self) {
        for Gap { keyspace, wanted, .. } in self.gaps.drain(..) {
            if let Selection::Parts(parts) = wanted {
                self.compare.extend(parts.into_iter().map(|part| (keyspace, part)));
            }
        }
    }

    /// Begins the next step; gives whether there was one.
    pub(super) fn begin(&mut self, common: &mut Common) -> bool {
        if let Some(gap) = self.gaps.front() {
            let place = (gap.keyspace, self.partition);
            let (wanted, after) = (&gap.wanted, gap.after.as_ref());
            let fetch = Fetch::new(common, self.node, place, wanted, after, gap.is_dense);
            common.begin(Pending::Fetch(Box::new(fetch)));
            return true;
        }
        if self.compare.is_empty() {
            return false;
        }
        let compare = Compare::new(common, self.node, self.partition, &self.compare);
        common.begin(Pending::Compare(Box::new(compare)));
        true
    }

    /// The parts were compared. What the other node cannot tell is fetched as a whole, if it must
    /// be known.
    pub(super) fn compared(&mut self, compared: Compared) {
        let is_whole = self.compare.iter().all(|(_, part)| *part == Part::WHOLE);
        self.compare.clear();
        if compared.is_same {
            self.standing = if is_whole { Finding::Same } else { Finding::InStep };
            return self.left.clear();
        }
        self.standing = Finding::Lacking;
        if !self.is_thorough && self.rounds > 0 {
            return; // What still differs is being written to, or found another time.
        }
        let mut by_keyspace: BTreeMap<KeyspaceId, Vec<Part>> = BTreeMap::new();
        for (keyspace, part) in compared.differing {
            by_keyspace.entry(keyspace).or_default().push(part);
        }
        for (keyspace, mut parts) in by_keyspace {
            parts.sort_unstable();
            let parts = if parts.len() > MOST_PARTS { vec![Part::WHOLE] } else { parts };
            self.gaps.push_back(Gap::new(keyspace, Selection::Parts(parts)));
        }
        if self.is_thorough {
            let gap = |keyspace| Gap::new(keyspace, Selection::Everything);
            self.gaps.extend(compared.unknown.into_iter().map(gap));
        } else {
            self.left.retain(|keyspace| !compared.unknown.contains(keyspace));
        }
        if self.gaps.is_empty() {
            self.end_round(); // It was overlooked what differs, or it does not any more.
        }
    }

    /// A step of fetching is done.
    pub(super) fn fetched(&mut self, Fetched { rows, next, is_same, .. }: Fetched) {
        self.rows += rows;
        let Some(gap) = self.gaps.front_mut() else { return };
        if next.is_some() {
            (gap.after, gap.is_dense) = (next, rows > 0);
            return;
        }
        if let Some(Gap { keyspace, wanted, .. }) = self.gaps.pop_front()
            && (is_same || matches!(wanted, Selection::Everything))
        {
            self.left.retain(|left| *left != keyspace);
        }
        if self.gaps.is_empty() {
            let lacked_nothing = core::mem::take(&mut self.rows) == 0;
            self.standing = match self.left.is_empty() {
                true => Finding::Same,
                false if lacked_nothing => Finding::InStep,
                false => Finding::Lacking,
            };
            self.end_round();
        }
    }

    /// Compares what is left once more.
    fn end_round(&mut self) {
        self.rounds += 1;
        if self.rounds < MOST_ROUNDS {
            self.compare = self.left.iter().map(|keyspace| (*keyspace, Part::WHOLE)).collect();
        }
    }
}

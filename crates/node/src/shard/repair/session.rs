//! A repair session for one partition and one peer. It compares Merkle trees, fetches the
//! differences, and compares again, because the descent checks only a few bits of each hash and can
//! miss a difference.

use std::collections::{BTreeMap, VecDeque};

use kvorum_merkle::Part;
use kvorum_record::{KeyspaceId, NodeId, StoredKey};
use kvorum_ring::PartitionId;

use super::Env;
use super::compare::{Compare, Compared};
use super::fetch::{Fetch, Fetched, Selection};
use super::steps::{Permit, Shape, Subject};

/// Maximum number of comparison rounds, each on different hash bits. Any remaining difference is
/// due to ongoing writes.
const MAX_ROUNDS: u8 = 3;
/// If more parts of a keyspace differ, the whole keyspace is scanned.
const MAX_PARTS: usize = 1024;

#[derive(Debug)]
pub(super) struct Session {
    pub(super) partition: PartitionId,
    pub(super) node: NodeId,
    purpose: Purpose,
    /// The keyspaces not yet known to be identical.
    left: Vec<KeyspaceId>,
    /// The parts to compare next.
    compare: Vec<(KeyspaceId, Part)>,
    /// The differences to fetch.
    gaps: VecDeque<Gap>,
    rounds: u8,
    /// Number of entries fetched since the last comparison.
    rows: u64,
    standing: Finding,
    /// Set after other sessions have fetched what they found. If the peer then has nothing to give,
    /// the difference is its own gap, or a tombstone that only one side has purged.
    pub(super) is_last_repeat: bool,
}

/// Why a session runs. All but a routine one are *thorough*: they repeat until no difference can
/// have been missed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Purpose {
    /// Anti-entropy, which fetches once.
    Routine,
    Checkpoint,
    /// A catch-up or a checkpoint of the strong keyspaces.
    Strong,
    Streaming,
    /// Streaming that also makes the settled versions exactly those of the source.
    Mirror,
}

/// The result of a session.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Finding {
    /// This node is missing writes, or the state is unknown.
    Lacking,
    /// This node has all of the peer's writes.
    InSync,
    /// Both replicas are identical.
    Same,
}

/// The entries to fetch from one keyspace.
#[derive(Debug)]
struct Gap {
    keyspace: KeyspaceId,
    wanted: Selection,
    /// The last key covered so far.
    after: Option<StoredKey>,
    /// Whether many keys were missing.
    is_dense: bool,
}

impl Gap {
    fn new(keyspace: KeyspaceId, wanted: Selection) -> Self {
        Self { keyspace, wanted, after: None, is_dense: false }
    }
}

impl Session {
    /// Creates a session that compares all keyspaces that its purpose covers.
    pub(super) fn new(
        env: &Env<'_>,
        node: NodeId,
        partition: PartitionId,
        purpose: Purpose,
    ) -> Self {
        let catalog = &env.cx.view().catalog;
        let is_covered = |id: &KeyspaceId| purpose != Purpose::Strong || catalog.is_strong(*id);
        let keyspaces: Vec<KeyspaceId> = catalog.storage_ids().filter(is_covered).collect();
        let session = Self {
            partition,
            node,
            purpose,
            compare: keyspaces.iter().map(|keyspace| (*keyspace, Part::WHOLE)).collect(),
            left: keyspaces,
            gaps: VecDeque::new(),
            rounds: 0,
            rows: 0,
            standing: Finding::Lacking,
            is_last_repeat: false,
        };
        if env.store.trees().are_kept() { session } else { session.everything() }
    }

    /// Fetches all of the peer's data without comparing.
    fn everything(mut self) -> Self {
        self.compare.clear();
        let gap = |keyspace: &KeyspaceId| Gap::new(*keyspace, Selection::Everything);
        self.gaps = self.left.iter().map(gap).collect();
        self
    }

    pub(super) fn standing(&self) -> Finding {
        self.standing
    }

    /// Whether differences remain to be fetched.
    pub(super) fn has_gaps(&self) -> bool {
        !self.gaps.is_empty()
    }

    /// Whether there are differences, and all of them were found by comparing trees.
    pub(super) fn can_recheck(&self) -> bool {
        self.has_gaps() && self.gaps.iter().all(|gap| matches!(gap.wanted, Selection::Parts(_)))
    }

    /// Rechecks the differences before fetching them.
    pub(super) fn recheck(&mut self) {
        for Gap { keyspace, wanted, .. } in self.gaps.drain(..) {
            if let Selection::Parts(parts) = wanted {
                self.compare.extend(parts.into_iter().map(|part| (keyspace, part)));
            }
        }
    }

    /// Starts the next step, and returns false if there is none.
    pub(super) fn start(&mut self, env: &mut Env<'_>, permit: Permit) -> bool {
        let subject = Subject::Partition(self.partition);
        if let Some(gap) = self.gaps.front() {
            let place = (gap.keyspace, self.partition);
            let (wanted, after) = (&gap.wanted, gap.after.as_ref());
            let fetch =
                Fetch::new(env.cx, (self.node, self.purpose), place, wanted, after, gap.is_dense);
            permit.start(env, subject, Shape::Fetch, fetch);
            return true;
        }
        if self.compare.is_empty() {
            return false;
        }
        let compare = Compare::new(env.cx, self.node, self.partition, &self.compare);
        permit.start(env, subject, Shape::Messages, compare);
        true
    }

    /// Handles the result of a comparison. A thorough session fetches keyspaces that have no tree
    /// in full.
    pub(super) fn compared(&mut self, compared: Compared) {
        let is_whole = self.compare.iter().all(|(_, part)| *part == Part::WHOLE);
        self.compare.clear();
        let is_thorough = self.purpose != Purpose::Routine;
        // A recheck covers only the differences that the last descent happened to find.
        if compared.is_same && (is_whole || !is_thorough) {
            self.standing = if is_whole { Finding::Same } else { Finding::InSync };
            return self.left.clear();
        }
        self.standing = Finding::Lacking;
        if !is_thorough && self.rounds > 0 {
            return; // The remaining differences are ongoing writes, or will be found later.
        }
        let mut by_keyspace: BTreeMap<KeyspaceId, Vec<Part>> = BTreeMap::new();
        for (keyspace, part) in compared.differing {
            by_keyspace.entry(keyspace).or_default().push(part);
        }
        for (keyspace, mut parts) in by_keyspace {
            parts.sort_unstable();
            let parts = if parts.len() > MAX_PARTS { vec![Part::WHOLE] } else { parts };
            self.gaps.push_back(Gap::new(keyspace, Selection::Parts(parts)));
        }
        if is_thorough {
            let gap = |keyspace| Gap::new(keyspace, Selection::Everything);
            self.gaps.extend(compared.unknown.into_iter().map(gap));
        } else {
            self.left.retain(|keyspace| !compared.unknown.contains(keyspace));
        }
        if self.gaps.is_empty() {
            self.end_round(); // The descent missed the difference, or it has gone.
        }
    }

    /// Handles the result of a fetch.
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
            let fetched_nothing = core::mem::take(&mut self.rows) == 0;
            self.standing = match self.left.is_empty() {
                true => Finding::Same,
                false if fetched_nothing => Finding::InSync,
                false => Finding::Lacking,
            };
            self.end_round();
        }
    }

    /// Schedules another comparison of the remaining keyspaces.
    fn end_round(&mut self) {
        self.rounds += 1;
        let is_settled = self.is_last_repeat && self.standing == Finding::InSync;
        if self.rounds < MAX_ROUNDS && !is_settled {
            self.compare = self.left.iter().map(|keyspace| (*keyspace, Part::WHOLE)).collect();
        }
    }
}

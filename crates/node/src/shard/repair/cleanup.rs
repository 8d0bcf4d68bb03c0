//! Clearing: what this node holds of partitions in which it has no place any more is erased, page
//! by page. The cluster has agreed by then that others hold it, and these are up and have it all:
//! after a recovery from an older state, the last copy may be here. Whatever comes when the node
//! gets a place again is appended behind that.

use std::collections::{BTreeMap, BTreeSet};

use kvorum_ring::PartitionId;

use super::{Outcome, Turn};
use crate::shard::common::{Common, Next};
use crate::shard::in_flight::{InFlight, Pending};
use crate::shard::store::log::AfterDurable;
use crate::shard::{Effect, Page, StoreError};
use crate::{KeyRange, KeyspaceId, Op, Replica, RowVersion, row_weight};

use core::time::Duration;

/// How long a partition's row must have been as it is: by then it is known who may lack something.
const SETTLED: Duration = Duration::from_secs(5);
/// When it is looked again for what was in use.
const SOON: Duration = Duration::from_millis(20);

/// What is left to look through.
#[derive(Debug, Default)]
pub(super) struct Clearing {
    /// None before the first layout: an earlier process may have left something anywhere.
    held: Option<BTreeSet<PartitionId>>,
    /// Where something may be, and since when the partition's row is as it is.
    partitions: BTreeMap<PartitionId, (RowVersion, Duration)>,
    round: Option<Round>,
}

/// One way through the store, in the order of its keys. It steps over what is empty, for there may
/// be many keyspaces.
#[derive(Debug)]
struct Round {
    /// What is cleared by the end of it.
    partitions: BTreeSet<PartitionId>,
    /// The keyspaces that are left; the last one is being looked through.
    keyspaces: Vec<KeyspaceId>,
    /// Where it goes on in that one.
    next: Place,
    /// Whether some key was in use.
    is_left: bool,
}

/// A partition, and the last of its keys that was looked at. The store steps over all that is
/// erased, so each page begins behind the one before.
type Place = (PartitionId, Option<Vec<u8>>);

const START: Place = (PartitionId(0), None);

/// A step is done.
#[derive(Debug)]
pub(in crate::shard) struct Cleared {
    /// What was erased.
    pub(super) bytes: u64,
    /// Where to go on in that keyspace; none if nothing is left there.
    next: Option<Place>,
    is_left: bool,
}

impl Clearing {
    /// Takes note of the partitions that this node holds now.
    pub(super) fn adopt(&mut self, common: &Common) {
        let me = common.me.node;
        // Who is lost to the others keeps what it has while they fetch it from each other.
        let layout = common.view.layout.as_ref();
        let Some(layout) = layout.filter(|layout| !layout.is_removed(me)) else { return };
        let mine = || layout.partitions().iter().filter(|partition| common.owns(*partition));
        let held: BTreeSet<PartitionId> = mine().filter(|it| common.holds(*it)).collect();
        let before = self.held.as_ref();
        let was_held = |it: &PartitionId| before.is_none_or(|before| before.contains(it));
        let (now, row) = (common.now.elapsed, |it: PartitionId| common.view.row_version(it));
        let left = mine().filter(|it| !held.contains(it) && was_held(it));
        self.partitions.extend(left.map(|it| (it, (row(it), now))));
        // A node that was removed as lost may hold the last copy of some writes.
        let stays =
            |partition: &PartitionId| held.contains(partition) || layout.must_keep(me, *partition);
        self.partitions.retain(|partition, _| !stays(partition));
        for (partition, it) in &mut self.partitions {
            if it.0 != row(*partition) {
                *it = (row(*partition), now);
            }
        }
        if let Some(round) = &mut self.round {
            round.partitions.retain(|it| !stays(it) && others_have(common, *it));
        }
        self.held = Some(held);
    }

    /// Begins the next step.
    pub(super) fn go_on(&mut self, common: &mut Common) -> Turn {
        let is_new = self.round.is_none();
        if is_new {
            let settled_at = |(partition, (_, since)): (&PartitionId, &(_, Duration))| {
                others_have(common, *partition).then(|| (*partition, since.saturating_add(SETTLED)))
            };
            let settled: Vec<_> = self.partitions.iter().filter_map(settled_at).collect();
            let now = common.now.elapsed;
            let partitions: BTreeSet<PartitionId> =
                settled.iter().filter(|(_, at)| *at <= now).map(|(it, _)| *it).collect();
            if partitions.is_empty() || common.view.fitness().bar.is_some() {
                let next = settled.iter().map(|(_, at)| *at).filter(|at| *at > now).min();
                return Turn::Wait(next.unwrap_or(Duration::MAX));
            }
            let keyspaces = common.view.catalog.keyspaces().iter().map(|keyspace| keyspace.id);
            let keyspaces = keyspaces.collect();
            self.round = Some(Round { partitions, keyspaces, next: START, is_left: false });
        }
        while let Some(round) = &mut self.round
            && let Some(keyspace) = round.keyspaces.last().copied()
        {
            let (from, after) = &mut round.next;
            if let Some(partition) = round.partitions.range(*from..).next().copied() {
                let after = after.take().filter(|_| partition == *from);
                let row = common.view.row_version(partition);
                let searches = after.is_none();
                let (op, place) = (Op::UNNAMED, (partition, after));
                let clear = Clear { op, keyspace, place, row, is_first: is_new, searches };
                common.begin(Pending::Clear(clear));
                return Turn::Begun;
            }
            (_, round.next) = (round.keyspaces.pop(), START);
        }
        let Some(round) = self.round.take() else { return Turn::Wait(Duration::MAX) };
        if !round.is_left {
            self.partitions.retain(|partition, _| !round.partitions.contains(partition));
        }
        Turn::Wait(common.now.elapsed.saturating_add(SOON))
    }

    /// A step is done.
    pub(super) fn done(&mut self, cleared: Cleared) {
        let Some(round) = &mut self.round else { return };
        round.is_left |= cleared.is_left;
        round.next = cleared.next.unwrap_or_else(|| {
            round.keyspaces.pop();
            START
        });
    }
}

/// Whether all that hold a partition are up and have it all, and nobody comes or goes.
fn others_have(common: &Common, partition: PartitionId) -> bool {
    let has_it = |it: Replica| it.up && !(it.silent || it.joins || it.leaves || it.removed);
    common.view.replicas(partition).all(has_it)
}

/// The next page of what is left is erased.
#[derive(Debug)]
pub(in crate::shard) struct Clear {
    op: Op,
    keyspace: KeyspaceId,
    place: Place,
    /// Of the partition's row when it began.
    row: RowVersion,
    /// Whether what was appended before may not be durable yet, and so not be found.
    is_first: bool,
    /// Whether it looks for the next partition that has any data.
    searches: bool,
}

impl Clear {
    fn read(&self, common: &mut Common) {
        let (partition, after) = &self.place;
        let (range, limit_bytes) = match self.searches {
            true => (KeyRange::from_partition(self.keyspace, *partition), 1),
            false => {
                let after = after.as_deref();
                let range = KeyRange::of_partition(self.keyspace, *partition, &[], after);
                (range, common.repair_page)
            }
        };
        common.emit(Effect::Scan { op: self.op, range, limit_bytes, until: Duration::MAX });
    }

    fn end(&self, common: &mut Common, cleared: Option<Cleared>) {
        common.then(Next::Repair(Outcome::Cleared(cleared)));
        common.end();
    }
}

impl InFlight for Clear {
    fn begin(&mut self, common: &mut Common, op: Op) {
        self.op = op;
        if !self.is_first || common.all_is_durable(op) {
            self.read(common);
        }
    }

    fn stored(&mut self, common: &mut Common, result: Result<(), StoreError>) {
        match result {
            Ok(()) => self.read(common),
            Err(_) => self.end(common, None),
        }
    }

    fn scanned(&mut self, common: &mut Common, page: Result<Page, StoreError>) {
        let Ok(Page { rows, more }) = page else { return self.end(common, None) };
        let partition = self.place.0;
        if self.searches {
            let found = rows.first().map(|(key, _)| key.partition());
            if found == Some(partition) {
                self.searches = false;
                return self.read(common);
            }
            let next = found.map(|found| (found, None));
            return self.end(common, Some(Cleared { bytes: 0, next, is_left: false }));
        }
        // It may have got a place meanwhile, and may even have lost it again.
        let is_same = common.view.row_version(partition) == self.row;
        let may_erase = is_same && !common.holds(partition) && others_have(common, partition);
        if !may_erase || common.log.failure().is_some() {
            return self.end(common, None);
        }
        let next = match rows.last().filter(|_| more) {
            Some((key, _)) => Some((partition, Some(key.key().to_vec()))),
            None => partition.0.checked_add(1).map(|next| (PartitionId(next), None)),
        };
        let (mut bytes, mut is_left) = (0, false);
        for (key, record) in rows {
            bytes += row_weight(&key, &record) as u64;
            if common.overlay.can_erase(&key) {
                common.erase(&key.detached(), AfterDurable::Nothing);
            } else {
                is_left = true; // Somebody is looking at it.
            }
        }
        self.end(common, Some(Cleared { bytes, next, is_left }));
    }
}

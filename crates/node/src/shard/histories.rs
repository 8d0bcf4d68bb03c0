//! Deals with copies of journals from another history. `docs/internals/histories.md` has the rules.
//!
//! | module | job |
//! |---|---|
//! | `load` | reads the stamps at startup |
//! | `judge` | compares a partition's copies with the other replicas' |
//! | `set_aside` | moves a foreign copy out of its keyspace, and deletes a dropped one |
//! | `offer` | brings its values back, if the journal has had no writes |
//! | `report` | tells the control plane |
//!
//! Without a disagreement, none of this runs after the load.

mod judge;
mod load;
mod offer;
mod report;
mod set_aside;

use core::convert::Infallible;
use core::time::Duration;
use std::collections::BTreeSet;

use kvorum_cluster::{HistoryReport, View};
use kvorum_ring::PartitionId;

use crate::shard::context::Context;
use crate::shard::context::journals::{Name, is_stamped};
use crate::shard::operation::{Layer, LayerEnv};
use crate::shard::store::Store;
use crate::shard::store::histories::format::{Abandoned, Phase};
use crate::shard::store::histories::{abandon, stamps, update_copy};
use crate::strong::history::HistoryChoice;
use judge::Judge;
use load::Load;
use offer::Offer;
use set_aside::{Delete, SetAside};

/// The interval between attempts at anything that is unfinished.
const RETRY_DELAY: Duration = Duration::from_secs(1);
/// News waits this long for more, so that they share a report.
const MIN_INTERVAL: Duration = Duration::from_millis(50);
/// The most copies that are moved, offered or deleted at a time, and the most partitions judged.
const MAX_COPIES: usize = 4;
const MAX_JUDGED: usize = 64;

pub(crate) type Env<'a> = LayerEnv<'a, Keeper>;

#[derive(Debug, Default)]
pub(crate) struct Keeper {
    judged: BTreeSet<PartitionId>,
    /// The partition whose comparison began last. The others get their turns first.
    last_judged: Option<PartitionId>,
    /// The ids of the copies with an operation.
    busy: BTreeSet<u64>,
    /// The same for offers. They may wait for other copies to be moved, so they count apart.
    offered: BTreeSet<u64>,
    advanced_at: Duration,
    is_unfinished: bool,
    reported: HistoryReport,
}

impl Layer for Keeper {
    type Child = Infallible;
    type Event = Infallible;
}

impl Keeper {
    pub(crate) fn next_timeout(&self, store: &Store) -> Option<Duration> {
        if store.histories.has_news {
            Some(self.advanced_at + MIN_INTERVAL)
        } else if self.is_unfinished {
            Some(self.advanced_at + RETRY_DELAY)
        } else {
            None
        }
    }
}

/// Call once the store is open.
pub(crate) fn start(env: &mut Env<'_>) {
    env.spawn(Load::default());
}

pub(crate) fn adopt_view(env: &mut Env<'_>, before: &View) {
    let cx = &*env.cx;
    let histories = &mut env.store.histories;
    let holds = |name: &Name| {
        is_stamped(cx, *name) && cx.view().row_version(name.0) == before.row_version(name.0)
    };
    histories.lacks.retain(|name, _| holds(name));
    histories.disputes.retain(|name, _| holds(name));
    histories.torn.retain(|name, _| holds(name));
    histories.has_news |= env.state.is_unfinished;
    if cx.view().catalog.version() != before.catalog.version() {
        forget_retired(env);
    }
}

fn forget_retired(env: &mut Env<'_>) {
    stamps::forget(env.cx, env.store, |cx, name| cx.view().catalog.is_retired(name.1));
}

/// Starts what is due. `loading` are the journals with a change that waits for its base record.
pub(crate) fn advance(env: &mut Env<'_>, loading: &BTreeSet<Name>) {
    env.state.advanced_at = env.cx.now().elapsed;
    if env.store.histories.is_loaded && env.store.log().failure().is_none() {
        start_judges(env);
        let unfinished = env.store.histories.abandoned().values().filter(|copy| has_work(copy));
        for copy in unfinished.cloned().collect::<Vec<_>>() {
            advance_copy(env, &copy, loading);
        }
        report::send_if_changed(env);
    }
    let histories = &mut env.store.histories;
    histories.has_news = false;
    env.state.is_unfinished = !histories.doubted.is_empty()
        || !histories.torn.is_empty()
        || histories.abandoned().values().any(has_work);
}

fn has_work(copy: &Abandoned) -> bool {
    copy.phase() < Phase::Kept || copy.is_dropped
}

fn start_judges(env: &mut Env<'_>) {
    let mut due: Vec<_> = env.store.histories.doubted.keys().copied().collect();
    due.retain(|partition| !env.state.judged.contains(partition));
    due.sort_by_key(|partition| Some(*partition) <= env.state.last_judged);
    due.truncate(MAX_JUDGED - env.state.judged.len());
    for partition in due {
        let is_alarm = env.store.histories.doubted.remove(&partition).unwrap_or(false);
        if env.cx.holds(partition) {
            env.state.judged.insert(partition);
            env.state.last_judged = Some(partition);
            env.spawn(Judge::new(env.cx, partition, is_alarm));
        }
    }
}

fn advance_copy(env: &mut Env<'_>, copy: &Abandoned, loading: &BTreeSet<Name>) {
    let Keeper { busy, offered, .. } = &mut *env.state;
    if busy.contains(&copy.id) || offered.contains(&copy.id) {
        return;
    }
    let name = copy.name();
    let is_retired = env.cx.view().catalog.is_retired(name.1);
    let mut enter = |phase| update_copy(env.cx, env.store, copy.id, |copy| copy.set_phase(phase));
    match copy.phase() {
        Phase::Moving | Phase::Moved | Phase::Offering if is_retired => enter(Phase::Kept),
        // A record that was admitted before the verdict would be stored behind the scan.
        Phase::Moving if loading.contains(&name) => {}
        Phase::Moving => {
            if busy.len() < MAX_COPIES {
                busy.insert(copy.id);
                env.spawn(SetAside::new(copy));
            }
        }
        Phase::Moved => {
            if will_stream(env.cx, copy) {
                stamps::reset(env.cx, env.store, name);
                update_copy(env.cx, env.store, copy.id, |copy| copy.set_phase(Phase::Offering));
            }
        }
        Phase::Offering if copy.bytes == 0 => enter(Phase::Kept),
        Phase::Offering => {
            if offered.len() < MAX_COPIES {
                offered.insert(copy.id);
                env.spawn(Offer::new(copy));
            }
        }
        Phase::Kept | Phase::Adopted => {
            if busy.len() < MAX_COPIES {
                busy.insert(copy.id);
                env.spawn(Delete::new(copy));
            }
        }
    }
}

/// Whether the emptied replica cannot count as complete before it has streamed from the start. A
/// stream of a later replica set version has waited for the copy to go.
fn will_stream(cx: &Context, copy: &Abandoned) -> bool {
    let (partition, _) = copy.name();
    let has_source = cx.peers_in(partition).any(|peer| !peer.removed && !peer.joins);
    cx.view().row_version(partition).0 > copy.row
        && !(has_source && cx.is_complete(partition, cx.me().node))
}

pub(crate) fn choose(env: &mut Env<'_>, choice: HistoryChoice) {
    let (node, only) = match choice {
        HistoryChoice::Keep(node, only) => (node, only),
        HistoryChoice::Drop(id) => {
            return update_copy(env.cx, env.store, id, |copy| copy.is_dropped = true);
        }
        // The journals' leaders take this.
        HistoryChoice::AcceptLoss => return,
    };
    let is_meant = |name: &Name| only.is_none_or(|storage_id| storage_id == name.1);
    for (name, torn) in &mut env.store.histories.torn {
        torn.accepts_gaps |= is_meant(name) && env.cx.place_of(name.0, node).is_some();
    }
    let disputes = env.store.histories.disputes.iter();
    let lost =
        disputes.filter(|(name, dispute)| is_meant(name) && dispute.opponents.contains(&node));
    for name in lost.map(|(name, _)| *name).collect::<Vec<_>>() {
        abandon(env.cx, env.store, name);
    }
}

/// On a journal's leader: ends an adoption whose copy may be gone with its node.
pub(crate) fn end_adoption(env: &mut Env<'_>, name: Name, copy_id: u64) {
    if env.state.offered.insert(copy_id) {
        env.spawn(Offer::withdrawn(name, copy_id));
    }
}

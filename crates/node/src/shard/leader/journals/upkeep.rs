//! Drives the background work of journals: flushes, expiry, and elections without a request.
//!
//! An idle journal *sleeps*: it is not advanced until a row expires or an entry is due to be
//! trimmed. After a while it is closed, and the shard keeps only the time at which to reopen it.

use core::time::Duration;

use kvorum_cluster::millis;
use kvorum_journal::{Mutant, Sleep};
use kvorum_merkle::Tree;
use kvorum_record::KeyspaceId;
use kvorum_ring::PartitionId;

use super::limits::{RETAINED_BYTES, memory_bytes, spare_bytes};
use super::{Env, Journals, OpenJournal, TICK, advance, capacity, close, omits, open};
use crate::shard::context::Context;
use crate::shard::leader::election::{
    Destination, campaign, destination, hand_over_if_lagging, has_quorum_up, is_due_to_take_back,
    obstacle_to_leading, take_back,
};
use crate::strong::HeldLock;

/// How often a shard looks for journals that it should lead but has not opened, and how many it
/// opens at most each time.
const SURVEY_INTERVAL: Duration = Duration::from_secs(1);
const MAX_ADOPTED: usize = 64;
/// A journal that sleeps is closed this long after its last request.
const CLOSE_AFTER: Duration = Duration::from_secs(60);
/// A sleep ends this much early, so that a closed journal is open again when its work is due.
const WAKE_EARLY_MS: u64 = 2000;
/// The estimated memory of an open journal, without its cached commits. The open journals of a
/// shard may together take twice [`memory_bytes`].
const OPEN_BYTES: u64 = 16 << 10;
/// A journal that retains more bytes of entries than this stays open, because only open journals
/// count towards the shard's limit on retained entries.
const MAX_CLOSED_BYTES: u64 = 64 << 10;

fn lasts(cx: &Context, sleep: Sleep) -> bool {
    sleep.until_ms() > cx.unix_ms().saturating_add(WAKE_EARLY_MS)
}

/// Applies a new view of the cluster, which may end any journal or lower its limits.
pub(crate) fn adopt_view(env: &mut Env<'_>) {
    let catalog = &env.cx.view().catalog;
    let has_limit = |id: KeyspaceId| catalog.cache(id).limit_bytes().is_some();
    let journals = &mut env.state.journals;
    journals.sketch_bytes = capacity::sketch_bytes(env.cx);
    journals.activity.retain(|keyspace, _| has_limit(*keyspace));
    // The size limit may be new, and a journal must then count its rows. Forget the sleep of each
    // closed journal with a limit, so that the next survey opens it.
    journals.asleep.retain(|(_, storage_id), _| !has_limit(*storage_id));
    for (name, opened) in &mut journals.open {
        if let Some(ranges) = catalog.ranges(name.1) {
            opened.journal.learn_ranges(ranges);
        }
    }
    wake_all(journals);
    tick(env);
}

fn wake_all(journals: &mut Journals) {
    for opened in journals.open.values_mut() {
        opened.sleep = None;
    }
}

/// Advances the journals that are awake, so that they flush and delete expired rows. Closes those
/// that this node can no longer lead, for example because its term has ended, and unused ones that
/// sleep. Periodically opens those that it should lead.
pub(crate) fn tick(env: &mut Env<'_>) {
    let now = env.cx.now().elapsed;
    let journals = &mut env.state.journals;
    if !journals.sweepers.is_empty() {
        journals.sweepers.rotate_left(1);
    }
    // Wake all journals if disk space or memory is short. A sleeping journal is not advanced, so it
    // would not trim its entries and its cache to its share of the limits.
    if env.store.space().is_low()
        || !env.cx.view().conditions.full_disks.is_empty()
        || journals.stats.usage.retained_bytes > RETAINED_BYTES
        || journals.stats.usage.cached_bytes > memory_bytes(env.cx)
    {
        wake_all(journals);
    }
    let mut longest_flush = Duration::ZERO;
    let mut locks = Vec::new();
    let awake = journals
        .open
        .values()
        .filter(|opened| !opened.sleep.is_some_and(|sleep| lasts(env.cx, sleep)));
    for name in awake.map(|opened| opened.handle.name).collect::<Vec<_>>() {
        advance(env, name);
        hand_over_if_lagging(env, name.0);
        let Some(opened) = env.state.journals.open.get_mut(&name) else { continue };
        opened.spare_bytes = spare_bytes(env.cx, name.0);
        opened.fastest = None;
        longest_flush = longest_flush.max(now - opened.journal.flushing_since().unwrap_or(now));
        locks.extend(oldest_lock(opened, now));
        opened.sleep = opened.journal.sleep().filter(|sleep| lasts(env.cx, *sleep));
    }
    close_unused(env);
    let catalog = &env.cx.view().catalog;
    let journals = &mut env.state.journals;
    journals.stats.longest_flush = longest_flush;
    journals.stats.oldest_lock = locks.into_iter().max_by_key(|lock| lock.age);
    let has_any = !journals.open.is_empty()
        || catalog.has_strong() && catalog.storage_ids().any(|id| catalog.has_journals(id));
    if !has_any {
        journals.next_tick = None;
        return;
    }
    journals.next_tick = Some(now + if journals.open.is_empty() { SURVEY_INTERVAL } else { TICK });
    if now >= journals.next_survey && !omits(env.cx, Mutant::NoElectionUnasked) {
        journals.next_survey = now + SURVEY_INTERVAL;
        journals.asleep.retain(|(_, id), _| catalog.by_storage_id(*id).is_some());
        journals.links.retain(|(_, id), _| catalog.by_storage_id(*id).is_some());
        survey(env);
    }
}

fn oldest_lock(opened: &OpenJournal, now: Duration) -> Option<HeldLock> {
    let intent = opened.journal.intents().min_by_key(|intent| intent.since)?;
    Some(HeldLock {
        keyspace: opened.owner?.0,
        partition: opened.handle.name.0,
        coordinator: PartitionId(intent.coordinator as u16),
        age: now.saturating_sub(intent.since),
    })
}

/// Closes the sleeping journals that have had no request for [`CLOSE_AFTER`]. If too many journals
/// are open, also closes the least recently used sleeping ones.
fn close_unused(env: &mut Env<'_>) {
    let open = &env.state.journals.open;
    let excess = open.len().saturating_sub((2 * memory_bytes(env.cx) / OPEN_BYTES) as usize);
    let now = env.cx.now().elapsed;
    let is_unused = |used_at: Duration| now >= used_at + CLOSE_AFTER;
    let mut sleeping: Vec<_> = open
        .values()
        .filter(|opened| excess > 0 || is_unused(opened.used_at))
        .filter(|opened| opened.usage.retained_bytes <= MAX_CLOSED_BYTES)
        // Keep a journal with a size limit open. Its size would otherwise be missing from the
        // statistics.
        .filter(|opened| !capacity::has_limit(env.cx, opened.handle.name.1))
        .filter_map(|opened| Some((opened.used_at, opened.handle.name, opened.sleep?)))
        .collect();
    sleeping.sort_by_key(|(used_at, ..)| *used_at);
    for (rank, (used_at, name, sleep)) in sleeping.into_iter().enumerate() {
        let is_long = sleep.until_ms() > env.cx.unix_ms() + millis(CLOSE_AFTER);
        if rank < excess || is_unused(used_at) && is_long {
            close(env, name, None);
            env.state.journals.asleep.insert(name, sleep);
        }
    }
}

/// Opens the journals that this node should lead, and campaigns for them where necessary. Rows must
/// expire, and entries must be flushed and trimmed, even if no request comes.
fn survey(env: &mut Env<'_>) {
    if obstacle_to_leading(env, false).is_some() {
        return;
    }
    let catalog = &env.cx.view().catalog;
    let Journals { open: open_journals, asleep, .. } = &env.state.journals;
    let ids: Vec<_> = catalog.storage_ids().filter(|id| catalog.has_journals(*id)).collect();
    let mut unled = Vec::new();
    let mut partitions: Vec<_> = env.cx.held().filter(|id| has_quorum_up(env, *id)).collect();
    partitions.sort_by_key(|partition| Some(*partition) <= env.state.journals.surveyed);
    for partition in partitions {
        let Some(leader) = destination(env, partition, false, |_| false) else { continue };
        if matches!(leader, Destination::Node(_)) && !is_due_to_take_back(env, partition) {
            continue;
        }
        let stored = ids.iter().filter(|&id| {
            catalog.uses_partition(*id, partition)
                && !asleep.get(&(partition, *id)).is_some_and(|sleep| lasts(env.cx, *sleep))
                && !env.store.trees().tree((*id, partition)).is_some_and(Tree::is_empty)
        });
        let names = stored
            .map(|id| (partition, *id))
            .filter(|name| !open_journals.contains_key(name))
            .filter(|name| env.store.histories.obstacle(env.cx, *name).is_none());
        unled.extend(names.take(MAX_ADOPTED - unled.len()).map(|name| (name, leader)));
    }
    env.state.journals.surveyed = unled.get(MAX_ADOPTED - 1).map(|(name, _)| name.0);
    for (name, leader) in unled {
        match leader {
            Destination::Here(term) => {
                open(env, name, term);
                advance(env, name);
            }
            Destination::Campaign => campaign(env, name.0, None),
            // This is the preferred replica, and it has long followed another node. That node may
            // have given up its campaign after this replica promised its term. Each would then take
            // the other for the leader, and without a request neither would find out.
            Destination::Node(_) => take_back(env, name.0),
        }
    }
}

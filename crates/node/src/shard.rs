//! A shard: the data plane of a node. Shard `i` of K owns the partitions `p` with `p mod K = i` and
//! shares no state. It receives every event as a [`ShardInput`] and returns the I/O to perform as
//! [`ShardEffect`]s. It performs no I/O and reads no clock.
//!
//! Its modules are layers, which `ARCHITECTURE.md` lists. Start at `dispatch`.

mod broadcast;
mod context;
mod conversion;
mod coordinator;
mod dispatch;
mod gc;
mod hints;
mod histories;
mod io;
mod leader;
mod operation;
mod repair;
mod replica;
mod store;
#[cfg(test)]
mod tests;

use core::time::Duration;
use std::collections::BTreeMap;
use std::sync::Arc;

use crate::Phases;
#[cfg(feature = "mutants")]
use crate::strong::StrongMutant;
use context::Context;
use dispatch::bulk::BulkQueue;
use dispatch::operations::{Operations, Parts};
use dispatch::peers::Parked;
#[cfg(feature = "mutants")]
use kvorum_cluster::GcMutant;
use kvorum_cluster::View;
use kvorum_record::NodeId;
use kvorum_ring::PartitionId;

pub use context::trace::{TraceEvent, TraceStep};
pub use io::{
    BackgroundStats, ChangePage, ClientRef, DiskSpace, Limits, LogSeq, Page, PlacementMutant,
    RangeDelete, RepairMutant, ScanPage, ScanSince, ShardConfig, ShardEffect, ShardInput,
    Situation, Situations, Work,
};

/// The data plane of a node: a state machine that turns [`ShardInput`]s into [`ShardEffect`]s.
#[derive(Debug)]
pub struct Shard {
    parts: Parts,
    ops: Operations,
    /// Whether [`ShardInput::Started`] has signalled that the store is open.
    is_started: bool,
    hints: hints::HintStore,
    repair: repair::Repair,
    collector: gc::Collector,
    converter: conversion::Converter,
    sender: broadcast::Sender,
    receiver: broadcast::Receiver,
    /// Peer requests parked until this node learns of their newer replica set version.
    parked: Vec<Parked>,
    bulk: BulkQueue,
}

impl Shard {
    /// Creates a shard. It rejects requests until it has a view with a layout.
    #[must_use]
    pub fn new(config: ShardConfig, view: Arc<View>) -> Self {
        let ShardConfig { seed, limits, clock_floor, .. } = config;
        Self {
            parts: Parts::new(Context::new(config, view)),
            ops: Operations::new(seed),
            is_started: false,
            hints: hints::HintStore::new(limits.hints, clock_floor),
            repair: repair::Repair::new(),
            collector: gc::Collector::default(),
            converter: conversion::Converter::default(),
            sender: broadcast::Sender::default(),
            receiver: broadcast::Receiver::default(),
            parked: Vec::new(),
            bulk: BulkQueue::default(),
        }
    }

    #[cfg(test)]
    pub(crate) fn reconfigure(&mut self, change: impl FnOnce(&mut ShardConfig)) {
        let options = self.parts.cx.config_mut();
        let cache_bytes = options.version_cache_bytes;
        change(options);
        if options.version_cache_bytes != cache_bytes {
            self.parts.store.cache_versions(options.version_cache_bytes);
        }
    }

    /// The shard's current view of the cluster.
    #[must_use]
    pub fn view(&self) -> &Arc<View> {
        self.parts.cx.view()
    }

    /// Number of operations in flight, excluding background operations, bulk requests, and writes
    /// that have already responded.
    #[must_use]
    pub fn operations(&self) -> usize {
        // A bulk request holds its slots a moment before its operation starts.
        (self.ops.in_foreground() - self.settling()).saturating_sub(self.parts.cx.bulk_in_flight())
    }

    /// Number of requests received from clients and other coordinators since startup.
    #[must_use]
    pub fn served(&self) -> u64 {
        self.parts.cx.served()
    }

    /// The state of background work.
    pub fn background(&mut self) -> BackgroundStats {
        BackgroundStats {
            slots: self.parts.cx.slots(Work::Bulk),
            bulk_waiting: self.bulk.len(),
            bulk_started: self.bulk.started(),
            started_slots: self.parts.cx.started_slots(),
        }
    }

    /// Latencies of the request phases. The I/O layer adds its own measurements.
    pub fn phases(&mut self) -> &mut Phases {
        self.parts.cx.phases()
    }

    /// Number of writes that have responded and still wait to learn which replicas need a hint.
    #[must_use]
    pub(crate) fn settling(&self) -> usize {
        self.parts.coordinator.state().settling()
    }

    /// Number of keys whose newest record is not yet durable, or whose stored record is being read.
    #[must_use]
    pub fn overlaid_keys(&self) -> usize {
        self.parts.store.overlay().len()
    }

    /// Bytes of keys and records that have been appended but are not yet durable.
    #[must_use]
    pub fn undurable_bytes(&self) -> usize {
        self.parts.store.log().undurable_bytes()
    }

    /// When the next [`ShardInput::Timeout`] is due.
    #[must_use]
    pub fn next_timeout(&self) -> Option<Duration> {
        let all = self.parts.cx.next_wake().into_iter().chain(self.hints.next_timeout());
        let all = all.chain(self.repair.next_timeout()).chain(self.collector.next_timeout());
        let all =
            all.chain(self.parts.leader.state().next_timeout()).chain(self.sender.next_timeout());
        let all = all.chain(self.parts.histories.state().next_timeout(&self.parts.store));
        let all = all.chain(self.receiver.next_timeout()).chain(self.bulk.next_timeout());
        all.chain(self.next_parked_deadline()).chain(self.converter.next_timeout()).min()
    }

    /// Returns the stored keys whose versions are not cached. Calling this with the keys of several
    /// requests before handling them also lets their CPU cache misses overlap.
    #[must_use]
    pub fn without_cached_version<'a>(&self, stored_keys: Vec<&'a [u8]>) -> Vec<&'a [u8]> {
        self.parts.store.without_cached_version(stored_keys)
    }

    /// Starts tracing a request. The caller must then submit the request, and call
    /// [`followed`](Self::followed) after its reply.
    pub fn follow(&mut self, client: ClientRef) {
        self.parts.cx.follow(client);
    }

    /// Takes the trace of a completed request.
    pub fn followed(&mut self, client: ClientRef) -> Option<Vec<TraceStep>> {
        self.parts.cx.followed(client)
    }

    /// The Merkle trees and the index of garbage, for [`kvorum_record::Openings::seal`]. It
    /// is valid only if all appends reach the store, and no input follows.
    pub fn save(&mut self) -> Vec<u8> {
        if let Some(tree) = self.parts.store.backfill_place() {
            // The rows may yet reach the store, but not this tree.
            self.parts.store.trees_mut().discard(tree);
        }
        store::saved::save(&self.parts.cx, &self.parts.store, |partition, index| {
            gc::purge::put_back(self.parts.gc.state(), partition, index);
        })
    }

    /// The same for a shard that goes on, to be used after a crash. If it is `None`, call again
    /// soon, because some writes are slower until then.
    ///
    /// The state belongs to a sequence number of the store that follows all appends so far, and
    /// precedes the next. Discard it before a [`Backfill`](crate::ShardEffect::Backfill) or a
    /// [`DeleteRanges`](crate::ShardEffect::DeleteRanges), which no scan of changes shows.
    pub fn try_save(&mut self) -> Option<Vec<u8>> {
        if store::saved::prepare(&mut self.parts.store) { Some(self.save()) } else { None }
    }

    /// A tree in use that does not have exactly its share of `rows`. Only for simulations.
    #[doc(hidden)]
    #[must_use]
    pub fn wrong_tree(
        &self,
        rows: &crate::Rows,
    ) -> Option<(kvorum_record::KeyspaceId, PartitionId)> {
        self.parts.store.trees().find_wrong(rows)
    }

    /// Whether a write that another node has forwarded is unanswered. A stopping node waits for
    /// those, because their outcome would be indeterminate.
    pub fn has_forwarded_writes(&mut self) -> bool {
        self.ops.has_forwarded_writes() || self.bulk.has_forwarded()
    }

    /// Whether [`Self::save`] would omit trees, because they depend on outstanding loads.
    #[must_use]
    pub fn awaits_loads(&self) -> bool {
        self.parts.store.trees().awaiting_loads().next().is_some()
    }

    /// The valid cursors, each with its source's opening and sequence number. Only for simulations.
    #[doc(hidden)]
    #[must_use]
    pub fn cursors(&self) -> Vec<(PartitionId, NodeId, u64, u64)> {
        let cursors = self.parts.store.cursors().iter();
        cursors.map(|(partition, node, at)| (partition, node, at.opening, at.sequence)).collect()
    }

    /// The rare situations that it has been in. Only for simulations.
    #[doc(hidden)]
    #[must_use]
    pub fn situations(&self) -> Situations {
        self.parts.cx.situations
    }

    /// The journals that this shard leads.
    #[must_use]
    pub fn journals(&self) -> crate::strong::JournalStats {
        self.parts.leader.state().journal_stats()
    }

    /// Its part in each keyspace with a size limit that it has led.
    #[must_use]
    pub fn caches(&self) -> BTreeMap<kvorum_record::KeyspaceId, crate::strong::CacheStats> {
        self.parts.leader.state().cache_stats()
    }
}

/// Switches with which tests prove that they would notice a broken rule.
#[cfg(feature = "mutants")]
#[doc(hidden)]
impl Shard {
    /// Switches off one rule of repair.
    pub fn mutate_repair(&mut self, mutant: RepairMutant) {
        self.parts.cx.mutants_mut().repair = Some(mutant);
    }

    /// Switches off the rule for leaving a late node.
    pub fn await_late_nodes(&mut self) {
        self.parts.cx.mutants_mut().awaits_late_nodes = true;
    }

    /// Gives one kind of background work no slots while requests are late.
    pub fn starve(&mut self, work: Work) {
        self.parts.cx.mutants_mut().starved = Some(work);
    }

    /// Replaces the settings of all journals.
    pub fn configure_journals(&mut self, config: kvorum_journal::Config) {
        self.parts.cx.mutants_mut().journal = Some(config);
    }

    /// Switches off one rule of conversions or range reads.
    pub fn mutate_placement(&mut self, mutant: PlacementMutant) {
        self.parts.cx.mutants_mut().placement = Some(mutant);
    }

    /// Switches off one rule of broadcasts.
    pub fn mutate_broadcast(&mut self, mutant: crate::broadcast::BroadcastMutant) {
        self.parts.cx.mutants_mut().broadcast = Some(mutant);
    }

    /// Switches off one rule of garbage collection.
    pub fn mutate_gc(&mut self, mutant: GcMutant) {
        self.parts.cx.mutants_mut().gc = Some(mutant);
    }

    /// Switches off one rule of strong keyspaces in a new shard.
    pub fn mutate_strong(&mut self, mutant: StrongMutant) {
        match mutant {
            // All keyspaces share these rules.
            StrongMutant::NoMirror => self.mutate_gc(GcMutant::NoMirror),
            StrongMutant::RepairFromSilent => self.mutate_gc(GcMutant::RepairFromRecovering),
            _ => self.parts.cx.mutants_mut().strong = Some(mutant),
        }
    }
}

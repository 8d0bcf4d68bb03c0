//! The control plane of a node: membership, consensus on the cluster state, and the node's
//! identity. It publishes views to the shards and never touches a key.
//!
//! [`Control`] only dispatches. Each component owns its state and is passed those that it needs,
//! from earlier rows of this table:
//!
//! | module | owns |
//! |---|---|
//! | `context` | the time, random numbers and requested effects |
//! | `membership` | gossip, member metadata and addresses, clocks, round trips, disk stalls |
//! | `agreed`, `topology` | the decided cluster state, and queries that join it with membership |
//! | `identity` | incarnation, data loss, duplicate names, split brain |
//! | `consensus` | proposer, acceptor, bootstrap, and the sources of proposals |
//! | `horizon` | the times that govern garbage collection |
//! | `imbalance` | since when a member has been much busier than the others |
//! | `reports`, `publisher` | the shards' latest reports, and the view published to them |
//! | `status` | nothing: it computes status, health and metrics from the others |

#![forbid(unsafe_code)]

mod agreed;
mod consensus;
mod context;
mod conversion;
mod horizon;
mod identity;
mod imbalance;
mod io;
mod membership;
mod message;
mod note;
mod publisher;
mod queries;
mod reports;
mod status;
#[cfg(test)]
mod tests;
mod topology;
mod truncation;
mod upgrade;

use core::time::Duration;

use kvorum_cluster::{
    Address, ChangeId, ConversionReport, Divergence, HistoryReport, JournalCopy, KeyspaceChange,
    MEMORY_LABEL, Now, VerifyReport,
};
use kvorum_gossip::{Evidence, Input, Setup, State};
use kvorum_record::{KeyspaceId, NodeId, Secret};

use consensus::Consensus;
use consensus::acceptor::Ask;
use context::Context;
use conversion::relocation;
use horizon::Horizon;
use identity::Identity;
use identity::duplicate_name::NameAction;
use identity::split_brain::locate;
use imbalance::Imbalance;
use membership::clock::PeerClocks;
use membership::delay::DelayMeter;
use membership::disk::StallDetector;
use membership::transfer::Transfer;
use membership::verify::Verification;
use membership::{GossipEffect, Membership};
use publisher::Publisher;
use reports::{FollowUp, ShardReports};
use status::forecast::MoveStart;
use topology::Topology;

pub use consensus::acceptor::Seat;
pub use consensus::bootstrap::Founding;
pub use consensus::changes::{ClusterChange, Proposal};
pub use consensus::layout_requests::{LayoutRequest, LostNodes, NodeChange};
pub use consensus::outcome::{ChangeError, ChangeErrorKind, ChangeOutcome, Changed};
pub use consensus::requester::Requester;
pub use consensus::security_requests::SecurityRequest;
pub use conversion::ConversionStatus;
pub use conversion::relocation::{RelocationPhase, RelocationStatus};
pub use identity::corruption::Corruption;
pub use identity::data_loss::DoubtEnd;
pub use identity::incarnation::Remembered;
pub use identity::peer_ceilings::{PeerCeiling, PeerCeilings};
pub use io::{ControlConfig, ControlEffect, ControlInput, Load, MemberMeta, SavedState};
pub use membership::STATES;
pub use membership::events::{EVENT_KINDS, EventLog, MemberChange, MemberEvent};
pub use membership::upgrade::UpgradeHold;
pub use membership::usage::{PartitionUsage, UsageUnit};
pub use membership::verify::VerifyProgress;
pub use message::{ControlBody, ControlMessage, VoteAnswer, VoteRequest};
pub use note::Note;
pub use reports::MergedReports;
pub use status::figures::Figures;
pub use status::forecast::MoveForecast;
pub use status::health::{Health, Problem, ProblemKind};
pub use status::verify::VerifyStatus;
pub use status::voters::{ClusterMember, ClusterStatus};
pub use status::workload::{Hotspot, NodeWorkload};
pub use status::{MemberState, MemberStatus, Status, compare_names};

/// The control plane of a node: membership, consensus and identity, as a state machine without I/O.
#[derive(Debug)]
pub struct Control {
    cx: Context,
    members: Membership,
    clock: PeerClocks,
    disk: StallDetector,
    delay: DelayMeter,
    transfer: Transfer,
    verification: Verification,
    identity: Identity,
    consensus: Consensus,
    horizon: Horizon,
    imbalance: Imbalance,
    move_start: Option<MoveStart>,
    reports: ShardReports,
    publisher: Publisher,
}

impl Control {
    /// Creates the control plane. The first view is added to `out` immediately.
    ///
    /// # Panics
    /// If the gossip settings are out of range, or this node's address is longer than
    /// [`MAX_ADDRESS_BYTES`](kvorum_gossip::MAX_ADDRESS_BYTES). The I/O layer must check both.
    pub fn new(config: ControlConfig, now: Now, out: &mut impl Extend<ControlEffect>) -> Self {
        Self::with_corruption(config, Corruption::default(), now, out)
    }

    /// Like [`Self::new`], for a node whose store has dropped corrupt blocks.
    ///
    /// # Panics
    /// The same.
    pub fn with_corruption(
        config: ControlConfig,
        corruption: Corruption,
        now: Now,
        out: &mut impl Extend<ControlEffect>,
    ) -> Self {
        let mut identity = Identity::new(&config, corruption, now.elapsed);
        if let Some(member) = config.duplicate_of {
            identity.duplicate_name_mut().restore_duplicate_of(member);
        }
        let consensus = Consensus::new(&config);
        let ControlConfig { me, peer, mut meta, saved, .. } = config;
        meta.ceiling = config.clock_floor;
        meta.in_doubt = config.in_doubt;
        (meta.pulled, meta.to_pull) = (0, 0);
        (meta.directory, meta.protocol) = (config.directory, *config.protocols.end());
        meta.version = consensus.state().newest();
        let consent = saved.cluster.as_ref().map_or(meta.protocol, |current| current.protocol);
        let cluster = saved.cluster.map(|current| current.id);
        let mut cx = Context::new(me, Address::clone(&peer), cluster, config.seed, now);
        let setup = Setup {
            id: me,
            address: peer,
            // Refutations raise the incarnation within one boot; the next boot starts above them.
            incarnation: identity.incarnation().number(),
            seeds: config.seeds,
            known: saved.known.into_iter().collect(),
            random_seed: config.seed,
        };
        let mut members = Membership::new(config.gossip, setup, meta, consent, &mut cx);
        if let Some(layout) = consensus.state().layout() {
            members.keep(layout);
        }
        members.merge_hold(config.upgrade_hold);
        members.announce_shards(config.shards);
        if config.offers_peer_tls {
            members.offer_tls();
        }
        if let Some(placement) = config.redis_placement {
            members.announce_redis_placement(placement);
        }
        if let Some(bytes) = config.journal_bytes {
            members.announce_label(MEMORY_LABEL, &bytes.to_string());
        }
        if let Some(text) = identity.corruption().label() {
            members.announce_label(identity::corruption::LABEL, &text);
        }
        for (name, text) in &config.labels {
            members.announce_label(name, text);
        }
        let mut control = Self {
            cx,
            members,
            clock: PeerClocks::default(),
            disk: StallDetector::default(),
            delay: DelayMeter::default(),
            transfer: Transfer::default(),
            verification: Verification::default(),
            identity,
            consensus,
            horizon: Horizon::new(config.gc_grace, config.shards, config.clock_floor),
            imbalance: Imbalance::default(),
            move_start: None,
            reports: ShardReports::new(config.shards),
            publisher: Publisher::default(),
        };
        control.query_peers();
        control.settle(out);
        control
    }

    /// Handles one input, and adds the resulting effects to `out`.
    pub fn handle(&mut self, now: Now, input: ControlInput, out: &mut impl Extend<ControlEffect>) {
        self.cx.set_now(now);
        let Self { cx, members, identity, consensus, .. } = self;
        match input {
            ControlInput::Message(_) if identity.incarnation().is_fenced() => return,
            ControlInput::Message(message) => self.message(message),
            ControlInput::Saved { version } => {
                cx.finish_save();
                if let Some(waiting) = consensus.saved(version, members, identity, cx) {
                    self.gossip(Input::Contact(waiting));
                }
            }
            ControlInput::SaveFailed { version: Some(_), error } => {
                cx.finish_save();
                cx.request_save();
                return self.save_failed(error, out);
            }
            ControlInput::SaveFailed { version: None, error } => {
                identity.ceiling_save_failed();
                return self.save_failed(error, out);
            }
            ControlInput::CeilingSaved(ceiling) => identity.ceiling_saved(ceiling, members, cx),
            ControlInput::IdentitySaved(saved) => {
                identity.finish_save(saved.is_ok());
                if let Err(error) = saved {
                    return self.save_failed(error, out);
                }
            }
            ControlInput::Reported(reports) => self.record_reports(*reports),
            ControlInput::GcReport(report) => self.horizon.record(report),
            ControlInput::StoreSize(bytes) => members.set_store_size(bytes, cx),
            ControlInput::Load(load) => members.set_load(load, cx),
            ControlInput::DiskLow(is_low) => members.set_disk_low(is_low, cx),
            ControlInput::LaneUp(address) => self.connection_changed(&address, true),
            ControlInput::LaneDown(address) => self.connection_changed(&address, false),
            ControlInput::Propose { ticket, proposal, timeout } => {
                consensus.changes_mut().push(ticket, *proposal, timeout, cx);
            }
            ControlInput::SeedResolved { seed, addresses } => self.seed_resolved(seed, addresses),
            ControlInput::ConversionReport(report) => {
                if !self.record_conversion(report) {
                    return;
                }
                self.push_to_proposer();
            }
            // These only change what the node gossips, which the next timeout publishes.
            ControlInput::Usage(unit, usage) => return members.announce_usage(unit, usage),
            ControlInput::InsecureClients(clients) => return members.offer_client_tls(&clients),
            ControlInput::DiskWait(since) => return self.observe_disk(since),
            ControlInput::Label(name, text) => {
                if members.announce_label(name, &text) {
                    cx.invalidate_view();
                }
                if !members.is_stopping(members.me()) {
                    return;
                }
                self.push_entries();
            }
            ControlInput::Stopping => {
                members.announce_stop();
                cx.invalidate_view();
                self.push_entries();
            }
        }
        self.settle(out);
    }

    /// The corruption for the next process to start with. Save it with each
    /// [`ControlEffect::SaveIdentity`].
    #[must_use]
    pub fn corruption(&self) -> &Corruption {
        self.identity.corruption()
    }

    /// Takes a `ShardEffect::VerifyReport`. Returns the divergences that are new in it, for the
    /// caller to log.
    pub fn handle_verify_report(&mut self, report: VerifyReport) -> Vec<Divergence> {
        self.verification.record(report)
    }

    /// Takes a `ShardEffect::HistoryReport`. Returns the copies of all shards, for the caller to
    /// show.
    pub fn handle_history_report(&mut self, report: HistoryReport) -> Vec<JournalCopy> {
        self.identity.data_loss_mut().set_emptied(report.shard, report.resyncs);
        let copies = self.reports.set_copies(report.shard, report.copies);
        self.members.announce_histories(&copies);
        copies
    }

    /// A dry run of a change, against the state that this node knows.
    ///
    /// # Errors
    /// The catalog rejects it, or a member is too old or not ready for it.
    pub fn check_change(&self, change: &KeyspaceChange) -> Result<(), ChangeError> {
        let topo = self.topology();
        let Some(current) = topo.current() else { return Ok(()) };
        let (next, _) = current.apply(ChangeId { node: topo.me, ticket: 0 }, change)?;
        consensus::changes::check_members(topo, current, change, &next.catalog)
    }

    /// The unfinished change of a keyspace's replicas, as far as this node knows.
    #[must_use]
    pub fn relocation_status(&self, keyspace: KeyspaceId) -> Option<RelocationStatus> {
        let topo = self.topology();
        RelocationStatus::of(topo, topo.current()?, keyspace)
    }

    /// Warnings about the copies of a keyspace that no change of its replicas deletes.
    #[must_use]
    pub fn lasting_copies(&self, keyspace: KeyspaceId) -> Vec<String> {
        let topo = self.topology();
        topo.current().map_or_default(|state| relocation::lasting_copies(topo, state, keyspace))
    }

    /// The conversion in progress, as far as this node knows.
    #[must_use]
    pub fn conversion_status(&self) -> Option<ConversionStatus> {
        let topo = self.topology();
        ConversionStatus::of(topo, topo.current()?)
    }

    /// When [`Control::handle_timeout`] must be called next.
    #[must_use]
    pub fn next_timeout(&self) -> Option<Duration> {
        if self.identity.incarnation().is_fenced() {
            return None; // A fenced process sends no more messages.
        }
        // All other timers are checked on each gossip round.
        let pause = self.consensus.next_timeout(self.cx.elapsed());
        self.members.gossip().next_timeout().into_iter().chain(pause).min()
    }

    /// Runs a gossip round and any other work that is due.
    pub fn handle_timeout(&mut self, now: Now, out: &mut impl Extend<ControlEffect>) {
        self.cx.set_now(now);
        self.query_peers();
        let layout = self.consensus.state().layout();
        let owed_hints = self.reports.owed_hints();
        self.transfer.watch(now.elapsed, &mut self.members, layout, owed_hints);
        self.horizon.watch(now.elapsed, &mut self.members, layout, owed_hints > 0);
        self.verification.announce(now.elapsed, &mut self.members);
        let topo = Topology::new(&self.members, self.consensus.state(), &self.cx);
        self.imbalance.watch(topo);
        MoveStart::watch(&mut self.move_start, topo);
        if !self.identity.incarnation().is_fenced() {
            let effects = self.members.handle_timeout(now.elapsed);
            self.apply_gossip(effects);
        }
        self.settle(out);
    }

    /// Recovers from the loss of a majority of voters: this node becomes the only voter and
    /// continues from the state it knows. `secret` is used if the cluster's secret is unknown.
    ///
    /// # Errors
    /// Returns a message for the operator if recovery is unnecessary, should run on another node,
    /// or may lose changes and is not forced.
    pub fn recover(
        &mut self,
        now: Now,
        is_forced: bool,
        secret: Secret,
        out: &mut impl Extend<ControlEffect>,
    ) -> Result<(), String> {
        self.cx.set_now(now);
        self.consensus.recover(
            is_forced,
            secret,
            &self.members,
            &mut self.identity,
            &mut self.cx,
        )?;
        self.settle(out);
        Ok(())
    }

    fn record_reports(&mut self, reports: MergedReports) {
        let Self { cx, members, identity, consensus, .. } = self;
        let FollowUp { pulls, newer_peers, failed_peers } =
            self.reports.record(reports, members, cx);
        for (shard, (progress, filled)) in pulls {
            self.transfer.record(cx.elapsed(), shard, progress);
            identity.data_loss_mut().pulled(shard, progress, filled, members, cx);
        }
        for id in newer_peers {
            consensus.state().fetch_from(id, members, cx);
        }
        for id in failed_peers {
            self.gossip(Input::Evidence { id, evidence: Evidence::Failed });
        }
    }

    /// Returns whether the report is urgent, because writes wait for it after a truncation.
    fn record_conversion(&mut self, report: ConversionReport) -> bool {
        self.reports.set_conversion(report);
        if let Some(running) = &report.of {
            self.members.announce_conversion(running, self.reports.converted(running));
        }
        if let Some(cleared) = self.reports.cleared_pools() {
            self.members.announce_cleared_pools(cleared);
        }
        let Some(highest) = self.reports.highest_version() else { return false };
        self.members.announce_highest_version(highest)
    }

    /// Sends this node's entries now to the member that is first to propose maintenance. If that
    /// one fails, the others get them in the next rounds.
    fn push_to_proposer(&mut self) {
        let members = self.members.gossip().members();
        let up = members.filter(|member| member.state() == State::Up);
        let first = up.min_by_key(|member| *member.id());
        if let Some(address) = first.map(|member| Address::clone(member.address())) {
            self.gossip(Input::Contact(address));
        }
    }

    fn observe_disk(&mut self, waiting_since: Option<Duration>) {
        // A failed store completes nothing either, and is reported as such.
        let waiting_since = waiting_since.filter(|_| self.reports.store_failure().is_none());
        let stall = self.disk.observe(self.cx.elapsed(), waiting_since);
        self.members.announce_disk_stall(stall, &mut self.cx);

        let now = self.cx.elapsed();
        let waits = [waiting_since, self.members.gossip().next_timeout()];
        let since = waits.into_iter().flatten().min().unwrap_or(now);
        let level = self.delay.observe(now, now.saturating_sub(since));
        self.members.announce_delay(level, &mut self.cx);
    }

    /// Sends this node's entries to all live members now. A stopping node cannot wait for rounds.
    fn push_entries(&mut self) {
        let me = self.members.me();
        let members = self.members.gossip().members();
        let live = members.filter(|member| member.state().is_live() && *member.id() != me);
        let addresses: Vec<_> = live.map(|member| Address::clone(member.address())).collect();
        for address in addresses {
            self.gossip(Input::Contact(address));
        }
    }

    fn seed_resolved(&mut self, seed: Address, addresses: Vec<Address>) {
        for address in self.consensus.bootstrap_mut().seed_resolved(seed, addresses, &self.cx) {
            if !self.members.gossip().members().any(|member| *member.address() == address) {
                self.gossip(Input::Contact(address));
            }
        }
    }

    /// Whether to process a message. A node without a cluster may join the sender's here.
    fn admit(&mut self, message: &ControlMessage) -> bool {
        let Self { cx, members, identity, consensus, .. } = self;
        let ControlMessage { cluster, reply_to, body, .. } = message;
        let topo = Topology::new(members, consensus.state(), cx);
        let (bootstrap, split_brain) = (consensus.bootstrap(), identity.split_brain_mut());
        match (*cluster, cx.cluster()) {
            (Some(theirs), Some(ours)) if theirs != ours => {
                let has_seeds = bootstrap.has_seeds();
                split_brain.foreign_message(topo, theirs, reply_to.clone(), body, has_seeds, cx);
                false
            }
            (None, None) => body.is_bootstrap_message(),
            (Some(theirs), None) => {
                // The message may be meant for an earlier node at this address.
                let joins = bootstrap.is_from_seed(reply_to, body)
                    || split_brain.belongs_to(topo, theirs, reply_to.clone(), body, cx);
                if joins {
                    cx.set_cluster(theirs);
                    cx.invalidate_view();
                    cx.note(Note::Joined { cluster: theirs });
                }
                joins
            }
            // A joining node, or a member of the same cluster.
            (None, _) | (Some(_), Some(_)) => true,
        }
    }

    fn message(&mut self, message: ControlMessage) {
        if !self.admit(&message) {
            return;
        }
        let Self { cx, members, identity, consensus, .. } = self;
        let ControlMessage { cluster, from, reply_to, clock_ms, body } = message;
        members.measure(from, clock_ms, &body, cx);
        let topo = Topology::new(members, consensus.state(), cx);
        if from != topo.me {
            self.clock.record(from, clock_ms, cx.now());
            identity.duplicate_name_mut().on_direct_message(topo, from);
        }
        match body {
            ControlBody::Gossip(message) => self.gossip(Input::Message(message)),
            ControlBody::Greet { at } => consensus.greeted(from, at, reply_to, members, cx),
            ControlBody::Greeted { at, founder, seeds, protocol } => {
                consensus.bootstrap_mut().on_greeted(at, founder, reply_to, seeds, protocol);
            }
            ControlBody::AskVote { directory, .. } if directory != topo.own().directory => {}
            ControlBody::AskVote { version, request, .. } => {
                let ask = Ask { node: from, reply_to, version, request };
                consensus.vote(ask, members, identity, cx);
            }
            ControlBody::Vote { version, answer } => {
                consensus.voted(from, version, answer, members, identity, cx);
            }
            // The remaining messages are for members only: they can reveal the cluster's secret.
            _ if cluster.is_none() => {}
            ControlBody::Recall { actor } => {
                let remembered = identity.incarnation().recall(from, actor, topo);
                cx.send(reply_to, ControlBody::Recalled(remembered));
            }
            ControlBody::Recalled(remembered) => {
                identity.recalled(from, remembered, members, consensus.state(), cx);
            }
            ControlBody::FetchCluster { have } => topo.state.send_if_newer(reply_to, have, cx),
            ControlBody::Locate { name } => {
                let is_seed = consensus.bootstrap().has_seed(&reply_to);
                locate(topo, &name, reply_to, is_seed, cx);
            }
            // Only a node outside this cluster sends `Locate`, so `admit` has handled the response.
            ControlBody::Located { .. } => {}
            ControlBody::Cluster(cluster) => consensus.learn(cluster, members, identity, cx),
        }
    }

    /// Logs a failed save without settling. The disk may be full, so the retry waits for the next
    /// input or timeout.
    fn save_failed(&mut self, error: String, out: &mut impl Extend<ControlEffect>) {
        self.cx.note(Note::SaveFailed { error });
        self.cx.flush(out);
    }

    fn query_peers(&mut self) {
        self.members.probe(&mut self.cx);
        let topo = Topology::new(&self.members, self.consensus.state(), &self.cx);
        self.identity.incarnation().query_peers(topo, &mut self.cx);
    }

    fn connection_changed(&mut self, address: &Address, is_up: bool) {
        for input in self.members.connection_changed(address, is_up) {
            self.gossip(input);
        }
    }

    fn gossip(&mut self, input: Input<NodeId, Address>) {
        let effects = self.members.handle(self.cx.elapsed(), input);
        self.apply_gossip(effects);
    }

    fn apply_gossip(&mut self, effects: Vec<GossipEffect>) {
        let Self { cx, members, identity, consensus, .. } = self;
        for effect in effects {
            if let Some(event) = members.apply(effect, cx) {
                identity.observe(event, members, consensus.state(), cx);
            }
        }
    }

    /// Ends every step: lets each component act on the new state, then saves it, publishes the
    /// view and returns the effects.
    fn settle(&mut self, out: &mut impl Extend<ControlEffect>) {
        self.settle_consent();
        let Self { cx, members, identity, consensus, clock, reports, .. } = self;
        consensus.catch_up(members, identity, cx);
        identity.settle_data_loss(members, consensus.state(), cx);
        members.settle_owed_hints(reports.owed_hints() > 0, consensus.state().layout(), cx);
        consensus.advance(members, identity, cx);
        identity.split_brain_mut().settle(cx.elapsed(), cx);
        members.compare_settings(consensus.state().layout(), cx);
        match identity.settle(Topology::new(members, consensus.state(), cx), clock, cx) {
            Some(NameAction::Probe(address)) => self.gossip(Input::Contact(address)),
            Some(NameAction::TakeOver { id, boot }) => {
                self.gossip(Input::Leave);
                self.cx.emit(ControlEffect::TakeOver { id, boot });
            }
            None => {}
        }

        let Self { cx, members, identity, consensus, clock, horizon, publisher, .. } = self;
        identity.save(members.own().directory, cx);
        clock.settle(members, consensus.state().layout(), cx);
        identity.raise_ceiling(consensus.state().current().map(AsRef::as_ref), cx);
        // A possible data loss must be durable before a cluster state that does not show it.
        if !identity.is_saving()
            && let Some(version) = cx.start_save()
        {
            cx.emit(ControlEffect::Save { version, state: consensus.to_save(members) });
        }
        let is_alone = identity.incarnation().is_alone();
        horizon.settle(members, consensus.state(), clock.fitness(None), is_alone, cx);
        let topo = Topology::new(members, consensus.state(), cx);
        publisher.publish(topo, identity, clock, horizon.times(), cx);
        cx.flush(out);
    }
}

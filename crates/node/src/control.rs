//! The control part of a node: who is in the cluster, what its nodes have agreed on, whether the
//! clock is right. It tells the shards by publishing views; it never touches a key.
//!
//! | what | where |
//! |---|---|
//! | what is agreed, and how a node learns it | `control/agreed.rs` |
//! | how it is decided | `control/consensus/proposer.rs`, `control/consensus/acceptor.rs` |
//! | why: operators, the cluster's own needs, its founding | `changes.rs`, `upkeep.rs`, `founding.rs` |
//! | operators' changes of the layout; automatic joins | `control/consensus/layout_requests.rs`, `control/consensus/joining.rs` |
//! | what is known of the members | `control/membership.rs` |
//! | whether this process may speak for its node | `control/identity/incarnation.rs` |
//! | what the shards report | `control/reports.rs` |
//! | a node that has a member's name | `control/identity/duplicate_name.rs` |
//! | what it may have lost | `control/identity/data_loss.rs` |
//! | health problems, stuck rebalancing | `control/status/health.rs`, `stalls.rs`, `transfer.rs` |

mod agreed;
mod consensus;
mod identity;
mod io;
mod membership;
mod note;
mod reports;
mod status;
#[cfg(test)]
mod tests;

use core::ops::RangeInclusive;
use core::time::Duration;
use std::collections::BTreeMap;
use std::sync::Arc;

use kvorum_gossip::{self as gossip, Gossip, Setup, State};
use kvorum_ring::PartitionId;

pub use consensus::acceptor::Seat;
pub use consensus::bootstrap::Founding;
pub use consensus::layout_requests::{LayoutRequest, NodeChange};
pub use consensus::outcome::{ChangeError, ChangeErrorKind, ChangeOutcome, Changed};
pub use consensus::recovery::{ClusterMember, ClusterStatus};
pub use identity::data_loss::DoubtEnd;
pub use identity::incarnation::Remembered;
pub use io::{ControlConfig, ControlEffect, ControlInput, Load, MemberMeta, SavedState};
pub use membership::STATES;
pub use membership::clock::Figures;
pub use membership::events::{EVENT_KINDS, EventLog, MemberChange, MemberEvent};
pub use note::Note;
pub use reports::MergedReports;
pub use status::health::{Health, Problem, ProblemKind};
pub use status::{MemberState, MemberStatus, Status};

use crate::{
    ActorId, Address, Agreement, Bar, ClockFault, ClusterId, ClusterVersion, ControlBody,
    ControlMessage, DirectoryId, HintQueue, Layout, NodeId, Now, RepairProgress, ShardIndex,
    StoreError, View, ViewMember,
};
use agreed::Agreed;
use consensus::acceptor::UnsavedVote;
use consensus::bootstrap::Founders;
use consensus::changes::{ChangeKind, Changes};
use consensus::joining::Joining;
use consensus::maintenance::Upkeep;
use consensus::proposer::Proposing;
use identity::ceiling::Ceiling;
use identity::data_loss::Losses;
use identity::duplicate_name::Namesakes;
use identity::incarnation::Tenure;
use identity::split_brain::Straying;
use membership::Members;
use membership::clock::PeerClocks;
use membership::transfer::Transfer;

/// How long a member of the layout that was never heard of since the start is given the benefit of
/// the doubt.
const UNHEARD_GRACE: Duration = Duration::from_secs(3);
/// How often a newer state is asked for, and a standing trouble told.
const PATIENCE: Duration = Duration::from_secs(1);

/// The control half of a node, see the module's documentation.
#[derive(Debug)]
pub struct Control {
    me: NodeId,
    peer: Address,
    meta: MemberMeta,
    gossip: Gossip<NodeId, Address>,
    members: Members,
    events: EventLog,
    /// The cluster that it belongs to, if only since a moment ago.
    cluster: Option<ClusterId>,
    agreed: Agreed,
    founding: Founders,
    straying: Straying,
    seat: Seat,
    votes: Vec<UnsavedVote>,
    proposing: Proposing,
    changes: Changes,
    joining: Joining,
    upkeep: Upkeep,
    directory: DirectoryId,
    protocols: RangeInclusive<u32>,
    /// What random numbers follow from.
    random: u64,
    known: BTreeMap<NodeId, Address>,
    ceiling: Ceiling,
    save_version: u64,
    /// What was last asked to be saved differs from what should be.
    unsaved: bool,
    saving: bool,
    started: Duration,
    /// Since when this process knows where data lies; none if it knew that from its start.
    laid_out: Option<Duration>,
    last_foreigner: Option<Duration>,
    last_drift: Option<Duration>,
    published: Option<Arc<View>>,
    /// Something has changed that a view shows. Members are many, and most inputs change nothing.
    view_is_stale: bool,
    in_grace: bool,
    store_failed: Option<StoreError>,
    /// The time of the input at hand.
    now: Now,
    clocks: PeerClocks,
    clock_fault: Option<ClockFault>,
    /// See [`Fitness::is_clock_judged`](crate::Fitness::is_clock_judged).
    is_clock_judged: bool,
    tenure: Tenure,
    /// The highest boot that this node's incarnation has come to.
    boot: u64,
    shards: usize,
    losses: Losses,
    transfer: Transfer,
    /// What each shard keeps for absent nodes.
    hints: BTreeMap<ShardIndex, Vec<HintQueue>>,
    /// What each shard has compared with others, and with what result.
    repairs: BTreeMap<ShardIndex, (RepairProgress, Vec<Agreement>)>,
    /// Since when each partition has been in step with all other replicas.
    in_step: Arc<[(PartitionId, Option<u64>)]>,
    hints_dropped: u64,
    /// Partitions of members that miss writes which nobody keeps for them any more, and when that
    /// was told, in milliseconds since the Unix epoch.
    dirty: BTreeMap<(NodeId, PartitionId), u64>,
    identity_unsaved: bool,
    identity_saving: bool,
    namesakes: Namesakes,
    /// Whether its settings were compared with what the cluster has.
    has_compared_settings: bool,
    clock_refusals: u64,
    clock_drifts: u64,
    /// How many messages of other clusters came.
    foreign_messages: u64,
    /// How many entries of contexts were pruned since the start.
    pruned: u64,
}

impl Control {
    /// A control part; the first view comes out at once.
    ///
    /// # Panics
    /// If the settings of gossip do not hold their limits, or the address of this node takes more
    /// than [`MAX_ADDRESS_BYTES`](gossip::MAX_ADDRESS_BYTES): the shell sees to that.
    pub fn new(config: ControlConfig, now: Now, out: &mut impl Extend<ControlEffect>) -> Self {
        let ControlConfig {
            me,
            boot,
            shards,
            peer,
            mut meta,
            seeds,
            saved,
            directory,
            protocols,
            in_doubt,
            clock_floor,
            founding,
            gossip: gossip_config,
            seed,
        } = config;
        let SavedState { cluster: held, votes, known: known_members } = saved;
        meta.ceiling = clock_floor;
        meta.in_doubt.clone_from(&in_doubt);
        (meta.pulled, meta.to_pull) = (0, 0);
        (meta.directory, meta.protocol) = (directory, *protocols.end());
        meta.version = held.as_ref().map_or_else(ClusterVersion::default, |held| held.version);
        let next = held.as_ref().map_or(ClusterVersion::FIRST, |held| held.version.next());
        let mut seat = votes.unwrap_or_else(|| Seat::new(next));
        seat.go_on(next);
        let founders = Founders::new(founding.filter(|_| held.is_none()), seeds.clone());
        let known: Vec<_> =
            known_members.iter().map(|(id, address)| (*id, Address::clone(address))).collect();
        // Refutations raise the incarnation within one boot; the next boot begins above them all.
        let incarnation = identity::incarnation::claim(boot, meta.actor);
        let setup = Setup {
            id: me,
            address: Address::clone(&peer),
            incarnation,
            seeds,
            known,
            random_seed: seed,
        };
        let gossip = Gossip::new(gossip_config, setup, now.elapsed)
            .expect("the shell hands in settings and an address that gossip can work with");
        let mut control = Self {
            me,
            peer,
            meta,
            gossip,
            members: Members::default(),
            events: EventLog::default(),
            cluster: held.as_ref().map(|held| held.id),
            agreed: Agreed::new(held),
            founding: founders,
            straying: Straying::default(),
            seat,
            votes: Vec::new(),
            proposing: Proposing::default(),
            changes: Changes::default(),
            joining: Joining::default(),
            upkeep: Upkeep::default(),
            directory,
            protocols,
            random: seed,
            known: known_members,
            ceiling: Ceiling::new(clock_floor),
            save_version: 0,
            unsaved: false,
            saving: false,
            started: now.elapsed,
            laid_out: None,
            last_foreigner: None,
            last_drift: None,
            published: None,
            view_is_stale: true,
            in_grace: true,
            store_failed: None,
            now,
            clocks: PeerClocks::default(),
            clock_fault: None,
            is_clock_judged: false,
            tenure: Tenure::new(boot <= 1, incarnation, clock_floor, now.elapsed),
            boot,
            shards,
            losses: Losses::new(in_doubt),
            transfer: Transfer::default(),
            hints: BTreeMap::new(),
            repairs: BTreeMap::new(),
            in_step: Arc::default(),
            hints_dropped: 0,
            dirty: BTreeMap::new(),
            identity_unsaved: false,
            identity_saving: false,
            namesakes: Namesakes::default(),
            has_compared_settings: false,
            clock_refusals: 0,
            clock_drifts: 0,
            foreign_messages: 0,
            pruned: 0,
        };
        control.tell_meta();
        control.keep_layout_members();
        control.ask_what_is_remembered(out);
        control.settle(now, out);
        control
    }

    /// Takes one input; what is to be done about it is added to `out`.
    pub fn handle(&mut self, now: Now, input: ControlInput, out: &mut impl Extend<ControlEffect>) {
        self.now = now;
        match input {
            ControlInput::Message(_) if self.tenure.is_twin() => return,
            ControlInput::Message(message) => self.message(now, message, out),
            ControlInput::Saved { version } => self.saved(version, out),
            ControlInput::SaveFailed { version: Some(_), error } => {
                self.saving = false;
                self.unsaved = true;
                note(out, Note::SaveFailed { error });
                // It is tried again at the next timeout, not at once: the disk may be full for a
                // while.
                return;
            }
            ControlInput::SaveFailed { version: None, error } => {
                self.ceiling.save_failed();
                note(out, Note::SaveFailed { error });
                return;
            }
            ControlInput::CeilingSaved(ceiling) => {
                self.meta.ceiling = self.ceiling.saved(ceiling, now.elapsed);
                self.tell_meta();
            }
            ControlInput::IdentitySaved(saved) => {
                self.identity_saving = false;
                if let Err(error) = saved {
                    self.identity_unsaved = true;
                    note(out, Note::SaveFailed { error });
                    return;
                }
            }
            ControlInput::Reported(report) => return self.handle_reports(now, report.into(), out),
            ControlInput::StoreSize(bytes) => self.measured(bytes),
            ControlInput::Load(load) => self.is_busy(load),
            ControlInput::DiskLow(is_low) => self.disk_is_low(is_low),
            ControlInput::LaneUp(address) => self.lane(&address, true, out),
            ControlInput::LaneDown(address) => self.lane(&address, false, out),
            ControlInput::ChangeCatalog { ticket, change, timeout } => {
                self.change(ticket, ChangeKind::Keyspace(change), timeout, out);
            }
            ControlInput::ChangeNodes { ticket, change, timeout } => {
                self.change(ticket, ChangeKind::Layout(change.into()), timeout, out);
            }
        }
        self.settle(now, out);
    }

    /// When [`Control::handle_timeout`] must be called next.
    #[must_use]
    pub fn next_timeout(&self) -> Option<Duration> {
        if self.tenure.is_twin() {
            return None; // It has nothing to say any more.
        }
        // All else is looked at in every round of gossip.
        let pause = self.proposing.paused_until(self.now.elapsed);
        self.gossip.next_timeout().into_iter().chain(pause).min()
    }

    /// Gossips, and does what falls due with time.
    pub fn handle_timeout(&mut self, now: Now, out: &mut impl Extend<ControlEffect>) {
        self.now = now;
        self.ask_what_is_remembered(out);
        self.watch_transfer(now.elapsed);
        let mut effects = Vec::new();
        if !self.tenure.is_twin() {
            self.gossip.handle_timeout(now.elapsed, &mut effects);
        }
        self.carry_out(effects, out);
        self.settle(now, out);
    }

    /// Whether this node can answer requests, if only by saying that the cluster waits for nodes.
    #[must_use]
    pub fn is_serving(&self) -> bool {
        let waits = self.held().is_some_and(|held| {
            // Whoever starts the nodes may wait for this one before it starts the next.
            let has_losses = self.fitness().bar == Some(Bar::Losses);
            held.layout.is_none() || has_losses && self.why_undecidable_by(held).is_some()
        });
        self.is_ready() || self.store_failed.is_none() && (waits || self.awaits_initial_nodes())
    }

    /// How many entries of contexts this node has pruned since it started.
    #[must_use]
    pub fn pruned(&self) -> u64 {
        self.pruned
    }

    /// Whether this node serves data: it has the layout, and its store works.
    #[must_use]
    pub fn is_ready(&self) -> bool {
        let is_well = self.store_failed.is_none() && self.fitness().bar.is_none();
        is_well && self.layout().is_some_and(|layout| self.has_met(layout))
    }

    /// Whether it has heard of all that data is laid out on. In a cluster that was just founded it
    /// hears of some a moment later, and could not write until then. Who is gone is not waited for
    /// for long.
    fn has_met(&self, layout: &Layout) -> bool {
        let has_met = |id: &NodeId| *id == self.me || self.gossip.member(id).is_some();
        let is_new = |at| self.now.elapsed.saturating_sub(at) < UNHEARD_GRACE;
        !self.laid_out.is_some_and(is_new)
            || layout.members().iter().all(|member| has_met(&member.id))
    }

    /// The epoch of the layout; 0 while there is none.
    #[must_use]
    pub fn epoch(&self) -> u64 {
        self.layout().map_or(0, |layout| layout.epoch())
    }

    /// This node is going away for good: tells the others, so that it is not taken for failed.
    pub fn leave(&mut self, now: Now, out: &mut impl Extend<ControlEffect>) {
        self.now = now;
        self.gossips(gossip::Input::Leave, out);
    }

    fn message(&mut self, now: Now, message: ControlMessage, out: &mut impl Extend<ControlEffect>) {
        let ControlMessage { cluster, from, reply_to, clock_ms, body } = message;
        match (cluster, self.cluster) {
            (Some(theirs), Some(ours)) if theirs != ours => {
                self.foreign_messages += 1;
                if due(&mut self.last_foreigner, now.elapsed, PATIENCE) {
                    note(out, Note::ForeignCluster { address: Address::clone(&reply_to), theirs });
                }
                return self.heard_of_another(theirs, reply_to, &body, out);
            }
            // Without a cluster, nodes speak only of founding one.
            (None, None) if !body.is_about_founding() => return,
            (Some(theirs), None) => {
                // Whoever was at this address before may have belonged to that one.
                if !self.founding.is_from_seed(&reply_to, &body)
                    && !self.belongs_to(theirs, Address::clone(&reply_to), &body, out)
                {
                    return;
                }
                self.cluster = Some(theirs);
                self.view_is_stale = true;
                note(out, Note::Joined { cluster: theirs });
            }
            // A newcomer, or a member of the same cluster.
            (None, _) | (Some(_), Some(_)) => {}
        }
        if from != self.me {
            self.clocks.hear(from, clock_ms, now);
            self.heard_directly(from);
        }
        match body {
            ControlBody::Gossip(message) => self.gossips(gossip::Input::Message(message), out),
            ControlBody::Greet { at } => self.greeted(from, at, reply_to, out),
            ControlBody::Greeted { at, founder, seeds } => {
                self.met_founder(at, founder, reply_to, seeds);
            }
            ControlBody::AskVote { version, directory, request } => {
                self.asked_for_vote(reply_to, version, directory, &request, out);
            }
            ControlBody::Vote { version, answer } => self.voted(from, version, answer, out),
            // The rest is for members alone: the cluster's secret, for example.
            _ if cluster.is_none() => {}
            ControlBody::Recall { actor } => {
                let body = ControlBody::Recalled(self.recall(from, actor, now));
                self.send(reply_to, body, out);
            }
            ControlBody::Recalled(remembered) => self.recalled(from, remembered, out),
            ControlBody::FetchCluster { have } => self.tell_cluster(reply_to, have, out),
            ControlBody::Locate { name } => self.locate(&name, reply_to, out),
            // Only who belongs to no cluster, or to another, has asked.
            ControlBody::Located { .. } => {}
            ControlBody::Cluster(cluster) => self.cluster_told(cluster),
        }
    }

    fn saved(&mut self, version: u64, out: &mut impl Extend<ControlEffect>) {
        self.saving = false;
        self.votes_saved(version, out);
        self.cluster_saved(version, out);
    }

    /// What follows from the state as it now is: proposals, fetches, saves, the published view.
    fn settle(&mut self, now: Now, out: &mut impl Extend<ControlEffect>) {
        self.greet_seeds(now.elapsed, out);
        self.fetch_cluster(now.elapsed, out);
        self.take_over_from_founder(now.elapsed);
        self.give_changes_up(now.elapsed, out);
        self.settle_losses(out);
        self.settle_debts();
        self.settle_joining();
        self.propose(now.elapsed, out);
        self.renew_lost_votes(now.elapsed);
        self.tell_of_straying(now.elapsed, out);
        self.compare_settings(out);
        self.settle_tenure(now);
        self.settle_name(now, out);
        self.save_identity(out);
        self.judge_clock(now, out);
        if !self.tenure.is_comparing()
            && let Some(ceiling) = self.ceiling.due(now)
        {
            emit(out, ControlEffect::SaveCeiling(ceiling));
        }
        // Why this node may have lost something is on disk before a state that does not know of it.
        if self.unsaved && !self.saving && !self.identity_saving {
            self.unsaved = false;
            self.saving = true;
            self.save_version += 1;
            let state = SavedState {
                cluster: self.agreed.to_save(),
                votes: Some(self.seat.clone()),
                known: self.known.clone(),
            };
            emit(out, ControlEffect::Save { version: self.save_version, state });
        }
        self.publish(now.elapsed, out);
    }

    /// Hands out the view, if it differs from the one before.
    fn publish(&mut self, now: Duration, out: &mut impl Extend<ControlEffect>) {
        let in_grace = self.is_in_grace(now);
        let grace_ended = core::mem::replace(&mut self.in_grace, in_grace) != in_grace;
        if !core::mem::take(&mut self.view_is_stale) && !grace_ended {
            return;
        }
        let view = self.view(now);
        if self.published.as_deref().is_none_or(|published| !published.same_as(&view)) {
            let view = Arc::new(view);
            self.published = Some(Arc::clone(&view));
            emit(out, ControlEffect::Publish(view));
        }
    }

    /// A member of the layout that was not heard of since the start: where it was last reached, and
    /// how it is taken to be.
    fn unheard(&self, id: NodeId, now: Duration) -> (Option<Address>, State) {
        let address = self.known.get(&id).cloned();
        let state =
            if self.is_in_grace(now) && address.is_some() { State::Up } else { State::Down };
        (address, state)
    }

    /// Whether members that were not heard of yet are still taken to be up.
    fn is_in_grace(&self, now: Duration) -> bool {
        now.saturating_sub(self.started) < UNHEARD_GRACE
    }

    fn view(&self, now: Duration) -> View {
        let mut members: BTreeMap<NodeId, ViewMember> = self
            .members()
            .map(|(member, meta)| (*member.id(), self.view_member(member, meta)))
            .collect();
        for (id, (peer, client)) in self.tenure.held() {
            if let Some(member) = members.get_mut(&id) {
                (member.peer, member.client) = (Address::clone(peer), Address::clone(client));
            }
        }
        for placed in self.layout().map(|layout| layout.members()).unwrap_or_default() {
            members.entry(placed.id).or_insert_with(|| {
                let (peer, state) = self.unheard(placed.id, now);
                ViewMember {
                    name: Arc::clone(&placed.name),
                    peer: peer.unwrap_or_default(),
                    client: Address::default(),
                    actor: ActorId(0),
                    dc: Arc::clone(&placed.dc),
                    state,
                    catalog: 0,
                }
            });
        }
        let held = self.held();
        let waiting_for = held
            .filter(|held| held.layout.is_none())
            .map(|held| (self.founders().len(), held.plan.nodes as usize));
        View::new(
            self.me,
            self.cluster,
            self.layout().cloned(),
            held.map(|held| Arc::clone(&held.catalog)).unwrap_or_default(),
            members,
            &self.meta.dc,
            waiting_for,
        )
        .with_fitness(self.fitness())
    }

    fn send(&self, to: Address, body: ControlBody, out: &mut impl Extend<ControlEffect>) {
        self.send_as(self.cluster, to, body, out);
    }

    /// Sends something as a member of that cluster.
    fn send_as(
        &self,
        cluster: Option<ClusterId>,
        to: Address,
        body: ControlBody,
        out: &mut impl Extend<ControlEffect>,
    ) {
        if self.tenure.is_twin() {
            return;
        }
        let (reply_to, clock_ms) = (Address::clone(&self.peer), self.now.unix_ms);
        let message = ControlMessage { cluster, from: self.me, reply_to, clock_ms, body };
        emit(out, ControlEffect::Send { to, message });
    }
}

/// Whether `every` has passed since the last time this said so.
fn due(last: &mut Option<Duration>, now: Duration, every: Duration) -> bool {
    let due = last.is_none_or(|last| now.saturating_sub(last) >= every);
    if due {
        *last = Some(now);
    }
    due
}

fn emit(out: &mut impl Extend<ControlEffect>, effect: ControlEffect) {
    out.extend(core::iter::once(effect));
}

fn note(out: &mut impl Extend<ControlEffect>, note: Note) {
    emit(out, ControlEffect::Note(note));
}

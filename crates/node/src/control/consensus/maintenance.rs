//! What the cluster needs without being asked: its first layout, voters in place of those that are
//! gone, and the newest protocol that all members speak. Any node may propose it. So that they do
//! not all do it at once, each waits a little longer than those before it.

use core::time::Duration;
use std::collections::BTreeSet;
use std::sync::Arc;

use kvorum_gossip::State;

use crate::control::{Control, ControlEffect, MemberMeta, Note, note};
use crate::{Candidate, ChangeId, Cluster, DirectoryId, LayoutChange, LayoutMember, NodeId, Voter};

/// How long a voter may be down before another one takes its place.
const GONE_AFTER: Duration = Duration::from_secs(10);
/// How much longer each node waits than the one before it.
const TURN: Duration = Duration::from_secs(1);

#[derive(Debug, Default)]
pub(in crate::control) struct Upkeep {
    /// Since when something has been lacking.
    lacking: Option<Duration>,
    /// Since when too few voters remember what they voted for.
    pub(in crate::control) votes_lost: Option<Duration>,
    /// Why no first layout could be made as it was planned. Who comes later tries it again.
    pub(in crate::control) unplaceable: Option<String>,
}

impl Control {
    /// Whether something is to be proposed now.
    pub(in crate::control) fn wants_a_change(&mut self, now: Duration) -> bool {
        self.changes.are_wanted()
            || self.wants_row_change(now)
            || self.wants_to_join(now)
            || self.needs_upkeep(now)
    }

    /// What to propose, now that nothing newer is known to be decided.
    pub(in crate::control) fn next_cluster(
        &mut self,
        out: &mut impl Extend<ControlEffect>,
    ) -> Option<Cluster> {
        let Some(held) = self.held().cloned() else { return self.first_cluster(out) };
        // An operator's change may need the newest protocol, so it does not wait for the upgrade.
        let protocol = self.common_protocol(&held);
        if self.changes.are_wanted() && held.layout.is_some() && protocol > held.protocol {
            return Some(held.with_protocol(protocol));
        }
        let next = self.next_by_changes(&held, out).or_else(|| self.next_by_rows(&held));
        let next = next.or_else(|| self.next_by_joining(&held, out));
        next.or_else(|| self.next_by_upkeep(&held, out))
    }

    fn needs_upkeep(&mut self, now: Duration) -> bool {
        let Some(held) = self.held().cloned() else { return false };
        if !self.is_lacking(&held) {
            self.upkeep.lacking = None;
            return false;
        }
        let since = *self.upkeep.lacking.get_or_insert(now);
        let before = self.members().filter(|(member, meta)| {
            member.state() == State::Up && *member.id() < self.me && meta.version == held.version
        });
        // Nobody else names this node anew.
        let has_forgotten = held.voters.iter().any(|voter| voter.node == self.me)
            && !held.has_voter(self.me, self.directory);
        if has_forgotten {
            return true;
        }
        // Data waits for its layout, and nobody waits for the rest.
        let turn = before.count() + usize::from(held.layout.is_some());
        now >= since + TURN * u32::try_from(turn).unwrap_or(u32::MAX)
    }

    fn is_lacking(&self, held: &Cluster) -> bool {
        match &held.layout {
            None => {
                self.upkeep.unplaceable.is_none()
                    && self.founders().len() >= held.plan.nodes as usize
            }
            Some(_) => {
                self.common_protocol(held) > held.protocol
                    || self.departed(held).is_some()
                    || held.with_present_voters(&self.electable(held)).is_some()
            }
        }
    }

    fn next_by_upkeep(
        &mut self,
        held: &Cluster,
        out: &mut impl Extend<ControlEffect>,
    ) -> Option<Cluster> {
        if !self.is_lacking(held) {
            return None;
        }
        if held.layout.is_none() {
            return match held.laid_out(&self.founders()) {
                Ok(next) => {
                    let protocol = self.common_protocol(held).max(held.protocol);
                    Some(Cluster { protocol, ..next })
                }
                Err(error) => {
                    self.upkeep.unplaceable = Some(error.to_string());
                    note(out, Note::BadLayout { error: error.to_string() });
                    None
                }
            };
        }
        let protocol = self.common_protocol(held);
        if protocol > held.protocol {
            return Some(held.with_protocol(protocol));
        }
        let forgotten = self.departed(held).and_then(|node| {
            let id = ChangeId { node: self.me, ticket: self.draw() };
            held.rearranged(id, &LayoutChange::Remove { node, is_forced: true }).ok()
        });
        forgotten.or_else(|| held.with_present_voters(&self.electable(held)))
    }

    /// The newest protocol that all members speak, as far as is known.
    pub(in crate::control) fn common_protocol(&self, held: &Cluster) -> u32 {
        let all_are_known =
            held.members().iter().all(|member| self.gossip.member(&member.id).is_some());
        let staying = self.remaining().filter(|(member, _)| member.state() != State::Left);
        let spoken = staying.map(|(_, meta)| meta.protocol);
        if all_are_known { spoken.min().unwrap_or(0) } else { 0 }
    }

    /// The members that may get a place in the first layout: present, willing, one per name.
    pub(in crate::control) fn founders(&self) -> Vec<Candidate> {
        let mut names = BTreeSet::from([Arc::clone(&self.meta.name)]);
        let present =
            self.members().filter(|(member, meta)| member.state() == State::Up && meta.weight > 0);
        present
            .filter(|(member, meta)| {
                *member.id() == self.me || meta.is_whole() && names.insert(Arc::clone(&meta.name))
            })
            .map(|(member, meta)| candidate(*member.id(), meta))
            .collect()
    }

    /// The members that may vote. One that went away a moment ago is given time to come back.
    fn electable(&self, held: &Cluster) -> Vec<Candidate> {
        let now = self.now.elapsed;
        let is_known = |voter: &&Voter| self.meta_of(&voter.node).is_some_and(MemberMeta::is_whole);
        let is_young = now.saturating_sub(self.started) < GONE_AFTER;
        let members = self.members().filter(|(member, meta)| {
            let is_there = member.state().is_live() || member.heartbeat_age(now) < GONE_AFTER;
            // Who leaves hands its vote on, too.
            let mut placed = held.members().iter().filter(|placed| placed.weight > 0);
            let has_place = placed.any(|placed| placed.id == *member.id());
            is_there && has_place && meta.is_whole()
        });
        // That it has lost its directory a member says itself: gossip may tell of a copy.
        let voting = |it: Candidate| {
            let voter = held.voters.iter().find(|voter| voter.node == it.member.id);
            let known = voter.filter(|voter| voter.node != self.me).map(|voter| voter.directory);
            // `kvctl node set` may have changed its data centre or rack.
            let placed = held.members().iter().find(|placed| placed.id == it.member.id);
            let member = placed.cloned().unwrap_or(it.member);
            Candidate { member, directory: known.unwrap_or(it.directory) }
        };
        let mut electable: Vec<Candidate> =
            members.map(|(member, meta)| voting(candidate(*member.id(), meta))).collect();
        if is_young {
            // Who was not heard of yet may be there all the same.
            let unheard = held.voters.iter().filter(|voter| !is_known(voter));
            electable.extend(unheard.filter_map(|voter| {
                let member = held.members().iter().find(|member| member.id == voter.node)?;
                Some(Candidate { member: member.clone(), directory: voter.directory })
            }));
        }
        electable
    }
}

/// A member as it may get a place or a vote.
pub(in crate::control) fn candidate(id: NodeId, meta: &MemberMeta) -> Candidate {
    let member = LayoutMember {
        id,
        name: Arc::clone(&meta.name),
        dc: Arc::clone(&meta.dc),
        rack: Arc::clone(&meta.rack),
        weight: meta.weight,
    };
    Candidate { member, directory: meta.directory }
}

impl MemberMeta {
    /// Whether all that others must know of it has arrived.
    pub(in crate::control) fn is_whole(&self) -> bool {
        self.directory != DirectoryId(0)
    }
}

//! Publishes this node's suspicions, runs the judgement, and applies the verdicts.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;

use super::{Address, Gossip, Id};
use crate::io::{Effect, Event};
use crate::judgement::{Case, Observer, judge};
use crate::member::{Incarnation, State};
use crate::record::{Content, MAX_SUSPICIONS, Suspicion};
use crate::watch::SLACK;

/// With more suspected members than this, the judgement runs once per round instead of after every
/// message. A partition through the middle of a cluster creates thousands of suspicions.
const MAX_EAGER_SUSPECTS: usize = 64;

impl<I: Id, A: Address> Observer<I> for Gossip<I, A> {
    fn is_credible(&self, member: &I) -> bool {
        let slot = self.roster.get(member);
        slot.is_some_and(|slot| !slot.record.left && !slot.stalled && !slot.is_down)
    }

    fn credible(&self) -> usize {
        self.roster.present()
    }

    fn needed(&self) -> usize {
        self.config.witnesses as usize
    }
}

impl<I: Id, A: Address> Gossip<I, A> {
    /// If an input to the judgement has changed, updates this node's published suspicions and the
    /// member states. Then refutes any suspicion of this node.
    pub(super) fn reevaluate(&mut self, now: u64, out: &mut impl Extend<Effect<I, A>>) {
        if self.accusations.targets().len() <= MAX_EAGER_SUSPECTS {
            self.reevaluate_all(now, out);
        }
        self.refute_accusations(now, out);
    }

    pub(super) fn reevaluate_all(&mut self, now: u64, out: &mut impl Extend<Effect<I, A>>) {
        if core::mem::take(&mut self.needs_judgement) {
            self.publish_suspicions();
            self.judge(now, out);
        }
    }

    /// Publishes this node's direct suspicions, and its death certificates for forgotten members
    /// that are still being gossiped.
    ///
    /// An isolated node publishes no direct suspicions, since they would be wrong once it
    /// reconnects.
    fn publish_suspicions(&mut self) {
        let mut wanted: BTreeMap<I, (Incarnation, u64)> = BTreeMap::new();
        for (id, watch) in self.watches.iter().filter(|_| !self.isolated) {
            let slot = self.roster.get(id).filter(|slot| slot.stalled);
            wanted.extend(slot.map(|slot| {
                (id.clone(), (slot.record.incarnation, watch.counter().max(slot.heartbeat)))
            }));
        }
        wanted.extend(
            self.zombies.accused().map(|(id, incarnation)| (id.clone(), (incarnation, u64::MAX))),
        );
        let mut withdrawn = Vec::new();
        for (slot, content) in self.own_record().slots.iter().map(|slot| &slot.content).enumerate()
        {
            let Content::Suspicion(published) = content else { continue };
            match wanted.remove(&published.target) {
                // Unchanged, apart from a small heartbeat increase.
                Some((incarnation, heartbeat))
                    if incarnation == published.incarnation
                        && (heartbeat == u64::MAX) == (published.heartbeat == u64::MAX)
                        && heartbeat <= published.heartbeat.saturating_add(SLACK) => {}
                Some(changed) => {
                    wanted.insert(published.target.clone(), changed);
                    withdrawn.push(slot);
                }
                None => withdrawn.push(slot),
            }
        }
        if withdrawn.is_empty() && wanted.is_empty() {
            return;
        }
        let before = self.own_record().clone();
        self.update_own_record(|record| {
            withdrawn.into_iter().for_each(|slot| record.put(slot, Content::Empty));
            for (target, (incarnation, heartbeat)) in wanted {
                let has_capacity = record.suspicions().count() < MAX_SUSPICIONS;
                if let Some(slot) = record.free_slot().filter(|_| has_capacity) {
                    record.put(
                        slot,
                        Content::Suspicion(Suspicion { target, incarnation, heartbeat }),
                    );
                }
            }
        });
        let after = self.own_record().clone();
        self.accusations.replace(&self.me, before.suspicions(), after.suspicions());
    }

    fn judge(&mut self, now: u64, out: &mut impl Extend<Effect<I, A>>) {
        let cases = self.cases();
        let verdicts = judge(&cases, self);
        let verdicts: BTreeMap<I, State> =
            cases.into_iter().map(|case| case.target).zip(verdicts).collect();
        let mut candidates: BTreeSet<I> =
            verdicts.keys().chain(&self.to_reevaluate).cloned().collect();
        if self.isolated {
            candidates.extend(self.roster.iter().map(|(id, _)| id.clone()));
        }
        for id in candidates {
            let Some(index) = self.roster.index_of(&id) else { continue };
            let (slot, is_me) = (self.roster.slot(index), id == self.me);
            let to = match verdicts.get(&id) {
                _ if slot.record.left => State::Left,
                // A node never suspects itself.
                _ if is_me => State::Up,
                _ if slot.is_down => State::Down,
                _ if self.isolated => State::Unreachable,
                Some(verdict) => *verdict,
                None => State::Up,
            };
            self.set_state(index, to, now, out);
        }
    }

    /// Returns each suspected member with the witnesses whose suspicion still holds. Members that
    /// are already down stay down and are skipped.
    fn cases(&self) -> Vec<Case<I>> {
        let mut cases: BTreeMap<&I, Vec<I>> = BTreeMap::new();
        for (target, accusations) in
            self.accusations.targets().filter(|(target, _)| **target != self.me)
        {
            let Some(slot) = self.roster.get(target).filter(|slot| !slot.is_down) else {
                continue;
            };
            let holding =
                accusations.iter().filter(|it| it.holds(slot.record.incarnation, slot.heartbeat));
            let others = holding
                .map(|accusation| &accusation.witness)
                .filter(|witness| **witness != self.me);
            cases.insert(target, others.cloned().collect());
        }
        let is_stalled =
            |id: &&I| self.roster.get(id).is_some_and(|slot| slot.stalled && !slot.is_down);
        for id in self.watches.keys().filter(is_stalled) {
            cases.entry(id).or_default().push(self.me.clone());
        }
        let suspected = cases.into_iter().filter(|(_, witnesses)| !witnesses.is_empty());
        suspected.map(|(target, witnesses)| Case { target: target.clone(), witnesses }).collect()
    }

    fn set_state(
        &mut self,
        index: usize,
        to: State,
        now: u64,
        out: &mut impl Extend<Effect<I, A>>,
    ) {
        let id = self.roster.id(index).clone();
        let slot = self.roster.slot(index);
        let from = slot.state;
        let (needs_reevaluation, is_gone) = match to {
            State::Up => (false, false),
            State::Suspect | State::Unreachable => (true, false),
            State::Down | State::Left => (false, true),
        };
        for (set, belongs) in
            [(&mut self.to_reevaluate, needs_reevaluation), (&mut self.gone, is_gone)]
        {
            if belongs {
                set.insert(id.clone());
            } else {
                set.remove(&id);
            }
        }
        if to == State::Down && !slot.is_down {
            // This also applies to a member that was already down, if newer suspicions outweigh its
            // heartbeat.
            let last = self
                .accusations
                .against(&id)
                .iter()
                .filter(|it| it.holds(slot.record.incarnation, slot.heartbeat));
            let down_at_heartbeat =
                last.map(|accusation| accusation.heartbeat).fold(slot.heartbeat, u64::max);
            self.roster.change(index, |slot| {
                (slot.is_down, slot.down_at_heartbeat) = (true, down_at_heartbeat);
            });
        }
        if from == to {
            return;
        }
        self.roster.change(index, |slot| (slot.state, slot.since) = (to, now));
        match to {
            State::Suspect => drop(self.suspects.insert(id.clone())),
            _ => drop(self.suspects.remove(&id)),
        }
        if to == State::Up && matches!(from, State::Suspect | State::Down) {
            self.recently_cleared.insert(id.clone(), self.retransmit_limit());
        }
        if to == State::Left {
            self.known.retain(|(known, _)| *known != id);
        }
        out.extend([Effect::Event(Event::StateChanged { id: id.clone(), from, to })]);
        if to == State::Suspect {
            self.check_suspicion(&id, 1, now);
        }
    }
}

//! Gossip rounds: heartbeats, forgetting members, peer selection and leaving. `compose.rs` builds
//! the messages.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use super::compose::{Detail, Exchange};
use super::{Address, Gossip, Id, micros};
use crate::io::{Effect, Event};
use crate::member::State;
use crate::message::{Message, MessageKind};

/// Fan-out multiplier for announcing a leave, and for finding peers when no member is live.
const BURST: usize = 3;
/// Maximum number of watched members that are not live to contact per round, in rotation. This
/// bounds the traffic of a node that is partitioned from a large cluster.
const LOST_PER_ROUND: usize = 16;
/// Maximum number of ranges sent per round while rumours are spreading.
const RANGES_PER_ROUND: u32 = 2;
/// In each round in which a member stays suspect, a node volunteers to probe it with the initial
/// probability divided by this.
const REPROBE_ODDS: u64 = 8;

impl<I: Id, A: Address> Gossip<I, A> {
    pub(super) fn on_round(&mut self, now: u64, out: &mut impl Extend<Effect<I, A>>) {
        let late = now.saturating_sub(self.next_round);
        self.health.round(late / micros(self.config.round_interval));
        self.next_round = now.saturating_add(self.jittered_interval());
        self.refuted = false;
        self.ranges = RANGES_PER_ROUND;
        if !self.has_left() {
            self.beat(1, now);
        }
        self.renew_watches(now);
        self.notice_stalls(now);
        let suspects: Vec<I> = self.suspects.iter().cloned().collect();
        suspects.iter().for_each(|id| self.check_suspicion(id, REPROBE_ODDS, now));
        self.forget(now, out);
        self.reevaluate_all(now, out);
        self.refute_accusations(now, out);
        self.open_exchanges(now, out);
    }

    /// Marks this node as left and announces it to many members immediately, since the process may
    /// stop soon.
    pub(super) fn on_leave(&mut self, now: u64, out: &mut impl Extend<Effect<I, A>>) {
        if self.has_left() {
            return;
        }
        self.beat(1, now);
        self.update_own_record(|record| {
            record.left = true;
            record.version = record.version.saturating_add(1);
        });
        self.to_reevaluate.insert(self.me.clone());
        self.needs_judgement = true;
        self.reevaluate_all(now, out);
        self.roster.renew_lists(&self.me);
        let live = &self.roster.lists().live;
        let burst = self.config.fan_out.saturating_mul(BURST);
        for index in self.random.sample(live, burst) {
            let to = self.roster.slot(index as usize).record.address.clone();
            if to == self.own_record().address {
                continue;
            }
            let mut announcement = Exchange::new();
            announcement.answer(self.me.clone(), 0);
            let message = self.compose(MessageKind::Ack2, Detail::Answer, &announcement);
            out.extend([Effect::Send { to, message }]);
        }
    }

    /// Opens one exchange.
    pub(super) fn on_contact(&mut self, to: A, out: &mut impl Extend<Effect<I, A>>) {
        if to != self.own_record().address {
            let message = self.syn(Detail::Full);
            out.extend([Effect::Send { to, message }]);
        }
    }

    fn syn(&mut self, detail: Detail) -> Message<I, A> {
        let mut exchange = Exchange::new();
        exchange.compare = self.differs && detail == Detail::Full;
        if exchange.compare {
            self.ranges = self.ranges.saturating_sub(1);
            // While rumours are spreading, ranges are rate-limited.
            self.differs = self.rumours.is_empty() || self.ranges > 0;
        }
        self.compose(MessageKind::Syn, detail, &exchange)
    }

    /// Returns the round interval with ±10% jitter.
    fn jittered_interval(&mut self) -> u64 {
        let interval = micros(self.config.round_interval);
        let spread = interval / 5;
        interval - interval / 10 + self.random.below(spread + 1)
    }

    fn forget(&mut self, now: u64, out: &mut impl Extend<Effect<I, A>>) {
        self.needs_judgement |= self.zombies.expire(now);
        let forget_after = micros(self.config.forget_after);
        let gone = self.gone.iter().filter(|id| **id != self.me && !self.kept.contains(id));
        let gone = gone.filter(|id| {
            let slot = self.roster.get(id);
            slot.is_some_and(|slot| {
                let is_gone = matches!(slot.state, State::Down | State::Left);
                is_gone && now.saturating_sub(slot.since) >= forget_after
            })
        });
        for id in gone.cloned().collect::<Vec<_>>() {
            let Some(index) = self.roster.index_of(&id) else { continue };
            let (_, slot) = self.roster.remove(index);
            let (down, incarnation) = (slot.state == State::Down, slot.record.incarnation);
            self.accusations.replace(&id, slot.record.suspicions(), [].iter());
            self.watches.remove(&id);
            self.round_trips.remove(&id);
            self.rumours.remove(&id);
            self.gone.remove(&id);
            self.to_reevaluate.remove(&id);
            self.zombies.issue(id.clone(), incarnation, down, now);
            self.needs_judgement = true;
            out.extend([Effect::Event(Event::Forgotten { id })]);
        }
    }

    /// Selects this round's peers and sends each a `Syn`.
    ///
    /// The peers are the watched members, some random live members, and occasionally a member that
    /// is not live (to heal partitions) or a seed (to merge separate groups). If no member is live,
    /// the node tries all known addresses, a sample per round, since the list may be long.
    fn open_exchanges(&mut self, now: u64, out: &mut impl Extend<Effect<I, A>>) {
        let own = self.own_record().address.clone();
        let Self { config, random, me, roster, seeds, known, .. } = self;
        roster.renew_lists(me);
        let lists = roster.lists();
        let is_alone = lists.live.is_empty();
        // Keyed by roster index. True means `Detail::Full`.
        let mut members: BTreeMap<u32, bool> = BTreeMap::new();
        for index in random.sample(&lists.live, config.fan_out) {
            members.insert(index, true);
        }
        if !is_alone && random.one_in(config.retry_every) {
            members.extend(random.sample(&lists.lost, 1).into_iter().map(|index| (index, true)));
        }
        let mut contacts: Vec<&A> =
            seeds.iter().chain(known.iter().map(|(_, address)| address)).collect();
        if is_alone {
            contacts.extend(
                lists.lost.iter().map(|index| &roster.slot(*index as usize).record.address),
            );
            contacts.sort_unstable();
            contacts.dedup();
        }
        contacts.retain(|address| **address != own);
        let count = match is_alone {
            true => config.fan_out.saturating_mul(BURST),
            false => usize::from(random.one_in(config.seed_every)),
        };
        let contacts: Vec<A> = random.sample(&contacts, count).into_iter().cloned().collect();
        if !self.has_left() {
            self.add_watched(now, &mut members);
        }
        for (index, full) in members {
            let slot = self.roster.slot(index as usize);
            let to = slot.record.address.clone();
            if to == own || contacts.contains(&to) {
                continue;
            }
            if slot.state.is_live() && !slot.stalled {
                self.health.opened();
            }
            let message = self.syn(if full { Detail::Full } else { Detail::Brief });
            out.extend([Effect::Send { to, message }]);
        }
        for to in contacts {
            let message = self.syn(Detail::Full);
            out.extend([Effect::Send { to, message }]);
        }
    }

    fn add_watched(&mut self, now: u64, members: &mut BTreeMap<u32, bool>) {
        let mut lost = Vec::new();
        for (id, watch) in &self.watches {
            let Some(index) = self.roster.index_of(id) else { continue };
            let slot = self.roster.slot(index);
            if slot.state.is_live() && !slot.stalled {
                members.entry(index as u32).or_insert(false);
            } else if watch.ring || watch.until > now {
                lost.push(index as u32);
            }
        }
        self.turn = self.turn.wrapping_add(LOST_PER_ROUND);
        let skip = self.turn.checked_rem(lost.len()).unwrap_or(0);
        for index in lost.iter().cycle().skip(skip).take(lost.len().min(LOST_PER_ROUND)) {
            members.entry(*index).or_insert(false);
        }
    }
}

//! The state machine and its public API. The submodules implement rounds (`round.rs`), outgoing
//! messages (`compose.rs`), incoming messages (`exchange.rs`, `merge.rs`), failure detection
//! (`watching.rs`), verdicts (`judging.rs`) and the local record (`own.rs`).

mod compose;
mod exchange;
mod judging;
mod merge;
mod own;
mod round;
mod watching;

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::fmt::Debug;
use core::time::Duration;

use crate::accusations::Accusations;
use crate::codec::{Codec, MAX_ADDRESS_BYTES, MAX_ID_BYTES};
use crate::config::Config;
use crate::envelope::ENVELOPE_BYTES;
use crate::error::{Error, SetError};
use crate::health::Health;
use crate::io::{Effect, Input, Setup};
use crate::member::{Incarnation, Member};
use crate::random::Random;
use crate::record::{Content, Record};
use crate::roster::Roster;
use crate::rumours::Rumours;
use crate::watch::Watch;
use crate::zombie::ZombieGuard;

/// The traits required of a node id.
pub trait Id: Ord + Clone + Debug + Codec {}
impl<T: Ord + Clone + Debug + Codec> Id for T {}

/// The traits required of an address.
pub trait Address: Ord + Clone + Debug + Codec {}
impl<T: Ord + Clone + Debug + Codec> Address for T {}

/// One node's gossip state machine: its member list and the rules that update it.
///
/// `I` is the node id and `A` the address. Pass every message to [`handle`](Gossip::handle), call
/// [`handle_timeout`](Gossip::handle_timeout) when [`next_timeout`](Gossip::next_timeout) is due,
/// and execute the effects.
///
/// `now` is the time since an epoch of the caller's choice, with microsecond resolution. It should
/// be monotonic; if it goes backwards, timeouts just take longer. Deliver received messages before
/// a timeout that is due at the same time, especially after a pause.
///
/// With n members, a message of m entries takes O(m log n), and a round O((watchers + fan-out) *
/// message size). When a member joins, leaves, fails or recovers, the next round takes an
/// additional O(n * watchers). A change among s suspicions takes O(s log n).
#[derive(Clone, Debug)]
pub struct Gossip<I, A> {
    config: Config,
    random: Random,
    me: I,
    pub(crate) roster: Roster<I, A>,
    watches: BTreeMap<I, Watch>,
    /// The round trips that the caller has measured, in microseconds.
    round_trips: BTreeMap<I, u64>,
    accusations: Accusations<I>,
    rumours: Rumours<I>,
    /// Members recently cleared of suspicion, with the number of times that their heartbeat is
    /// still to be piggybacked.
    recently_cleared: BTreeMap<I, u32>,
    /// Members whose state must be re-evaluated in the next judgement.
    to_reevaluate: BTreeSet<I>,
    /// Members that are down or have left.
    gone: BTreeSet<I>,
    /// Members in the `Suspect` state.
    suspects: BTreeSet<I>,
    kept: BTreeSet<I>,
    zombies: ZombieGuard<I>,
    seeds: Vec<A>,
    /// Addresses from a previous run, kept until their members are known to have left.
    known: Vec<(I, A)>,
    health: Health,
    /// Mean heartbeat interval of the watched members, in microseconds.
    mean_interval: u64,
    next_round: u64,
    /// The time up to which timeouts have been extended for this node's own pauses.
    extended_until: u64,
    /// When this node last heard from any member.
    last_heard: u64,
    /// No member has been heard for so long that this node assumes it is partitioned from all.
    isolated: bool,
    /// The last comparison found that a peer's member list differed.
    differs: bool,
    /// Number of ranges that may still be sent in this round while rumours are spreading.
    ranges: u32,
    /// Where the next range starts.
    cursor: Option<I>,
    /// Rotates through the watched members that are not live, and through the suspects to
    /// piggyback.
    turn: usize,
    /// An incarnation of this node for which another node holds a death certificate.
    certified_dead: Option<Incarnation>,
    /// The incarnation was already raised in this round to refute a death certificate.
    refuted: bool,
    /// An input to the judgement has changed.
    needs_judgement: bool,
}

impl<I: Id, A: Address> Gossip<I, A> {
    /// Creates a node that knows no other members. Its first round is due immediately. Use
    /// [`set`](Gossip::set) to publish metadata.
    ///
    /// # Errors
    ///
    /// Fails if the configuration is invalid, or the id or the address is too long.
    pub fn new(config: Config, setup: Setup<I, A>, now: Duration) -> Result<Self, Error> {
        config.validate()?;
        let Setup { id, address, incarnation, seeds, mut known, random_seed } = setup;
        check_address(&address)?;
        if id.encoded_len() > MAX_ID_BYTES {
            return Err(Error::IdTooLong { len: id.encoded_len(), limit: MAX_ID_BYTES });
        }
        known.retain(|(known, _)| *known != id);
        let now = micros(now);
        let mut roster = Roster::new();
        roster.insert(id.clone(), Arc::new(Record::new(incarnation, address)), 0, now);
        let mut rumours = Rumours::new();
        rumours.add(&id, 0);
        Ok(Self {
            random: Random::new(random_seed),
            me: id,
            roster,
            watches: BTreeMap::new(),
            round_trips: BTreeMap::new(),
            accusations: Accusations::new(),
            rumours,
            recently_cleared: BTreeMap::new(),
            to_reevaluate: BTreeSet::new(),
            gone: BTreeSet::new(),
            suspects: BTreeSet::new(),
            kept: BTreeSet::new(),
            zombies: ZombieGuard::new(micros(config.forget_after)),
            seeds,
            known,
            health: Health::default(),
            mean_interval: micros(config.round_interval),
            next_round: now,
            extended_until: now,
            last_heard: now,
            isolated: false,
            differs: true,
            ranges: 0,
            cursor: None,
            turn: 0,
            certified_dead: None,
            refuted: false,
            needs_judgement: false,
            config,
        })
    }

    /// Handles an input, and appends the resulting effects to `out`.
    pub fn handle(
        &mut self,
        now: Duration,
        input: Input<I, A>,
        out: &mut impl Extend<Effect<I, A>>,
    ) {
        let now = micros(now);
        self.wake(now);
        match input {
            Input::Message(message) => self.on_message(now, message, out),
            Input::Evidence { id, evidence } => self.on_evidence(now, &id, evidence, out),
            Input::Contact(to) => self.on_contact(to, out),
            Input::Leave => self.on_leave(now, out),
        }
    }

    /// Runs a round if one is due. Suspicion timeouts are checked once per round.
    ///
    /// If the call is more than a round interval late, the node assumes that it was paused, and
    /// extends all suspicion timeouts by the length of the pause.
    pub fn handle_timeout(&mut self, now: Duration, out: &mut impl Extend<Effect<I, A>>) {
        let now = micros(now);
        if now >= self.next_round {
            self.wake(now);
            self.on_round(now, out);
        }
    }

    /// Returns when to call [`handle_timeout`](Gossip::handle_timeout) next. Never `None`, since
    /// there is always a next round.
    pub fn next_timeout(&self) -> Option<Duration> {
        Some(Duration::from_micros(self.next_round))
    }

    /// Sets one of this node's metadata entries, and returns whether it changed. The update spreads
    /// in the following rounds.
    ///
    /// # Errors
    ///
    /// Fails without effect if the key or the value is too long, or there are too many keys.
    pub fn set(
        &mut self,
        key: impl Into<Arc<str>>,
        value: impl AsRef<[u8]>,
    ) -> Result<bool, SetError> {
        let key = key.into();
        let value = Arc::from(value.as_ref());
        let slot = self.own_record().slot_for(&key, &value)?;
        if let Some(slot) = slot {
            self.update_own_record(|record| record.put(slot, Content::Meta { key, value }));
        }
        Ok(slot.is_some())
    }

    /// Removes one of this node's metadata entries, and returns whether it existed.
    pub fn remove(&mut self, key: &str) -> bool {
        let slot = self.own_record().slot_of(key);
        if let Some(slot) = slot {
            self.update_own_record(|record| record.put(slot, Content::Empty));
        }
        slot.is_some()
    }

    /// Changes this node's advertised gossip address.
    ///
    /// # Errors
    ///
    /// Fails without effect if the address is too long.
    pub fn set_address(&mut self, address: A) -> Result<(), Error> {
        check_address(&address)?;
        if self.own_record().address != address {
            self.update_own_record(|record| {
                record.version = record.version.saturating_add(1);
                (record.address, record.address_version) = (address, record.version);
            });
        }
        Ok(())
    }

    /// Replaces the [seeds](Setup::seeds), for example after their names were looked up again.
    pub fn set_seeds(&mut self, seeds: Vec<A>) {
        self.seeds = seeds;
    }

    /// Raises this node's incarnation to at least `incarnation`. See
    /// [`Event::Superseded`](crate::Event::Superseded) for its use.
    pub fn raise(&mut self, incarnation: Incarnation) {
        if incarnation > self.incarnation() {
            self.start_incarnation(incarnation);
        }
    }

    /// Replaces the set of members that are never forgotten, however long they are down.
    pub fn keep(&mut self, ids: BTreeSet<I>) {
        self.kept = ids;
    }

    /// Sets the measured round trip to a member, which extends its suspicion timeouts. Without it,
    /// a distant member may be suspected before it can respond to a probe. Has no effect if the
    /// member is unknown.
    pub fn set_round_trip(&mut self, id: &I, round_trip: Duration) {
        if self.roster.get(id).is_some() {
            self.round_trips.insert(id.clone(), micros(round_trip));
        }
    }

    /// This node's id.
    pub fn me(&self) -> &I {
        &self.me
    }

    /// This node's incarnation: the initial one, raised with every
    /// [`Event::Refuted`](crate::Event::Refuted) and
    /// [`Event::Superseded`](crate::Event::Superseded). Persist it, because the node must restart
    /// with a higher one.
    pub fn incarnation(&self) -> Incarnation {
        self.own_record().incarnation
    }

    /// Whether this node has heard from no member for so long that it considers all of them
    /// unreachable.
    pub fn is_isolated(&self) -> bool {
        self.isolated
    }

    /// Iterates over all members in id order, including this node.
    pub fn members(&self) -> impl Iterator<Item = Member<'_, I, A>> {
        self.roster.iter().map(|(id, slot)| Member { id, slot, is_me: *id == self.me })
    }

    /// Looks up a member, which may be this node.
    pub fn member(&self, id: &I) -> Option<Member<'_, I, A>> {
        let index = self.roster.index_of(id)?;
        let id = self.roster.id(index);
        Some(Member { id, slot: self.roster.slot(index), is_me: *id == self.me })
    }

    /// The members that this node monitors directly: those assigned by the rings, and those that it
    /// watches temporarily because they are suspected.
    pub fn watched(&self) -> impl Iterator<Item = &I> {
        self.watches.keys()
    }

    /// Maximum message size without the envelope.
    pub(crate) fn body_bytes(&self) -> usize {
        self.config.message_bytes - ENVELOPE_BYTES
    }

    /// Number of times that a rumour is sent: enough for the epidemic to reach all members.
    pub(crate) fn retransmit_limit(&self) -> u32 {
        let members = self.roster.len() as u64 + 1;
        self.config.retell.saturating_mul(u64::BITS - (members - 1).leading_zeros())
    }

    /// Disables death certificates, so that tests can show that they are needed.
    #[cfg(test)]
    pub(crate) fn disable_certificates(&mut self) {
        self.zombies = ZombieGuard::new(0);
    }
}

fn check_address<A: Codec>(address: &A) -> Result<(), Error> {
    match address.encoded_len() {
        len if len > MAX_ADDRESS_BYTES => {
            Err(Error::AddressTooLong { len, limit: MAX_ADDRESS_BYTES })
        }
        _ => Ok(()),
    }
}

/// Converts to microseconds, saturating at about half a million years.
fn micros(time: Duration) -> u64 {
    u64::try_from(time.as_micros()).unwrap_or(u64::MAX)
}

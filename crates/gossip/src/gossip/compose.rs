//! Builds outgoing messages within the size limit.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;

use super::{Address, Gossip, Id};
use crate::codec::{Codec, digest_len, fit};
use crate::member::{Incarnation, State};
use crate::message::{Digest, Message, MessageKind, Range};

/// Number of other members' heartbeats piggybacked on each exchange with a random peer. A small
/// cluster sends all heartbeats in every exchange instead.
const HEARTBEAT_SAMPLE: usize = 16;
const SMALL_CLUSTER: usize = 24;
/// Maximum number of current or recent suspects piggybacked on a message.
const MAX_PIGGYBACKED_SUSPECTS: usize = 16;
/// Bytes reserved for the list counts, which grow beyond their size for empty lists.
const COUNT_BYTES: usize = 8;
/// Stop filling a message once fewer than this many bytes are left.
const MIN_USEFUL_BYTES: usize = 24;
/// Stop filling a message after this many records did not fit.
const MAX_MISSES: usize = 8;
/// Maximum number of requested records to queue for a response. No message can hold more.
pub(super) const MAX_RESPONSES: usize = 256;

/// How much a message includes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Detail {
    /// For a watched member: rumours and the heartbeats of suspects.
    Brief,
    /// For a random peer: also other members' heartbeats, or a range of the member list.
    Full,
    /// For an `Ack2`: no piggybacked heartbeats.
    Answer,
}

/// The pending contents of a response.
#[derive(Clone, Debug)]
pub(super) struct Exchange<I> {
    /// Members whose records the peer is missing, each with the version that the peer has.
    pub(super) responses: BTreeMap<I, u64>,
    /// Members whose records this node is missing.
    pub(super) wanted: BTreeSet<I>,
    /// The two member lists differ and should be compared.
    pub(super) compare: bool,
}

impl<I: Ord> Exchange<I> {
    pub(super) fn new() -> Self {
        Self { responses: BTreeMap::new(), wanted: BTreeSet::new(), compare: false }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.responses.is_empty() && self.wanted.is_empty()
    }

    pub(super) fn answer(&mut self, id: I, after: u64) {
        if self.responses.len() < MAX_RESPONSES {
            let min = self.responses.entry(id).or_insert(after);
            *min = after.min(*min);
        }
    }
}

impl<I: Id, A: Address> Gossip<I, A> {
    pub(super) fn compose(
        &mut self,
        kind: MessageKind,
        detail: Detail,
        exchange: &Exchange<I>,
    ) -> Message<I, A> {
        let own = self.own_index();
        let mut message = Message {
            kind,
            sender: self.roster.digest(own),
            address: self.roster.slot(own).record.address.clone(),
            members: self.roster.counted(),
            list: self.roster.sum(),
            deltas: Vec::new(),
            digests: Vec::new(),
            range: None,
            wanted: Vec::new(),
        };
        let mut space = self.body_bytes() - message.encoded_len() - COUNT_BYTES;
        self.add_requests(&mut message, exchange, &mut space);
        if detail != Detail::Answer {
            self.add_suspects(&mut message, &mut space);
        }
        self.add_deltas(&mut message, exchange, &mut space);
        if detail == Detail::Full && exchange.compare {
            self.compare(&mut message, &mut space);
        } else if detail == Detail::Full
            || detail == Detail::Brief && self.roster.len() <= SMALL_CLUSTER
        {
            self.add_heartbeats(&mut message, &mut space);
        }
        debug_assert!(
            message.encoded_len() <= self.body_bytes(),
            "a message never exceeds the size limit"
        );
        message
    }

    fn add_requests(&self, message: &mut Message<I, A>, exchange: &Exchange<I>, space: &mut usize) {
        let mut budget = *space / 2;
        for id in &exchange.wanted {
            let held = self
                .roster
                .index_of(id)
                .filter(|_| *id != self.me)
                .map(|index| self.roster.digest(index));
            // Request the whole record of an unknown member, or of a node that claims this node's
            // id.
            let unknown =
                || Digest { id: id.clone(), incarnation: Incarnation(0), heartbeat: 0, version: 0 };
            let digest = held.unwrap_or_else(unknown);
            let len = digest_len(&digest);
            if len > budget {
                break;
            }
            budget -= len;
            *space -= len;
            message.wanted.push(digest);
        }
    }

    /// Adds the heartbeats of suspects, so that their witnesses learn within a few rounds if they
    /// are alive.
    fn add_suspects(&mut self, message: &mut Message<I, A>, space: &mut usize) {
        self.turn = self.turn.wrapping_add(1);
        let skip = self.turn.checked_rem(self.suspects.len()).unwrap_or(0);
        let suspects = self
            .suspects
            .iter()
            .cycle()
            .skip(skip)
            .take(self.suspects.len().min(MAX_PIGGYBACKED_SUSPECTS));
        let rest = MAX_PIGGYBACKED_SUSPECTS - self.suspects.len().min(MAX_PIGGYBACKED_SUSPECTS);
        let recently_cleared: Vec<I> = self.recently_cleared.keys().take(rest).cloned().collect();
        for id in suspects.chain(&recently_cleared) {
            if let Some(index) = self.roster.index_of(id) {
                self.add_digest(index, &mut message.digests, space);
            }
        }
        for id in recently_cleared {
            if let Some(left) = self.recently_cleared.get_mut(&id) {
                *left -= 1;
                if *left == 0 {
                    self.recently_cleared.remove(&id);
                }
            }
        }
    }

    fn add_digest(&self, index: usize, digests: &mut Vec<Digest<I>>, space: &mut usize) -> bool {
        let digest = self.roster.digest(index);
        let Some(less) = space.checked_sub(digest_len(&digest)) else { return false };
        *space = less;
        digests.push(digest);
        true
    }

    /// Adds the deltas that the peer is missing, then rumours, least transmitted first.
    fn add_deltas(
        &mut self,
        message: &mut Message<I, A>,
        exchange: &Exchange<I>,
        space: &mut usize,
    ) {
        let retransmit_limit = self.retransmit_limit();
        let mut sent = Vec::new();
        let mut misses = 0;
        let responses = exchange.responses.iter().map(|(id, after)| (id, *after, false));
        let rumours = self.rumours.iter().map(|(id, after)| (id, after, true));
        for (id, after, is_rumour) in responses.chain(rumours) {
            if *space < MIN_USEFUL_BYTES || misses >= MAX_MISSES {
                break;
            }
            if is_rumour && exchange.responses.contains_key(id) {
                continue;
            }
            let Some(index) = self.roster.index_of(id) else { continue };
            let mut delta = self.roster.delta(index, after);
            match fit(&mut delta, *space) {
                Some(len) => {
                    *space -= len;
                    message.deltas.push(delta);
                    if is_rumour {
                        sent.push(id.clone());
                    }
                }
                None => misses += 1,
            }
        }
        sent.iter().for_each(|id| self.rumours.on_sent(id, retransmit_limit));
    }

    /// Adds the heartbeats of a random sample of live members.
    fn add_heartbeats(&mut self, message: &mut Message<I, A>, space: &mut usize) {
        self.roster.renew_lists(&self.me);
        let live = &self.roster.lists().live;
        let count = if live.len() <= SMALL_CLUSTER { live.len() } else { HEARTBEAT_SAMPLE };
        for index in self.random.sample(live, count) {
            if !self.add_digest(index as usize, &mut message.digests, space) {
                break;
            }
        }
    }

    /// Adds the next range of the member list.
    fn compare(&mut self, message: &mut Message<I, A>, space: &mut usize) {
        // Two flags, and the count of the digests.
        let head = 4 + self.cursor.as_ref().map_or(0, Codec::encoded_len);
        let Some(less) = space.checked_sub(head) else { return };
        *space = less;
        let after = self.cursor.take();
        let first = after.as_ref().map_or(0, |id| self.roster.index_after(id));
        let mut digests = Vec::new();
        let mut end = first;
        // Skip members that are down or have left, so that a peer that has forgotten them does not
        // learn of them again.
        while end < self.roster.len()
            && (!self.roster.slot(end).is_counted() || self.add_digest(end, &mut digests, space))
        {
            end += 1;
        }
        let to_end = end == self.roster.len();
        self.cursor = digests.last().filter(|_| !to_end).map(|digest| digest.id.clone());
        message.range = Some(Range { after, digests, to_end });
    }

    /// Queues the records that a peer's range is missing. Members that are down are included only
    /// if the peer is missing so many that it must have just joined (`is_new`). The scan starts at
    /// a random position, so that several peers that are asked concurrently send different records.
    pub(super) fn respond_to_range(
        &mut self,
        range: &Range<I>,
        sender: &I,
        is_new: bool,
        exchange: &mut Exchange<I>,
    ) {
        let first = range.after.as_ref().map_or(0, |id| self.roster.index_after(id));
        let last = range.digests.last().map_or(first, |digest| self.roster.index_after(&digest.id));
        let end = if range.to_end { self.roster.len() } else { last };
        if first >= end || !range.digests.is_sorted_by(|a, b| a.id < b.id) {
            return;
        }
        let len = end - first;
        let start = self.random.below(len as u64) as usize;
        for index in (0..len).map(|step| first + (start + step) % len) {
            let (id, slot) = (self.roster.id(index), self.roster.slot(index));
            let is_listed = range.digests.binary_search_by(|digest| digest.id.cmp(id)).is_ok();
            let is_stale = slot.state == State::Left || slot.state == State::Down && !is_new;
            if is_listed || id == sender || is_stale {
                continue;
            }
            exchange.answer(id.clone(), 0);
            if exchange.responses.len() >= MAX_RESPONSES {
                break;
            }
        }
    }
}

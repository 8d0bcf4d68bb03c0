//! Passes the items of all shards to this node's audience, skips repeats, and reports gaps. Gives a
//! filter to each sender of unwanted messages, and keeps it up to date.

use core::time::Duration;
use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use kvorum_record::{ActorId, PeerShard, ShardIndex};
use prost::Message;

use super::format::{Acknowledgement, FilterState, Frame, Item, ItemResult};
use super::grant::{Grant, Miss};
use super::positions::Positions;
use super::stream::RESEND_AFTER;
use super::{actor_of, has_majority};
use crate::broadcast::{Audience, BroadcastMutant, Topic};
use crate::shard::context::{Context, Origin};
use crate::{Body, ClientResponse, Op};

/// A sender gets a filter once its unwanted messages have cost as much: this many bytes, and some
/// for each topic. A message counts for more than its size, because it may have had its own frame.
const FILTER_COST: usize = 4 << 10;
const TOPIC_COST: usize = 16;
const MESSAGE_COST: usize = 256;

#[derive(Debug, Default)]
pub(crate) struct Receiver {
    senders: BTreeMap<PeerShard, Source>,
    journals: Positions,
    /// The version of the last change to any filter.
    version: u64,
    /// The size of the audience's interest when it was last read.
    topic_count: usize,
    /// The subscriptions that wait for the senders, by their versions.
    subscribing: BTreeMap<u64, (Origin, Vec<Topic>)>,
    next_timeout: Option<Duration>,
}

/// One sender.
#[derive(Debug, Default)]
struct Source {
    /// The last response, whose results a repeated frame gets again.
    last: Acknowledgement,
    /// The cost of its messages that had no receiver, since its filter was last reviewed.
    wasted: usize,
    grant: Option<Grant>,
}

impl Receiver {
    pub(crate) fn next_timeout(&self) -> Option<Duration> {
        self.next_timeout
    }

    pub(crate) fn adopt_view(&mut self, cx: &mut Context) {
        self.senders
            .retain(|from, source| actor_of(cx, from.node) == Some(ActorId(source.last.sender)));
        self.journals.forget_retired(&cx.view().catalog);
        if let Some(audience) = &cx.config().audience
            && cx.me().shard == ShardIndex(0)
            && !has_majority(cx.view())
        {
            self.journals.report_loss(&**audience, Duration::ZERO);
        }
        self.advance(cx);
    }

    /// Adds topics to all filters, and responds once their senders have them.
    pub(crate) fn subscribe(&mut self, cx: &mut Context, origin: Origin, topics: &[Topic]) {
        assert_eq!(cx.me().shard, ShardIndex(0), "only the first shard knows the filters");
        self.version += 1;
        for grant in self.senders.values_mut().filter_map(|source| source.grant.as_mut()) {
            grant.add(topics, self.version);
        }
        if cx.mutants().broadcast == Some(BroadcastMutant::SubscribeAtOnce) {
            confirm_subscription(cx, origin);
        } else {
            self.subscribing.insert(self.version, (origin, topics.to_vec()));
        }
        self.advance(cx);
    }

    /// Sends the updates that are due, and confirms the subscriptions that need wait no longer.
    pub(crate) fn advance(&mut self, cx: &mut Context) {
        let now = cx.now().elapsed;
        let mut awaited = u64::MAX;
        self.next_timeout = None;
        for (to, Source { last, grant, .. }) in &mut self.senders {
            let Some(grant) = grant else { continue };
            let Some(oldest) = grant.oldest_unconfirmed().filter(|_| cx.view().is_up(to.node))
            else {
                continue;
            };
            if now >= grant.resend_at {
                grant.attempts += 1;
                grant.resend_at = now + RESEND_AFTER + cx.view().round_trip(to.node);
                last.filter = grant.update();
                respond(cx, *to, last);
                last.filter = None;
            }
            self.next_timeout = self.next_timeout.into_iter().chain([grant.resend_at]).min();
            if !grant.is_late() {
                awaited = awaited.min(oldest);
            }
        }
        for (version, (origin, topics)) in self.subscribing.extract_if(..awaited, |_, _| true) {
            // A sender that is late or down may still leave out this subscriber's messages. Its
            // next frame must reveal that.
            for grant in self.senders.values_mut().filter_map(|source| source.grant.as_mut()) {
                grant.on_subscribed(&topics, version, now);
            }
            confirm_subscription(cx, origin);
        }
    }

    pub(crate) fn receive(&mut self, cx: &mut Context, from: PeerShard, packed: Bytes) {
        let mutant = cx.mutants().broadcast;
        let Some(audience) = cx.config().audience.as_ref().map(Arc::clone) else { return };
        let Ok(frame) = Frame::decode(packed) else { return };
        let Frame { sender, receiver, .. } = frame;
        // A response also tells the sender that it gets this node's messages from now on.
        let is_known =
            actor_of(cx, from.node) == Some(ActorId(sender)) && cx.view().is_up(from.node);
        if !is_known || receiver != cx.config().actor.0 {
            return;
        }
        let source = self.senders.entry(from).or_insert_with(|| Source {
            last: Acknowledgement { sender, receiver, ..Acknowledgement::default() },
            ..Source::default()
        });
        let was_awaited = source.is_awaited();
        if let Some(miss) = frame.filter.and_then(|state| source.confirm(state, cx.now().elapsed))
            && mutant != Some(BroadcastMutant::StaleFilterIgnored)
        {
            audience.lost_topics(&miss.topics, miss.ago);
        }
        source.deliver(frame, &*audience, &mut self.journals, mutant);
        respond(cx, from, &source.last);

        if source.wasted >= FILTER_COST + TOPIC_COST * self.topic_count
            && !source.is_awaited()
            && let Some(interest) = audience.interest()
        {
            source.wasted = 0;
            self.topic_count = interest.len();
            if !source.grant.as_ref().is_some_and(|grant| grant.is_as_narrow_as(&interest)) {
                self.version += 1;
                source.grant.get_or_insert_default().replace(&interest, self.version);
            }
        }
        if was_awaited || source.is_awaited() {
            self.advance(cx);
        }
    }
}

impl Source {
    /// Whether it has yet to confirm a change of its filter.
    fn is_awaited(&self) -> bool {
        self.grant.as_ref().and_then(Grant::oldest_unconfirmed).is_some()
    }

    /// As [`Grant::confirm`].
    fn confirm(&mut self, state: FilterState, now: Duration) -> Option<Miss> {
        let grant = self.grant.as_mut()?;
        let miss = grant.confirm(state, now);
        // With an older version, an update on its way could give the sender a filter again.
        if !state.is_in_use && state.version == grant.version {
            self.grant = None;
        }
        miss
    }

    fn deliver(
        &mut self,
        Frame { first, items, dropped_ago_us, .. }: Frame,
        audience: &dyn Audience,
        journals: &mut Positions,
        mutant: Option<BroadcastMutant>,
    ) {
        let last = &mut self.last;
        if first > last.next
            && let Some(ago_us) = dropped_ago_us
            && mutant != Some(BroadcastMutant::GapIgnored)
        {
            journals.report_loss(audience, Duration::from_micros(ago_us));
        }
        let known = if mutant == Some(BroadcastMutant::NoDedupe) { 0 } else { last.next };
        let end = first.saturating_add(items.len() as u64);
        last.next = last.next.max(end);
        last.results.retain(|result| result.number >= first);
        for (number, item) in (first..end).zip(items).filter(|(number, _)| *number >= known) {
            let Ok(Item { messages, question, part }) = Item::decode(item) else {
                journals.report_loss(audience, Duration::ZERO);
                continue;
            };
            if part.is_some_and(|part| !journals.admit(part, audience, mutant)) {
                continue;
            }
            let counts = audience.deliver(&messages);
            for (message, _) in messages.iter().zip(&counts).filter(|(_, count)| **count == 0) {
                self.wasted = self.wasted.saturating_add(MESSAGE_COST + message.len());
            }
            if part.is_none() {
                let answer = question.map(|question| audience.answer(&question));
                last.results.push(ItemResult { number, counts, answer });
            }
        }
    }
}

fn respond(cx: &mut Context, to: PeerShard, response: &Acknowledgement) {
    cx.send(to, Body::BroadcastReply { op: Op::UNNAMED, packed: response.encode_to_vec().into() });
}

fn confirm_subscription(cx: &mut Context, origin: Origin) {
    cx.respond(origin, ClientResponse::Broadcast { counts: Vec::new(), answers: Vec::new() });
}

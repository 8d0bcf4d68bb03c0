//! Sends numbered items to the first shard of every node that may want them, including this one,
//! and gathers the results. `docs/internals/pubsub.md` has the rules.

mod filter;
mod format;
mod grant;
mod positions;
mod receiver;
mod stream;

use core::time::Duration;
use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use kvorum_cluster::View;
use kvorum_journal::Notice;
use kvorum_record::{ActorId, KeyspaceId, NodeId, ShardIndex};
use kvorum_ring::PartitionId;
use prost::Message;

use crate::broadcast::{Broadcast, BroadcastMutant};
use crate::shard::context::{Announcement, Context, Local, Origin};
use crate::{ClientResponse, FailureKind, Op, RequestError, ShardEffect};
use format::{Acknowledgement, FRAME_BYTES, Item, Part};
pub(crate) use receiver::Receiver;
use stream::{Queued, Stream};

#[derive(Debug, Default)]
pub(crate) struct Sender {
    /// The number of the next item.
    next: u64,
    last_published_at: Option<Duration>,
    streams: BTreeMap<NodeId, Stream>,
    /// By the numbers of their last items.
    waiting: BTreeMap<u64, Waiter>,
    /// For each journal, an announcement of several parts that is being sent, and the later ones.
    unsent: BTreeMap<(KeyspaceId, PartitionId), VecDeque<Unsent>>,
    next_timeout: Option<Duration>,
}

/// The rest of an [`Announcement`].
#[derive(Debug)]
struct Unsent {
    parent: Op,
    /// The header of the next part.
    part: Part,
    notices: std::vec::IntoIter<Notice>,
}

impl Unsent {
    fn next_item(&mut self, cx: &Context) -> Item {
        let storage_id = KeyspaceId(self.part.storage_id);
        let mut messages = Vec::new();
        let mut bytes = 0;
        while bytes < FRAME_BYTES
            && let Some(notice) = self.notices.next()
        {
            bytes += 32 + notice.bytes.len();
            if notice.is_expiry || notice.is_eviction {
                messages.extend(removed(cx, storage_id, &notice).unwrap_or_default());
            } else {
                messages.push(notice.bytes);
            }
        }
        self.part.is_last = self.notices.len() == 0;
        let item = Item { messages, question: None, part: Some(self.part) };
        self.part.index += 1;
        item
    }
}

#[derive(Debug)]
struct Waiter {
    origin: Origin,
    counts: Vec<u64>,
    answers: Vec<Bytes>,
}

impl Sender {
    pub(crate) fn next_timeout(&self) -> Option<Duration> {
        self.next_timeout
    }

    pub(crate) fn start(
        &mut self,
        cx: &mut Context,
        origin: Origin,
        request: Broadcast,
    ) -> Result<(), RequestError> {
        self.admit(cx)?;
        let item = match request {
            Broadcast::Publish(messages) => Item { messages, ..Item::default() },
            Broadcast::Subscribe(_) => unreachable!("the receiver takes subscriptions"),
            Broadcast::Ask(question) => Item { question: Some(question), ..Item::default() },
        };
        let counts = vec![0; item.messages.len()];
        self.waiting.insert(self.next, Waiter { origin, counts, answers: Vec::new() });
        self.push(cx, &item, (!item.messages.is_empty()).then_some(cx.now().elapsed));
        self.advance(cx);
        Ok(())
    }

    /// Never refuses, because a journal bounds its unflushed commits.
    pub(crate) fn announce(&mut self, cx: &mut Context, announcement: Announcement) {
        let Announcement { parent, storage_id, partition, number, notices } = announcement;
        let part = Part {
            storage_id: storage_id.0,
            partition: partition.0.into(),
            number,
            ..Part::default()
        };
        // Queue by keyspace and not by storage id, so that the order holds across a truncation.
        let keyspace = cx.view().catalog.by_storage_id(storage_id).map(|keyspace| keyspace.id);
        let journal = (keyspace.unwrap_or(storage_id), partition);
        let queue = self.unsent.entry(journal).or_default();
        queue.push_back(Unsent { parent, part, notices: notices.into_iter() });
        if queue.len() == 1 {
            self.send_parts(cx, journal);
        }
    }

    /// Sends the next part of each announcement that has several.
    pub(crate) fn resume(&mut self, cx: &mut Context) {
        for journal in self.unsent.keys().copied().collect::<Vec<_>>() {
            self.send_parts(cx, journal);
        }
    }

    /// Sends a journal's announcements in order. After a full part, the rest waits for a turn.
    fn send_parts(&mut self, cx: &mut Context, journal: (KeyspaceId, PartitionId)) {
        let mut queue = self.unsent.remove(&journal).unwrap_or_default();
        while let Some(unsent) = queue.front_mut() {
            let item = unsent.next_item(cx);
            self.push(cx, &item, Some(cx.now().elapsed));
            if !unsent.part.is_last {
                self.unsent.insert(journal, queue);
                cx.emit(ShardEffect::Yield);
                break;
            }
            let origin = Origin::Parent(unsent.parent);
            self.waiting
                .insert(self.next - 1, Waiter { origin, counts: Vec::new(), answers: Vec::new() });
            queue.pop_front();
        }
        self.advance(cx);
    }

    pub(crate) fn on_response(&mut self, cx: &mut Context, from: NodeId, packed: Bytes) {
        let Ok(response) = Acknowledgement::decode(packed) else { return };
        let Some(stream) = self.streams.get_mut(&from) else { return };
        if response.receiver != stream.actor.0 || response.sender != cx.config().actor.0 {
            return;
        }
        for result in response.results {
            let Some(Queued { id, positions, .. }) = stream.get(result.number) else { continue };
            let Some(waiter) = self.waiting.get_mut(id) else { continue };
            waiter.answers.extend(result.answer);
            for (index, count) in result.counts.into_iter().enumerate() {
                let position = positions.as_ref().map_or(Some(&index), |all| all.get(index));
                if let Some(sum) = position.and_then(|position| waiter.counts.get_mut(*position)) {
                    *sum = sum.saturating_add(count);
                }
            }
        }
        stream.filter.is_report_due |= response.filter.is_some();
        // An older response may be meant for an earlier stream, whose versions this one lacks.
        if let Some(update) = response.filter.filter(|_| response.next >= stream.first) {
            stream.filter.update(update);
        }
        stream.acknowledge(response.next);
        self.advance(cx);
    }

    pub(crate) fn adopt_view(&mut self, cx: &mut Context) {
        if !is_enabled(cx) {
            return;
        }
        let view = cx.view();
        self.streams.retain(|node, stream| actor_of(cx, *node) == Some(stream.actor));
        // A process that was down gets a gap, since those that skipped it may have died.
        let returned = self.streams.iter().filter(|(node, _)| view.is_up(**node));
        if let Some(down_at) = returned.filter_map(|(_, stream)| stream.down_at).max() {
            self.push(cx, &Item::default(), Some(down_at));
            self.advance(cx);
        }
        let view = cx.view();
        let is_witness = cx.me().shard == ShardIndex(0) && has_majority(view);
        for &node in view.members.keys().chain([&view.me]) {
            let Some(actor) = actor_of(cx, node) else { continue };
            let stream = self
                .streams
                .entry(node)
                .or_insert_with(|| Stream::new(node, actor, self.next, self.last_published_at));
            let was_up = core::mem::replace(&mut stream.is_up, view.is_up(node));
            let down_at = if was_up { Some(cx.now().elapsed) } else { stream.down_at };
            stream.down_at = down_at.filter(|_| is_witness && !stream.is_up);
        }
        self.advance(cx);
    }

    /// Sends the frames that are due, and responds to those who need wait no longer.
    pub(crate) fn advance(&mut self, cx: &mut Context) {
        let may_overtake = cx.mutants().broadcast == Some(BroadcastMutant::RangesOvertake);
        for stream in self.streams.values_mut() {
            stream.advance(cx);
            // Subscribers must not silently get a key's notifications out of order.
            if stream.may_be_overtaken() && !may_overtake {
                stream.force_gap();
                // A later stream to the same process starts here, and must not reuse a number.
                self.next += 1;
            }
        }
        self.next_timeout = self.streams.values().filter_map(|stream| stream.resend_at).min();
        let awaited = self.streams.values().filter(|stream| stream.is_awaited());
        let delivered = awaited
            .filter_map(|stream| Some(stream.get(stream.first)?.id))
            .min()
            .unwrap_or(self.next);
        for (_, Waiter { origin, counts, answers }) in
            self.waiting.extract_if(..delivered, |_, _| true)
        {
            match origin {
                Origin::Parent(parent) => cx.send_local(Local::Announced(parent)),
                _ => cx.respond(origin, ClientResponse::Broadcast { counts, answers }),
            }
        }
    }

    /// Queues an item for each process, without the messages that its filter leaves out.
    fn push(&mut self, cx: &Context, item: &Item, published_at: Option<Duration>) {
        let whole = Queued {
            id: self.next,
            item: item.encode_to_vec().into(),
            positions: None,
            published_at,
            is_question: item.question.is_some(),
            is_of_range: item.part.is_some_and(|part| has_ranges(cx, KeyspaceId(part.storage_id))),
        };
        let mut topics = Vec::new();
        if let Some(audience) = &cx.config().audience
            && self.streams.values().any(|stream| stream.filter.is_in_use())
        {
            topics.extend(item.messages.iter().map(|message| audience.topics(message)));
        }
        for stream in self.streams.values_mut() {
            let is_wanted = |at: &usize| stream.filter.admits(&topics[*at], cx.now().elapsed);
            let positions: Vec<_> = (0..topics.len()).filter(is_wanted).collect();
            if positions.len() == topics.len() {
                stream.push(whole.clone());
            } else if !positions.is_empty() || item.part.is_some() {
                // A journal's part goes even without messages, or its absence would be a gap.
                let messages = positions.iter().map(|at| item.messages[*at].clone()).collect();
                let item = Item { messages, question: None, part: item.part }.encode_to_vec();
                stream.push(Queued {
                    item: item.into(),
                    is_of_range: whole.is_of_range && !positions.is_empty(),
                    positions: Some(positions),
                    ..whole
                });
            }
        }
        self.last_published_at = self.last_published_at.max(published_at);
        self.next += 1;
    }

    fn admit(&self, cx: &Context) -> Result<(), RequestError> {
        let view = cx.view();
        let fail = |kind, why: &str| Err(cx.own(RequestError::new(kind, why)));
        if view.layout.is_none() || view.fitness().bar.is_some() {
            fail(FailureKind::Rejected, &view.not_ready_because())
        } else if !is_enabled(cx) {
            fail(FailureKind::Rejected, "this node has no protocol with pub/sub")
        } else if !has_majority(view) {
            fail(FailureKind::Rejected, "pub/sub needs a majority of the nodes; try another node")
        } else if self.streams.values().any(Stream::is_full) {
            fail(FailureKind::Overloaded, "too many messages are in flight; slow down and retry")
        } else {
            Ok(())
        }
    }
}

fn is_enabled(cx: &Context) -> bool {
    cx.config().audience.is_some()
}

/// A member's current process.
fn actor_of(cx: &Context, node: NodeId) -> Option<ActorId> {
    if node == cx.me().node {
        return Some(cx.config().actor);
    }
    cx.view().members.get(&node).map(|member| member.actor)
}

fn has_majority(view: &View) -> bool {
    view.layout.as_ref().is_some_and(|layout| {
        let members = layout.members().iter().filter(|member| !layout.is_removed(member.id));
        2 * members.clone().filter(|member| view.is_up(member.id)).count() > members.count()
    })
}

fn has_ranges(cx: &Context, storage_id: KeyspaceId) -> bool {
    let catalog = &cx.view().catalog;
    catalog.by_storage_id(storage_id).is_some_and(|keyspace| catalog.ranges(keyspace.id).is_some())
}

/// The messages about an expired or evicted key.
fn removed(cx: &Context, storage_id: KeyspaceId, notice: &Notice) -> Option<Vec<Bytes>> {
    let catalog = &cx.view().catalog;
    let keyspace = catalog.by_storage_id(storage_id)?;
    let interpreter = cx.config().interpreter_by_id(crate::strong::InterpreterId::REDIS)?;
    let notifications = catalog.notifications(keyspace.id);
    if notice.is_eviction {
        return Some(interpreter.evicted(&keyspace.name, notifications, &notice.bytes));
    }
    Some(interpreter.expired(&keyspace.name, notifications, &notice.bytes))
}

//! The client sessions of a shard thread: admission, routing to the shard that owns a key, and the
//! memory limits for replies. Independent of any protocol.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use kvorum_cluster::{DEFAULT_PAIR_BYTES, Now, View};
use kvorum_frontend::memory::{Allowance, Download, SMALL_MESSAGE_BYTES};
use kvorum_frontend::{
    Activity, KeySample, Part, RefusalKind, Reply, ReplySink, RequestKind, Right, Wait,
};
use kvorum_node::strong::ClientAnchor;
use kvorum_node::{
    ClientOperation, ClientRef, ClientRequest, ClientResponse, FailureKind, RequestError,
    RequestPhase, ShardInput, TraceStep,
};
use kvorum_record::ShardIndex;
use kvorum_ring::{PartitionId, Placement};
use slab::Slab;
use tokio::sync::oneshot;

use super::ShardLoop;
use super::counting::Counting;
use super::hot_keys::{Access, KeySampler, Sampled};
use crate::runtime::mailbox::{Mail, Traced};
use crate::runtime::usage::{Client, Port, Recorder, Started};

#[cfg(test)]
mod tests;

/// The memory that one session may reserve for requests: 1,024 entries of 10 KiB. Further requests
/// are rejected immediately, because retrying them elsewhere or later is better than queueing them.
const SESSION_BYTES: usize = 10 << 20;
/// The size of a scan page, not counting its last entry.
const SCAN_BYTES: usize = 256 << 10;
const STOPPING: &str = "this node is stopping; try another node";
/// A session's unread replies count in multiples of this, so that small ones touch no shared
/// counter.
const UNREAD_STEP_BYTES: usize = 4 << 10;
/// Up to this size they count twice, for their places in the queue and their encoded form.
const ENCODED_BYTES: usize = 2 << 20;

/// Unique within the process. The top 16 bits are the index of the session's thread.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct SessionId(u64);

/// Is shown the response to a request, under the same rules as a [`ReplySink`]. If the session is
/// closed first, it is only dropped.
pub(crate) trait ReplyObserver: Send + Sync {
    fn on_reply(&self, response: &ClientResponse);
}

/// The reply to a single call, which counts against the node's memory until `unread` is dropped.
#[derive(Debug)]
pub(crate) struct CallReply {
    pub(crate) reply: Reply,
    pub(crate) unread: Option<Download>,
}

/// A request that was admitted and has not started yet.
#[derive(Debug)]
#[must_use = "the request gets no reply unless it is submitted or failed"]
pub(crate) struct Ticket {
    from: ClientRef,
    reserved_at: Duration,
    /// When the request has reached the node, as far as that is known.
    arrived: Duration,
    /// Whether its protocol samples its keys.
    pub(crate) are_keys_reported: bool,
}

/// The receiver of a session's replies.
pub(crate) enum Destination {
    Stream(Box<dyn ReplySink>, Port),
    /// A session of one request.
    Call(oneshot::Sender<CallReply>),
    /// A session of one request, which lives on the thread that owns the key.
    Trace(oneshot::Sender<Traced>),
}

pub(crate) struct Sessions {
    thread: ShardIndex,
    open: BTreeMap<u64, Session>,
    opened: u64,
    pub(crate) allowance: Arc<Allowance>,
    pub(super) counting: Counting,
    pub(super) keys: KeySampler,
}

struct Session {
    destination: Destination,
    client: Rc<Client>,
    /// Indexed by [`ClientRef::request`].
    pending: Slab<Pending>,
    reserved_bytes: usize,
    /// Only for a stream whose replies no account counts.
    unread: Option<Unread>,
}

/// The replies of a session that have not been sent.
struct Unread {
    weight: usize,
    download: Download,
}

impl Unread {
    fn bytes_for(weight: usize) -> usize {
        let bytes = weight + weight.min(ENCODED_BYTES);
        bytes - bytes % UNREAD_STEP_BYTES
    }

    fn has_room_for(&self, weight: usize) -> bool {
        let more = Self::bytes_for(self.weight + weight) - self.download.bytes();
        more == 0 || self.download.make_room(more.min(weight))
    }

    fn set(&mut self, weight: usize) {
        self.weight = weight;
        let bytes = Self::bytes_for(weight);
        if bytes != self.download.bytes() {
            self.download.set(bytes);
            self.download.offer();
        }
    }
}

/// A request that has had no reply yet.
struct Pending {
    id: u64,
    kind: RequestKind,
    reserved_bytes: usize,
    refusal: Option<RefusalKind>,
    observer: Option<Arc<dyn ReplyObserver>>,
    /// `None` if the request is not a client's own, or its front end counts it.
    counted: Option<Started>,
    sampled: Option<Box<Sampled>>,
    placement: Placement,
    /// For a scan of one tag, the only partition that has its keys.
    only_partition: Option<PartitionId>,
}

impl Pending {
    fn new(id: u64, kind: RequestKind, reserved_bytes: usize, counted: Option<Started>) -> Self {
        Self {
            id,
            kind,
            reserved_bytes,
            refusal: None,
            observer: None,
            counted,
            sampled: None,
            placement: Placement::Key,
            only_partition: None,
        }
    }
}

impl Sessions {
    pub(super) fn new(thread: ShardIndex, recorder: Recorder, allowance: Arc<Allowance>) -> Self {
        let counting = Counting::new(recorder);
        let keys = KeySampler::new(thread.0.into());
        Self { thread, open: BTreeMap::new(), opened: 0, allowance, counting, keys }
    }

    /// The number of requests of this thread's clients that have had no reply yet.
    pub(crate) fn in_flight(&self) -> usize {
        self.counting.in_flight
    }

    pub(crate) fn open(&mut self, destination: Destination, client: Client) -> SessionId {
        let id = u64::from(self.thread.0) << 48 | self.opened;
        self.opened += 1;
        let mut unread = None;
        if let Destination::Stream(sink, port) = &destination {
            self.counting.recorder.session_opened(*port);
            if !sink.has_account() {
                unread = self.download(&client).map(|download| Unread { weight: 0, download });
            }
        }
        let (client, pending) = (Rc::new(client), Slab::new());
        let session = Session { destination, client, pending, reserved_bytes: 0, unread };
        self.open.insert(id, session);
        SessionId(id)
    }

    /// All tickets of the session must have been submitted or failed.
    pub(crate) fn close(&mut self, id: SessionId) {
        let Some(session) = self.open.remove(&id.0) else { return };
        if let Destination::Stream(_, port) = session.destination {
            self.counting.recorder.session_closed(port);
        }
        self.counting.in_flight -= session.pending.len();
        for (request, pending) in session.pending {
            if let Some(counted) = pending.counted {
                let from = ClientRef { session: id.0, request: request as u64 };
                self.counting.adopt(from, counted, &session.client);
            }
        }
    }

    pub(super) fn client(&self, id: SessionId) -> Rc<Client> {
        self.open.get(&id.0).map_or_default(|session| Rc::clone(&session.client))
    }

    pub(super) fn activities(&self, now: Duration) -> BTreeMap<SocketAddr, Activity> {
        let mut activities: BTreeMap<SocketAddr, Activity> = BTreeMap::new();
        for session in self.open.values() {
            let Some(address) = session.client.address() else { continue };
            let activity = activities.entry(address).or_default();
            for (_, pending) in &session.pending {
                activity.waits_for = Wait::Cluster;
                let waited = pending.counted.map(|started| now.saturating_sub(started.at));
                activity.waited = activity.waited.max(waited);
            }
        }
        activities
    }

    pub(crate) fn mark_sent(&mut self, id: SessionId, weight: usize) {
        if let Some(Session { unread: Some(unread), .. }) = self.open.get_mut(&id.0) {
            unread.set(unread.weight - weight);
        }
    }

    pub(crate) fn is_idle(&self, id: SessionId) -> bool {
        self.open.get(&id.0).is_none_or(|session| session.pending.is_empty())
    }

    pub(super) fn wake(&self) {
        for session in self.open.values() {
            if let Destination::Stream(sink, _) = &session.destination {
                sink.wake();
            }
        }
    }

    pub(crate) fn wake_one(&self, id: SessionId) {
        if let Some(Session { destination: Destination::Stream(sink, _), .. }) =
            self.open.get(&id.0)
        {
            sink.wake();
        }
    }

    /// The node's own requests have none, because their callers bound them.
    fn download(&self, client: &Client) -> Option<Download> {
        Some(Download::new(&self.allowance, client.remote.clone()?))
    }

    /// Whether this is a single call on a connection that has too much unread.
    fn is_slow_caller(&self, id: SessionId) -> bool {
        matches!(
            self.open.get(&id.0),
            Some(Session { destination: Destination::Call(_), client, .. })
                if self.download(client).is_some_and(|it| !it.make_room(SMALL_MESSAGE_BYTES))
        )
    }

    fn pending(&mut self, ticket: &Ticket) -> Option<&mut Pending> {
        let ClientRef { session, request } = ticket.from;
        self.open.get_mut(&session)?.pending.get_mut(request as usize)
    }

    /// Registers a request, and returns whether it is within the session's limit.
    fn register(&mut self, id: SessionId, pending: Pending) -> Option<(ClientRef, bool)> {
        let session = self.open.get_mut(&id.0)?;
        let fits = session.reserved_bytes == 0
            || session.reserved_bytes + pending.reserved_bytes <= SESSION_BYTES;
        session.reserved_bytes += pending.reserved_bytes;
        self.counting.in_flight += usize::from(pending.kind != RequestKind::Internal);
        let request = session.pending.insert(pending) as u64;
        Some((ClientRef { session: id.0, request }, fits))
    }

    fn reply(
        &mut self,
        to: ClientRef,
        mut response: ClientResponse,
        partitions: u32,
        steps: Vec<TraceStep>,
    ) {
        let Some(session) = self.open.get_mut(&to.session) else {
            return self.counting.on_orphan_reply(to, &response);
        };
        let Some(pending) = session.pending.try_remove(to.request as usize) else { return };
        if session.pending.is_empty() {
            // Most sessions are idle at any time.
            session.pending = Slab::new();
        }
        session.reserved_bytes -= pending.reserved_bytes;
        self.counting.in_flight -= usize::from(pending.kind != RequestKind::Internal);
        // A scan by hash or tag numbers the partitions of every pool from 0.
        if let ClientResponse::Page { partition, .. } = &mut response
            && pending.placement.first_partition().is_none()
            && let Some(part) = u32::from(partition.0).checked_rem(partitions)
        {
            partition.0 = part as u16;
        }
        let partitions = pending.only_partition.map_or(partitions, |only| u32::from(only.0) + 1);
        let Pending { id, kind, refusal, observer, counted, sampled, placement, .. } = pending;
        let anchor_version = ClientAnchor::renewal(&response).filter(|_| kind.is_write());
        if anchor_version.is_some() {
            let why = "the write's anchor is stale; send it again with a new one, or with none";
            response = ClientResponse::Failed(RequestError::new(FailureKind::Rejected, why));
        }
        if let Some(sampled) = sampled {
            self.keys.count(&sampled, &response);
        }
        if let Some(observer) = observer {
            observer.on_reply(&response);
        }
        let mut reply = Reply {
            id,
            kind,
            weight: weight(&response),
            response,
            refusal,
            anchor_version,
            partitions,
            placement,
        };
        if let Destination::Stream(sink, _) = &mut session.destination {
            if let Some(unread) = &mut session.unread {
                if has_read_data(&reply) && !unread.has_room_for(reply.weight) {
                    reject_unread(&mut reply);
                }
                drop_outcome_without_room(&mut reply, &unread.download);
                unread.set(unread.weight + reply.weight);
            }
            self.counting.on_reply(counted, &reply.response, refusal, &session.client);
            return sink.send(reply);
        }
        let Some(session) = self.open.remove(&to.session) else { return };
        match session.destination {
            Destination::Call(sender) => {
                let unread = self.hold_for_call(&session.client, &mut reply);
                self.counting.on_reply(counted, &reply.response, refusal, &session.client);
                drop(sender.send(CallReply { reply, unread }));
            }
            Destination::Trace(sender) => {
                drop(sender.send(Traced { response: reply.response, steps }));
            }
            Destination::Stream(..) => {}
        }
    }

    /// Accounts for the memory of the reply to a single call, or replaces it with a rejection.
    fn hold_for_call(&self, client: &Client, reply: &mut Reply) -> Option<Download> {
        if !has_read_data(reply) && !matches!(reply.response, ClientResponse::Outcome(_)) {
            return None;
        }
        let mut download = self.download(client)?;
        if has_read_data(reply) && !download.make_room(reply.weight) {
            reject_unread(reply);
            return None;
        }
        drop_outcome_without_room(reply, &download);
        download.set(reply.weight);
        Some(download)
    }
}

/// Whether a reply may be replaced with a rejection. The outcome of an update may not, because the
/// update may have been applied.
fn has_read_data(reply: &Reply) -> bool {
    matches!(reply.response, ClientResponse::Value { .. } | ClientResponse::Page { .. })
}

fn reject_unread(reply: &mut Reply) {
    let rejection = RequestError::new(FailureKind::Overloaded, Download::REFUSAL);
    reply.response = ClientResponse::Failed(rejection);
    reply.weight = weight(&reply.response);
}

/// Replaces the large outcome of a transaction or a compare-and-set if the node has no memory left
/// for it. Its size is not known when the request is admitted, so many of them could otherwise
/// exceed the allowance together.
fn drop_outcome_without_room(reply: &mut Reply, download: &Download) {
    if matches!(reply.kind, RequestKind::CompareAndSet | RequestKind::Transact)
        && matches!(reply.response, ClientResponse::Outcome(_))
        && !download.make_room_for_outcome(reply.weight)
    {
        // This must not be a rejection: the client would take an applied write for undone. A retry
        // with the same id gets the outcome from its receipt.
        let why = "the request may have been applied, but unread responses leave no memory for \
                   its result; read them, or send fewer requests at a time";
        reply.response = ClientResponse::Failed(RequestError::new(FailureKind::Indeterminate, why));
        reply.weight = weight(&reply.response);
    }
}

impl ShardLoop {
    /// Admits a request that writes an entry of `bytes`, or replies with a rejection. Replies above
    /// the default entry size are not reserved: they are limited when they arrive.
    /// For a range, `bytes` is the expected size of its rows.
    pub(crate) fn reserve(
        &mut self,
        session: SessionId,
        id: u64,
        kind: RequestKind,
        bytes: usize,
        counted: Option<Started>,
        now: Duration,
    ) -> Option<Ticket> {
        let least = self.pair_bytes().min(DEFAULT_PAIR_BYTES as usize);
        let reserved = match kind {
            RequestKind::Scan => SCAN_BYTES + bytes.max(least),
            RequestKind::Range => bytes.min(SCAN_BYTES) + least,
            _ => bytes.max(least),
        };
        let pending = Pending::new(id, kind, reserved, counted);
        let (from, fits) = self.sessions.register(session, pending)?;
        let rejection = if self.draining {
            RequestError::new(FailureKind::Rejected, STOPPING)
        } else if !fits {
            let why = "this session has too many requests in flight; wait for responses";
            RequestError::new(FailureKind::Overloaded, why)
        } else if matches!(kind, RequestKind::CompareAndSet | RequestKind::Transact)
            && self.sessions.is_slow_caller(session)
        {
            // Its reply may be large, and cannot be rejected later.
            RequestError::new(FailureKind::Overloaded, Download::REFUSAL)
        } else {
            let arrived = counted.map_or(now, |started| started.at);
            return Some(Ticket { from, reserved_at: now, arrived, are_keys_reported: false });
        };
        self.reply(from, ClientResponse::Failed(rejection));
        None
    }

    /// Starts a request on the shard that owns its key.
    pub(crate) fn start(
        &mut self,
        ticket: Ticket,
        request: ClientRequest,
        deadline: Duration,
        view: &View,
        now: Now,
    ) {
        self.sessions.keys.sample_partition(&request, now.elapsed, || request.partition(view));
        if !ticket.are_keys_reported
            && let Some(sampled) = self.sessions.keys.sample(&request, now.elapsed)
            && let Some(pending) = self.sessions.pending(&ticket)
        {
            pending.sampled = Some(sampled);
        }
        self.start_unsampled(ticket, request, deadline, view, now);
    }

    /// Samples one client's share of a combined request, and counts it at once.
    pub(crate) fn sample_part(&mut self, part: Part<'_>, are_keys_reported: bool, now: Duration) {
        let keys = &mut self.sessions.keys;
        if !keys.draw.draws() {
            return;
        }
        let Part { keyspace, key, right, bytes, .. } = part;
        if let Some(partition) = self.shard.view().partition_in(keyspace, key) {
            keys.partitions.at(now).record((keyspace, partition), 0, || ());
        }
        if !are_keys_reported {
            keys.record(Access { keyspace, key, is_write: right == Right::Write, bytes }, now);
        }
    }

    /// Counts a key that a protocol has sampled.
    pub(crate) fn count_key(&mut self, sample: KeySample<'_>) {
        let KeySample { keyspace, key, is_write, bytes } = sample;
        if let Some(keyspace) = self.keyspace_id(keyspace) {
            let now = self.clock().elapsed();
            self.sessions.keys.record(Access { keyspace, key, is_write, bytes }, now);
        }
    }

    pub(crate) fn start_unsampled(
        &mut self,
        ticket: Ticket,
        request: ClientRequest,
        deadline: Duration,
        view: &View,
        now: Now,
    ) {
        if let ClientOperation::Range(range) = &request.operation
            && let Some((placement, _)) = range.partition
            && let Some(pending) = self.sessions.pending(&ticket)
        {
            pending.placement = placement;
            if placement == Placement::Tag
                && !range.of_pages
                && let Some(layout) = &view.layout
            {
                pending.only_partition =
                    placement.partition_of_range(layout.hash_space(), &range.prefix, &[], None);
            }
        }
        let Ticket { from, reserved_at, arrived, .. } = ticket;
        self.count_queueing(now.elapsed.saturating_sub(arrived));
        self.shard.phases().add(RequestPhase::Begin, now.elapsed.saturating_sub(reserved_at));
        // With one shard, hashing the key here would be wasted.
        let has_choice = self.shared.mailboxes.len() > 1;
        let owner = if has_choice { self.owner(request.partition(view)) } else { self.index };
        if owner == self.index {
            self.start_here(from, request, deadline, now.elapsed);
            self.work(now);
        } else {
            self.mail.entry(owner).or_default().push(Mail::Request(from, request, deadline));
        }
    }

    pub(crate) fn fail(&mut self, ticket: Ticket, failure: RequestError) {
        self.reply(ticket.from, ClientResponse::Failed(failure));
    }

    /// Fails a request, and tells its front end that it was refused.
    pub(crate) fn refuse(&mut self, ticket: Ticket, kind: RefusalKind, failure: RequestError) {
        if let Some(pending) = self.sessions.pending(&ticket) {
            pending.refusal = Some(kind);
        }
        self.fail(ticket, failure);
    }

    pub(crate) fn observe(&mut self, ticket: &Ticket, observer: Arc<dyn ReplyObserver>) {
        if let Some(pending) = self.sessions.pending(ticket) {
            pending.observer = Some(observer);
        }
    }

    pub(super) fn start_here(
        &mut self,
        from: ClientRef,
        mut request: ClientRequest,
        deadline: Duration,
        now: Duration,
    ) {
        request.timeout = deadline.saturating_sub(now);
        self.inputs.push_back(ShardInput::Client { from, request });
    }

    /// Runs a request on the thread that owns its key, and records its steps.
    pub(crate) fn trace(&mut self, request: ClientRequest) -> oneshot::Receiver<Traced> {
        self.adopt_posted_view();
        let (sender, receiver) = oneshot::channel();
        let owner = self.owner(request.partition(self.shard.view()));
        let deadline = self.clock().elapsed().saturating_add(request.timeout);
        if self.draining {
            let response =
                ClientResponse::Failed(RequestError::new(FailureKind::Rejected, STOPPING));
            drop(sender.send(Traced { response, steps: Vec::new() }));
        } else if owner == self.index {
            self.trace_here(request, deadline, sender);
        } else {
            self.mail.entry(owner).or_default().push(Mail::Trace(request, deadline, sender));
        }
        self.run();
        receiver
    }

    pub(super) fn trace_here(
        &mut self,
        request: ClientRequest,
        deadline: Duration,
        sender: oneshot::Sender<Traced>,
    ) {
        let session = self.sessions.open(Destination::Trace(sender), Client::default());
        let pending = Pending::new(0, RequestKind::Get, 0, None);
        if let Some((from, _)) = self.sessions.register(session, pending) {
            self.shard.follow(from);
            self.start_here(from, request, deadline, self.clock().elapsed());
        }
    }

    /// Delivers a response to its session, on whichever thread that lives.
    pub(super) fn reply(&mut self, to: ClientRef, response: ClientResponse) {
        let thread = ShardIndex((to.session >> 48) as u16);
        if thread != self.index {
            // A small reply is covered by its request's reservation.
            let bytes =
                Some(weight(&response)).filter(|bytes| *bytes > DEFAULT_PAIR_BYTES as usize);
            let charge = bytes.map(|bytes| self.mailbox().transit.charge(bytes));
            let mail = self.mail.entry(thread).or_default();
            mail.push(Mail::Reply(to, response));
            return mail.extend(charge);
        }
        let steps = self.shard.followed(to).unwrap_or_default();
        let layout = self.shard.view().layout.as_ref();
        let partitions = layout.map_or(0, |layout| layout.hash_space().count());
        self.sessions.reply(to, response, partitions, steps);
    }
}

/// The approximate size of a response.
fn weight(response: &ClientResponse) -> usize {
    const FRAME: usize = 64;
    FRAME
        + response.record().map_or(0, |record| record.as_bytes().len())
        + match response {
            ClientResponse::Value { context, .. } => context.len(),
            ClientResponse::Outcome(outcome) => outcome.output_bytes(),
            ClientResponse::Page { rows, .. } => {
                rows.iter().map(|(key, record)| key.len() + record.as_bytes().len() + FRAME).sum()
            }
            ClientResponse::Failed(failure) => failure.message.len(),
            _ => 0,
        }
}

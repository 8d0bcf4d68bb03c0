//! A [`Host`] around one real shard, with a map for its disk. Every client has all rights.

use std::cell::RefCell;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use futures_util::stream::{self, BoxStream};
use kvorum_cluster::{
    CacheSettings, Catalog, DEFAULT_KEYSPACE, KeyspaceChange, KeyspaceOptions, Layout,
    LayoutMember, Mode, Now, View, ViewMember,
};
use kvorum_frontend::remote::Remote;
use kvorum_frontend::watch::{Chunks, WatchError, WatchRequest};
use kvorum_frontend::{Part, Reply, SlowCommand, *};
use kvorum_journal::{Changes, Cursor, Watch};
use kvorum_node::{
    ClientOperation, ClientRef, ClientRequest, ClientResponse, FailureKind, Page, RequestError,
    ScanPage, Shard, ShardConfig, ShardEffect, ShardInput,
};
use kvorum_record::{ActorId, KeyRange, KeyspaceId, NodeId, Record, Secret, StoredKey};
use kvorum_ring::{Partitions, Placement, Replication};
use tokio::sync::{oneshot, watch};
use tokio::time::Instant;

const ME: NodeId = NodeId(1);

thread_local! {
    static NODE: RefCell<Option<Node>> = const { RefCell::new(None) };
}

type Receiver = Box<dyn FnOnce(&mut Node, ClientResponse)>;

struct Node {
    host: OneShard,
    shard: Shard,
    disk: BTreeMap<StoredKey, Record>,
    requests: slab::Slab<Receiver>,
    sinks: Vec<Box<dyn ReplySink>>,
    /// Larger requests are rejected, as if the cluster were unavailable.
    available_bytes: usize,
    combined_calls: usize,
    /// The requests that connections have sent by themselves.
    own_calls: usize,
}

#[derive(Clone)]
pub(super) struct OneShard {
    facts: NodeFacts,
    placement: Placement,
    started: Instant,
    pub(super) stopping: watch::Sender<bool>,
}

fn with_node<T>(work: impl FnOnce(&mut Node) -> T) -> T {
    NODE.with_borrow_mut(|node| work(node.as_mut().expect("the test has started a node")))
}

fn view(catalog: Catalog) -> Arc<View> {
    let placed =
        LayoutMember { id: ME, name: "n1".into(), dc: "dc".into(), rack: "r".into(), weight: 1 };
    let layout =
        Layout::found(Partitions::new(1).unwrap(), &Replication::PerCentre(1), vec![placed])
            .unwrap();
    let member = ViewMember {
        name: "n1".into(),
        peer: "peer".into(),
        client: "client".into(),
        actor: ActorId(1),
        dc: "dc".into(),
        state: kvorum_gossip::State::Up,
        catalog: catalog.version(),
    };
    let view =
        View::new(ME, None, Some(layout.into()), catalog.into(), [(ME, member)].into(), "dc", None);
    Arc::new(view)
}

impl OneShard {
    /// Starts a node on this thread, whose databases get `placement`.
    pub(super) fn start(protocol: &dyn Protocol, placement: Placement) -> (Self, Arc<dyn Service>) {
        let facts = NodeFacts {
            process: ActorId(1),
            name: "n1".into(),
            id: ME,
            release: "0",
            shards: 1,
            allowance: kvorum_frontend::memory::Allowance::new(128 << 20),
            slow_commands: Arc::default(),
            durability: None,
        };
        let host =
            Self { facts, placement, started: Instant::now(), stopping: watch::Sender::new(false) };
        let bound: Vec<_> = protocol.ports().listens.iter().map(|listen| listen.address).collect();
        let service = protocol.start(Arc::new(host.clone()), &bound);
        let mut options = ShardConfig::new(ActorId(1), 1);
        service.equip(&mut options, Arc::new(host.clone()));
        let shard = Shard::new(options, view(Catalog::found(Secret([7; 32]))));
        let mut node = Node {
            host: host.clone(),
            shard,
            disk: BTreeMap::new(),
            requests: slab::Slab::new(),
            sinks: Vec::new(),
            available_bytes: usize::MAX,
            combined_calls: 0,
            own_calls: 0,
        };
        node.step(ShardInput::Started);
        NODE.set(Some(node));
        tokio::spawn(async {
            loop {
                tokio::time::sleep(Duration::from_millis(1)).await;
                with_node(|node| {
                    node.step(ShardInput::Timeout);
                    node.step(ShardInput::Resume);
                });
            }
        });
        (host, service)
    }
}

impl Node {
    fn step(&mut self, input: ShardInput) {
        let mut inputs = VecDeque::from([input]);
        while let Some(input) = inputs.pop_front() {
            let mut effects = Vec::new();
            self.shard.step(self.host.now(), input, &mut effects);
            inputs.extend(effects.into_iter().filter_map(|effect| self.perform(effect)));
        }
    }

    fn perform(&mut self, effect: ShardEffect) -> Option<ShardInput> {
        match effect {
            ShardEffect::Reply { to, response, .. } => {
                self.requests.remove(to.request as usize)(self, response);
                None
            }
            ShardEffect::Append { seq, key, record, .. } => {
                self.disk.insert(key, record);
                Some(ShardInput::Durable(seq))
            }
            ShardEffect::Erase { seq, key, .. } => {
                self.disk.remove(&key);
                Some(ShardInput::Durable(seq))
            }
            ShardEffect::Load { op, key, .. } => {
                Some(ShardInput::Loaded { op, result: Ok(self.disk.get(&key).cloned()) })
            }
            ShardEffect::Scan { op, range, .. } => Some(ShardInput::Scanned {
                op,
                result: Ok(Page { rows: self.rows(&range), more: false }),
            }),
            ShardEffect::ScanSince { op, scan, .. } => {
                let mut page = ScanPage { rows: self.rows(&scan.range), ..ScanPage::default() };
                if scan.reverse {
                    page.rows.reverse();
                }
                Some(ShardInput::ScannedSince { op, result: Ok(page) })
            }
            ShardEffect::Yield => Some(ShardInput::Resume),
            _ => None,
        }
    }

    fn rows(&self, range: &KeyRange) -> Vec<(StoredKey, Record)> {
        let rows = self.disk.iter().filter(|(key, _)| range.contains(key.as_bytes()));
        rows.map(|(key, record)| (key.clone(), record.clone())).collect()
    }

    /// The timeout is long enough for any machine.
    fn ask(&mut self, keyspace: KeyspaceId, operation: ClientOperation, receiver: Receiver) {
        let from = ClientRef { session: 0, request: self.requests.insert(receiver) as u64 };
        let request = ClientRequest::new(keyspace, Duration::from_secs(60), operation);
        self.step(ShardInput::Client { from, request });
    }

    fn keyspace(&self, name: &str) -> KeyspaceId {
        self.shard.view().catalog.by_name(name).map_or(DEFAULT_KEYSPACE, |keyspace| keyspace.id)
    }
}

pub(super) fn reject_requests_above(bytes: usize) {
    with_node(|node| node.available_bytes = bytes);
}

pub(super) fn combined_calls() -> usize {
    with_node(|node| node.combined_calls)
}

pub(super) fn own_calls() -> usize {
    with_node(|node| node.own_calls)
}

fn change_catalog(change: KeyspaceChange) {
    with_node(|node| {
        let (catalog, _) = node.shard.view().catalog.apply(&change).unwrap();
        node.step(ShardInput::View(view(catalog)));
    });
}

impl Host for OneShard {
    fn facts(&self) -> &NodeFacts {
        &self.facts
    }

    fn now(&self) -> Now {
        let elapsed = self.elapsed();
        Now { elapsed, unix_ms: 1_700_000_000_000 + elapsed.as_millis() as u64 }
    }

    fn elapsed(&self) -> Duration {
        self.started.elapsed()
    }

    fn stopped(&self) -> watch::Receiver<bool> {
        self.stopping.subscribe()
    }

    fn standings(&self) -> BoxStream<'static, Standing> {
        Box::pin(stream::empty())
    }

    fn announce_label(&self, _: &'static str, _: String) -> BoxFuture<'_, ()> {
        Box::pin(async {})
    }

    fn new_database_placement(&self) -> Placement {
        self.placement
    }

    fn current_catalog(&self, _: Instant) -> BoxFuture<'_, Result<u64, Failure>> {
        Box::pin(async { Ok(with_node(|node| node.shard.view().catalog.version())) })
    }

    fn resources(&self) -> kvorum_frontend::Resources {
        Default::default()
    }

    fn slow_commands(&self, forget: Vec<String>) -> BoxFuture<'static, Vec<SlowCommand>> {
        self.facts.slow_commands.forget(&forget);
        Box::pin(std::future::ready(self.facts.slow_commands.latest()))
    }

    fn rejected_connections(&self) -> u64 {
        0
    }

    fn authenticate(
        &self,
        _: &Remote,
        _: Bearer<'_>,
        _: Option<&[u8]>,
    ) -> Result<Arc<dyn Principal>, Refusal> {
        Ok(Arc::new(self.clone()))
    }

    fn accepts_without_token(&self, _: &Remote) -> bool {
        true
    }

    fn requires_tls(&self) -> bool {
        false
    }

    fn visit_view(&self, visit: &mut dyn FnMut(&View)) {
        with_node(|node| visit(node.shard.view()));
    }

    fn is_draining(&self) -> bool {
        *self.stopping.borrow()
    }

    fn call_internal(
        &self,
        keyspace: KeyspaceId,
        _: Duration,
        operation: ClientOperation,
    ) -> BoxFuture<'static, ClientResponse> {
        let (sender, response) = oneshot::channel();
        let receiver: Receiver = Box::new(|_, response| drop(sender.send(response)));
        with_node(|node| node.ask(keyspace, operation, receiver));
        Box::pin(async { response.await.unwrap() })
    }

    fn call_combined(&self, request: ClientRequest) -> BoxFuture<'static, ClientResponse> {
        with_node(|node| node.combined_calls += 1);
        self.call_internal(request.keyspace, request.timeout, request.operation)
    }

    fn poll_keys(&self, feed: Feed, from: Option<Cursor>) -> BoxFuture<'static, Option<Changes>> {
        let mut watch = Watch::default();
        watch.from = from;
        watch.wait_ms = 2000;
        let operation = ClientOperation::watch(feed.storage_id, feed.partition, watch);
        let response = self.call_internal(feed.keyspace, DEFAULT_TIMEOUT, operation);
        Box::pin(async { response.await.into_changes().ok()? })
    }

    fn count_unstarted(&self, _: Operation, _: &str, _: Outcome) {}
}

impl ShardAccess for OneShard {
    fn try_load(&self, _: &StoredKey) -> Option<Option<Record>> {
        None
    }

    fn load(&self, _: &StoredKey) -> Option<Option<Record>> {
        None
    }

    /// The node's timer does that.
    fn resume(&self) {}
}

impl Principal for OneShard {
    fn user_name(&self) -> Option<Arc<str>> {
        None
    }

    fn is_anonymous(&self) -> bool {
        true
    }

    fn exchange(
        &self,
        _: RequestKind,
        _: ApiRequest,
        _: std::time::Instant,
    ) -> BoxFuture<'static, Result<Reply, RequestError>> {
        unreachable!("Redis connections use sessions")
    }

    fn watch(&self, _: WatchRequest) -> BoxFuture<'static, Result<Chunks, WatchError>> {
        unreachable!("Redis connections poll their feeds")
    }

    fn max_pair_bytes(&self, _: &str) -> usize {
        unreachable!("the leader checks the sizes of Redis values")
    }

    fn open(&self, sink: Box<dyn ReplySink>) -> Box<dyn Session> {
        with_node(|node| {
            node.sinks.push(sink);
            Box::new(SinkIndex(node.sinks.len() - 1))
        })
    }

    fn authorize(&self, _: Target, _: Right) -> Result<(), Refusal> {
        Ok(())
    }

    fn admit(&self, _: Target, _: Right) -> Result<(), Refusal> {
        Ok(())
    }

    fn rights(&self) -> Result<Arc<dyn Rights>, Refusal> {
        Ok(Arc::new(self.clone()))
    }

    fn create(&self, target: Target, _: Instant) -> BoxFuture<'_, Result<KeyspaceId, Failure>> {
        let name = target.storage();
        change_catalog(KeyspaceChange::create(name, Mode::Strong, self.placement));
        Box::pin(async move { Ok(with_node(|node| node.keyspace(name))) })
    }

    fn truncate(&self, targets: Vec<Target>, _: Instant) -> BoxFuture<'_, Result<(), Failure>> {
        let names = targets.iter().map(|target| target.storage().into()).collect();
        change_catalog(KeyspaceChange::Truncate { names });
        Box::pin(async { Ok(()) })
    }

    fn admit_flush(&self, _: Target) -> BoxFuture<'_, Result<(), Failure>> {
        unreachable!("the Redis port truncates its databases")
    }

    fn create_cache(
        &self,
        _: Target,
        _: CacheSettings,
        _: Instant,
    ) -> BoxFuture<'_, Result<KeyspaceId, Failure>> {
        unreachable!("the Redis port creates only databases")
    }

    fn set_cache(
        &self,
        _: Target,
        _: Vec<Target>,
        _: CacheSettings,
        _: Instant,
    ) -> BoxFuture<'_, Result<(), Failure>> {
        unreachable!("eviction is tested on real nodes")
    }

    fn set_notifications(
        &self,
        target: Target,
        _: Vec<Target>,
        bits: u32,
        _: Instant,
    ) -> BoxFuture<'_, Result<(), Failure>> {
        let options = KeyspaceOptions { notifications: Some(bits), ..KeyspaceOptions::default() };
        change_catalog(KeyspaceChange::Alter { name: target.storage().into(), options });
        Box::pin(async { Ok(()) })
    }
}

impl Rights for OneShard {
    fn refreshed(&self) -> Option<Arc<dyn Rights>> {
        None
    }

    fn may_read(&self, _: &str) -> bool {
        true
    }

    fn may_write(&self, _: &str) -> bool {
        true
    }

    fn may_monitor(&self) -> bool {
        true
    }

    fn controls(&self, _: Option<&str>) -> bool {
        true
    }

    fn close(&self, _: Option<&str>, close: &dyn Fn()) -> bool {
        close();
        true
    }
}

struct SinkIndex(usize);

impl Session for SinkIndex {
    fn submit(&mut self, batch: &mut Vec<Submission>) {
        let sink = self.0;
        for Submission { id, kind, request, .. } in batch.drain(..) {
            let receiver: Receiver = Box::new(move |node, response| {
                let placement = node.host.placement;
                node.sinks[sink].send(Reply {
                    id,
                    kind,
                    response,
                    refusal: None,
                    anchor_version: None,
                    partitions: 1,
                    placement,
                    weight: 0,
                });
            });
            let name = request.stored_in.unwrap_or(&request.keyspace);
            with_node(|node| {
                node.own_calls += 1;
                if request.bytes > Some(node.available_bytes) {
                    let error = RequestError::new(FailureKind::Rejected, "unavailable");
                    receiver(node, ClientResponse::Failed(error));
                } else {
                    node.ask(node.keyspace(name), request.operation, receiver);
                }
            });
        }
    }

    fn admit_part(&mut self, _: Part<'_>) -> bool {
        with_node(|node| node.available_bytes == usize::MAX)
    }

    fn mark_sent(&self, _: usize) {}

    fn refusal(&self) -> Option<&Refusal> {
        None
    }

    fn count(&self, _: &str, _: Duration, _: &mut dyn Iterator<Item = (Operation, Outcome)>) {}

    fn flush_counts(&self) {}
}

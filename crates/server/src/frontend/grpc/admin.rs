//! The `Admin` service: what operators ask. Nothing here is on a request's path.

mod cluster;
pub(crate) mod keyspaces;
mod layout;
mod maintenance;
pub(crate) mod repair;
pub(crate) mod trace;
pub(crate) mod verify;
mod watch_status;
mod why;

use std::collections::BTreeMap;
use std::time::Duration;

use kvorum_node::{Layout, View};
use kvorum_ring::{PartitionId, Token};
use kvorum_wire::{AFTER_EPOCH_HEADER, v1};
use tokio::sync::{Semaphore, mpsc, oneshot, watch};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status};

use crate::codec;
use crate::frontend::grpc::admin::why::why;
use crate::host::clock::Clock;
use crate::runtime::control_loop::{ControlEvent, Snapshot};

/// How long a question for the next topology waits at most.
const TOPOLOGY_WAIT: Duration = Duration::from_secs(60);
/// So many wait at a time, and others are answered at once: each holds a connection.
static TOPOLOGY_WAITS: Semaphore = Semaphore::const_new(128);

#[derive(Clone)]
pub(crate) struct AdminService {
    pub(crate) name: String,
    pub(crate) control: mpsc::Sender<ControlEvent>,
    pub(crate) snapshot: watch::Receiver<Snapshot>,
    pub(crate) clock: Clock,
    /// What an operator should know of this node itself.
    pub(crate) warnings: Vec<String>,
    /// The number of the last event of a member.
    pub(crate) last_event: watch::Receiver<u64>,
    pub(crate) stopped: watch::Receiver<bool>,
}

impl AdminService {
    /// Asks the control part.
    pub(crate) async fn ask<T>(
        &self,
        question: impl FnOnce(oneshot::Sender<T>) -> ControlEvent,
    ) -> Result<T, Status> {
        let (reply, answer) = oneshot::channel();
        let stopping = || rejected("the node is stopping".to_owned());
        self.control.send(question(reply)).await.map_err(|_| stopping())?;
        answer.await.map_err(|_| stopping())
    }

    /// Waits a while for a layout after that one. It keeps no node from stopping.
    async fn until_after_epoch(&self, known: u64) {
        let Ok(_waiting) = TOPOLOGY_WAITS.try_acquire() else { return };
        let (mut snapshot, mut stopped) = (self.snapshot.clone(), self.stopped.clone());
        let is_after = |it: &Snapshot| it.view.layout.as_ref().is_some_and(|it| it.epoch() > known);
        tokio::select! {
            _ = snapshot.wait_for(is_after) => {}
            _ = stopped.wait_for(|stopped| *stopped) => {}
            () = tokio::time::sleep(TOPOLOGY_WAIT) => {}
        }
    }

    /// The cluster as this node sees it, and the number of the last event that this is the outcome
    /// of.
    pub(crate) async fn told_status(&self) -> Result<(v1::StatusResponse, u64), Status> {
        let status = self.ask(ControlEvent::Status).await?;
        let members = status.members.into_iter().map(|member| v1::Member {
            name: member.name,
            id: member.id.to_string(),
            client: member.client.to_string(),
            peer: member.peer.to_string(),
            dc: member.dc,
            rack: member.rack,
            weight: member.weight,
            state: member.state.to_string(),
            partitions: u32::try_from(member.partitions).unwrap_or(u32::MAX),
            bytes: member.bytes,
            heartbeat_age_ms: member
                .heartbeat_age
                .map(|age| u64::try_from(age.as_millis()).unwrap_or(u64::MAX)),
            in_doubt: member.in_doubt,
            pulled: member.pulled,
            to_pull: member.to_pull,
            disk_low: member.disk_low,
            store_failed: member.store_failed,
            clock_wrong: member.clock_wrong,
            load: Some(v1::Load {
                operations: member.load.operations,
                queue_us: member.load.queue_us,
                disk_permille: member.load.disk_permille,
                memory_permille: member.load.memory_permille,
                disk_bytes: member.load.disk_bytes,
            }),
        });
        // Once: who holds one look at it and waits for another may wait for a writer that waits for
        // the first.
        let Snapshot { view, ready, in_step, .. } = self.snapshot.borrow().clone();
        let now_ms = self.clock.now().unix_ms;
        let in_step_for = |(partition, since): &(PartitionId, Option<u64>)| v1::PartitionInStep {
            partition: partition.0.into(),
            for_ms: since.map(|since| now_ms.saturating_sub(since)),
        };
        let told = v1::StatusResponse {
            cluster: status.cluster.map(|cluster| cluster.to_string()).unwrap_or_default(),
            epoch: status.epoch,
            phase: status.phase.to_string(),
            partitions: status.partitions,
            members: members.collect(),
            warnings: status.warnings.into_iter().chain(self.warnings.iter().cloned()).collect(),
            answered_by: self.name.clone(),
            pair_bytes: view.layout.as_ref().map_or(0, |layout| layout.pair_bytes()),
            version: env!("CARGO_PKG_VERSION").to_owned(),
            ready,
            in_step: in_step.iter().map(in_step_for).collect(),
        };
        Ok((told, status.last_event))
    }
}

/// Certainly nothing was done, and another node may be able to.
fn rejected(message: String) -> Status {
    codec::client::status(v1::Error { kind: v1::error::Kind::Rejected.into(), message })
}

/// The layout of a view.
pub(crate) fn layout(view: &View) -> Result<&Layout, Status> {
    view.layout
        .as_deref()
        .ok_or_else(|| rejected(format!("not ready: {}", view.not_ready_because())))
}

/// Where a key lives.
fn place(layout: &Layout, key: &[u8]) -> v1::KeyPlace {
    let names = |row: &[u16]| {
        row.iter().map(|index| layout.members()[usize::from(*index)].name.to_string()).collect()
    };
    let token = Token::of(key);
    let partition = layout.partitions().of(token);
    v1::KeyPlace {
        token: token.0,
        partition: partition.0.into(),
        replicas: names(&layout.holders(partition)),
        fallbacks: names(layout.table().fallbacks(partition)),
    }
}

#[tonic::async_trait]
impl v1::admin_server::Admin for AdminService {
    type WatchStatusStream = ReceiverStream<Result<v1::WatchStatusResponse, Status>>;

    async fn status(
        &self,
        _: Request<v1::StatusRequest>,
    ) -> Result<Response<v1::StatusResponse>, Status> {
        Ok(Response::new(self.told_status().await?.0))
    }

    async fn watch_status(
        &self,
        _: Request<v1::WatchStatusRequest>,
    ) -> Result<Response<Self::WatchStatusStream>, Status> {
        Ok(Response::new(watch_status::start(self.clone())))
    }

    async fn hints(
        &self,
        _: Request<v1::HintsRequest>,
    ) -> Result<Response<v1::HintsResponse>, Status> {
        let view = self.snapshot.borrow().view.clone();
        let now_ms = self.clock.now().unix_ms;
        let queues = self.ask(ControlEvent::Hints).await?;
        let queues = queues.into_iter().map(|queue| v1::HintQueue {
            target: view.name_of(queue.target),
            count: queue.count,
            bytes: queue.bytes,
            owed: queue.owed,
            oldest_age_ms: now_ms.saturating_sub(queue.oldest_unix_ms),
        });
        Ok(Response::new(v1::HintsResponse { holder: self.name.clone(), queues: queues.collect() }))
    }

    async fn ring(
        &self,
        request: Request<v1::RingRequest>,
    ) -> Result<Response<v1::RingResponse>, Status> {
        let view = self.snapshot.borrow().view.clone();
        let layout = layout(&view)?;
        let place = request.into_inner().key.map(|key| place(layout, &key));
        let mut first: BTreeMap<u16, u32> = BTreeMap::new();
        for partition in layout.partitions().iter() {
            if let Some(index) = layout.holders(partition).first() {
                *first.entry(*index).or_default() += 1;
            }
        }
        let shares = (0..).zip(layout.members()).map(|(index, member)| v1::Share {
            name: member.name.to_string(),
            dc: member.dc.to_string(),
            rack: member.rack.to_string(),
            weight: member.weight,
            partitions: u32::try_from(layout.share(member.id)).unwrap_or(u32::MAX),
            first: first.get(&index).copied().unwrap_or(0),
        });
        let mut shares: Vec<_> = shares.collect();
        shares.sort_by(|a, b| a.name.cmp(&b.name));
        Ok(Response::new(v1::RingResponse {
            place,
            shares,
            partitions: layout.partitions().count(),
            epoch: layout.epoch(),
            replication: layout.replication().to_string(),
        }))
    }

    async fn why(
        &self,
        request: Request<v1::WhyRequest>,
    ) -> Result<Response<v1::WhyResponse>, Status> {
        let view = self.snapshot.borrow().view.clone();
        let request = request.into_inner();
        let place = place(layout(&view)?, &request.key);
        let partition = place.partition;
        let mut why = why(&view, self.clock, request, place).await?;
        why.agreements = self.agreements_of(partition).await?;
        Ok(Response::new(why))
    }

    async fn list_keyspaces(
        &self,
        _: Request<v1::ListKeyspacesRequest>,
    ) -> Result<Response<v1::ListKeyspacesResponse>, Status> {
        Ok(Response::new(self.listed_keyspaces()))
    }

    async fn create_keyspace(
        &self,
        request: Request<v1::CreateKeyspaceRequest>,
    ) -> Result<Response<v1::Keyspace>, Status> {
        self.created_keyspace(request.into_inner()).await.map(Response::new)
    }

    async fn alter_keyspace(
        &self,
        request: Request<v1::AlterKeyspaceRequest>,
    ) -> Result<Response<v1::Keyspace>, Status> {
        self.altered_keyspace(request.into_inner()).await.map(Response::new)
    }

    async fn drop_keyspace(
        &self,
        request: Request<v1::DropKeyspaceRequest>,
    ) -> Result<Response<v1::DropKeyspaceResponse>, Status> {
        self.dropped_keyspace(request.into_inner()).await?;
        Ok(Response::new(v1::DropKeyspaceResponse {}))
    }

    async fn topology(
        &self,
        request: Request<v1::TopologyRequest>,
    ) -> Result<Response<v1::TopologyResponse>, Status> {
        if let Some(known) = request.metadata().get(AFTER_EPOCH_HEADER) {
            let known = known.to_str().ok().and_then(|known| known.parse().ok());
            let why = || format!("the header {AFTER_EPOCH_HEADER} is no number; name an epoch");
            self.until_after_epoch(known.ok_or_else(|| Status::invalid_argument(why()))?).await;
        }
        let view = self.snapshot.borrow().view.clone();
        let layout = layout(&view)?;
        let nodes = layout.members().iter().map(|placed| {
            let member = view.members.get(&placed.id);
            v1::TopologyNode {
                name: placed.name.to_string(),
                client: member.map(|member| member.client.to_string()).unwrap_or_default(),
                dc: placed.dc.to_string(),
                up: member.is_some_and(kvorum_node::ViewMember::is_usable),
            }
        });
        let rows = layout.partitions().iter().map(|partition| v1::TopologyRow {
            nodes: layout.holders(partition).into_iter().map(u32::from).collect(),
        });
        Ok(Response::new(v1::TopologyResponse {
            epoch: layout.epoch(),
            partitions: layout.partitions().count(),
            nodes: nodes.collect(),
            rows: rows.collect(),
        }))
    }
}

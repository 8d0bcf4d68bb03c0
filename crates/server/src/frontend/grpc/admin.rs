//! The `Admin`, `Cluster` and `Maintenance` services: protobuf wrappers around [`Admin`].

mod backup;
mod cluster;
mod history;
mod keyspaces;
mod layout;
mod maintenance;
mod monitor;
mod security;
mod status;
mod trace;
pub(super) mod why;

use std::collections::BTreeMap;
use std::sync::Arc;

use kvorum_cluster::{KeyspaceChange, Layout, PoolId};
use kvorum_ring::Placement;
use kvorum_wire::AFTER_EPOCH_HEADER;
use kvorum_wire::v1;
use tokio_stream::StreamExt as _;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status};

use super::convert::timeout;
use super::rules::principal;
use crate::api::admin::{Admin, AdminError, NodeHandle, layout_of};
use crate::api::keyspaces::check_has_started;
use crate::codec::catalog::ranges::ranges_to_wire;
use crate::net::outbox::ResponseStream;

#[derive(Clone)]
pub(super) struct AdminService(pub(super) Arc<NodeHandle>);

impl AdminService {
    fn admin<T>(&self, request: &Request<T>) -> Admin {
        Admin::new(Arc::clone(&self.0), principal(request))
    }
}

/// The token, partition, replicas and fallbacks of a key.
fn place(admin: &Admin, layout: &Layout, keyspace: &str, key: &[u8]) -> v1::KeyPlace {
    let names = |row: &[u16]| {
        row.iter().map(|index| layout.members()[usize::from(*index)].name.to_string()).collect()
    };
    let placement = admin.placement(keyspace);
    let partition = admin.partition_of(layout, keyspace, key);
    v1::KeyPlace {
        token: placement.token_of(key).map_or(0, |token| token.0),
        partition: partition.0.into(),
        replicas: names(&layout.holders(partition)),
        fallbacks: names(layout.table().fallbacks(partition)),
    }
}

#[tonic::async_trait]
impl v1::admin_server::Admin for AdminService {
    type WatchStatusStream = ResponseStream<v1::WatchStatusResponse>;

    async fn status(
        &self,
        request: Request<v1::StatusRequest>,
    ) -> Result<Response<v1::StatusResponse>, Status> {
        let admin = self.admin(&request);
        Ok(Response::new(status::to_wire(&admin, admin.status().await?)))
    }

    async fn watch_status(
        &self,
        request: Request<v1::WatchStatusRequest>,
    ) -> Result<Response<Self::WatchStatusStream>, Status> {
        let admin = self.admin(&request);
        let updates = ReceiverStream::new(admin.watch_status()?);
        Ok(Response::new(Box::pin(updates.map(move |it| Ok(status::update_to_wire(&admin, it?))))))
    }

    async fn hints(
        &self,
        request: Request<v1::HintsRequest>,
    ) -> Result<Response<v1::HintsResponse>, Status> {
        let admin = self.admin(&request);
        let view = admin.view();
        let now_ms = admin.unix_ms();
        let queues = admin.hints().await?;
        let queues = queues.into_iter().map(|queue| v1::HintQueue {
            target: view.name_of(queue.target),
            count: queue.count,
            bytes: queue.bytes,
            owed: queue.owed,
            oldest_age_ms: now_ms.saturating_sub(queue.oldest_unix_ms),
        });
        Ok(Response::new(v1::HintsResponse { holder: admin.node_name(), queues: queues.collect() }))
    }

    async fn ring(
        &self,
        request: Request<v1::RingRequest>,
    ) -> Result<Response<v1::RingResponse>, Status> {
        let admin = self.admin(&request);
        let view = admin.view();
        let layout = layout_of(&view)?;
        let v1::RingRequest { key, keyspace } = request.into_inner();
        if key.is_some() {
            admin.authorize_locating(&keyspace)?;
        }
        let place = key.map(|key| place(&admin, layout, &keyspace, &key));
        let mut first: BTreeMap<u16, u32> = BTreeMap::new();
        for partition in layout.all_partitions() {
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
        shares.sort_by(|a, b| kvorum_control::compare_names(&a.name, &b.name));
        Ok(Response::new(v1::RingResponse {
            place,
            shares,
            partitions: layout.hash_space().count(),
            epoch: layout.epoch(),
            replication: layout.replication().to_string(),
        }))
    }

    async fn why(
        &self,
        request: Request<v1::WhyRequest>,
    ) -> Result<Response<v1::WhyResponse>, Status> {
        Ok(Response::new(why::why(&self.admin(&request), request.into_inner()).await?))
    }

    async fn list_keyspaces(
        &self,
        request: Request<v1::ListKeyspacesRequest>,
    ) -> Result<Response<v1::ListKeyspacesResponse>, Status> {
        let admin = self.admin(&request);
        // A client takes a keyspace that is not listed for missing.
        check_has_started(&admin.view()).map_err(AdminError::from)?;
        Ok(Response::new(keyspaces::list(&admin)))
    }

    async fn create_keyspace(
        &self,
        request: Request<v1::CreateKeyspaceRequest>,
    ) -> Result<Response<v1::Keyspace>, Status> {
        Ok(Response::new(keyspaces::create(&self.admin(&request), request.into_inner()).await?))
    }

    async fn alter_keyspace(
        &self,
        request: Request<v1::AlterKeyspaceRequest>,
    ) -> Result<Response<v1::Keyspace>, Status> {
        Ok(Response::new(keyspaces::alter(&self.admin(&request), request.into_inner()).await?))
    }

    async fn drop_keyspace(
        &self,
        request: Request<v1::DropKeyspaceRequest>,
    ) -> Result<Response<v1::DropKeyspaceResponse>, Status> {
        let admin = self.admin(&request);
        let request = request.into_inner();
        let change = KeyspaceChange::Drop { name: request.name.into() };
        keyspaces::apply(&admin, change, request.timeout_ms).await?;
        Ok(Response::new(v1::DropKeyspaceResponse {}))
    }

    async fn topology(
        &self,
        request: Request<v1::TopologyRequest>,
    ) -> Result<Response<v1::TopologyResponse>, Status> {
        let admin = self.admin(&request);
        if let Some(known) = request.metadata().get(AFTER_EPOCH_HEADER) {
            let known = known.to_str().ok().and_then(|known| known.parse().ok());
            let why = || {
                format!("the header {AFTER_EPOCH_HEADER} is not a number; specify a layout epoch")
            };
            let known = known.ok_or_else(|| Status::invalid_argument(why()))?;
            admin.wait_for_layout_after(known).await?;
        }
        let view = admin.view();
        let layout = layout_of(&view)?;
        let nodes = layout.members().iter().map(|placed| {
            let member = view.members.get(&placed.id);
            v1::TopologyNode {
                name: placed.name.to_string(),
                client: member.map_or_default(|member| member.client.to_string()),
                dc: placed.dc.to_string(),
                up: member.is_some_and(kvorum_cluster::ViewMember::is_usable),
            }
        });
        let mut rows = layout.all_partitions().map(|partition| v1::TopologyRow {
            nodes: layout.holders(partition).into_iter().map(u32::from).collect(),
        });
        let hash_space = layout.hash_space();
        let pools = admin.keyspaces(&view).filter_map(|keyspace| {
            let pool = view.catalog.pool(keyspace.id);
            (pool != PoolId::SHARED).then(|| (keyspace.name.to_string(), pool.0.into()))
        });
        // Partitions are numbered within their pool, so a client that knows no pools finds a row
        // for each. The node there forwards its requests.
        let placements = admin.keyspaces(&view).filter_map(|keyspace| {
            let placement =
                PoolId::SHARED.placement(view.catalog.placement(keyspace.id), hash_space);
            (placement != Placement::Key)
                .then(|| (keyspace.name.to_string(), placement.to_number()))
        });
        let ranges = admin.keyspaces(&view).filter_map(|keyspace| {
            let ranges = view.catalog.ranges(keyspace.id)?;
            if !admin.may_see_boundaries(&keyspace.name) {
                return None;
            }
            let mut ranges = ranges_to_wire(ranges);
            for partition in &mut ranges.partitions {
                *partition %= hash_space.count();
            }
            Some((keyspace.name.to_string(), ranges))
        });
        let mut response = Response::new(v1::TopologyResponse {
            epoch: layout.epoch(),
            partitions: layout.hash_space().count(),
            nodes: nodes.collect(),
            rows: rows.by_ref().take(hash_space.count() as usize).collect(),
            pool_rows: rows.collect(),
            pools: pools.collect(),
            placements: placements.collect(),
            ranges: ranges.collect(),
        });
        let me = layout.members().iter().find(|placed| placed.id == view.me);
        if let Some(name) = me.and_then(|placed| placed.name.parse().ok()) {
            response.metadata_mut().insert(kvorum_wire::NODE_NAME_HEADER, name);
        }
        Ok(response)
    }
}

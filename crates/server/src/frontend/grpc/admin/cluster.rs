//! The `Cluster` service: the agreed state, its health, and recovery from losing most voters.

use std::time::Duration;

use kvorum_node::Secret;
use kvorum_node::control::{ClusterMember, ClusterStatus, Health, Problem};
use kvorum_wire::v1;
use tokio::time::timeout;
use tonic::{Request, Response, Status};

use crate::frontend::grpc::admin::AdminService;
use crate::runtime::control_loop::ControlEvent;
use crate::wiring::identity;

/// How long saving a recovered state may take.
const SAVED_WITHIN: Duration = Duration::from_secs(5);

#[tonic::async_trait]
impl v1::cluster_server::Cluster for AdminService {
    async fn show_cluster(
        &self,
        _: Request<v1::ShowClusterRequest>,
    ) -> Result<Response<v1::ShowClusterResponse>, Status> {
        let status = self.ask(ControlEvent::ClusterStatus).await?;
        Ok(Response::new(self.shown_cluster(status)))
    }

    async fn recover_cluster(
        &self,
        request: Request<v1::RecoverClusterRequest>,
    ) -> Result<Response<v1::ShowClusterResponse>, Status> {
        let secret = identity::random_secret();
        let secret: Secret = secret.map_err(|error| Status::internal(error.to_string()))?;
        let is_forced = request.into_inner().force;
        let before = self.ask(ControlEvent::ClusterStatus).await?;
        let before = before.cluster.map_or(0, |cluster| cluster.version.number);
        let recovered = |reply| ControlEvent::Recover { is_forced, secret, reply };
        self.ask(recovered).await?.map_err(Status::failed_precondition)?;
        let mut snapshot = self.snapshot.clone();
        let is_saved = snapshot.wait_for(|it| it.view.catalog.version() > before);
        if timeout(SAVED_WITHIN, is_saved).await.is_err() {
            return Err(Status::unknown("the node has not saved it yet; see `kvctl cluster show`"));
        }
        let status = self.ask(ControlEvent::ClusterStatus).await?;
        Ok(Response::new(self.shown_cluster(status)))
    }

    async fn show_layout(
        &self,
        _: Request<v1::ShowLayoutRequest>,
    ) -> Result<Response<v1::ShowLayoutResponse>, Status> {
        self.shown_layout().await.map(Response::new)
    }

    async fn show_health(
        &self,
        _: Request<v1::ShowHealthRequest>,
    ) -> Result<Response<v1::ShowHealthResponse>, Status> {
        let health = self.ask(ControlEvent::Health).await?;
        Ok(Response::new(self.shown_health(health)))
    }

    async fn change_nodes(
        &self,
        request: Request<v1::ChangeNodesRequest>,
    ) -> Result<Response<v1::ShowLayoutResponse>, Status> {
        self.changed_nodes(request.into_inner()).await.map(Response::new)
    }
}

impl AdminService {
    fn shown_health(&self, health: Health) -> v1::ShowHealthResponse {
        let count = |n: usize| u32::try_from(n).unwrap_or(u32::MAX);
        let problem = |problem: Problem| v1::Problem {
            kind: problem.kind.name().to_owned(),
            node: problem.node.unwrap_or_default(),
            message: problem.message,
        };
        v1::ShowHealthResponse {
            problems: health.problems.into_iter().map(problem).collect(),
            nodes_up: count(health.nodes_up),
            partitions: health.partitions,
            moves: count(health.moves),
            answered_by: self.name.clone(),
        }
    }

    fn shown_cluster(&self, status: ClusterStatus) -> v1::ShowClusterResponse {
        let member = |member: ClusterMember| v1::ClusterMember {
            name: member.name,
            id: member.id.to_string(),
            state: member.state.to_string(),
            voter: member.is_voter,
            version: member.version,
            protocol: member.protocol,
        };
        let cluster = status.cluster.as_deref();
        v1::ShowClusterResponse {
            cluster: cluster.map(|cluster| cluster.id.to_string()).unwrap_or_default(),
            version: cluster.map_or(0, |cluster| cluster.version.number),
            recoveries: cluster.map_or(0, |cluster| cluster.version.recoveries),
            protocol: cluster.map_or(0, |cluster| cluster.protocol),
            members: status.members.into_iter().map(member).collect(),
            undecidable: status.undecidable.unwrap_or_default(),
            answered_by: self.name.clone(),
        }
    }
}

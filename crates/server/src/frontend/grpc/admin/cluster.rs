//! The `Cluster` service: the agreed state, cluster health, and recovery after losing a majority of
//! voters.

use kvorum_control::{ClusterMember, ClusterStatus, Health, Hotspot, Problem, UsageUnit};
use kvorum_wire::v1;
use tonic::{Request, Response, Status};

use super::{AdminService, layout, timeout};
use crate::api::admin::Admin;

#[tonic::async_trait]
impl v1::cluster_server::Cluster for AdminService {
    async fn show_cluster(
        &self,
        request: Request<v1::ShowClusterRequest>,
    ) -> Result<Response<v1::ShowClusterResponse>, Status> {
        let admin = self.admin(&request);
        Ok(Response::new(cluster_to_wire(&admin, admin.cluster().await?)))
    }

    async fn recover_cluster(
        &self,
        request: Request<v1::RecoverClusterRequest>,
    ) -> Result<Response<v1::ShowClusterResponse>, Status> {
        let admin = self.admin(&request);
        let status = admin.recover(request.into_inner().force).await?;
        Ok(Response::new(cluster_to_wire(&admin, status)))
    }

    async fn hold_upgrade(
        &self,
        request: Request<v1::HoldUpgradeRequest>,
    ) -> Result<Response<v1::ShowClusterResponse>, Status> {
        let admin = self.admin(&request);
        Ok(Response::new(cluster_to_wire(&admin, admin.hold_upgrade(true).await?)))
    }

    async fn finish_upgrade(
        &self,
        request: Request<v1::FinishUpgradeRequest>,
    ) -> Result<Response<v1::ShowClusterResponse>, Status> {
        let admin = self.admin(&request);
        Ok(Response::new(cluster_to_wire(&admin, admin.hold_upgrade(false).await?)))
    }

    async fn show_layout(
        &self,
        request: Request<v1::ShowLayoutRequest>,
    ) -> Result<Response<v1::ShowLayoutResponse>, Status> {
        let admin = self.admin(&request);
        Ok(Response::new(layout::to_wire(&admin, admin.layout().await?)))
    }

    async fn show_health(
        &self,
        request: Request<v1::ShowHealthRequest>,
    ) -> Result<Response<v1::ShowHealthResponse>, Status> {
        let admin = self.admin(&request);
        Ok(Response::new(health_to_wire(&admin, admin.health().await?)))
    }

    async fn check_stop(
        &self,
        request: Request<v1::CheckStopRequest>,
    ) -> Result<Response<v1::CheckStopResponse>, Status> {
        let admin = self.admin(&request);
        let check = admin.check_stop(&request.get_ref().nodes).await?;
        let counts = check.without_quorum.into_iter().map(|(name, count)| (name, count as u32));
        Ok(Response::new(v1::CheckStopResponse {
            without_quorum: counts.collect(),
            problems: check.problems.into_iter().map(problem_to_wire).collect(),
            answered_by: admin.node_name(),
        }))
    }

    async fn change_nodes(
        &self,
        request: Request<v1::ChangeNodesRequest>,
    ) -> Result<Response<v1::ShowLayoutResponse>, Status> {
        let admin = self.admin(&request);
        let request = request.into_inner();
        let change = layout::request_from_wire(request.change)?;
        let change = if request.force { change.forced() } else { change };
        let report = if request.plan {
            admin.plan_layout(change).await?
        } else {
            admin.change_layout(change, timeout(request.timeout_ms)).await?
        };
        Ok(Response::new(layout::to_wire(&admin, report)))
    }
}

fn problem_to_wire(problem: Problem) -> v1::Problem {
    v1::Problem {
        kind: problem.kind.name().to_owned(),
        node: problem.node.unwrap_or_default(),
        message: problem.message,
    }
}

fn health_to_wire(admin: &Admin, health: Health) -> v1::ShowHealthResponse {
    let count = |n: usize| u32::try_from(n).unwrap_or(u32::MAX);
    let hotspot = |hotspot: Hotspot| v1::Hotspot {
        node: hotspot.node,
        is_data: hotspot.unit == UsageUnit::Bytes,
        keyspace: hotspot.keyspace,
        partition: hotspot.partition.0.into(),
        permille: hotspot.permille,
        message: hotspot.message,
    };
    v1::ShowHealthResponse {
        hotspots: health.hotspots.into_iter().map(hotspot).collect(),
        problems: health.problems.into_iter().map(problem_to_wire).collect(),
        nodes_up: count(health.nodes_up),
        partitions: health.partitions,
        moves: count(health.moves),
        warnings: health.warnings,
        answered_by: admin.node_name(),
    }
}

fn cluster_to_wire(admin: &Admin, status: ClusterStatus) -> v1::ShowClusterResponse {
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
        cluster: cluster.map_or_default(|cluster| cluster.id.to_string()),
        version: cluster.map_or(0, |cluster| cluster.version.number),
        recoveries: cluster.map_or(0, |cluster| cluster.version.recoveries),
        protocol: cluster.map_or(0, |cluster| cluster.protocol),
        members: status.members.into_iter().map(member).collect(),
        undecidable: status.undecidable.unwrap_or_default(),
        answered_by: admin.node_name(),
    }
}

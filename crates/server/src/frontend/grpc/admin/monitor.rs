//! The `Monitor` service.

use std::time::Duration;

use kvorum_wire::v1;
use tonic::{Request, Response, Status};

use super::AdminService;
use crate::codec::monitor::{causes, non_empty};
use crate::report::Selection;

/// These fit into the 4 MiB that gRPC clients accept by default.
const DEFAULT_CONNECTIONS: usize = 1000;

#[tonic::async_trait]
impl v1::monitor_server::Monitor for AdminService {
    async fn stats(
        &self,
        request: Request<v1::StatsRequest>,
    ) -> Result<Response<v1::StatsResponse>, Status> {
        let history = Duration::from_secs(request.get_ref().history_seconds.into());
        Ok(Response::new(self.admin(&request).stats(history).await?.into()))
    }

    async fn latency(
        &self,
        request: Request<v1::LatencyRequest>,
    ) -> Result<Response<v1::LatencyResponse>, Status> {
        let admin = self.admin(&request);
        let v1::LatencyRequest { history_seconds, keyspace, operation } = request.into_inner();
        let history = Duration::from_secs(history_seconds.into());
        let selection =
            Selection { keyspace: non_empty(keyspace), operation: non_empty(operation) };
        Ok(Response::new(admin.latencies(history, selection).await?.into()))
    }

    async fn hot_keys(
        &self,
        request: Request<v1::HotKeysRequest>,
    ) -> Result<Response<v1::HotKeysResponse>, Status> {
        Ok(Response::new(self.admin(&request).hot_keys().await?.into()))
    }

    async fn big_keys(
        &self,
        request: Request<v1::BigKeysRequest>,
    ) -> Result<Response<v1::BigKeysResponse>, Status> {
        let admin = self.admin(&request);
        let keyspace = non_empty(request.into_inner().keyspace);
        Ok(Response::new(causes::big_keys(admin.big_keys(keyspace).await?)))
    }

    async fn clients(
        &self,
        request: Request<v1::ClientsRequest>,
    ) -> Result<Response<v1::ClientsResponse>, Status> {
        let limit = match request.get_ref().limit {
            0 => DEFAULT_CONNECTIONS,
            limit => limit as usize,
        };
        Ok(Response::new(causes::clients(self.admin(&request).clients(limit).await?)))
    }

    async fn disk(
        &self,
        request: Request<v1::DiskRequest>,
    ) -> Result<Response<v1::DiskResponse>, Status> {
        let admin = self.admin(&request);
        let v1::DiskRequest { node, keyspace } = request.into_inner();
        Ok(Response::new(admin.disk(non_empty(node), non_empty(keyspace)).await?.into()))
    }

    async fn diagnostics(
        &self,
        request: Request<v1::DiagnosticsRequest>,
    ) -> Result<Response<v1::DiagnosticsResponse>, Status> {
        let admin = self.admin(&request);
        let node = Some(request.into_inner().node).filter(|name| !name.is_empty());
        Ok(Response::new(admin.diagnostics(node).await?.into()))
    }
}

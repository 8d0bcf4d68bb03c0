//! The `Monitor` service.

use std::time::Duration;

use kvorum_wire::internal::v1;
use tonic::{Request, Response, Status};

use super::AdminService;
use crate::codec::monitor;

#[tonic::async_trait]
impl v1::monitor_server::Monitor for AdminService {
    async fn stats(
        &self,
        request: Request<v1::StatsRequest>,
    ) -> Result<Response<v1::StatsResponse>, Status> {
        let history = Duration::from_secs(request.get_ref().history_seconds.into());
        Ok(Response::new(monitor::stats(self.admin(&request).stats(history).await?)))
    }

    async fn hot_keys(
        &self,
        request: Request<v1::HotKeysRequest>,
    ) -> Result<Response<v1::HotKeysResponse>, Status> {
        Ok(Response::new(monitor::hot_keys(self.admin(&request).hot_keys().await?)))
    }

    async fn diagnostics(
        &self,
        request: Request<v1::DiagnosticsRequest>,
    ) -> Result<Response<v1::DiagnosticsResponse>, Status> {
        let admin = self.admin(&request);
        let node = Some(request.into_inner().node).filter(|name| !name.is_empty());
        Ok(Response::new(monitor::diagnostics(admin.diagnostics(node).await?)))
    }
}

//! The `PeerMonitor` service, with which another member asks for this node's statistics.

use kvorum_wire::v1;
use tonic::{Request, Response, Status};

use super::PeerService;
use crate::codec::monitor::peer::{decode_request, encode_report};
use crate::net::accept::ConnectionInfo;

pub(super) const MAX_REQUEST_BYTES: usize = 1 << 10;

#[tonic::async_trait]
impl v1::peer_monitor_server::PeerMonitor for PeerService {
    async fn report(
        &self,
        request: Request<v1::NodeReportRequest>,
    ) -> Result<Response<v1::NodeReport>, Status> {
        let remote = ConnectionInfo::of(&request).remote.clone();
        let _admitted =
            self.admit_member(remote, request.metadata(), "a request for statistics")?;
        let topic = decode_request(request.into_inner())
            .ok_or_else(|| Status::unimplemented("this node does not know the topic"))?;
        let report = self.monitor.own_report(topic).await;
        let report = report.ok_or_else(|| Status::unavailable("the node is stopping"))?;
        Ok(Response::new(encode_report(report)))
    }
}

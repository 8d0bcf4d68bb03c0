//! The `Maintenance` service: what a node does for the data that it holds, and how long that takes.

use kvorum_wire::v1;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status};

use crate::frontend::grpc::admin::AdminService;
use crate::frontend::grpc::admin::trace::trace;
use crate::frontend::grpc::admin::verify;
use crate::frontend::grpc::call_time::CallTime;

#[tonic::async_trait]
impl v1::maintenance_server::Maintenance for AdminService {
    type VerifyStream = ReceiverStream<Result<v1::VerifyResponse, Status>>;

    async fn verify(
        &self,
        _: Request<v1::VerifyRequest>,
    ) -> Result<Response<Self::VerifyStream>, Status> {
        verify::start(self.clone()).await.map(Response::new)
    }

    async fn repair(
        &self,
        request: Request<v1::RepairRequest>,
    ) -> Result<Response<v1::RepairResponse>, Status> {
        self.repaired(request.into_inner()).await.map(Response::new)
    }

    async fn trace(
        &self,
        request: Request<v1::TraceRequest>,
    ) -> Result<Response<v1::TraceResponse>, Status> {
        let time = match request.get_ref().value {
            Some(_) => CallTime::of_write(&request).await,
            None => CallTime::of_read(&request),
        };
        let view = self.snapshot.borrow().view.clone();
        trace(&view, request.into_inner(), time).await.map(Response::new)
    }
}

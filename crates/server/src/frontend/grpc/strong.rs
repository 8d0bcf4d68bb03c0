//! The `Strong` service. Like those of `Kv`, its calls run as sessions of one request.

use kvorum_wire::internal::v1;
use tonic::{Request, Response, Status};
use v1::request::Operation;
use v1::response::Result as Answer;

use super::call_time::CallTime;
use super::kv::{call, unexpected};
use super::rules::principal;
use super::unread;

pub(super) struct StrongService;

#[tonic::async_trait]
impl v1::strong_server::Strong for StrongService {
    async fn compare_and_set(
        &self,
        request: Request<v1::CompareAndSetRequest>,
    ) -> Result<Response<v1::CompareAndSetResponse>, Status> {
        let (time, mut principal) = (CallTime::of_write(&request).await, principal(&request));
        match call(Operation::CompareAndSet(request.into_inner()), time, &mut principal).await? {
            (Answer::CompareAndSet(compared), unread) => Ok(unread::counted(compared, unread)),
            _ => Err(unexpected()),
        }
    }

    async fn increment(
        &self,
        request: Request<v1::IncrementRequest>,
    ) -> Result<Response<v1::IncrementResponse>, Status> {
        let (time, mut principal) = (CallTime::of_write(&request).await, principal(&request));
        match call(Operation::Increment(request.into_inner()), time, &mut principal).await? {
            (Answer::Increment(incremented), _) => Ok(Response::new(incremented)),
            _ => Err(unexpected()),
        }
    }
}

//! The `Strong` service. Like those of `Kv`, its unary calls run as sessions of one request.

use kvorum_wire::v1;
use tokio_stream::StreamExt;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status};
use v1::request::Operation;
use v1::response::Result as Answer;

use super::call_time::CallTime;
use super::kv::{call, unexpected};
use super::memory::CallMemory;
use super::rules::principal;
use super::{chunks, journal, status};
use crate::api::watch;
use crate::net::outbox::ResponseStream;

pub(super) struct StrongService {
    pub(super) stopped: tokio::sync::watch::Receiver<bool>,
}

#[tonic::async_trait]
impl v1::strong_server::Strong for StrongService {
    type WatchStream = ResponseStream<v1::WatchResponse>;

    async fn compare_and_set(
        &self,
        request: Request<v1::CompareAndSetRequest>,
    ) -> Result<Response<v1::CompareAndSetResponse>, Status> {
        let (time, mut principal) = (CallTime::of_write(&request).await, principal(&request));
        let memory = CallMemory::of(&request).clone();
        match call(Operation::CompareAndSet(request.into_inner()), time, &mut principal).await? {
            (Answer::CompareAndSet(compared), unread) => Ok(memory.respond(compared, unread)),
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

    async fn transact(
        &self,
        request: Request<v1::TransactRequest>,
    ) -> Result<Response<v1::TransactResponse>, Status> {
        let time = CallTime::of_write(&request).await;
        let mut principal = principal(&request);
        let memory = CallMemory::of(&request).clone();
        match call(Operation::Transact(request.into_inner()), time, &mut principal).await? {
            (Answer::Transact(transacted), unread) => Ok(memory.respond(transacted, unread)),
            _ => Err(unexpected()),
        }
    }

    async fn watch(
        &self,
        request: Request<v1::WatchRequest>,
    ) -> Result<Response<Self::WatchStream>, Status> {
        let principal = principal(&request);
        let memory = CallMemory::of(&request).clone();
        let request = journal::watch_from_wire(request.into_inner()).map_err(status::of_failure)?;
        let started = watch::start(principal, request, self.stopped.clone()).await;
        let batches = ReceiverStream::new(started.map_err(status::of_watch)?);
        memory.release();
        Ok(chunks::respond(batches.map(|chunk| chunk.map_err(status::of_watch))))
    }
}

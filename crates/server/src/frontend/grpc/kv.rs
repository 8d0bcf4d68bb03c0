//! The `Kv` service. A unary call runs as a session of one request.

use std::sync::Arc;
use std::time::Duration;

use kvorum_node::ActorId;
use kvorum_wire::internal::v1;
use kvorum_wire::plain;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio_stream::StreamExt;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status, Streaming};
use v1::request::Operation;
use v1::response::Result as Answer;

use super::batch::{Turnstile, batch};
use super::call::Call;
use super::call_time::CallTime;
use super::rules::principal;
use super::session::SessionStream;
use super::{status, unread};
use crate::api::Principal;
use crate::api::data::{self, Unread};
use crate::net::accept::ConnectionInfo;
use crate::net::arrival::Arrivals;
use crate::net::outbox::ResponseStream;
use crate::runtime::usage::{self, Outcome};

/// The maximum number of streaming scans per shard thread. Each can buffer a few unread pages.
const MAX_SCANS: usize = 32;
/// A streaming scan is aborted if the client reads no page for this long.
const SCAN_READ_TIMEOUT: Duration = Duration::from_secs(30);

pub(crate) struct KvService {
    scans: Arc<Semaphore>,
    batches: Turnstile,
    process: ActorId,
}

impl KvService {
    pub(crate) fn new(process: ActorId) -> Self {
        Self { scans: Arc::new(Semaphore::new(MAX_SCANS)), batches: Turnstile::default(), process }
    }

    fn acquire_scan_permit(&self) -> Result<OwnedSemaphorePermit, Status> {
        let busy = "too many streaming scans on this node; finish reading the open ones, or try \
                    again later";
        Arc::clone(&self.scans).try_acquire_owned().map_err(|_| Status::resource_exhausted(busy))
    }
}

/// Executes one operation as a session would, within the call's deadline. Errors become gRPC
/// statuses.
pub(super) async fn call(
    operation: Operation,
    time: CallTime,
    principal: &mut Principal,
) -> Result<(Answer, Unread), Status> {
    let (response, unread) = Call::start(operation, time, principal).response().await;
    match response.result {
        Some(Answer::Error(error)) => Err(status::of_error(error)),
        Some(result) => Ok((result, unread)),
        None => Err(Status::internal("the response is empty")),
    }
}

pub(super) fn unexpected() -> Status {
    Status::internal("the response does not match the request")
}

#[tonic::async_trait]
impl v1::kv_server::Kv for KvService {
    type ScanStream = ResponseStream<v1::ScanResponse>;
    type SessionStream = ResponseStream<v1::SessionResponse>;

    async fn get(
        &self,
        request: Request<v1::GetRequest>,
    ) -> Result<Response<v1::GetResponse>, Status> {
        let (time, mut principal) = (CallTime::of_read(&request), principal(&request));
        match call(Operation::Get(request.into_inner()), time, &mut principal).await? {
            (Answer::Get(get), unread) => Ok(unread::counted(get, unread)),
            _ => Err(unexpected()),
        }
    }

    async fn put(
        &self,
        request: Request<v1::PutRequest>,
    ) -> Result<Response<v1::PutResponse>, Status> {
        let (time, mut principal) = (CallTime::of_write(&request).await, principal(&request));
        match call(Operation::Put(request.into_inner()), time, &mut principal).await? {
            (Answer::Put(put), _) => Ok(Response::new(put)),
            _ => Err(unexpected()),
        }
    }

    async fn delete(
        &self,
        request: Request<v1::DeleteRequest>,
    ) -> Result<Response<v1::DeleteResponse>, Status> {
        let (time, mut principal) = (CallTime::of_write(&request).await, principal(&request));
        match call(Operation::Delete(request.into_inner()), time, &mut principal).await? {
            (Answer::Delete(delete), _) => Ok(Response::new(delete)),
            _ => Err(unexpected()),
        }
    }

    async fn batch_get(
        &self,
        request: Request<v1::BatchGetRequest>,
    ) -> Result<Response<v1::BatchGetResponse>, Status> {
        let (time, principal) = (CallTime::of_read(&request), principal(&request));
        let gets = request.into_inner().gets.into_iter().map(Operation::Get).collect();
        let (results, unread) = batch(gets, time, principal, &self.batches).await?;
        Ok(unread::counted(v1::BatchGetResponse { results }, unread))
    }

    async fn batch_put(
        &self,
        request: Request<v1::BatchPutRequest>,
    ) -> Result<Response<v1::BatchPutResponse>, Status> {
        let (time, principal) = (CallTime::of_write(&request).await, principal(&request));
        let puts = request.into_inner().puts.into_iter().map(Operation::Put).collect();
        let (results, _) = batch(puts, time, principal, &self.batches).await?;
        Ok(Response::new(v1::BatchPutResponse { results }))
    }

    async fn scan(
        &self,
        request: Request<v1::ScanRequest>,
    ) -> Result<Response<Self::ScanStream>, Status> {
        let permit = self.acquire_scan_permit().inspect_err(|_| {
            let scan = (usage::Operation::Scan, Some(&*request.get_ref().keyspace));
            data::count_unstarted([scan], Outcome::Overloaded);
        })?;
        let (pages, stream) = tokio::sync::mpsc::channel(1);
        // Follows the pages in the stream, so that an aborted scan does not look complete.
        let (aborted, end) = tokio::sync::mpsc::channel(1);
        let mut principal = principal(&request);
        let mut scan = request.into_inner();
        tokio::spawn(async move {
            let _permit = permit;
            let mut has_begun = false;
            loop {
                // The client's deadline applies to the whole stream, not to each page.
                let page = match call(
                    Operation::Scan(scan.clone()),
                    CallTime::unlimited(),
                    &mut principal,
                )
                .await
                {
                    Ok((Answer::Scan(page), _)) => page,
                    Ok(_) => {
                        return drop(
                            pages.send_timeout(Err(unexpected()), SCAN_READ_TIMEOUT).await,
                        );
                    }
                    Err(status) => {
                        // A scan is at least one request per partition. Once it has begun, a rate
                        // limit slows it down instead of ending it.
                        let wait = status::retry_after(&status);
                        let wait = wait.filter(|wait| has_begun && *wait <= SCAN_READ_TIMEOUT);
                        if let Some(wait) = wait
                            && tokio::time::timeout(wait, pages.closed()).await.is_err()
                        {
                            continue;
                        }
                        return drop(pages.send_timeout(Err(status), SCAN_READ_TIMEOUT).await);
                    }
                };
                has_begun = true;
                let (found, next) = (page.rows.len() as u64, page.next.clone());
                if pages.send_timeout(Ok(page), SCAN_READ_TIMEOUT).await.is_err() {
                    // The send also fails if the client has disconnected.
                    let _ = aborted.try_send(Err(Status::aborted(
                        "the scan was aborted because the client stopped reading it",
                    )));
                    return;
                }
                let limit_reached = scan.limit > 0 && found >= scan.limit;
                match next {
                    Some(next) if !limit_reached => {
                        scan.limit = scan.limit.saturating_sub(found);
                        scan.cursor = Some(next);
                    }
                    _ => return,
                }
            }
        });
        Ok(Response::new(Box::pin(ReceiverStream::new(stream).chain(ReceiverStream::new(end)))))
    }

    async fn session(
        &self,
        request: Request<Streaming<v1::SessionRequest>>,
    ) -> Result<Response<Self::SessionStream>, Status> {
        let connection = ConnectionInfo::of(&request).backlog.clone();
        let principal = principal(&request);
        let requests = Arrivals::grpc(request.into_inner(), connection);
        let mut session = SessionStream::open(principal, requests, self.process);
        session.metadata_mut().insert(plain::OFFER_HEADER, 1.into());
        Ok(session.map(|answers| Box::pin(answers) as Self::SessionStream))
    }
}

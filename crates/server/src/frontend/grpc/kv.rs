//! The `Kv` service. A unary call runs as a session of one request.

use std::sync::Arc;
use std::time::Duration;

use kvorum_frontend::Outcome;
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
use super::{convert, status, unread};
use crate::api::Principal;
use crate::api::data::{self, Unread};
use crate::net::accept::ConnectionInfo;
use crate::net::arrivals::Arrivals;
use crate::net::outbox::ResponseStream;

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

    /// Streams the pages of a scan or a range, behind the `first` one if that has been read.
    fn stream_pages(
        &self,
        mut operation: Operation,
        mut principal: Principal,
        first: Option<Answer>,
    ) -> Result<ResponseStream<Answer>, Status> {
        let permit = self.acquire_scan_permit().inspect_err(|_| {
            let scan = (kvorum_frontend::Operation::Scan, Some(convert::keyspace_of(&operation)));
            data::count_unstarted([scan], Outcome::Overloaded);
        })?;
        let (pages, stream) = tokio::sync::mpsc::channel(1);
        // Follows the pages in the stream, so that an aborted scan does not look complete.
        let (aborted, end) = tokio::sync::mpsc::channel(1);
        let mut has_begun = first.is_some();
        tokio::spawn(async move {
            let _permit = permit;
            loop {
                // The client's deadline applies to the whole stream, not to each page.
                let time = CallTime::unlimited();
                let page = match call(operation.clone(), time, &mut principal).await {
                    Ok((page, _)) => page,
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
                let has_more = advance(&mut operation, &page);
                if pages.send_timeout(Ok(page), SCAN_READ_TIMEOUT).await.is_err() {
                    // The send also fails if the client has disconnected.
                    let _ = aborted.try_send(Err(Status::aborted(
                        "the scan was aborted because the client stopped reading it",
                    )));
                    return;
                }
                if !has_more {
                    return;
                }
            }
        });
        let rest = ReceiverStream::new(stream).chain(ReceiverStream::new(end));
        Ok(Box::pin(tokio_stream::iter(first.map(Ok::<_, Status>)).chain(rest)))
    }
}

/// Moves a scan or a range behind one of its pages, and returns whether another follows.
fn advance(operation: &mut Operation, page: &Answer) -> bool {
    let deduct = |limit: &mut u64, rows: usize| {
        let is_unlimited = *limit == 0;
        *limit = limit.saturating_sub(rows as u64);
        is_unlimited || *limit > 0
    };
    match (operation, page) {
        (Operation::Scan(scan), Answer::Scan(page)) => {
            scan.cursor.clone_from(&page.next);
            page.next.is_some() && deduct(&mut scan.limit, page.rows.len())
        }
        (Operation::Range(range), Answer::Range(page)) => {
            range.after.clone_from(&page.next);
            page.next.is_some() && deduct(&mut range.limit, page.rows.len())
        }
        _ => false,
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
    type RangeStream = ResponseStream<v1::RangeResponse>;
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
        let principal = principal(&request);
        let pages = self.stream_pages(Operation::Scan(request.into_inner()), principal, None)?;
        Ok(Response::new(Box::pin(pages.map(|page| match page? {
            Answer::Scan(page) => Ok(page),
            _ => Err(unexpected()),
        }))))
    }

    async fn range(
        &self,
        request: Request<v1::RangeRequest>,
    ) -> Result<Response<Self::RangeStream>, Status> {
        let time = CallTime::of_read(&request);
        let mut principal = principal(&request);
        let mut range = Operation::Range(request.into_inner());
        let to_response = |page: Result<Answer, Status>| match page? {
            Answer::Range(page) => Ok(page),
            _ => Err(unexpected()),
        };
        // Most ranges have one page. Like a get, it needs no task or permit.
        let (first, unread) = call(range.clone(), time, &mut principal).await?;
        if !advance(&mut range, &first) {
            let only: Self::RangeStream = Box::pin(tokio_stream::once(to_response(Ok(first))));
            return Ok(unread::counted(only, unread));
        }
        let pages = self.stream_pages(range, principal, Some(first))?;
        Ok(Response::new(Box::pin(pages.map(to_response))))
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

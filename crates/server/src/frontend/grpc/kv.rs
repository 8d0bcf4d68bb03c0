//! The `Kv` service. A unary call runs as a session of one request.

use std::sync::Arc;
use std::task::{Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use futures_util::{StreamExt as _, stream};
use kvorum_frontend::Outcome;
use kvorum_frontend::memory::{ConnectionCharge, Download};
use kvorum_record::ActorId;
use kvorum_wire::{Priority, plain, v1};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};
use tokio::time::{sleep, timeout};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Code, Request, Response, Status, Streaming};
use v1::request::Operation;
use v1::response::Result as Answer;

use super::batch::{Turnstile, batch};
use super::call::Call;
use super::call_time::{self, CallTime};
use super::memory::CallMemory;
use super::rules::principal;
use super::session::SessionStream;
use super::{chunks, convert, status};
use crate::api::Principal;
use crate::api::data;
use crate::api::watch::CHUNK_BYTES;
use crate::net::accept::ConnectionInfo;
use crate::net::arrivals::Arrivals;
use crate::net::outbox::ResponseStream;

/// The maximum number of streaming scans per shard thread. Each holds at most one page.
const MAX_SCANS: usize = 32;
/// A streaming scan is aborted if the client reads no page for this long.
const SCAN_READ_TIMEOUT: Duration = Duration::from_secs(30);
/// How long a scan pauses if its connection has too much unread.
const UNREAD_PAUSE: Duration = Duration::from_millis(50);
/// A page that ends with an entry of the largest size.
const LARGE_PAGE_BYTES: usize = 2 << 20;
/// An idle session over gRPC, on top of its connection.
const SESSION_BYTES: usize = 16 << 10;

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
    fn stream_pages<T: Send + 'static>(
        &self,
        operation: Operation,
        principal: Principal,
        priority: Priority,
        first: Option<(Answer, Option<Download>)>,
    ) -> Result<Response<ResponseStream<T>>, Status> {
        let permit = self.acquire_scan_permit().inspect_err(|_| {
            let scan = (kvorum_frontend::Operation::Scan, Some(convert::keyspace_of(&operation)));
            data::count_unstarted([scan], Outcome::Overloaded);
        })?;
        let (out, stream) = mpsc::channel(1);
        tokio::spawn(async move {
            let result = send_pages(operation, principal, priority, first, &out).await;
            drop(permit);
            // However late the client reads on, an aborted scan must not look complete.
            if let Err(status) = result {
                let _ = out.send(Err(status)).await;
            }
        });
        Ok(chunks::respond(ReceiverStream::new(stream)))
    }
}

type ChunkSender = mpsc::Sender<Result<Bytes, Status>>;

async fn send_pages(
    mut operation: Operation,
    mut principal: Principal,
    priority: Priority,
    first: Option<(Answer, Option<Download>)>,
    out: &ChunkSender,
) -> Result<(), Status> {
    let mut has_begun = first.is_some();
    if let Some((page, unread)) = first {
        send_page(page, unread, out).await?;
    }
    let probe = principal.remote().map(|remote| Download::new(&data::allowance(), remote.clone()));
    let has_room = || probe.as_ref().is_none_or(|probe| probe.make_room(LARGE_PAGE_BYTES));
    while !out.is_closed() {
        // The client's deadline applies to the whole stream, not to each page.
        match call(operation.clone(), CallTime::unlimited(priority), &mut principal).await {
            Ok((page, unread)) => {
                has_begun = true;
                let has_more = advance(&mut operation, &page);
                send_page(page, unread, out).await?;
                if !has_more {
                    break;
                }
            }
            // The other responses are read or given up in time.
            Err(status) if status.code() == Code::ResourceExhausted && !has_room() => {
                while !has_room() && !out.is_closed() {
                    sleep(UNREAD_PAUSE).await;
                }
            }
            // A scan is at least one request per partition. Once it has begun, a rate limit slows
            // it down instead of ending it.
            Err(status) => match status::retry_after(&status) {
                Some(wait) if has_begun && wait <= SCAN_READ_TIMEOUT => {
                    drop(timeout(wait, out.closed()).await);
                }
                _ => return Err(status),
            },
        }
    }
    Ok(())
}

async fn send_page(
    page: Answer,
    mut unread: Option<Download>,
    out: &ChunkSender,
) -> Result<(), Status> {
    if let Some(unread) = &mut unread {
        unread.offer();
    }
    let mut encoded = Vec::new();
    match page {
        Answer::Scan(page) => chunks::append(&page, &mut encoded),
        Answer::Range(page) => chunks::append(&page, &mut encoded),
        _ => return Err(unexpected()),
    }
    for chunk in encoded.chunks(CHUNK_BYTES) {
        if out.send_timeout(Ok(Bytes::copy_from_slice(chunk)), SCAN_READ_TIMEOUT).await.is_err() {
            return Err(Status::aborted(
                "the scan was aborted because the client stopped reading it",
            ));
        }
    }
    Ok(())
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
) -> Result<(Answer, Option<Download>), Status> {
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
        let memory = CallMemory::of(&request).clone();
        match call(Operation::Get(request.into_inner()), time, &mut principal).await? {
            (Answer::Get(get), unread) => Ok(memory.respond(get, unread)),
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
        let memory = CallMemory::of(&request).clone();
        let gets = request.into_inner().gets.into_iter().map(Operation::Get).collect();
        let (results, unread) = batch(gets, time, principal, &self.batches).await?;
        Ok(memory.respond(v1::BatchGetResponse { results }, unread))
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
        let priority = call_time::priority(request.metadata())?;
        self.stream_pages(Operation::Scan(request.into_inner()), principal, priority, None)
    }

    async fn range(
        &self,
        request: Request<v1::RangeRequest>,
    ) -> Result<Response<Self::RangeStream>, Status> {
        let time = CallTime::of_read(&request);
        let mut principal = principal(&request);
        let memory = CallMemory::of(&request).clone();
        let mut range = Operation::Range(request.into_inner());
        // Most ranges have one page. Like a get, it needs no task or permit.
        let (first, unread) = call(range.clone(), time, &mut principal).await?;
        if !advance(&mut range, &first) {
            let Answer::Range(page) = first else { return Err(unexpected()) };
            let only: Self::RangeStream = Box::pin(tokio_stream::once(Ok(page)));
            return Ok(memory.respond(only, unread));
        }
        self.stream_pages(range, principal, time.priority, Some((first, unread)))
    }

    async fn session(
        &self,
        request: Request<Streaming<v1::SessionRequest>>,
    ) -> Result<Response<Self::SessionStream>, Status> {
        let ConnectionInfo { remote, backlog, .. } = ConnectionInfo::of(&request).clone();
        let principal = principal(&request);
        let priority = call_time::priority(request.metadata())?;
        let allowance = data::allowance();
        let memory = CallMemory::of(&request);
        // If the connections have used up their part, the session goes on counting as a call.
        let idle = Some(ConnectionCharge::new(&allowance, SESSION_BYTES))
            .filter(ConnectionCharge::fits)
            .inspect(|_| memory.release());
        let requests = Arrivals::client_grpc(memory.take_messages(), backlog);
        let session = SessionStream::open(principal, requests, self.process, priority);
        let (mut metadata, mut answers, _) = session.into_parts();
        metadata.insert(plain::OFFER_HEADER, 1.into());

        // A client that does not read keeps the transport from polling the session, and can fill
        // the stream's window meanwhile. So the window counts until each next poll.
        let window_bytes = allowance.limits.window;
        let mut window = Download::new(&allowance, remote);
        window.set(window_bytes);
        window.offer();
        let mut response = chunks::respond(stream::poll_fn(move |cx| {
            let _idle = &idle;
            window.set(0);
            let answer = ready!(answers.poll_next_unpin(cx));
            window.set(window_bytes);
            window.offer();
            Poll::Ready(answer.map(|answer| {
                let mut encoded = Vec::new();
                chunks::append(&answer?, &mut encoded);
                Ok(encoded.into())
            }))
        }));
        *response.metadata_mut() = metadata;
        Ok(response)
    }
}

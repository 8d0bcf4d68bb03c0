use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use bytes::{Bytes, BytesMut};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpListener;
use tokio::task::JoinHandle;
use tokio_stream::{StreamExt, iter, pending};
use tonic::Code;

use super::*;

const LIMIT: usize = 1 << 20;

/// Both ends of a connection.
async fn connection() -> (TcpStream, TcpStream) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let caller = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
    (caller, listener.accept().await.unwrap().0)
}

/// A connection to a server with this handler, and the server's task.
async fn served<H, S>(handler: H) -> (TcpStream, JoinHandle<()>)
where
    H: FnOnce(&MetadataMap, Incoming<Bytes>) -> Result<Response<S>, Status> + Send + 'static,
    S: Stream<Item = Result<Bytes, Status>> + Unpin + Send,
{
    let (caller, mut server) = connection().await;
    let task = tokio::spawn(async move {
        server.read_exact(&mut Preface::default()).await.unwrap();
        serve(server, SESSION, LIMIT, handler).await;
    });
    (caller, task)
}

fn echo(
    metadata: &MetadataMap,
    incoming: Incoming<Bytes>,
) -> Result<Response<Incoming<Bytes>>, Status> {
    Ok(Response::from_parts(metadata.clone(), incoming, tonic::Extensions::new()))
}

async fn open(socket: TcpStream) -> Result<Option<Call<Bytes>>, Status> {
    Ok(Call::open(socket, SESSION, &MetadataMap::new(), LIMIT).await?.map(Response::into_inner))
}

/// The preface and empty metadata, followed by `rest`.
fn after_opening(rest: &[u8]) -> Vec<u8> {
    [&SESSION[..], &[frame::METADATA, 0, 0, 0, 0], rest].concat()
}

#[tokio::test]
async fn metadata_messages_of_any_size_and_the_end_travel_both_ways() {
    let mut metadata = MetadataMap::new();
    metadata.insert("name", "a:b".parse().unwrap());
    let call = Call::<Bytes>::open(served(echo).await.0, SESSION, &metadata, LIMIT).await;
    let (answered, mut call, _) = call.unwrap().unwrap().into_parts();
    assert_eq!(answered.get("name").unwrap(), "a:b");
    // Exceeds the socket buffers, so each side must read while it writes.
    let sizes = [0, 1, 8191, 8192].into_iter().chain([LIMIT - 4; 40]);
    let sent: Vec<Bytes> = sizes.zip(0..).map(|(size, byte)| vec![byte; size].into()).collect();
    let mut requests = iter(sent.clone());
    for message in sent {
        assert!(call.answer(&mut requests).await.unwrap() == Some(message));
    }
    assert_eq!(call.answer(&mut requests).await.unwrap(), None);
}

#[tokio::test]
async fn a_call_works_on_a_stream_that_buffers_its_writes() {
    let (caller, server) = tokio::io::duplex(64);
    let mut server = tokio::io::BufWriter::new(server);
    tokio::spawn(async move {
        server.read_exact(&mut Preface::default()).await.unwrap();
        let echo = |_: &_, incoming: Incoming<Bytes, _>| Ok(Response::new(incoming));
        serve_stream(server, SESSION, LIMIT, echo).await;
    });
    let caller = tokio::io::BufWriter::new(caller);
    let call = Call::<Bytes, _>::open_stream(caller, SESSION, &MetadataMap::new(), LIMIT).await;
    let mut call = call.unwrap().unwrap().into_inner();
    let message = Bytes::from(vec![7; 1000]);
    let mut requests = iter([message.clone()]);
    assert_eq!(call.answer(&mut requests).await.unwrap(), Some(message));
    assert_eq!(call.answer(&mut requests).await.unwrap(), None);
}

#[test]
fn a_frame_is_parsed_only_when_complete() {
    let mut bytes = Vec::new();
    frame::put(&mut bytes, frame::MESSAGE, |to| to.extend(b"abc"));
    assert_eq!(bytes, b"\0\0\0\0\x03abc");
    let take = |len| frame::take(&mut BytesMut::from(&bytes[..len]), 3).unwrap();
    assert!((0..8).all(|len| take(len).is_none()));
    assert_eq!(take(8), Some((frame::MESSAGE, "abc".into())));
}

#[tokio::test]
async fn a_rejection_reaches_the_caller() {
    let refuse = |_: &_, _| Err::<Response<Incoming<Bytes>>, _>(Status::unavailable("not yet"));
    let refusal = open(served(refuse).await.0).await.unwrap_err();
    assert_eq!((refusal.code(), refusal.message()), (Code::Unavailable, "not yet"));
}

#[tokio::test]
async fn an_oversized_message_is_rejected_after_earlier_responses() {
    let mut call = open(served(echo).await.0).await.unwrap().unwrap();
    let mut requests = iter([Bytes::from("first"), vec![0; 8 * LIMIT].into()]);
    assert_eq!(call.answer(&mut requests).await.unwrap().unwrap(), "first");
    assert_eq!(call.answer(&mut requests).await.unwrap_err().code(), Code::OutOfRange);
}

#[tokio::test]
async fn a_large_message_before_the_metadata_is_rejected_by_its_header() {
    let (mut caller, _server) = served(echo).await;
    let length = u32::try_from(LIMIT).unwrap().to_be_bytes();
    caller.write_all(&[&SESSION[..], &[frame::MESSAGE], &length].concat()).await.unwrap();
    caller.shutdown().await.unwrap();
    let mut response = Vec::new();
    caller.read_to_end(&mut response).await.unwrap();
    let response = response.escape_ascii().to_string();
    assert!(response.contains("but the limit is 16384"), "{response}");
}

#[tokio::test]
async fn another_protocol_or_a_closed_connection_means_unsupported() {
    for answer in [&b"HTTP/1.1 400"[..], b"\0\0\0\x04\0\0\0\0\0", LANE, b""] {
        let (caller, mut server) = connection().await;
        server.write_all(answer).await.unwrap();
        server.shutdown().await.unwrap();
        assert!(open(caller).await.unwrap().is_none(), "{}", answer.escape_ascii());
    }
}

/// This matters because, after a clean end, a client treats outstanding writes as not applied.
#[tokio::test]
async fn a_closed_connection_or_malformed_frame_is_not_a_clean_end() {
    let ends: [&[u8]; 6] = [
        b"",
        b"\x03\0\0\0\x01",
        b"\x03\0\0\0\0",
        b"\x09\0\0\0\0",
        b"\0\0\0\0\x01\xff",
        b"\x02\xff\xff\xff\xff",
    ];
    for end in ends {
        let (caller, mut server) = connection().await;
        server.write_all(&after_opening(end)).await.unwrap();
        server.shutdown().await.unwrap();
        let mut call = open(caller).await.unwrap().unwrap();
        assert!(call.answer(&mut pending::<Bytes>()).await.is_err(), "{}", end.escape_ascii());
    }
}

#[tokio::test]
async fn heartbeats_keep_an_idle_call_alive() {
    let mut call = open(served(echo).await.0).await.unwrap().unwrap();
    let idle = HEARTBEAT * 2 * SERVER_TIMEOUT_TICKS;
    assert!(tokio::time::timeout(idle, call.answer(&mut pending::<Bytes>())).await.is_err());
    assert_eq!(call.answer(&mut iter([Bytes::from("late")])).await.unwrap().unwrap(), "late");
}

#[tokio::test]
async fn unresponsive_servers_and_callers_time_out() {
    let (caller, _paused) = connection().await;
    assert!(open(caller).await.is_err(), "the server's protocol is unknown");

    let (caller, mut server) = connection().await;
    server.write_all(&after_opening(b"")).await.unwrap();
    let mut call = open(caller).await.unwrap().unwrap();
    let silence = call.answer(&mut pending::<Bytes>()).await.unwrap_err();
    assert!(silence.message().starts_with("no data received"), "{silence}");

    let (mut caller, task) = served(echo).await;
    caller.write_all(&after_opening(b"")).await.unwrap();
    tokio::time::timeout(HEARTBEAT * 1000, task).await.unwrap().unwrap();
}

#[tokio::test]
async fn a_caller_that_does_not_read_causes_backpressure() {
    let made = Arc::new(AtomicUsize::new(0));
    let counter = Arc::clone(&made);
    let answers = iter(0..1000).map(move |_| {
        counter.fetch_add(1, Ordering::Relaxed);
        Ok(Bytes::from(vec![0; LIMIT]))
    });
    let (mut caller, task) = served(|_, _| Ok(Response::new(answers))).await;
    caller.write_all(&after_opening(b"")).await.unwrap();
    tokio::time::timeout(HEARTBEAT * 1000, task).await.unwrap().unwrap();
    assert!(made.load(Ordering::Relaxed) < 100, "{made:?}");
}

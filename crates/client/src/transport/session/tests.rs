//! Tests of the outbox, without a connection. `tests/it/sessions.rs` tests real sessions.

use kvorum_wire::v1::PutRequest;

use super::outbox::{FRAME_BYTES, MESSAGE_BYTES, OUTBOX_BYTES};
use super::*;

const VALUE: usize = 10_000;

fn shared() -> Arc<Shared> {
    Arc::new(Shared {
        state: Mutex::default(),
        capacity: Notify::new(),
        over: AtomicBool::new(false),
        open: AtomicBool::new(false),
        provisional: AtomicBool::new(false),
        progress: watch::Sender::new(Progress::Connecting),
        standing: Arc::new(Standing::new()),
    })
}

fn put() -> Operation {
    Operation::Put(PutRequest { value: vec![0; VALUE].into(), ..Default::default() })
}

/// Queues puts until the outbox is full.
fn fill(shared: &Shared) -> Vec<Call<'_>> {
    core::iter::from_fn(|| shared.push(put(), Instant::now()).unwrap().ok()).take(1000).collect()
}

fn poll(outgoing: &mut Outgoing) -> Poll<Option<usize>> {
    let polled = Pin::new(outgoing).poll_next(&mut Context::from_waker(Waker::noop()));
    polled.map(|message| message.map(|message| message.requests.len()))
}

#[test]
fn the_outbox_holds_one_mebibyte() {
    let shared = shared();
    let calls = fill(&shared);
    assert_eq!(calls.len(), OUTBOX_BYTES.div_ceil(VALUE + FRAME_BYTES));
    assert!(matches!(shared.push(put(), Instant::now()), Ok(Err(Operation::Put(_)))));
}

#[test]
fn sending_a_message_frees_capacity() {
    let shared = shared();
    let _calls = fill(&shared);
    let mut outgoing = Outgoing { shared: Arc::clone(&shared), greeted: false };
    assert_eq!(poll(&mut outgoing), Poll::Ready(Some(0)), "the greeting");
    assert_eq!(poll(&mut outgoing), Poll::Pending, "the node has not accepted yet");
    shared.accepted(Handshake::default());
    let sent = MESSAGE_BYTES / (VALUE + FRAME_BYTES);
    assert_eq!(poll(&mut outgoing), Poll::Ready(Some(sent)));
    assert!(fill(&shared).len() >= sent);
}

#[test]
fn cancelled_calls_free_capacity() {
    let shared = shared();
    drop(fill(&shared));
    let mut outgoing = Outgoing { shared: Arc::clone(&shared), greeted: true };
    shared.accepted(Handshake::default());
    assert_eq!(poll(&mut outgoing), Poll::Pending, "all calls were cancelled");
    assert_eq!(fill(&shared).len(), OUTBOX_BYTES.div_ceil(VALUE + FRAME_BYTES));
}

#[test]
fn an_ended_session_rejects_requests_and_ends_its_stream() {
    let shared = shared();
    let calls = fill(&shared);
    shared.end(Failure::Ended);
    assert!(matches!(shared.push(put(), Instant::now()), Err(Lost::Unsent(Failure::Ended))));
    let mut outgoing = Outgoing { shared: Arc::clone(&shared), greeted: true };
    assert_eq!(poll(&mut outgoing), Poll::Ready(None));
    drop(calls);
}

#[test]
fn requests_carry_their_start_time_and_expired_ones_are_dropped() {
    let shared = shared();
    let mut outgoing = Outgoing { shared: Arc::clone(&shared), greeted: true };
    let started = Instant::now().checked_sub(Duration::from_millis(1_050)).unwrap();
    let after = |ms| started + Duration::from_millis(ms);
    let put = |timeout_ms| Operation::Put(PutRequest { timeout_ms, ..Default::default() });
    let _before =
        [1_000, 60_000].map(|timeout_ms| shared.push(put(timeout_ms), started).unwrap().unwrap());
    shared.lock().asked = Some(after(100));
    let _during = shared.push(put(60_000), after(150)).unwrap().unwrap();
    shared.accepted(Handshake::default());
    shared.lock().probe.handshake = Duration::from_millis(400);
    let _after = shared.push(put(60_000), after(700)).unwrap().unwrap();
    let _read = shared.push(Operation::Get(Default::default()), after(700)).unwrap().unwrap();
    let mut stamps = || {
        let polled = Pin::new(&mut outgoing).poll_next(&mut Context::from_waker(Waker::noop()));
        let Poll::Ready(Some(message)) = polled else { panic!("{polled:?}") };
        let stamps = message.requests.into_iter().map(|request| match request.operation {
            Some(Operation::Put(PutRequest { timeout_ms: 60_000, asked_ms, .. })) => asked_ms,
            Some(Operation::Get(get)) => get.asked_ms,
            other => panic!("{other:?}"),
        });
        stamps.collect::<Vec<_>>()
    };
    assert_eq!(stamps(), [-500, -350, 200, 600].map(Some), "the handshake counts against writes");
    let _later = shared.push(put(60_000), after(800)).unwrap().unwrap();
    assert_eq!(stamps(), [Some(700)]);
}

#[tokio::test]
async fn a_pause_before_a_request_is_queued_counts_against_its_timeout() {
    let session = Session { shared: shared(), reader: tokio::spawn(async {}).abort_handle() };
    let mut outgoing = session.shared.ask();
    assert_eq!(poll(&mut outgoing), Poll::Ready(Some(0)), "the greeting");
    session.shared.accepted(Handshake::default());
    let started = Instant::now() - Duration::from_secs(2);
    let put = Operation::Put(PutRequest { timeout_ms: 1_000, ..Default::default() });
    let watch = Watch { on_stall: OnStall::Wait, patience: None, has_alternative: &|| false };
    let call = session.call(put, started, None, started + Duration::from_secs(3600), watch);
    let mut call = core::pin::pin!(call);
    assert!(call.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_pending());
    assert_eq!(poll(&mut outgoing), Poll::Pending, "an expired request was sent");
}

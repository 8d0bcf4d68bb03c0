use futures_util::FutureExt;
use futures_util::future::join_all;
use tokio::time::{Instant, sleep};

use super::*;
use crate::remote::{Remote, Transport};

const MIB: usize = 1 << 20;

fn accounts<const N: usize>() -> [Account; N] {
    let allowance = Allowance::new(128 << 20);
    std::array::from_fn(|number| Account::open(&allowance, number as u64))
}

/// Polls a connection twice, which is enough to ask for the overdraft and to get it.
fn poll(account: &Account, ticket: &Ticket<'_>, bytes: usize) -> Option<Result<Permit, Shortage>> {
    (0..2).find_map(|_| {
        account.grant();
        let result = ticket.acquire(Cost::Known(bytes), None).now_or_never();
        account.settle(0, false, Waker::noop());
        result
    })
}

#[test]
fn large_commands_take_turns_and_small_ones_pass_them() {
    let [first, second, third, small] = &accounts();
    let tickets = [first, second, third].map(Account::ticket);
    let _full_pool = third.hold(third.limits().pool);
    let running = poll(first, &tickets[0], 20 * MIB).unwrap();
    assert!(poll(second, &tickets[1], MIB).is_none() && poll(third, &tickets[2], MIB).is_none());
    assert!(poll(small, &small.ticket(), 10_000).is_some());

    drop(running);
    first.on_replies(0);
    assert!(poll(first, &tickets[0], MIB).is_none(), "its next command joins the queue");
    assert!(poll(third, &tickets[2], MIB).is_none());
    let _running = poll(second, &tickets[1], MIB).unwrap();

    third.end();
    assert_eq!(poll(third, &tickets[2], MIB).unwrap().err(), Some(Shortage::GivenUp));
}

#[test]
fn a_closed_connection_returns_its_memory_and_the_overdraft() {
    let [gone, other] = accounts();
    gone.settle(30 * MIB, true, Waker::noop());
    other.settle(0, true, Waker::noop());
    assert!(matches!(other.grant(), Grant { room: 0, has_overdraft: false, .. }));
    drop(gone);
    assert!(matches!(other.grant(), Grant { room: MIB.., has_overdraft: true, .. }));
}

#[test]
fn a_value_that_does_not_fit_is_dropped_and_only_the_next_job_waits_for_it() {
    let [reader, other] = &accounts();
    let _full_pool = other.hold(other.limits().pool);
    reader.grant();
    assert!(reader.receive(MIB, 100).is_none() && reader.receive(MIB, MIB).is_some());
    reader.prepare(0, 2, Some(1));
    let read =
        |job| reader.ticket().acquire(Cost::Request(0), Some(job)).now_or_never().map(Result::err);
    assert_eq!([read(1), read(2)], [None, Some(Some(Shortage::NotNext))]);
}

#[test]
fn large_commands_and_large_messages_wait_for_each_other() {
    let allowance = Allowance::new(128 << 20);
    let account = Account::open(&allowance, 0);
    let ticket = account.ticket();
    let has_room = |bytes| allowance.has_room(bytes, Share::ThreeQuarters);
    let mut messages = Charge::try_new(&allowance, 30 * MIB, Share::ThreeQuarters).unwrap();
    assert!(poll(&account, &ticket, 20 * MIB).is_none());
    messages.set(20 * MIB);
    let running = poll(&account, &ticket, 20 * MIB).unwrap();
    assert!(has_room(MIB) && !has_room(10 * MIB));
    drop(running);
    assert!(has_room(10 * MIB));
}

#[test]
fn many_connections_take_their_memory_from_the_requests() {
    let allowance = Allowance::new(128 << 20);
    let usual = allowance.limits;
    let _some = ConnectionCharge::new(&allowance, 12 * MIB);
    assert_eq!(allowance.current_limits().messages(), usual.messages());
    let more = ConnectionCharge::new(&allowance, 24 * MIB);
    let limits = Account::open(&allowance, 0).limits();
    assert!((22 * MIB..24 * MIB).contains(&limits.messages()), "{limits:?}");
    assert!((4 * MIB..5 * MIB).contains(&limits.value), "{limits:?}");
    drop(more);
    assert_eq!(allowance.current_limits().value, 8 * MIB);
}

#[tokio::test(start_paused = true)]
async fn an_unread_response_holds_up_only_large_ones_and_then_loses_its_connection() {
    let allowance = Allowance::new(128 << 20);
    let (slow, mut closed) = Remote::new(None, Transport::Plaintext);
    let unread = Download::hold(&allowance, &slow, vec![0; 34 * MIB].into());
    assert!(!Download::new(&allowance, slow.clone()).try_add(100), "it has enough to read");
    let mut other = Download::new(&allowance, Remote::detached(None, false, None));
    assert!(other.try_add(SMALL_MESSAGE_BYTES) && !other.try_add(MIB));
    assert!((&mut closed).now_or_never().is_none());

    tokio::time::advance(download::PATIENCE).await;
    assert!(other.try_add(MIB));
    assert!(closed.now_or_never().is_some());
    drop((unread, other));
    assert_eq!((allowance.messages.load(Ordering::Relaxed), slow.unread_bytes()), (0, 0));
}

#[tokio::test(start_paused = true)]
async fn a_client_that_reads_keeps_its_connection() {
    let allowance = Allowance::new(128 << 20);
    let (remote, closed) = Remote::new(None, Transport::Plaintext);
    let mut download = Download::new(&allowance, remote);
    for mib in (35..40).rev() {
        download.set(mib * MIB);
        download.offer();
        tokio::time::advance(download::PATIENCE / 2).await;
        assert!(!allowance.make_room(MIB, Share::ThreeQuarters));
    }
    assert!(closed.now_or_never().is_none());
}

/// Receives a request in 64 parts, and runs it for a moment. Returns the most memory in use.
async fn upload(allowance: &Arc<Allowance>, length: usize) -> Result<usize, UploadError> {
    let mut upload = Upload::on_stream(allowance, MEMORY_TIMEOUT);
    for part in 1..=64 {
        upload.buffer(length / 64 * part, length).await?;
        sleep(Duration::from_millis(1)).await;
    }
    let _running = upload.finish(length).await?;
    let in_use = allowance.messages.load(Ordering::Relaxed);
    sleep(Duration::from_millis(100)).await;
    Ok(in_use)
}

#[tokio::test(start_paused = true)]
async fn uploads_that_arrive_together_finish_one_after_another() {
    let allowance = Allowance::new(128 << 20);
    let results = join_all((0..200).map(|_| upload(&allowance, 4 * MIB))).await;
    let peak = results.into_iter().map(Result::unwrap).max().unwrap();
    assert!(peak <= allowance.limits.messages(), "{peak}");
    assert_eq!(allowance.messages.load(Ordering::Relaxed), 0);
    assert_eq!(allowance.uploads.bytes.load(Ordering::Relaxed), 0);
}

#[tokio::test(start_paused = true)]
async fn uploads_are_refused_once_their_windows_do_not_fit_and_small_ones_pass() {
    let allowance = Allowance::new(128 << 20);
    let large = join_all((0..1000).map(|_| upload(&allowance, 4 * MIB)));
    let small = async {
        sleep(Duration::from_millis(500)).await;
        let started = Instant::now();
        upload(&allowance, SMALL_MESSAGE_BYTES).await.unwrap();
        started.elapsed()
    };
    let (results, small_time) = tokio::join!(large, small);
    assert!(small_time < Duration::from_millis(300), "{small_time:?}");
    assert!(results.contains(&Err(UploadError::NoMemory)));
    let peak = results.into_iter().flatten().max().unwrap();
    assert!(peak <= allowance.limits.messages() + 12 * MIB, "{peak}");
}

#[tokio::test(start_paused = true)]
async fn an_upload_that_trickles_ends() {
    let allowance = Allowance::new(128 << 20);
    let mut upload = Upload::on_connection(&allowance, MEMORY_TIMEOUT);
    upload.buffer(MIB, 4 * MIB).await.unwrap();
    sleep(2 * Upload::TIMEOUT).await;
    assert_eq!(upload.buffer(MIB, 4 * MIB).await, Err(UploadError::TooSlow));
}

#[test]
fn connections_fit_until_their_part_is_used_up() {
    let allowance = Allowance::new(128 << 20);
    let first = ConnectionCharge::new(&allowance, allowance.limits.connections);
    assert!(first.fits() && !ConnectionCharge::new(&allowance, 1).fits());
    drop(first);
    assert!(ConnectionCharge::new(&allowance, 1).fits());
}

use futures_util::FutureExt;

use super::*;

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
fn large_commands_and_large_bodies_wait_for_each_other() {
    let allowance = Allowance::new(128 << 20);
    let account = Account::open(&allowance, 0);
    let ticket = account.ticket();
    let mut bodies = BodyCharge::new(&allowance);
    assert!(bodies.has_room_for(40 * MIB));
    bodies.add(40 * MIB);
    assert!(poll(&account, &ticket, 20 * MIB).is_none());
    bodies.release(20 * MIB);
    let running = poll(&account, &ticket, 20 * MIB).unwrap();
    assert!(bodies.has_room_for(MIB) && !bodies.has_room_for(10 * MIB));
    drop(running);
    assert!(bodies.has_room_for(20 * MIB));
}

#[test]
fn connections_fit_until_their_part_is_used_up() {
    let allowance = Allowance::new(128 << 20);
    let first = ConnectionCharge::new(&allowance, allowance.limits.connections);
    assert!(first.fits() && !ConnectionCharge::new(&allowance, 1).fits());
    drop(first);
    assert!(ConnectionCharge::new(&allowance, 1).fits());
}

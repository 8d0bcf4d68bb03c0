use kvorum_record::KeyspaceId;
use kvorum_redis::Command;
use kvorum_ring::PartitionId;

use super::*;

const FEED: Feed =
    Feed { keyspace: KeyspaceId(1), storage_id: KeyspaceId(1), partition: PartitionId(0) };

fn join(waiters: &mut Waiters, command: &str) -> Option<u64> {
    let args: Vec<_> = command.split(' ').map(|word| Bytes::from(word.to_owned())).collect();
    let blocking = Command::resolve(&args).unwrap().blocking(&args).unwrap();
    waiters.join(waiters.arrivals, Database::new(0), blocking, Arc::default())
}

fn block(waiters: &mut Waiters, command: &str) -> FirstAttempt {
    let number = join(waiters, command).unwrap();
    let first = waiters.first_attempt(number);
    waiters.sleep(number, [FEED].into());
    first
}

fn key(name: &'static str) -> Key {
    (Database::new(0), name.into())
}

/// Shows changes of one key, and returns whether that begins a pause.
fn change(waiters: &mut Waiters, name: &'static str, kinds: &[Option<Kind>]) -> bool {
    let changes = kinds.iter().map(|kind| (key(name), *kind)).collect();
    !waiters.on_changes(changes, Duration::from_secs(waiters.arrivals), 1).is_empty()
}

fn woken(waiters: &Waiters) -> Vec<u64> {
    waiters.all.keys().copied().filter(|number| waiters.must_prepare(*number)).collect()
}

#[test]
fn a_new_pop_goes_behind_the_waiters_for_any_of_its_keys() {
    let waiters = &mut Waiters::new(0);
    assert_eq!(block(waiters, "BLPOP a 0"), FirstAttempt::Now);
    assert_eq!(block(waiters, "BRPOP a 0"), FirstAttempt::WhenWoken);
    assert_eq!(block(waiters, "BZPOPMIN a 0"), FirstAttempt::Now);
    assert_eq!(woken(waiters), []);
    assert_eq!(block(waiters, "BLPOP b a 0"), FirstAttempt::InTurn);
    assert_eq!(woken(waiters), [1, 4]);
}

#[test]
fn a_waiter_that_has_not_tried_does_so_once_it_is_first() {
    let waiters = &mut Waiters::new(0);
    for _ in 0..3 {
        block(waiters, "BLPOP a 0");
    }
    waiters.leave(1, false);
    assert_eq!(woken(waiters), [2]);
}

#[test]
fn an_entry_wakes_one_consumer_of_each_group_and_all_other_readers() {
    let waiters = &mut Waiters::new(0);
    for group in ["g", "g", "h", "h"] {
        block(waiters, &format!("XREADGROUP GROUP {group} c BLOCK 0 STREAMS a >"));
    }
    block(waiters, "XREAD BLOCK 0 STREAMS a $");
    block(waiters, "XREAD BLOCK 0 STREAMS a $");
    change(waiters, "a", &[Some(Kind::Stream)]);
    assert_eq!(woken(waiters), [1, 3, 5, 6]);
    change(waiters, "a", &[None]);
    assert_eq!(woken(waiters).len(), 6);
}

#[test]
fn only_waiters_with_many_keys_can_lack_memory() {
    let waiters = &mut Waiters::new(BYTES_PER_QUEUE + BYTES_PER_KEY + 1);
    let command = |keys| format!("BLPOP {}0", "a ".repeat(keys));
    let first = join(waiters, &command(FEW_KEYS + 1)).unwrap();
    assert!(join(waiters, &command(FEW_KEYS + 1)).is_none());
    assert!(join(waiters, &command(FEW_KEYS)).is_some());
    waiters.leave(first, false);
    assert!(join(waiters, &command(FEW_KEYS + 1)).is_some());
}

#[test]
fn only_a_contested_queue_pauses() {
    let waiters = &mut Waiters::new(0);
    block(waiters, "BLPOP shared 0");
    waiters.fairness.set_contested(&key("shared"), true);
    assert!(change(waiters, "shared", &[Some(Kind::List)]));
    for number in 2..100 {
        block(waiters, "BLPOP own 0");
        assert!(!change(waiters, "own", &[Some(Kind::List)]));
        assert_eq!(woken(waiters), [number]);
        waiters.leave(number, true);
    }
    assert!(!change(waiters, "shared", &[Some(Kind::List)]), "the pause goes on");
    assert_eq!(woken(waiters), []);
    waiters.release(&key("shared"), Duration::ZERO);
    assert_eq!(woken(waiters), [1]);
}

#[test]
fn a_push_on_this_node_wakes_waiters_at_once_unless_the_queue_is_contested() {
    let waiters = &mut Waiters::new(0);
    for command in ["BLPOP a 0", "BZPOPMIN a 0", "BLPOP a 0", "BLPOP a 0"] {
        block(waiters, command);
    }
    waiters.on_push(&key("a"), Kind::List, 2);
    assert_eq!(woken(waiters), [1, 3]);
    waiters.fairness.set_contested(&key("a"), true);
    waiters.on_push(&key("a"), Kind::List, 1);
    assert_eq!(woken(waiters), [1, 3]);
}

#[test]
fn a_node_shows_the_leader_that_it_has_lost_an_element() {
    for (is_served_here, attempts) in [(false, 1), (true, 0)] {
        let waiters = &mut Waiters::new(0);
        block(waiters, "BLPOP a 0");
        block(waiters, "BLPOP a 0");
        if is_served_here {
            waiters.leave(1, true);
        }
        change(waiters, "a", &[Some(Kind::List), None]);
        let reports = woken(waiters).into_iter().filter_map(|number| waiters.take_awaited(number));
        assert_eq!(reports.count(), attempts);
        assert_eq!(woken(waiters).len(), attempts);
    }
}

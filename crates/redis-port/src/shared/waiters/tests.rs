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

fn change(kind: Option<Kind>) -> Vec<Change> {
    vec![((Database::new(0), "a".into()), kind)]
}

#[test]
fn a_new_pop_goes_behind_the_waiters_for_any_of_its_keys() {
    let waiters = &mut Waiters::new(0);
    assert_eq!(block(waiters, "BLPOP a 0"), FirstAttempt::Now);
    assert_eq!(block(waiters, "BRPOP a 0"), FirstAttempt::WhenWoken);
    assert_eq!(block(waiters, "BZPOPMIN a 0"), FirstAttempt::Now);
    assert!(waiters.turns.is_empty());
    assert_eq!(block(waiters, "BLPOP b a 0"), FirstAttempt::InTurn);
    assert_eq!(waiters.turns, [1, 4].into());
}

#[test]
fn a_waiter_that_has_not_tried_does_so_once_it_is_first() {
    let waiters = &mut Waiters::new(0);
    for _ in 0..3 {
        block(waiters, "BLPOP a 0");
    }
    waiters.leave(1, false);
    assert_eq!(waiters.turns, [2].into());
}

#[test]
fn an_entry_wakes_one_consumer_of_each_group_and_all_other_readers() {
    let waiters = &mut Waiters::new(0);
    for group in ["g", "g", "h", "h"] {
        block(waiters, &format!("XREADGROUP GROUP {group} c BLOCK 0 STREAMS a >"));
    }
    block(waiters, "XREAD BLOCK 0 STREAMS a $");
    block(waiters, "XREAD BLOCK 0 STREAMS a $");
    waiters.on_changes(change(Some(Kind::Stream)));
    assert_eq!(waiters.turns, [1, 3, 5, 6].into());
    waiters.on_changes(change(None));
    assert_eq!(waiters.turns.len(), 6);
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
fn a_node_pauses_for_each_element_only_while_others_take_some() {
    let pauses = |is_served_here: bool| {
        let waiters = &mut Waiters::new(0);
        block(waiters, "BLPOP a 0");
        let mut pauses = 0;
        for second in 1..=160 {
            block(waiters, "BLPOP a 0");
            let pause =
                waiters.pause_for(&change(Some(Kind::List)), Duration::from_secs(second), 1);
            pauses += u32::from(!pause.is_zero());
            waiters.leave(second, is_served_here);
        }
        pauses
    };
    assert_eq!(pauses(false), 160);
    assert_eq!(pauses(true), 15 + 10);
}

//! The rules of each role. `kvorum-journal` runs both together, under random faults.

use core::time::Duration;

use bytes::Bytes;
use kvorum_commit::{
    Claim, Coordinator, Mode, Participant, Requester, Resolution, Span, TransactionId, Vote,
};

const NOW: Duration = Duration::ZERO;

fn key(mode: Mode, name: &'static str) -> Claim {
    Claim::of_key(mode, name.into())
}

fn ids<const N: usize>() -> [TransactionId; N] {
    let mut coordinator = Coordinator::new(0, 1);
    [(); N].map(|()| coordinator.begin())
}

#[test]
fn claims_conflict_exactly_if_they_share_a_key_and_one_is_exclusive() {
    let names = ["", "a", "b", "c"].map(Bytes::from);
    let mut claims = Vec::new();
    for mode in [Mode::Shared, Mode::Exclusive] {
        for start in &names {
            claims.push((mode, Claim::of_key(mode, start.clone())));
            for end in names.iter().cloned().map(Some).chain([None]) {
                claims.push((mode, Claim::of_span(mode, Span::new(start.clone(), end))));
            }
        }
    }
    let [holder] = ids();
    for (held_mode, held) in &claims {
        let mut site = Participant::new(1);
        site.lock(Requester::first(holder, 0), held.clone(), NOW);
        for (mode, wanted) in &claims {
            let shares_key = names.iter().any(|name| held.covers(name) && wanted.covers(name));
            let expected = shares_key && [held_mode, mode].contains(&&Mode::Exclusive);
            assert_eq!(site.conflicts(wanted, None), expected, "{held:?} against {wanted:?}");
            assert!(!site.conflicts(wanted, Some(holder)));
        }
        for name in &names {
            assert_eq!(site.is_locked(name, Mode::Exclusive, None), held.covers(name));
        }
    }
}

#[test]
fn only_a_younger_holder_of_locks_has_to_abort() {
    let [owner, other] = ids();
    let mut site = Participant::new(1);
    let claim = key(Mode::Exclusive, "a");
    site.lock(Requester::first(owner, 5), claim.clone(), NOW);
    assert_eq!(site.wait(Requester::holder(other, 6), &claim), None);

    let young = site.wait(Requester::first(other, 9), &claim).unwrap();
    let old = site.wait(Requester::holder(other, 4), &claim).unwrap();
    assert_eq!(site.take_ready(), []);
    site.release(owner);
    assert_eq!(site.take_ready(), [old, young]);
}

#[test]
fn a_release_wakes_only_the_next_transaction_of_a_queue() {
    let [owner, second, third] = ids();
    let mut site = Participant::new(1);
    let claim = key(Mode::Exclusive, "a");
    site.lock(Requester::first(owner, 1), claim.clone(), NOW);
    let last = site.wait(Requester::queueing(third, 3), &claim).unwrap();
    let next = site.wait(Requester::queueing(second, 2), &claim).unwrap();
    site.release(owner);
    assert_eq!(site.wake(), [next]);
    assert!(!site.may_lock(Requester::queueing(third, 3), &claim), "its turn is reserved");
    site.cancel(next);
    site.lock(Requester::queueing(second, 2), claim, NOW);
    assert_eq!(site.wake(), []);
    site.release(second);
    assert_eq!(site.wake(), [last]);
}

#[test]
fn a_waiter_wounds_only_younger_holders() {
    let [old, writer, young] = ids();
    let mut site = Participant::new(1);
    site.lock(Requester::first(old, 1), key(Mode::Shared, "a"), NOW);
    site.lock(Requester::first(young, 9), key(Mode::Shared, "a"), NOW);
    let waiter = site.wait(Requester::queueing(writer, 5), &key(Mode::Exclusive, "a")).unwrap();
    assert_eq!(site.younger_holders(waiter), [young].into());
}

#[test]
fn a_wait_for_writers_ignores_readers_and_later_writers() {
    let [reader, earlier, later] = ids();
    let mut site = Participant::new(1);
    site.lock(Requester::first(reader, 1), key(Mode::Shared, "a"), NOW);
    assert_eq!(site.wait_for_writers(), None);
    site.lock(Requester::first(earlier, 2), key(Mode::Exclusive, "b"), NOW);
    let waiter = site.wait_for_writers().unwrap();
    assert!(site.may_lock(Requester::first(later, 3), &key(Mode::Exclusive, "c")));
    site.lock(Requester::first(later, 3), key(Mode::Exclusive, "c"), NOW);
    site.release(reader);
    assert_eq!(site.take_ready(), []);
    site.release(earlier);
    assert_eq!(site.take_ready(), [waiter]);
}

#[test]
fn a_run_waits_for_the_locks_of_its_predecessor_but_not_of_its_successor() {
    let [earlier, owner, later] = ids();
    let mut site = Participant::new(1);
    let claim = key(Mode::Exclusive, "a");
    site.lock(Requester::first(owner, 5), claim.clone(), NOW);
    assert_eq!(site.wait(Requester::holder(earlier, 5), &claim), None);
    assert!(site.wait(Requester::holder(later, 5), &claim).is_some());
}

#[test]
fn a_waiter_keeps_younger_transactions_from_its_other_keys() {
    let [owner, young] = ids();
    let mut site = Participant::new(1);
    site.lock(Requester::first(owner, 9), key(Mode::Exclusive, "a"), NOW);
    let mut both = key(Mode::Shared, "a");
    both.add_key("b".into());
    let waiter = site.wait(Requester::local(5), &both).unwrap();

    assert!(!site.may_lock(Requester::first(young, 6), &key(Mode::Exclusive, "b")));
    assert!(site.may_lock(Requester::first(young, 4), &key(Mode::Exclusive, "b")));
    assert!(site.may_lock(Requester::holder(owner, 9), &key(Mode::Exclusive, "a")));
    site.cancel(waiter);
    assert!(site.may_lock(Requester::first(young, 6), &key(Mode::Exclusive, "b")));
}

#[test]
fn a_waiter_does_not_go_on_waiting_for_an_older_reader() {
    let [young, writer, old] = ids();
    let mut site = Participant::new(1);
    site.lock(Requester::first(young, 9), key(Mode::Shared, "a"), NOW);
    let waiter = site.wait(Requester::holder(writer, 5), &key(Mode::Exclusive, "a")).unwrap();
    site.lock(Requester::first(old, 1), key(Mode::Shared, "a"), NOW);
    site.release(young);
    assert_eq!(site.take_ready(), [waiter]);
}

#[test]
fn an_intent_survives_a_restart_but_a_second_one_has_another_vote() {
    let [id] = ids();
    let requester = Requester::first(id, 0);
    let mut site = Participant::new(1);
    let first = site.lock(requester, key(Mode::Exclusive, "a"), NOW);
    assert_eq!(site.lock(requester, key(Mode::Exclusive, "a"), NOW).record, None);
    let record = site.lock(requester, key(Mode::Exclusive, "b"), NOW).record.unwrap();

    let mut site = Participant::new(2);
    site.restore(record, NOW).unwrap();
    assert!(site.stands(id, first.vote) && site.holds(id, b"a") && site.holds(id, b"b"));
    site.release(id);
    site.lock(requester, key(Mode::Exclusive, "a"), NOW);
    assert!(!site.stands(id, first.vote));
}

#[test]
fn the_records_of_further_locks_have_only_those_and_restore_all_together() {
    let [id] = ids();
    let mut site = Participant::new(1);
    let records = ["a", "b"].map(|name| {
        site.lock_more(Requester::first(id, 0), key(Mode::Exclusive, name), NOW).record.unwrap()
    });
    assert_eq!(records[0].len(), records[1].len());

    let mut site = Participant::new(2);
    site.restore(records.concat().into(), NOW).unwrap();
    assert!(site.holds(id, b"a") && site.holds(id, b"b"));
}

#[test]
fn a_decision_is_sent_once_it_is_logged_and_until_all_have_confirmed() {
    let mut coordinator = Coordinator::new(0, 1);
    let id = coordinator.begin();
    let undecided = coordinator.begin();
    for site in 1..=3 {
        let grant = Participant::new(1).lock(Requester::first(id, 0), Claim::default(), NOW);
        assert!(coordinator.on_vote(id, site, grant.vote));
    }
    let again = Participant::new(2).lock(Requester::first(id, 0), Claim::default(), NOW);
    assert!(!coordinator.on_vote(id, 1, again.vote));
    let decision = coordinator.commit(id, [(1, "x".into()), (2, "y".into())].into());
    assert_eq!(decision.releases.iter().map(|release| release.site).collect::<Vec<_>>(), [3]);
    assert_eq!(coordinator.take_due(NOW), []);
    assert!(!coordinator.is_over(undecided));

    let mut coordinator = Coordinator::new(0, 2);
    coordinator.restore(decision.record.unwrap()).unwrap();
    assert!(coordinator.is_over(undecided));
    assert_eq!(coordinator.take_due(NOW).len(), 2);
    assert!(!coordinator.on_resolved(id, 1) && !coordinator.is_over(id));
    coordinator.resend_at(id, 2, Duration::from_secs(1));
    assert_eq!(coordinator.take_due(NOW), []);
    assert_eq!(coordinator.take_due(Duration::from_secs(1))[0].writes, "y");
    assert!(coordinator.on_resolved(id, 2) && coordinator.is_idle());
}

/// The records of the decision and of the intent. Nothing else survives the crash.
fn logs_of_a_committed_transaction() -> [Vec<u8>; 2] {
    let mut coordinator = Coordinator::new(0, 1);
    let id = coordinator.begin();
    let received = TransactionId::from_bytes(&id.to_bytes()).expect("the id is intact");
    let claim = key(Mode::Exclusive, "a");
    let grant = Participant::new(1).lock(Requester::first(received, 0), claim, NOW);
    let vote = Vote::from_bytes(&grant.vote.to_bytes()).expect("the vote is intact");
    assert!(coordinator.on_vote(id, 1, vote));
    let decision = coordinator.commit(id, [(1, "x".into())].into());
    [decision.record, grant.record].map(|record| record.expect("both sites log").to_vec())
}

#[test]
fn both_sites_finish_a_transaction_from_the_bytes_of_their_logs_alone() {
    let [decision, intent] = logs_of_a_committed_transaction();
    let mut coordinator = Coordinator::new(0, 2);
    coordinator.restore(decision.into()).unwrap();
    let mut site = Participant::new(2);
    site.restore(intent.into(), NOW).unwrap();

    let message = coordinator.take_due(NOW)[0].to_bytes();
    assert!(Resolution::from_bytes(&message[..message.len() - 1]).is_err());
    let resolution = Resolution::from_bytes(&message).unwrap();
    assert!(site.stands(resolution.transaction, resolution.vote));
    assert_eq!(resolution.writes, "x");
    assert!(coordinator.on_resolved(resolution.transaction, resolution.site));
    assert!(coordinator.is_idle());
}

#[test]
fn a_decision_that_is_restored_as_unlogged_waits_until_it_is_logged() {
    let [decision, _] = logs_of_a_committed_transaction();
    let [id] = ids();
    let mut coordinator = Coordinator::new(0, 2);
    coordinator.restore_unlogged(decision.into()).unwrap();
    assert!(coordinator.take_due(NOW).is_empty() && !coordinator.is_over(id));
    coordinator.on_logged(id);
    assert_eq!(coordinator.take_due(NOW).len(), 1);
}

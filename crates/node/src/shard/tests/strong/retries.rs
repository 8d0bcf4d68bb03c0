//! The rules for updates that are sent more than once.

use super::cluster::*;
use crate::strong::Condition;
use crate::{FailureKind, Operation, Response};

fn first(id: u64) -> Operation {
    attempt(increment("k"), id, None)
}

fn retry(id: u64) -> Operation {
    attempt(increment("k"), id, Some(100))
}

/// Runs more increments than a record has receipts for.
fn crowd_out(cluster: &mut Cluster, node: u64) {
    (1000..1040).for_each(|id| drop(cluster.call(node, first(id))));
}

#[track_caller]
fn assert_indeterminate(response: &Response, reason: &str) {
    let failure = failure(response);
    assert_eq!(failure.kind, FailureKind::Indeterminate);
    assert!(failure.message.contains(reason), "{failure}");
}

#[test]
fn a_retry_returns_the_first_result_in_any_term() {
    let mut cluster = Cluster::led();
    let result = cluster.update(A, first(1)).unwrap();
    cluster.call(A, first(2));
    assert_eq!(cluster.update(B, retry(1)).unwrap(), result);
    cluster.kill(A);
    assert_eq!(cluster.update(B, retry(1)).unwrap(), result);
    assert_eq!(cluster.get(C, "k").unwrap(), "2");
}

#[test]
fn a_receipt_is_returned_only_once_it_is_committed() {
    let mut cluster = Cluster::led();
    cluster.drop_if(|it| it.kind == Kind::Accept);
    assert_indeterminate(&cluster.call(A, first(1)), "too few replicas");
    let again = cluster.ask(A, retry(1));
    cluster.wait(ms(1000));
    assert_eq!(cluster.reply(again), None);
    cluster.heal();
    assert_eq!(sum(cluster.finish(again)), 1);
    cluster.kill(A);
    assert_eq!(cluster.get(B, "k").unwrap(), "1");
}

#[test]
fn a_failed_retry_rules_out_a_late_first_attempt_even_on_a_hot_key() {
    let mut cluster = Cluster::led();
    let swap = set_if("k", Condition::Value(bytes("40")), "swapped");
    assert!(!cluster.update(A, attempt(swap.clone(), 1, Some(100))).unwrap().is_applied);
    crowd_out(&mut cluster, A);
    cluster.kill(A);
    assert!(!cluster.update(B, attempt(swap, 1, None)).unwrap().is_applied);
    assert_eq!(cluster.get(B, "k").unwrap(), "40");
}

#[test]
fn the_leader_remembers_what_a_hot_key_evicts() {
    let mut cluster = Cluster::led();
    cluster.call(A, first(1));
    crowd_out(&mut cluster, A);
    assert_eq!(sum(cluster.call(A, retry(1))), 1);
    assert_eq!(sum(cluster.call(A, retry(2))), 42, "an unknown id has not run");
}

#[test]
fn a_retry_is_indeterminate_while_its_receipt_may_have_died_with_the_leader() {
    let mut cluster = Cluster::led();
    cluster.call(A, first(1));
    crowd_out(&mut cluster, A);
    cluster.kill(A);
    assert_indeterminate(&cluster.call(B, retry(1)), "changed too often");
    assert_eq!(sum(cluster.call(B, retry(1039))), 41);
    assert_indeterminate(&cluster.call(B, retry(2)), "changed too often");
    cluster.wait(ms(2000));
    assert_eq!(sum(cluster.call(B, retry(2))), 42, "its first attempt was in the new term");
    cluster.wait(ms(63_000));
    assert_indeterminate(&cluster.call(B, attempt(increment("k"), 1, Some(65_000))), "too often");
}

#[test]
fn a_record_has_room_for_a_bounded_number_of_retries() {
    let mut cluster = Cluster::led();
    (1..=128).for_each(|id| assert_eq!(sum(cluster.call(A, retry(id))), id as i64));
    assert_indeterminate(&cluster.call(A, retry(129)), "changed too often");
    assert_eq!(sum(cluster.call(A, first(130))), 129);
    cluster.wait(ms(11 * 60_000));
    assert_eq!(sum(cluster.call(A, retry(131))), 130);
}

#[test]
fn a_retry_after_five_minutes_does_not_run() {
    let mut cluster = Cluster::led();
    assert_indeterminate(&cluster.call(B, attempt(increment("k"), 1, Some(300_000))), "too old");
    assert_eq!(sum(cluster.call(B, attempt(increment("k"), 2, Some(290_000)))), 1);
}

#[test]
fn a_retry_does_not_cross_a_truncation() {
    let mut cluster = Cluster::led();
    cluster.call(A, first(1));
    cluster.truncate();
    assert_indeterminate(&cluster.call(B, retry(1)), "truncated");
    assert_eq!(sum(cluster.call(B, first(2))), 1);
    assert_eq!(sum(cluster.call(B, retry(2))), 1);
    cluster.wait(ms(12_000));
    assert_indeterminate(&cluster.call(B, attempt(increment("k"), 1, Some(12_000))), "truncated");
    assert_eq!(sum(cluster.call(B, retry(3))), 2);
}

#[test]
fn a_late_first_attempt_does_not_run_again_after_a_truncation() {
    let mut cluster = Cluster::led();
    assert_eq!(sum(cluster.call(A, retry(1))), 1);
    cluster.truncate();
    assert_indeterminate(&cluster.call(B, first(1)), "overtaken");
    assert_eq!(cluster.get(B, "k"), None);
}

#[test]
fn a_forwarded_update_is_sent_again_only_if_it_has_an_id() {
    let mut cluster = Cluster::led();
    cluster.drop_if(|it| it.to == D);
    let [without, with] = [increment("k"), first(1)].map(|it| cluster.ask(D, it));
    cluster.run();
    cluster.heal();
    cluster.kill(A);
    assert_indeterminate(&cluster.finish(without), "lost the connection to n1");
    assert_eq!(sum(cluster.finish(with)), 2);
    assert_eq!(cluster.get(D, "k").unwrap(), "2");
}

#[test]
fn a_deposed_leader_learns_the_fate_of_its_proposal_for_two_terms() {
    // Whether the proposal arrives, the terms that write the key meanwhile, and its result.
    for (arrives, terms, expected) in
        [(true, 1, Some(1)), (false, 1, Some(2)), (true, 2, Some(1)), (true, 3, None)]
    {
        let mut cluster = Cluster::led();
        cluster.drop_if(move |it| it.to == A || !arrives);
        let proposed = cluster.ask(A, increment("k"));
        cluster.run();
        cluster.heal();
        for _ in 0..terms {
            cluster.restart(B);
            cluster.run();
            cluster.isolate(A);
            sum(cluster.call(B, increment("k")));
        }
        cluster.heal();
        match (cluster.finish(proposed), expected) {
            (response, Some(expected)) => assert_eq!(sum(response), expected),
            (response, None) => assert_indeterminate(&response, "cannot tell the outcome"),
        }
        assert_eq!(cluster.get(B, "k"), Some((terms + 1).to_string()));
    }
}

#[test]
fn a_tombstone_keeps_its_receipts_beyond_the_grace_period() {
    let mut cluster = Cluster::led();
    cluster.call(A, first(1));
    cluster.call(A, delete("k"));
    cluster.collect_for(3 * GRACE);
    assert_eq!(sum(cluster.call(A, attempt(increment("k"), 1, Some(30_000)))), 1);
    assert_eq!(cluster.get(A, "k"), None);
}

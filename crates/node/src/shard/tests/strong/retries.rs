//! The rules for updates that are sent more than once.

use super::cluster::*;
use crate::strong::{ClientAnchor, Condition};
use crate::{ClientOperation, ClientResponse, FailureKind};

fn first(id: u64) -> ClientOperation {
    attempt(increment("k"), id, None)
}

fn retry(id: u64) -> ClientOperation {
    attempt(increment("k"), id, Some(100))
}

/// The anchor that a client would get now, after all earlier writes.
pub(super) fn anchor(cluster: &mut Cluster) -> ClientAnchor {
    cluster.wait(ms(1));
    ClientAnchor::issue(&cluster.spec.view(), cluster.now(D).unix_ms).unwrap()
}

fn send(cluster: &mut Cluster, anchor: ClientAnchor, write: ClientOperation) -> ClientResponse {
    cluster.anchor = Some(anchor);
    cluster.call(D, write)
}

/// Runs more increments than a record has receipts for.
fn crowd_out(cluster: &mut Cluster, node: u64) {
    (1000..1040).for_each(|id| drop(cluster.call(node, first(id))));
}

#[track_caller]
fn assert_indeterminate(response: &ClientResponse, reason: &str) {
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
fn a_retry_without_an_anchor_never_runs() {
    let mut cluster = Cluster::led();
    assert_indeterminate(&cluster.call(A, retry(1)), "may still be on its way");
    assert_eq!(sum(cluster.call(A, first(1))), 1);
}

#[test]
fn a_failed_retry_rules_out_a_late_first_attempt_even_on_a_hot_key() {
    let mut cluster = Cluster::led();
    let anchor = anchor(&mut cluster);
    let swap = |age| attempt(set_if("k", Condition::Value(bytes("40")), "swapped"), 1, age);
    let response = send(&mut cluster, anchor, swap(Some(100)));
    assert!(!response.into_updated().unwrap().is_applied);
    crowd_out(&mut cluster, A);
    cluster.kill(A);
    assert!(ClientAnchor::renewal(&send(&mut cluster, anchor, swap(None))).is_some());
    assert_eq!(cluster.get(B, "k").unwrap(), "40");
}

#[test]
fn the_leader_remembers_what_a_hot_key_evicts_for_five_minutes() {
    let mut cluster = Cluster::led();
    let anchor = anchor(&mut cluster);
    send(&mut cluster, anchor, first(1));
    crowd_out(&mut cluster, A);
    assert_eq!(sum(cluster.call(A, retry(1))), 1);
    assert_eq!(sum(send(&mut cluster, anchor, retry(2))), 42, "an unknown id has not run");
    cluster.wait(ms(301_000));
    cluster.call(A, first(3));
    assert_indeterminate(&send(&mut cluster, anchor, retry(1)), "too old");
}

#[test]
fn a_retry_whose_receipt_died_with_the_leader_never_runs_however_young_it_looks() {
    // Whether the anchor is ahead of the leader's clock makes no difference.
    for skew_ms in [0, 20_000] {
        let mut cluster = Cluster::led();
        cluster.node(D).skew_ms = skew_ms;
        let early = anchor(&mut cluster);
        send(&mut cluster, early, first(1));
        crowd_out(&mut cluster, A);
        let late = anchor(&mut cluster);
        cluster.kill(A);
        assert_eq!(sum(cluster.call(B, retry(1039))), 41);
        assert_eq!(sum(send(&mut cluster, late, retry(2))), 42);
        for delay_ms in [0, 2000, 120_000] {
            cluster.wait(ms(delay_ms));
            assert_indeterminate(&send(&mut cluster, early, retry(1)), "changed too often");
        }
    }
}

#[test]
fn a_key_takes_any_number_of_retries() {
    let mut cluster = Cluster::led();
    let anchor = anchor(&mut cluster);
    (1..=300).for_each(|id| assert_eq!(sum(send(&mut cluster, anchor, retry(id))), id as i64));
}

#[test]
fn a_stale_anchor_is_renewed_by_whoever_chose_it() {
    for skew_ms in [-60_000, 60_000] {
        let mut cluster = Cluster::led();
        crowd_out(&mut cluster, A);
        cluster.kill(A);
        cluster.node(D).skew_ms = skew_ms;
        assert_eq!(sum(cluster.call(D, first(1))), 41);
        let stale = anchor(&mut cluster);
        let write = || attempt(delete("k"), 2, None);
        let version = ClientAnchor::renewal(&send(&mut cluster, stale, write())).unwrap();
        assert_eq!(cluster.get(B, "k").unwrap(), "41");
        let response = send(&mut cluster, ClientAnchor { version, ..stale }, write());
        assert!(matches!(response, ClientResponse::Written { .. }), "{response:?}");
    }
}

#[test]
fn no_attempt_crosses_a_truncation() {
    let mut cluster = Cluster::led();
    for _ in 0..2 {
        let anchor = anchor(&mut cluster);
        assert_eq!(sum(send(&mut cluster, anchor, retry(1))), 1);
        cluster.truncate();
        cluster.restart(A);
        cluster.wait(ms(12_000));
        assert_indeterminate(&send(&mut cluster, anchor, retry(1)), "truncated");
        assert!(ClientAnchor::renewal(&send(&mut cluster, anchor, first(1))).is_some());
        assert_eq!(cluster.get(B, "k"), None);
    }
}

#[test]
fn a_retry_does_not_run_after_its_receipt_is_purged() {
    let mut cluster = Cluster::led();
    let anchor = anchor(&mut cluster);
    send(&mut cluster, anchor, first(1));
    cluster.call(A, delete("k"));
    cluster.wait(ms(600_000));
    cluster.collect_for(3 * GRACE);
    assert_eq!(cluster.stored(A, "k"), None);
    assert_indeterminate(&send(&mut cluster, anchor, retry(1)), "too old");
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

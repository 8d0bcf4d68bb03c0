//! Calls, typed values, and the anchors that make retries of calls certain.

use bytes::Bytes;
use kvorum_record::Entry;

use super::cluster::*;
use crate::strong::{CallInput, Condition, Evaluation, Expiry, Update};
use crate::{ClientOperation, ClientResponse, FailureKind};

/// Evaluates `add`, `slow`, `peek`, `grow`, and `pad`, which adds and has a large output.
pub(super) fn evaluate(call: &Bytes, input: CallInput<'_>) -> Evaluation {
    let text = input.current.map_or("0", |entry| str::from_utf8(&entry.value).unwrap());
    let sum = bytes(&(text.parse::<i64>().unwrap() + 1).to_string());
    let steps = if call == "slow" { 600_000 } else { 1 };
    let change = |value, output| Evaluation::Change {
        next: Some(Entry::new(value, 0, None)),
        output,
        steps,
    };
    match &call[..] {
        b"add" | b"slow" => change(sum.clone(), sum),
        b"pad" => change(sum, vec![0; 10_000].into()),
        b"grow" => change(vec![0; input.max_value_bytes + 1].into(), sum),
        _ => Evaluation::Keep { output: bytes(text), steps },
    }
}

fn call(name: &str, id: u64) -> ClientOperation {
    attempt(update("k", Update::Call { call: bytes(name), needs_space: true }), id, None)
}

/// Has `A` commit these calls from `D`, and die before it responds.
fn lose_responses(cluster: &mut Cluster, calls: Vec<ClientOperation>) -> Vec<Ticket> {
    cluster.drop_if(|it| it.to == D);
    let tickets = calls.into_iter().map(|call| cluster.ask(D, call)).collect();
    cluster.run();
    cluster.heal();
    cluster.kill(A);
    tickets
}

#[test]
fn a_call_returns_its_output_and_writes_only_a_change() {
    let mut cluster = Cluster::led();
    assert_eq!(sum(cluster.call(D, call("add", 1))), 1);
    let appends = cluster.appends();
    let kept = cluster.update(D, call("peek", 2)).unwrap();
    assert_eq!((kept.is_applied, kept.output, kept.current), (false, bytes("1"), None));
    assert_eq!(failure(&cluster.call(D, call("grow", 3))).kind, FailureKind::Invalid);
    assert_eq!(cluster.appends(), appends);
}

#[test]
fn a_type_tag_is_stored_and_survives_without_the_value() {
    let mut cluster = Cluster::led();
    let (condition, expiry) = (Condition::Absent, Expiry::At(u64::MAX));
    let set = Update::SetTyped { condition, value: bytes("v"), tag: 3, expiry };
    let version = cluster.update(D, update("k", set)).unwrap().version;
    let ClientResponse::Value { record: Some(record), .. } = cluster.call(B, get("k")) else {
        panic!("the key exists")
    };
    assert_eq!(record.entry(), Some(Entry::new(bytes("v"), 3, Some(u64::MAX))));
    assert_eq!(record.without_values().entry(), Some(Entry::new(bytes(""), 3, Some(u64::MAX))));
    assert_eq!(record.version(), version);
}

#[test]
fn all_calls_on_a_hot_key_survive_the_death_of_the_leader() {
    let mut cluster = Cluster::led();
    (0..400).for_each(|id| drop(cluster.call(D, call("add", id))));
    let mut tickets = lose_responses(&mut cluster, (400..460).map(|id| call("add", id)).collect());
    // These never reach the leader.
    tickets.extend((460..470).map(|id| cluster.ask(D, call("add", id))));
    let mut sums: Vec<_> = tickets.into_iter().map(|it| sum(cluster.finish(it))).collect();
    sums.sort_unstable();
    assert_eq!(sums, (401..=470).collect::<Vec<_>>());
}

#[test]
fn a_call_that_never_arrived_runs_if_no_receipt_since_its_anchor_is_lost() {
    for (others, expected) in [(10, Some(111)), (40, None)] {
        let mut cluster = Cluster::led();
        (0..100).for_each(|id| drop(cluster.call(D, call("add", id))));
        cluster.drop_if(|it| it.from == D);
        let ticket = cluster.ask(D, call("add", 100));
        (0..others).for_each(|id| drop(cluster.call(A, call("add", 200 + id))));
        cluster.heal();
        cluster.kill(A);
        match (cluster.finish(ticket), expected) {
            (response, Some(expected)) => assert_eq!(sum(response), expected),
            (response, None) => assert_eq!(failure(&response).kind, FailureKind::Indeterminate),
        }
    }
}

#[test]
fn a_call_that_its_retry_has_overtaken_does_not_run_again() {
    let mut cluster = Cluster::led();
    cluster.hold_if(|packet| packet.from == D && packet.to == A);
    assert_eq!(sum(cluster.call(D, call("add", 0))), 1);
    (1..=40).for_each(|id| drop(cluster.call(A, call("add", id))));
    cluster.restart(A);
    cluster.wait(ms(1500));
    cluster.release(|packet| packet.kind == Kind::Forward);
    cluster.wait(ms(1000));
    assert_eq!(cluster.get(B, "k").unwrap(), "41");
}

#[test]
fn a_call_is_retried_right_after_a_truncation_but_not_across_one() {
    let mut cluster = Cluster::led();
    cluster.truncate();
    cluster.call(D, call("add", 1));
    cluster.drop_if(|it| it.from == D);
    let ticket = cluster.ask(D, call("add", 2));
    cluster.run();
    cluster.heal();
    cluster.kill(A);
    assert_eq!(sum(cluster.finish(ticket)), 2);

    let mut cluster = Cluster::led();
    cluster.drop_if(|it| it.to == D);
    let ticket = cluster.ask(D, call("add", 1));
    cluster.run();
    cluster.truncate();
    cluster.heal();
    cluster.kill(A);
    assert_eq!(failure(&cluster.finish(ticket)).kind, FailureKind::Indeterminate);
    assert_eq!(cluster.get(B, "k"), None);
}

#[test]
fn a_call_that_a_truncation_overtakes_runs_in_the_emptied_keyspace() {
    let mut cluster = Cluster::led();
    cluster.call(D, call("add", 1));
    cluster.hold_if(|it| it.from == D);
    let ticket = cluster.ask(D, call("add", 2));
    cluster.run();
    cluster.truncate();
    cluster.heal();
    cluster.release(|_| true);
    assert_eq!(sum(cluster.finish(ticket)), 1);
}

#[test]
fn a_record_keeps_only_the_newest_large_outputs() {
    let mut cluster = Cluster::led();
    cluster.call(D, call("add", 0));
    let tickets = lose_responses(&mut cluster, (1..=3).map(|id| call("pad", id)).collect());
    let output = |response: ClientResponse| response.into_updated().unwrap().output.len();
    let sizes: Vec<_> = tickets.into_iter().map(|it| output(cluster.finish(it))).collect();
    assert_eq!(sizes, [0, 0, 10_000]);
    assert_eq!(cluster.get(B, "k").unwrap(), "4");
}

#[test]
fn a_deposed_leader_does_not_repeat_a_version_after_a_truncation() {
    let mut cluster = Cluster::led();
    cluster.isolate(A);
    cluster.node(B).skew_ms = 20_000;
    let before = cluster.put(B, "k", "7");
    cluster.truncate();
    // The accept of `A` would reach no other node, but its successor would find it.
    let ticket = cluster.ask(A, call("add", 1));
    cluster.run();
    assert_eq!(cluster.stored(A, "k"), None);
    cluster.heal();
    assert!(cluster.finish(ticket).into_updated().unwrap().version > before);
}

#[test]
fn slow_calls_are_spread_over_rounds() {
    let proposals = |name| {
        let mut cluster = Cluster::led();
        let before = cluster.appends()[0];
        let tickets: Vec<_> = (0..9).map(|id| cluster.ask(A, call(name, id))).collect();
        assert_eq!(tickets.into_iter().map(|it| sum(cluster.finish(it))).max(), Some(9));
        cluster.appends()[0] - before
    };
    assert_eq!(proposals("slow") - proposals("add"), 4);
}

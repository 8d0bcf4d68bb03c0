use super::*;
use crate::report::fixtures::view_of;

const THREE: [&str; 3] = ["dc1"; 3];

fn judge(view: &View) -> Safety {
    Safety::judge(view, &BTreeSet::new(), &[]).unwrap()
}

fn summaries(safety: &Safety) -> [&str; 3] {
    [&safety.requests.summary, &safety.copies.summary, &safety.next_failure.summary]
}

#[test]
fn each_failure_takes_a_copy_and_the_second_one_stops_requests() {
    let whole = judge(&view_of(&THREE, &[]));
    assert_eq!(summaries(&whole), ["reads and writes work", "3 of 3 copies", "stops nothing"]);

    let one_down = judge(&view_of(&THREE, &[2]));
    assert_eq!(
        summaries(&one_down),
        ["reads and writes work", "2 of 3 copies", "stops reads and writes"]
    );
    assert_eq!(
        one_down.next_failure.detail,
        "The failure of n1 or n3 would stop reads and writes in keyspace `default`."
    );

    let two_down = judge(&view_of(&THREE, &[2, 3]));
    assert_eq!(
        summaries(&two_down),
        ["reads and writes fail", "1 of 3 copies", "stops nothing more"]
    );
}

#[test]
fn a_member_that_does_not_answer_counts_like_one_that_is_down() {
    let silent = Safety::judge(&view_of(&THREE, &[]), &[NodeId(2)].into(), &[]);
    assert_eq!(silent.unwrap(), judge(&view_of(&THREE, &[2])));
}

#[test]
fn a_member_that_is_behind_counts_for_quorums_but_not_as_a_copy() {
    let mut view = view_of(&THREE, &[]);
    view.conditions.behind.insert(NodeId(2));
    let safety = judge(&view);
    assert_eq!(summaries(&safety), ["reads and writes work", "2 of 3 copies", "stops nothing"]);
    assert_eq!(safety.copies.detail, "8 of 8 partitions cannot count on their replica on n2.");
}

#[test]
fn full_disks_stop_only_writes() {
    let mut view = view_of(&THREE, &[]);
    view.conditions.full_disks.insert(NodeId(2));
    assert_eq!(judge(&view).next_failure.summary, "stops writes");
    view.conditions.full_disks.insert(NodeId(3));
    let requests = judge(&view).requests;
    assert_eq!(requests.summary, "writes fail");
    assert!(requests.detail.contains("Reads work"), "{requests:?}");
}

#[test]
fn an_outage_is_judged_for_each_data_centre() {
    let two = judge(&view_of(&[["paris"; 3], ["rome"; 3]].concat(), &[]));
    assert_eq!(
        two.next_failure.detail,
        "Any one node may fail. An outage of data centre paris or rome would stop reads and \
         writes in keyspace `default`."
    );
    let three = judge(&view_of(&[["paris"; 3], ["rome"; 3], ["oslo"; 3]].concat(), &[]));
    assert_eq!(three.next_failure.detail, "Any one node may fail. So may a whole data centre.");
}

#[test]
fn an_outage_leaves_the_local_quorums_of_the_other_centre() {
    // Before the switch to protocol 16, the default level is `local_quorum`.
    let view = view_of(&[["paris"; 3], ["rome"; 3]].concat(), &[]).with_protocol(15);
    let detail = judge(&view).next_failure.detail;
    assert_eq!(detail, "Any one node may fail. So may a whole data centre.");
}

#[test]
fn requests_are_not_said_to_work_while_a_journal_is_blocked() {
    let blocked = Problem { kind: ProblemKind::JournalBlocked, node: None, message: String::new() };
    let safety = Safety::judge(&view_of(&THREE, &[]), &BTreeSet::new(), &[blocked]).unwrap();
    assert_eq!(safety.requests.severity, Severity::Failing);
}

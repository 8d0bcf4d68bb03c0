//! Tests of competing changes: fair turns, and several changes in one decision.

use kvorum_cluster::{KeyspaceChange, KeyspaceOptions, Mode};
use kvorum_ring::Placement;

use super::super::*;
use super::bench::*;

const MS: fn(u64) -> Duration = Duration::from_millis;

fn cluster(nodes: u32) -> Bench {
    let mut bench = Bench::default();
    for config in [founder(1, nodes)].into_iter().chain((2..=nodes.into()).map(new_node)) {
        bench.start(config);
    }
    bench.run(seconds(10));
    bench
}

fn truncate() -> KeyspaceChange {
    KeyspaceChange::Truncate { names: vec!["default".into()] }
}

fn look_up() -> KeyspaceChange {
    KeyspaceChange::Alter { name: "default".into(), options: KeyspaceOptions::default() }
}

fn create(mode: Mode) -> KeyspaceChange {
    KeyspaceChange::create("carts", mode, Placement::Key)
}

fn slow_down(bench: &mut Bench, save_ms: &[u64]) {
    bench.delay = MS(1);
    for (n, ms) in (1..).zip(save_ms) {
        bench.at(n).save_time = MS(*ms);
    }
}

/// Sixteen workers, spread over the first `nodes`, repeat a change until each has made five. Those
/// on the first `readers` nodes only look up. Nothing may fail, and no writer may get far ahead.
fn compete(bench: &mut Bench, nodes: u64, readers: u64) {
    let mut requests = [0; 16];
    while requests.iter().any(|count| *count <= 5) {
        for (worker, count) in (0..).zip(&mut requests) {
            let n = worker % nodes + 1;
            let ticket = worker * 1000 + *count;
            let process = bench.at(n);
            let is_done = process.outcomes.get(&ticket).is_some_and(|outcome| {
                // Like the server, wait until the live members have the change.
                let version = outcome.as_ref().expect("every change succeeds").version;
                let mut members = process.view().members.values();
                n <= readers
                    || members.all(|member| member.state != State::Up || member.catalog >= version)
            });
            if *count == 0 || is_done {
                *count += 1;
                assert!(n <= readers || *count <= 15, "n{n} takes the turns of others");
                let change = if n <= readers { look_up() } else { truncate() };
                bench.change_keyspaces(n, ticket + 1, change);
            }
        }
        bench.run(MS(3));
    }
}

#[test]
fn nodes_take_turns_whatever_their_disks() {
    for save_ms in [[2, 3, 4], [150, 160, 170], [2, 3, 200], [2, 90, 100]] {
        for readers in 0..=2 {
            println!("saves of {save_ms:?} ms, {readers} readers");
            let mut bench = cluster(3);
            slow_down(&mut bench, &save_ms);
            compete(&mut bench, 3, readers);
        }
    }
}

#[test]
fn look_ups_alone_take_turns_on_very_slow_disks() {
    let mut bench = cluster(3);
    slow_down(&mut bench, &[300, 350, 400]);
    compete(&mut bench, 3, 3);
}

#[test]
fn voters_and_other_members_take_turns_over_fast_and_slow_links() {
    for delay_ms in [1, 50] {
        let mut bench = cluster(7);
        slow_down(&mut bench, &[5, 10, 15, 20, 25, 30, 35]);
        bench.delay = MS(delay_ms);
        bench.run(seconds(3));
        compete(&mut bench, 7, 1);
    }
}

#[test]
fn a_bare_majority_takes_turns_after_a_proposer_dies_in_its_turn() {
    let mut bench = cluster(3);
    slow_down(&mut bench, &[2, 100, 2]);
    bench.change_keyspaces(3, 1, truncate());
    bench.run(MS(5));
    bench.kill(3);
    compete(&mut bench, 2, 0);
}

#[test]
fn resent_requests_do_not_postpone_a_vote_on_a_slow_disk() {
    let mut bench = cluster(3);
    slow_down(&mut bench, &[700; 3]);
    bench.change_keyspaces(1, 1, truncate());
    bench.run(seconds(6));
    assert!(bench.at(1).outcomes[&1].is_ok());
}

#[test]
fn waiting_changes_share_a_decision_and_keep_their_order() {
    let mut bench = cluster(3);
    slow_down(&mut bench, &[2; 3]);
    let next = bench.at(1).view().catalog.version() + 1;
    let changes = [create(Mode::Lww), truncate(), create(Mode::Causal), look_up(), truncate()];
    for (ticket, change) in (0..).zip(changes) {
        bench.change_keyspaces(1, ticket, change);
    }
    bench.run(seconds(1));
    let process = bench.at(1);
    assert_eq!(process.outcomes.remove(&2).unwrap().unwrap_err().kind, ChangeErrorKind::Exists);
    for ticket in [0, 1, 3, 4] {
        assert_eq!(process.outcomes[&ticket].as_ref().unwrap().version, next);
    }
    assert_eq!(process.view().catalog.storage_counter(), 2);
}

#[test]
fn a_look_up_is_not_answered_by_promises_from_before_it() {
    let mut bench = cluster(3);
    bench.partition_link(1, 3);
    bench.at(1).hold_saves = true;
    bench.change_keyspaces(1, 1, look_up());
    bench.partition_link(2, 1);
    bench.partition_link(3, 1);
    bench.change_keyspaces(2, 1, create(Mode::Lww));
    bench.run(seconds(1));
    let created = bench.at(2).outcomes[&1].clone().unwrap();
    bench.change_keyspaces(1, 2, look_up());
    bench.at(1).hold_saves = false;
    bench.finish_saves(1);
    bench.heal(2, 1);
    bench.run(seconds(2));
    assert_eq!(bench.at(1).outcomes[&2].as_ref().unwrap().version, created.version);
}

#[test]
fn a_change_whose_id_is_forgotten_is_not_applied_again() {
    let mut bench = cluster(3);
    bench.at(1).hold_saves = true;
    bench.change_keyspaces(1, 1, truncate());
    for ticket in 0..256 {
        bench.change_keyspaces(2, ticket, truncate());
    }
    bench.at(1).hold_saves = false;
    bench.finish_saves(1);
    bench.run(seconds(2));
    assert_eq!(bench.at(1).view().catalog.storage_counter(), 257);
    assert_eq!(bench.at(1).outcomes[&1].as_ref().unwrap_err().kind, ChangeErrorKind::Indeterminate);
}

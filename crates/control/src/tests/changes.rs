//! Tests of keyspace changes: proposing through any node, propagation, and outcomes after failures.

use kvorum_cluster::{
    ConversionReport, HighestVersion, KeyspaceChange, KeyspaceOptions, Mode, Progress, Settings,
};
use kvorum_record::{KeyspaceId, ShardIndex};
use kvorum_ring::{PartitionId, Placement};

use super::super::*;
use super::bench::*;

fn create(name: &str, mode: Mode) -> KeyspaceChange {
    KeyspaceChange::create(name, mode, Placement::Key)
}

fn drop_of(name: &str) -> KeyspaceChange {
    KeyspaceChange::Drop { name: name.into() }
}

fn ask(bench: &mut Bench, n: u64, ticket: u64, change: KeyspaceChange) {
    bench.input(n, ControlInput::propose(ticket, ClusterChange::Keyspace(change), seconds(5)));
}

fn outcome(bench: &mut Bench, n: u64, ticket: u64) -> Option<ChangeOutcome> {
    bench.at(n).outcomes.get(&ticket).cloned()
}

fn error(bench: &mut Bench, n: u64, ticket: u64) -> ChangeError {
    outcome(bench, n, ticket).expect("the change has completed").expect_err("the change failed")
}

fn id_of(bench: &mut Bench, n: u64, ticket: u64) -> u32 {
    let made = outcome(bench, n, ticket).expect("the change has completed").expect("it succeeded");
    made.keyspace.expect("the change concerns a keyspace").id.0
}

/// The names of the keyspaces in force at a node.
fn names(bench: &mut Bench, n: u64) -> Vec<String> {
    let catalog = Arc::clone(&bench.at(n).view().catalog);
    catalog.keyspaces().iter().map(|keyspace| keyspace.name.to_string()).collect()
}

#[test]
fn a_change_through_any_node_reaches_all_and_is_saved() {
    let mut bench = bootstrapped();
    for (n, name) in [(1, "carts"), (2, "users"), (3, "orders")] {
        ask(&mut bench, n, 1, create(name, Mode::Causal));
        bench.run(seconds(1));
        assert_eq!(id_of(&mut bench, n, 1), n as u32 + 1);
    }
    bench.run(seconds(2));
    for n in 1..=3 {
        assert_eq!(names(&mut bench, n), ["default", "carts", "users", "orders"]);
        let process = bench.at(n);
        let held = process.disk.cluster.clone().unwrap();
        assert_eq!(held.catalog, process.view().catalog);
        let known = |member: &ViewMember| member.catalog == held.version.number;
        assert!(process.view().members.values().all(known), "all members announce the new version");
        let adopted = |note: &Note| matches!(note, Note::CatalogAdopted { keyspaces: 4, .. });
        assert_eq!(process.notes().iter().filter(|note| adopted(note)).count(), 1);
    }
}

#[test]
fn an_invalid_change_is_rejected_with_the_reason() {
    let mut bench = bootstrapped();
    ask(&mut bench, 2, 1, create("carts", Mode::Lww));
    bench.run(seconds(1));
    let settings = Settings { min_write: 4, ..Settings::default() };
    let too_high = KeyspaceChange::create_with("users", Mode::Lww, Placement::Key, settings.into());
    for (ticket, change, kind, expected_text) in [
        (2, drop_of("default"), ChangeErrorKind::Refused, "cannot be dropped"),
        (3, drop_of("nobody"), ChangeErrorKind::Missing, "no keyspace `nobody`"),
        (4, create("carts", Mode::Causal), ChangeErrorKind::Exists, "already exists"),
        (5, too_high, ChangeErrorKind::Invalid, "min_w 4 exceeds the number of replicas (3)"),
    ] {
        ask(&mut bench, 3, ticket, change);
        bench.run(seconds(1));
        let error = error(&mut bench, 3, ticket);
        assert_eq!(error.kind, kind);
        assert!(error.message.contains(expected_text), "{}", error.message);
    }
    // Each of the two alterations is valid alone.
    let alter = |options| KeyspaceChange::Alter { name: "carts".into(), options };
    let one = Some(Some("one".parse().unwrap()));
    ask(&mut bench, 2, 6, alter(KeyspaceOptions { write: one, ..KeyspaceOptions::default() }));
    ask(
        &mut bench,
        3,
        6,
        alter(KeyspaceOptions { min_write: Some(2), ..KeyspaceOptions::default() }),
    );
    bench.run(seconds(2));
    let made = [2, 3].map(|n| outcome(&mut bench, n, 6).unwrap().is_ok());
    assert_eq!(made.into_iter().filter(|made| *made).count(), 1, "{made:?}");
}

#[test]
fn a_vote_is_saved_before_it_is_sent_and_a_state_before_it_is_used() {
    let mut bench = bootstrapped();
    for n in 1..=3 {
        bench.at(n).hold_saves = true;
    }
    let is_vote = |body: &ControlBody| matches!(body, ControlBody::Vote { .. });
    bench.wire.clear();
    ask(&mut bench, 1, 1, create("carts", Mode::Lww));
    bench.run(seconds(1));
    assert!(bench.wire.iter().all(|(_, _, message)| !is_vote(&message.body)), "nothing is saved");
    for n in [2, 3] {
        bench.at(n).hold_saves = false;
        bench.finish_saves(n);
    }
    bench.run(seconds(2));
    assert!(bench.wire.iter().any(|(_, _, message)| is_vote(&message.body)));
    assert_eq!(names(&mut bench, 2), ["default", "carts"], "two of three have decided");
    assert_eq!(names(&mut bench, 1), ["default"], "the state is not saved on n1");
    assert_eq!(outcome(&mut bench, 1, 1), None);
    bench.at(1).hold_saves = false;
    bench.finish_saves(1);
    assert_eq!(id_of(&mut bench, 1, 1), 2);
}

#[test]
fn without_a_majority_the_rejection_names_the_missing_voters() {
    let mut bench = bootstrapped();
    bench.kill(1);
    bench.run(seconds(10));
    ask(&mut bench, 2, 1, create("carts", Mode::Lww));
    bench.run(seconds(1));
    assert_eq!(id_of(&mut bench, 2, 1), 2, "the initial member is not needed");
    let left = bench.kill(3);
    bench.run(seconds(10));
    bench.wire.clear();
    ask(&mut bench, 2, 2, create("users", Mode::Lww));
    let rejected = error(&mut bench, 2, 2);
    assert_eq!(rejected.kind, ChangeErrorKind::Rejected, "the change is rejected immediately");
    assert!(
        rejected.message.contains("2 of 3 voters must agree, and n1 and n3 are not up; start"),
        "{}",
        rejected.message
    );
    let asked = |body: &ControlBody| matches!(body, ControlBody::AskVote { .. });
    assert!(
        bench.wire.iter().all(|(_, _, message)| !asked(&message.body)),
        "no vote was requested"
    );
    bench.start(again(3, &left));
    bench.run(seconds(3));
    ask(&mut bench, 2, 3, create("users", Mode::Lww));
    bench.run(seconds(1));
    assert_eq!(id_of(&mut bench, 2, 3), 3);
}

#[test]
fn a_timeout_is_indeterminate_only_after_the_proposal() {
    let mut bench = bootstrapped();
    // One change succeeds; then two voters stop saving, so they send no promises.
    ask(&mut bench, 1, 1, create("carts", Mode::Lww));
    bench.run(seconds(1));
    for n in [1, 3] {
        bench.at(n).hold_saves = true;
    }
    ask(&mut bench, 2, 1, create("users", Mode::Lww));
    bench.run(seconds(6));
    let rejected = error(&mut bench, 2, 1);
    assert_eq!(rejected.kind, ChangeErrorKind::Rejected, "no voter has promised");
    assert!(
        rejected.message.contains("no response from n1 and n3 in time"),
        "{}",
        rejected.message
    );
    for n in [1, 3] {
        bench.at(n).hold_saves = false;
        bench.finish_saves(n);
    }
    bench.run(seconds(1));
    // The promises arrive, but the later responses do not.
    bench.at(2).hold_saves = true;
    ask(&mut bench, 2, 2, create("users", Mode::Lww));
    for n in [1, 3] {
        bench.partition_link(n, 2);
    }
    bench.run(seconds(6));
    assert_eq!(error(&mut bench, 2, 2).kind, ChangeErrorKind::Indeterminate);
    for n in [1, 3] {
        bench.heal(n, 2);
    }
    bench.at(2).hold_saves = false;
    bench.finish_saves(2);
    bench.run(seconds(5));
    let all: Vec<_> = (1..=3).map(|n| names(&mut bench, n)).collect();
    assert!(all.iter().all(|names| *names == all[0]), "{all:?}");
}

/// Node 1 gets the promises for a change, loses these links, and dies.
fn die_while_proposing(bench: &mut Bench, links: [(u64, u64); 2]) -> Process {
    bench.delay = Duration::from_millis(10);
    ask(bench, 1, 1, create("carts", Mode::Lww));
    bench.run(Duration::from_millis(15));
    for (from, to) in links {
        bench.partition_link(from, to);
    }
    bench.run(seconds(1));
    let left = bench.kill(1);
    assert!(left.disk.votes.as_ref().unwrap().acceptor().accepted().is_some());
    assert_eq!(names(bench, 2), ["default"]);
    for (from, to) in links {
        bench.heal(from, to);
    }
    left
}

#[test]
fn the_voters_finish_a_change_whose_proposer_has_died() {
    let mut bench = bootstrapped();
    die_while_proposing(&mut bench, [(2, 1), (3, 1)]);
    bench.run(seconds(4));
    assert_eq!(names(&mut bench, 2), ["default", "carts"]);
}

#[test]
fn a_change_that_only_a_dead_voter_has_accepted_is_not_made_on_its_return() {
    let mut bench = bootstrapped();
    let left = die_while_proposing(&mut bench, [(1, 2), (1, 3)]);
    bench.run(seconds(7));
    bench.start(again(1, &left));
    bench.run(seconds(3));
    ask(&mut bench, 1, 2, create("users", Mode::Lww));
    bench.run(seconds(3));
    assert_eq!(names(&mut bench, 2), ["default", "users"]);
}

#[test]
fn the_only_voter_finishes_a_change_that_it_accepted_before_a_crash() {
    let mut bench = Bench::default();
    bench.start(founder(1, 1));
    bench.run(seconds(2));
    bench.at(1).hold_saves = true;
    ask(&mut bench, 1, 1, create("carts", Mode::Lww));
    let has_accepted = |disk: &SavedState| {
        let accepted = disk.votes.as_ref().and_then(|seat| seat.acceptor().accepted());
        accepted.is_some_and(|(_, state)| state.catalog.by_name("carts").is_some())
    };
    while !has_accepted(&bench.at(1).disk) {
        let (version, state) = bench.at(1).saves.pop_front().expect("the vote is being saved");
        bench.at(1).disk = state;
        bench.input(1, ControlInput::Saved { version });
    }
    let left = bench.kill(1);
    assert!(left.disk.cluster.as_ref().unwrap().catalog.by_name("carts").is_none());
    bench.start(again(1, &left));
    bench.run(seconds(4));
    assert_eq!(names(&mut bench, 1), ["default", "carts"]);
}

#[test]
fn concurrent_changes_are_serialised() {
    let mut bench = bootstrapped();
    for ticket in 0..10 {
        for n in 1..=3 {
            let mode = if n == 3 { Mode::Lww } else { Mode::Causal };
            ask(&mut bench, n, ticket, create(&format!("k{ticket}"), mode));
        }
    }
    bench.run(seconds(5));
    for ticket in 0..10 {
        let made =
            [1, 2, 3].map(|n| outcome(&mut bench, n, ticket).expect("the change has completed"));
        let ids: Vec<KeyspaceId> =
            made.iter().flatten().flat_map(|it| &it.keyspace).map(|it| it.id).collect();
        assert!(!ids.is_empty() && ids.iter().all(|id| *id == ids[0]), "{made:?}");
        let rejected = made.iter().filter_map(|made| made.as_ref().err());
        assert!(rejected.into_iter().all(|error| error.kind == ChangeErrorKind::Exists));
    }
    bench.run(seconds(2));
    let held = [1, 2, 3].map(|n| bench.at(n).disk.cluster.clone().unwrap());
    assert!(held.iter().all(|it| *it == held[0]));
    assert_eq!(held[0].catalog.keyspaces().len(), 11);
}

#[test]
fn keyspaces_survive_a_full_restart_and_ids_are_not_reused() {
    let mut bench = bootstrapped();
    for (ticket, change) in
        [create("carts", Mode::Causal), create("users", Mode::Lww), drop_of("users")]
            .into_iter()
            .enumerate()
    {
        ask(&mut bench, 1, ticket as u64, change);
    }
    bench.run(seconds(3));
    let left: Vec<_> = (1..=3).map(|n| bench.kill(n)).collect();
    for (n, left) in (1..).zip(&left) {
        bench.start(again(n, left));
        assert_eq!(names(&mut bench, n), ["default", "carts"], "in the first view");
    }
    bench.run(seconds(3));
    ask(&mut bench, 2, 4, create("users", Mode::Lww));
    bench.run(seconds(1));
    assert_eq!(id_of(&mut bench, 2, 4), 4);
}

#[test]
fn older_and_foreign_states_are_ignored() {
    let mut bench = bootstrapped();
    let old = bench.at(1).disk.cluster.clone().unwrap();
    ask(&mut bench, 1, 1, create("carts", Mode::Causal));
    bench.run(seconds(3));
    let newest = bench.at(2).disk.cluster.clone();
    let other = Arc::new(kvorum_cluster::Cluster {
        id: ClusterId(0xbad),
        version: ClusterVersion { recoveries: 9, line: 9, number: 99 },
        ..kvorum_cluster::Cluster::clone(&old)
    });
    for stale in [old, other] {
        bench.deliver(2, 3, Some(CLUSTER), ControlBody::Cluster(stale));
        bench.run(seconds(1));
        assert_eq!(bench.at(2).disk.cluster, newest);
    }
}

/// Nodes 1 and 2 decide a change. Node 1 then goes down, and node 2 restarts on `directory` without
/// its votes. Returns the decided version, and the outcome of a new change on node 3.
fn decided_without_memory(directory: DirectoryId) -> (ClusterVersion, Option<ChangeOutcome>) {
    let mut bench = bootstrapped();
    let before = bench.at(2).disk.clone();
    for n in [1, 2] {
        bench.partition_link(n, 3);
        bench.partition_link(3, n);
    }
    ask(&mut bench, 1, 1, create("carts", Mode::Lww));
    bench.run(Duration::from_millis(300));
    assert_eq!(id_of(&mut bench, 1, 1), 2);
    let decided = bench.kill(1).disk.cluster.unwrap().version;
    let left = bench.kill(2);
    bench.heal(2, 3);
    bench.heal(3, 2);
    let saved = SavedState { votes: None, ..before };
    bench.start(ControlConfig { saved, directory, ..again(2, &left) });
    bench.run(seconds(10));
    ask(&mut bench, 3, 1, create("users", Mode::Lww));
    bench.run(seconds(6));
    (decided, outcome(&mut bench, 3, 1))
}

#[test]
fn a_voter_that_lost_its_votes_must_not_vote() {
    let (decided, outcome) = decided_without_memory(DirectoryId(0xabc));
    assert!(outcome.unwrap().is_err(), "the only voter that remembers the vote is down");
    // If it votes under its old directory id, the same version is decided twice.
    let (_, outcome) = decided_without_memory(DirectoryId(0xd2));
    assert_eq!(outcome.unwrap().unwrap().version, decided.number);
}

#[test]
fn non_members_learn_no_secret_and_have_no_vote() {
    let mut bench = bootstrapped();
    bench.wire.clear();
    for cluster in [None, Some(ClusterId(0xbad))] {
        let have = ClusterVersion::default();
        bench.deliver(1, 66, cluster, ControlBody::FetchCluster { have });
        bench.deliver(1, 66, cluster, ControlBody::Greet { at: address(1) });
    }
    let reported = |body: &ControlBody| matches!(body, ControlBody::Cluster(_));
    assert!(bench.wire.iter().all(|(_, _, message)| !reported(&message.body)));
    // A voter ignores requests addressed to a different directory id.
    let version = bench.at(1).disk.cluster.as_ref().unwrap().version.next();
    let ballot = kvorum_paxos::Ballot { round: 1, by: ActorId(9) };
    let request = crate::VoteRequest::Prepare(ballot);
    for (directory, votes) in [(DirectoryId(0xbad), 0), (DirectoryId(0xd1), 1)] {
        bench.wire.clear();
        let request = request.clone();
        bench.deliver(1, 2, Some(CLUSTER), ControlBody::AskVote { version, directory, request });
        let voted = |body: &ControlBody| matches!(body, ControlBody::Vote { .. });
        let count = bench.wire.iter().filter(|(_, _, message)| voted(&message.body)).count();
        assert_eq!(count, votes);
    }
}

#[test]
fn a_failed_save_of_a_learned_state_is_retried() {
    let mut bench = bootstrapped();
    bench.at(3).hold_saves = true;
    ask(&mut bench, 1, 1, create("carts", Mode::Lww));
    bench.run(seconds(2));
    assert_eq!(names(&mut bench, 3), ["default"]);
    let (version, _) = bench.at(3).saves.pop_front().unwrap();
    bench.input(
        3,
        ControlInput::SaveFailed { version: Some(version), error: "no space".to_owned() },
    );
    bench.at(3).hold_saves = false;
    bench.finish_saves(3);
    bench.run(seconds(2));
    assert_eq!(names(&mut bench, 3), ["default", "carts"]);
}

#[test]
fn a_node_on_an_older_copy_reuses_no_keyspace_id() {
    let mut bench = bootstrapped();
    let left = bench.kill(1);
    let (old, old_ceiling) = (left.disk.clone(), left.disk_ceiling);
    bench.resume(1, left);
    ask(&mut bench, 1, 1, create("carts", Mode::Causal));
    bench.run(seconds(3));
    bench.kill(1);
    let (two, three) = (bench.kill(2), bench.kill(3));
    let config = ControlConfig { saved: old, clock_floor: old_ceiling, ..new_node(1) };
    bench.start(ControlConfig { boot: 2, seeds: vec![], ..config });
    bench.run(seconds(5));
    ask(&mut bench, 1, 11, create("orders", Mode::Lww));
    bench.run(seconds(1));
    assert_eq!(error(&mut bench, 1, 11).kind, ChangeErrorKind::Rejected, "n1 has no majority");
    bench.start(again(2, &two));
    bench.start(again(3, &three));
    bench.run(seconds(10));
    ask(&mut bench, 1, 12, create("orders", Mode::Lww));
    bench.run(seconds(2));
    assert_eq!(id_of(&mut bench, 1, 12), 3);
    for n in 1..=3 {
        assert_eq!(names(&mut bench, n), ["default", "carts", "orders"]);
    }
}

#[test]
fn changes_are_rejected_before_the_first_layout() {
    let mut bench = Bench::default();
    bench.start(founder(1, 3));
    bench.start(new_node(2));
    bench.run(seconds(3));
    for n in 1..=2 {
        ask(&mut bench, n, 1, create("carts", Mode::Lww));
        assert_eq!(error(&mut bench, n, 1).kind, ChangeErrorKind::Rejected);
    }
}

#[test]
fn a_new_node_has_only_the_default_keyspace_until_it_adopts_the_state() {
    let mut bench = bootstrapped();
    ask(&mut bench, 1, 1, create("carts", Mode::Lww));
    bench.run(seconds(3));
    bench.start_with(new_node(4), true);
    bench.run(seconds(3));
    assert_eq!(names(&mut bench, 4), ["default"], "the state is not saved yet");
    bench.at(4).hold_saves = false;
    bench.finish_saves(4);
    bench.run(seconds(3));
    assert_eq!(names(&mut bench, 4), ["default", "carts"]);
    ask(&mut bench, 4, 1, create("users", Mode::Lww));
    bench.run(seconds(1));
    assert_eq!(id_of(&mut bench, 4, 1), 3, "a non-voter can propose");
}

#[test]
fn pending_changes_are_limited() {
    let mut bench = bootstrapped();
    for n in [1, 3] {
        bench.partition_link(2, n);
    }
    for ticket in 0..64 {
        ask(&mut bench, 2, ticket, create(&format!("k{ticket}"), Mode::Lww));
    }
    assert!(bench.at(2).outcomes.is_empty());
    ask(&mut bench, 2, 64, create("k64", Mode::Lww));
    assert_eq!(error(&mut bench, 2, 64).kind, ChangeErrorKind::Rejected);
}

/// The copy is newer than the last raise of the clock high-water mark, so peers cannot detect it.
#[test]
fn a_recent_copy_of_the_only_voter_catches_up_before_it_votes() {
    let gossip: fn(&ControlBody) -> bool = |body| matches!(body, ControlBody::Gossip(_));
    let state: fn(&ControlBody) -> bool = |body| matches!(body, ControlBody::Cluster(_));
    for (cut_ms, is_late) in [(0, gossip), (0, state), (2500, gossip)] {
        let mut bench = Bench::default();
        bench.start(founder(1, 2));
        bench.start(new_node(2));
        bench.run(seconds(4));
        let copy = bench.at(1).disk.clone();
        ask(&mut bench, 1, 1, create("carts", Mode::Causal));
        bench.run(seconds(1));
        let mut left = bench.kill(1);
        left.disk = copy;
        bench.run(seconds(2));
        bench.loses = Some(|_| true);
        bench.start(again(1, &left));
        bench.run(Duration::from_millis(cut_ms));
        bench.loses = Some(is_late);
        ask(&mut bench, 1, 2, create("users", Mode::Lww));
        bench.run(seconds(1));
        bench.loses = None;
        bench.run(seconds(3));
        for n in 1..=2 {
            assert_eq!(names(&mut bench, n), ["default", "carts", "users"]);
        }
    }
}

#[test]
fn a_truncation_is_confirmed_without_waiting_for_gossip_rounds() {
    let mut bench = Bench::default();
    for config in [founder(1, 4), new_node(2), new_node(3), new_node(4)] {
        bench.start(config);
    }
    bench.run(seconds(10));
    for n in 1..=4 {
        bench.change_keyspaces(n, 1, KeyspaceChange::Truncate { names: vec!["default".into()] });
        let version = outcome(&mut bench, n, 1).expect("no time needs to pass").unwrap().version;
        assert!(bench.at(n).view().members.values().all(|member| member.catalog == version));
    }
}

#[test]
fn the_truncation_of_ranges_ends_without_waiting_for_a_gossip_round() {
    let mut bench = bootstrapped();
    let placement = Placement::Range(PartitionId(0));
    ask(&mut bench, 2, 1, KeyspaceChange::create("db0", Mode::Strong, placement));
    bench.run(seconds(2));
    ask(&mut bench, 2, 2, KeyspaceChange::Truncate { names: vec!["db0".into()] });
    for n in 1..=3 {
        let view = bench.at(n).view();
        let highest = HighestVersion::wanted(&view.catalog, view.layout.as_ref().unwrap());
        assert!(highest.is_some(), "node {n} knows of the truncation");
        if n == 1 {
            // The other two make a majority, and must tell the proposer.
            continue;
        }
        for shard in [0, 1].map(ShardIndex) {
            let progress = Progress::default();
            let report = ConversionReport { shard, of: None, progress, highest, cleared: None };
            bench.input(n, ControlInput::ConversionReport(report));
        }
    }
    for n in 1..=3 {
        assert_eq!(bench.at(n).view().catalog.last_pending_truncation(), None, "node {n}");
    }
}

#[test]
fn a_truncation_that_shares_its_version_with_another_change_can_end() {
    let mut bench = bootstrapped();
    let placement = Placement::Range(PartitionId(0));
    ask(&mut bench, 2, 1, KeyspaceChange::create("db0", Mode::Strong, placement));
    bench.run(seconds(2));
    // The first change waits for a majority, so the second joins its proposal.
    let stopped = [1, 3].map(|n| (n, bench.kill(n)));
    ask(&mut bench, 2, 2, KeyspaceChange::create("other", Mode::Strong, Placement::Key));
    ask(&mut bench, 2, 3, KeyspaceChange::Truncate { names: vec!["db0".into()] });
    for (n, process) in stopped {
        bench.resume(n, process);
    }
    bench.run(seconds(2));
    let version = |bench: &mut Bench, ticket| outcome(bench, 2, ticket).unwrap().unwrap().version;
    let decided = version(&mut bench, 2);
    assert_eq!(version(&mut bench, 3), decided);
    // The members' reports count only for a version that the catalog has reached.
    assert_eq!(bench.at(2).view().catalog.last_pending_truncation(), Some(decided));
}

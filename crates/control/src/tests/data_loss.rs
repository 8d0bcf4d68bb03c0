//! Tests of recovery from possible data loss.

use kvorum_cluster::{DEFAULT_KEYSPACE, PullProgress};
use kvorum_record::RowVersion;

use super::super::*;
use super::bench::*;

/// A shard's report of its resync progress and its resynced partitions.
fn pulled(shard: u16, pulled: u32, filled: &[(PartitionId, RowVersion)]) -> ControlInput {
    let progress = PullProgress { pulled, of: 4, bytes: 0 };
    let (shard, filled) = (ShardIndex(shard), filled.to_vec());
    ControlInput::from(Report::Pull { shard, progress, filled })
}

fn with_data_loss(n: u64, left: &Process) -> ControlConfig {
    ControlConfig { in_doubt: Some("its store is gone".into()), ..again(n, left) }
}

/// The partitions for which node `n` is recovering, according to node 1.
fn silent(bench: &mut Bench, n: u64) -> Vec<(PartitionId, RowVersion)> {
    let layout = bench.at(1).view().layout.clone().expect("there is a layout");
    layout.silent(NodeId(n)).collect()
}

fn is_recovering(bench: &mut Bench, n: u64) -> bool {
    bench.at(n).control.figures().in_doubt
}

#[test]
fn a_loss_is_recorded_first_and_recovered_per_partition() {
    let mut bench = bootstrapped();
    let before = bench.at(1).view().row_version(PartitionId(0));
    let left = bench.kill(2);
    bench.start(with_data_loss(2, &left));
    bench.run(seconds(10));
    assert!(is_recovering(&mut bench, 2));
    assert!(bench.at(2).control.is_ready(), "the node accepts writes");
    assert_eq!(bench.at(2).disk_identity.1, None, "the cluster has recorded the loss");
    let recovering = silent(&mut bench, 2);
    assert!(recovering.len() > 1 && recovering.iter().all(|(_, row)| *row > before));
    let status = bench.at(3).control.status(seconds(15));
    let in_doubt =
        |status: &Status| status.members.iter().map(|it| it.in_doubt).collect::<Vec<_>>();
    assert_eq!(in_doubt(&status), [false, true, false]);
    let warns = |status: &Status, how: fn(&str) -> bool| status.warnings.iter().any(|it| how(it));
    assert!(
        warns(&status, |it| it.starts_with("n2 is recovering: its store is gone")),
        "{status:?}"
    );

    bench.input(2, pulled(0, 4, &recovering[..1]));
    bench.input(2, pulled(1, 3, &[]));
    bench.run(seconds(2));
    assert_eq!(silent(&mut bench, 2), recovering[1..], "the first partition serves reads again");
    let status = bench.at(3).control.status(seconds(15));
    assert_eq!((status.members[1].pulled, status.members[1].to_pull), (7, 8));
    assert!(warns(&status, |it| it.ends_with("7 of 8 partitions are done")), "{status:?}");
    assert!(is_recovering(&mut bench, 2));

    bench.input(2, pulled(1, 4, &recovering));
    bench.run(seconds(2));
    assert!(!is_recovering(&mut bench, 2));
    assert!(bench.at(2).notes().contains(&Note::DoubtEnded { how: DoubtEnd::Pulled }));
    assert_eq!(silent(&mut bench, 2), []);
    assert!(!in_doubt(&bench.at(3).control.status(seconds(15))).contains(&true));
}

#[test]
fn an_unrecorded_loss_fences_the_node_and_survives_a_restart() {
    let mut bench = bootstrapped();
    let left = bench.kill(2);
    bench.partition_link(2, 1);
    bench.partition_link(2, 3);
    bench.start(with_data_loss(2, &left));
    bench.run(seconds(5));
    assert!(!bench.at(2).control.is_ready());
    let why = bench.at(2).control.not_ready_because().unwrap();
    assert!(why.contains("waiting for the voters to record"), "{why}");
    let left = bench.kill(2);
    assert!(left.disk_identity.1.is_some());
    bench.heal(2, 1);
    bench.heal(2, 3);
    bench.start(again(2, &left));
    bench.run(seconds(3));
    assert!(bench.at(2).control.is_ready() && is_recovering(&mut bench, 2));
}

#[test]
fn recovery_resumes_after_a_restart() {
    let mut bench = bootstrapped();
    let left = bench.kill(2);
    bench.start(with_data_loss(2, &left));
    bench.run(seconds(3));
    let recovering = silent(&mut bench, 2);
    bench.input(2, pulled(0, 1, &recovering[1..]));
    bench.run(seconds(2));
    let left = bench.kill(2);
    bench.start(again(2, &left));
    bench.run(seconds(3));
    assert!(is_recovering(&mut bench, 2));
    assert_eq!(
        silent(&mut bench, 2),
        recovering[..1],
        "only the remaining partition is recovering"
    );
}

#[test]
fn a_loss_on_another_replica_restarts_the_resync() {
    let mut bench = bootstrapped();
    let left = bench.kill(2);
    bench.start(with_data_loss(2, &left));
    bench.run(seconds(3));
    let before = silent(&mut bench, 2);
    let left = bench.kill(3);
    bench.start(with_data_loss(3, &left));
    bench.run(seconds(3));
    bench.input(2, pulled(0, 4, &before));
    bench.run(seconds(3));
    let after = silent(&mut bench, 2);
    assert_eq!(after.len(), before.len());
    assert!(after.iter().zip(&before).all(|(after, before)| after.1 > before.1));
}

#[test]
fn a_sole_replica_skips_recovery() {
    let mut bench = Bench::default();
    bench.start(founder(1, 1));
    bench.run(seconds(2));
    let left = bench.kill(1);
    bench.start(with_data_loss(1, &left));
    assert!(bench.at(1).control.is_ready());
    assert!(!is_recovering(&mut bench, 1));
    assert!(bench.at(1).notes().contains(&Note::DoubtEnded { how: DoubtEnd::Alone }));
    assert_eq!(bench.at(1).disk_identity.1, None);
}

#[test]
fn lost_votes_are_recovered_automatically_when_all_members_are_up() {
    let mut bench = bootstrapped();
    let left = [bench.kill(1), bench.kill(2)];
    for (n, left) in [1, 2].iter().zip(&left) {
        let directory = DirectoryId(0xe0 + n);
        bench.start(ControlConfig { directory, ..with_data_loss(*n, left) });
        bench.run(seconds(1));
    }
    bench.run(seconds(10));
    for n in 1..=3 {
        assert!(bench.at(n).control.is_ready(), "{n}");
    }
    assert!(!silent(&mut bench, 1).is_empty() && !silent(&mut bench, 2).is_empty());
    assert_eq!(silent(&mut bench, 3), []);
}

/// Restarts node `n` without a block that held keys of partition 5.
fn lose_block(bench: &mut Bench, n: u64) {
    let corruption = Corruption {
        unrecorded: [PartitionId(5)].into(),
        incomplete: [PartitionId(5)].into(),
        storage_ids: [DEFAULT_KEYSPACE].into(),
    };
    let left = bench.kill(n);
    bench.start_corrupt(again(n, &left), corruption);
    bench.run(seconds(10));
}

/// Restarts node `n` with the corruption that it knows, and perhaps with a further loss.
fn restart(bench: &mut Bench, n: u64, config: fn(u64, &Process) -> ControlConfig) {
    let left = bench.kill(n);
    bench.start_corrupt(config(n, &left), left.control.corruption().clone());
    bench.run(seconds(10));
}

fn finish_resync(bench: &mut Bench, n: u64) {
    let recovering = silent(bench, n);
    bench.input(n, pulled(1, 4, &recovering));
    bench.run(seconds(3));
}

fn corruption_problem(bench: &mut Bench) -> Option<String> {
    let mut problems = bench.at(1).control.health().problems.into_iter();
    problems.find(|problem| problem.kind == ProblemKind::Corrupt).map(|problem| problem.message)
}

#[test]
fn a_corrupt_block_affects_only_its_partition_also_after_a_restart() {
    let mut bench = bootstrapped();
    bench.kill(3);
    lose_block(&mut bench, 2);
    let recovering = silent(&mut bench, 2);
    assert!(matches!(recovering[..], [(PartitionId(5), _)]), "{recovering:?}");
    assert!(bench.at(2).control.is_ready() && is_recovering(&mut bench, 2));
    assert_eq!(corruption_problem(&mut bench), None, "other replicas have the keys");

    restart(&mut bench, 2, again);
    assert_eq!(silent(&mut bench, 2), recovering);
    finish_resync(&mut bench, 2);
    assert!(!is_recovering(&mut bench, 2));
    assert_eq!(*bench.at(2).control.corruption(), Corruption::default());
}

#[test]
fn unrecorded_corruption_fences_the_node_and_survives_a_restart() {
    let mut bench = bootstrapped();
    bench.partition_link(2, 1);
    bench.partition_link(2, 3);
    lose_block(&mut bench, 2);
    assert!(!bench.at(2).control.is_ready());
    bench.heal(2, 1);
    bench.heal(2, 3);
    restart(&mut bench, 2, again);
    assert!(bench.at(2).control.is_ready());
    assert_eq!(silent(&mut bench, 2).len(), 1);
}

#[test]
fn corruption_without_a_complete_replica_waits_until_the_loss_is_accepted() {
    let mut alone = Bench::default();
    alone.start(founder(1, 1));
    alone.run(seconds(2));
    for (mut bench, nodes) in [(alone, 1), (bootstrapped(), 3)] {
        for n in 1..=nodes {
            assert_eq!(corruption_problem(&mut bench), None);
            lose_block(&mut bench, n);
        }
        // Neither a further loss nor a finished resync hides the damage.
        restart(&mut bench, 1, with_data_loss);
        finish_resync(&mut bench, 1);
        assert_eq!(silent(&mut bench, 1).len(), 1);
        let message = corruption_problem(&mut bench).expect("health names the damage");
        let start = "n1 has lost corrupt blocks of keyspace default in partition 5,";
        assert!(message.starts_with(start), "{message}");

        bench.change_layout(1, 1, LayoutRequest::accept_data_loss());
        bench.run(seconds(3));
        assert_eq!(corruption_problem(&mut bench), None);
        finish_resync(&mut bench, 1);
        assert!(!is_recovering(&mut bench, 1));
    }
}

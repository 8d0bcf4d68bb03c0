//! Tests of recovery from possible data loss.

use super::super::*;
use super::bench::*;
use crate::{PullProgress, RowVersion};

/// A shard's report of its resync progress and its resynced partitions.
fn pulled(shard: u16, pulled: u32, filled: &[(PartitionId, RowVersion)]) -> ControlInput {
    let progress = PullProgress { pulled, of: 4, bytes: 0 };
    let (shard, filled) = (ShardIndex(shard), filled.to_vec());
    ControlInput::Reported(Report::Pull { shard, progress, filled })
}

fn doubtful(n: u64, left: &Process) -> ControlConfig {
    ControlConfig { in_doubt: Some("its store is gone".into()), ..again(n, left) }
}

/// The partitions for which node `n` is recovering, according to node 1.
fn silent(bench: &mut Bench, n: u64) -> Vec<(PartitionId, RowVersion)> {
    let layout = bench.at(1).view().layout.clone().expect("there is a layout");
    layout.silent(NodeId(n)).collect()
}

fn is_in_doubt(bench: &mut Bench, n: u64) -> bool {
    bench.at(n).control.figures().in_doubt
}

#[test]
fn a_loss_is_agreed_on_first_and_ends_partition_by_partition() {
    let mut bench = founded();
    let before = bench.at(1).view().row_version(PartitionId(0));
    let left = bench.kill(2);
    bench.start(doubtful(2, &left));
    bench.run(seconds(10));
    assert!(is_in_doubt(&mut bench, 2));
    assert!(bench.at(2).control.is_ready(), "the node accepts writes");
    assert_eq!(bench.at(2).disk_identity.1, None, "the cluster has recorded the loss");
    let lacking = silent(&mut bench, 2);
    assert!(lacking.len() > 1 && lacking.iter().all(|(_, row)| *row > before));
    let status = bench.at(3).control.status(seconds(15));
    let in_doubt =
        |status: &Status| status.members.iter().map(|it| it.in_doubt).collect::<Vec<_>>();
    assert_eq!(in_doubt(&status), [false, true, false]);
    let warns = |status: &Status, how: fn(&str) -> bool| status.warnings.iter().any(|it| how(it));
    assert!(
        warns(&status, |it| it.starts_with("n2 is recovering: its store is gone")),
        "{status:?}"
    );

    bench.tell(2, pulled(0, 4, &lacking[..1]));
    bench.tell(2, pulled(1, 3, &[]));
    bench.run(seconds(2));
    assert_eq!(silent(&mut bench, 2), lacking[1..], "the first partition serves reads again");
    let status = bench.at(3).control.status(seconds(15));
    assert_eq!((status.members[1].pulled, status.members[1].to_pull), (7, 8));
    assert!(warns(&status, |it| it.ends_with("7 of 8 partitions are done")), "{status:?}");
    assert!(is_in_doubt(&mut bench, 2));

    bench.tell(2, pulled(1, 4, &lacking));
    bench.run(seconds(2));
    assert!(!is_in_doubt(&mut bench, 2));
    assert!(bench.at(2).notes().contains(&Note::DoubtEnded { how: DoubtEnd::Pulled }));
    assert_eq!(silent(&mut bench, 2), []);
    assert!(!in_doubt(&bench.at(3).control.status(seconds(15))).contains(&true));
}

#[test]
fn until_the_loss_is_agreed_on_the_node_serves_nothing_and_its_next_process_knows() {
    let mut bench = founded();
    let left = bench.kill(2);
    bench.cut(2, 1);
    bench.cut(2, 3);
    bench.start(doubtful(2, &left));
    bench.run(seconds(5));
    assert!(!bench.at(2).control.is_ready());
    let why = bench.at(2).control.not_ready_because().unwrap();
    assert!(why.contains("waiting for the voters to record"), "{why}");
    let left = bench.kill(2);
    assert!(left.disk_identity.1.is_some());
    bench.mend(2, 1);
    bench.mend(2, 3);
    bench.start(again(2, &left));
    bench.run(seconds(3));
    assert!(bench.at(2).control.is_ready() && is_in_doubt(&mut bench, 2));
}

#[test]
fn what_was_not_fetched_yet_is_known_after_a_restart() {
    let mut bench = founded();
    let left = bench.kill(2);
    bench.start(doubtful(2, &left));
    bench.run(seconds(3));
    let lacking = silent(&mut bench, 2);
    bench.tell(2, pulled(0, 1, &lacking[1..]));
    bench.run(seconds(2));
    let left = bench.kill(2);
    bench.start(again(2, &left));
    bench.run(seconds(3));
    assert!(is_in_doubt(&mut bench, 2));
    assert_eq!(silent(&mut bench, 2), lacking[..1], "only the remaining partition is recovering");
}

#[test]
fn what_was_fetched_before_another_replica_lost_something_does_not_count() {
    let mut bench = founded();
    let left = bench.kill(2);
    bench.start(doubtful(2, &left));
    bench.run(seconds(3));
    let before = silent(&mut bench, 2);
    let left = bench.kill(3);
    bench.start(doubtful(3, &left));
    bench.run(seconds(3));
    bench.tell(2, pulled(0, 4, &before));
    bench.run(seconds(3));
    let after = silent(&mut bench, 2);
    assert_eq!(after.len(), before.len());
    assert!(after.iter().zip(&before).all(|(after, before)| after.1 > before.1));
}

#[test]
fn a_node_alone_has_nobody_to_ask_and_goes_on() {
    let mut bench = Bench::default();
    bench.start(founder(1, 1));
    bench.run(seconds(2));
    let left = bench.kill(1);
    bench.start(doubtful(1, &left));
    assert!(bench.at(1).control.is_ready());
    assert!(!is_in_doubt(&mut bench, 1));
    assert!(bench.at(1).notes().contains(&Note::DoubtEnded { how: DoubtEnd::Alone }));
    assert_eq!(bench.at(1).disk_identity.1, None);
}

#[test]
fn when_most_voters_have_lost_their_votes_and_all_are_there_the_cluster_goes_on() {
    let mut bench = founded();
    let left = [bench.kill(1), bench.kill(2)];
    for (n, left) in [1, 2].iter().zip(&left) {
        let directory = DirectoryId(0xe0 + n);
        bench.start(ControlConfig { directory, ..doubtful(*n, left) });
        bench.run(seconds(1));
    }
    bench.run(seconds(10));
    for n in 1..=3 {
        assert!(bench.at(n).control.is_ready(), "{n}");
    }
    assert!(!silent(&mut bench, 1).is_empty() && !silent(&mut bench, 2).is_empty());
    assert_eq!(silent(&mut bench, 3), []);
}

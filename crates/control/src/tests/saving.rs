//! Tests of when state is saved, and of failed saves.

use super::super::*;
use super::bench::*;

#[test]
fn the_high_water_mark_is_announced_only_once_durable() {
    let mut bench = bootstrapped();
    let heard = |bench: &mut Bench| {
        let mut members = bench.at(2).control.members.iter();
        members.find(|(member, _)| *member.id() == NodeId(1)).unwrap().1.ceiling
    };
    for _ in 0..3 {
        let before = bench.at(1).disk_ceiling;
        bench.at(1).hold_saves = true;
        bench.run(seconds(7));
        assert!(heard(&mut bench) <= before);
        bench.at(1).hold_saves = false;
        bench.finish_saves(1);
        bench.run(seconds(1));
        assert!(bench.at(1).disk_ceiling > before);
        assert_eq!(heard(&mut bench), bench.at(1).disk_ceiling);
    }
}

#[test]
fn failed_saves_are_retried() {
    let mut bench = Bench::default();
    bench.start_with(founder(1, 1), true);
    for try_number in 1..=3 {
        bench.at(1).saves.clear();
        bench.at(1).ceiling_saves.clear();
        bench.at(1).notes();
        for version in [None, Some(try_number)] {
            bench.input(1, ControlInput::SaveFailed { version, error: "no space".to_owned() });
            assert_eq!(bench.at(1).notes(), [Note::SaveFailed { error: "no space".to_owned() }]);
        }
        assert!(bench.at(1).saves.is_empty(), "no immediate retry: the disk may still be full");
        bench.run(seconds(1));
        assert_eq!((bench.at(1).saves.len(), bench.at(1).ceiling_saves.len()), (1, 1));
        assert!(!bench.at(1).control.is_ready());
    }
    bench.finish_saves(1);
    assert!(bench.at(1).control.is_ready());
    assert!(bench.at(1).disk.cluster.is_some());
}

#[test]
fn an_older_save_does_not_apply_a_newer_state() {
    let mut bench = bootstrapped();
    let cluster = bench.at(1).disk.cluster.clone().unwrap();
    bench.start_with(new_node(4), true);
    bench.run(seconds(1));
    let (first, state) =
        bench.at(4).saves.pop_front().expect("the peers' addresses are being saved");
    assert_eq!(state.cluster, None);
    bench.deliver(4, 1, Some(CLUSTER), ControlBody::Cluster(cluster));
    bench.input(4, ControlInput::Saved { version: first });
    assert!(!bench.at(4).control.is_ready(), "that save did not contain the state");
    let (second, state) = bench.at(4).saves.pop_front().expect("the state is being saved");
    assert!(second > first && state.cluster.is_some());
    bench.input(4, ControlInput::Saved { version: second });
    assert!(bench.at(4).control.is_ready());
}

#[test]
fn nothing_is_saved_or_published_again_while_nothing_changes() {
    let mut bench = bootstrapped();
    bench.run(seconds(5));
    bench.at(1).hold_saves = true;
    let views = bench.at(1).views.len();
    bench.run(seconds(30));
    assert_eq!((bench.at(1).saves.len(), bench.at(1).views.len()), (0, views));
}

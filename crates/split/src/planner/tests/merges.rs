//! Splits and merges together, over many passes.

use bytes::Bytes;
use kvorum_cluster::KeyspaceChange;
use kvorum_journal::{IncomingMove, MoveWait};

use super::model::{ID, Model};
use crate::{BUSY_THREADS_LABEL, Move, Obstacle, WAITING_MOVES_LABEL, Waits, warnings};

const NONE: [Bytes; 0] = [];

fn pin(model: &mut Model, key: &'static str) {
    model.apply(&KeyspaceChange::Pin { name: "db0".into(), key: key.into() });
}

fn obstacles(model: &Model) -> Vec<Obstacle> {
    model.planner.obstacles().map(|(.., why)| why).collect()
}

fn largest_share(model: &Model) -> f64 {
    let sizes = model.sizes();
    *sizes.values().max().unwrap() as f64 / sizes.values().sum::<u64>() as f64
}

/// The move of the range that has `key`, as its target reports it.
fn reported(model: &Model, key: &str, wait: MoveWait) -> IncomingMove {
    let mut incoming = IncomingMove::default();
    incoming.range = model.map().range_of(key.as_bytes());
    incoming.source = model.map().owner(key.as_bytes());
    incoming.set_wait(wait);
    incoming
}

#[test]
fn small_and_empty_ranges_merge_after_a_while_and_the_smaller_one_moves() {
    let mut model = Model::new(3, 8, &["", "b", "c", "d"]);
    model.fill("a", 0..2);
    model.fill("b", 0..5);
    model.fill("d", 0..15);
    assert_eq!(model.run(25), []);
    let moves = model.run(100);
    assert_eq!(model.boundaries(), ["d"]);
    assert_eq!(moves.iter().map(|merge| merge.bytes).sum::<u64>(), 200);
}

#[test]
fn pinned_boundaries_stay_also_where_the_other_side_would_merge() {
    let mut model = Model::new(3, 8, &["", "b", "c", "d"]);
    // The empty range from `b` lies between two ranges of journal 0.
    model.carry_out(&Move::new(model.map().range_of(b"c"), 2, 0));
    model.fill("a", 0..15);
    model.calls = vec![(vec!["a"], 100), (vec!["c"], 100)];
    pin(&mut model, "c");
    model.run(200);
    assert_eq!(model.boundaries(), ["b", "c"]);

    model.apply(&KeyspaceChange::Unpin { name: "db0".into(), keys: vec!["c".into()] });
    model.run(200);
    assert_eq!(model.boundaries(), NONE);
}

#[test]
fn nothing_merges_without_a_record_of_the_pins() {
    let mut model = Model::new(3, 8, &["", "b", "c"]);
    model.catalog = model.catalog.clone().with_pins(ID, None);
    assert_eq!(model.run(200), []);
}

#[test]
fn an_empty_range_of_a_large_journal_merges() {
    let mut model = Model::new(3, 8, &["", "b", "c"]);
    model.carry_out(&Move::new(model.map().range_of(b"c"), 2, 0));
    model.fill("b", 0..15);
    model.fill("c", 0..15);
    model.run(100);
    assert_eq!(model.boundaries(), ["c"]);
}

#[test]
fn rising_keys_that_expire_never_use_up_the_journals() {
    let mut model = Model::new(3, 16, &[""]);
    let mut moves = 0;
    for second in 0..300 {
        model.fill("event:", second * 8..second * 8 + 8);
        while model.keys.len() > 48 {
            model.keys.pop_first();
        }
        moves += model.run(1).len();
        assert!(model.sizes().values().all(|bytes| *bytes <= 2 * model.split_bytes), "{second}");
    }
    assert!(moves > 100, "{moves}");
    model.keys.clear();
    model.run(300);
    assert_eq!(model.boundaries(), NONE);
}

#[test]
fn a_database_of_many_split_sizes_spreads_evenly_and_comes_to_rest() {
    let mut model = Model::new(9, 128, &[""]);
    model.fill("session:", 0..2000);
    let moved: u64 = model.run(50).iter().map(|planned| planned.bytes).sum();
    assert!(largest_share(&model) < 0.04, "{:?}", model.sizes());
    assert!(moved < 220_000, "{moved} of 200,000 bytes have moved");
    let (stored, led) = model.shares();
    assert!(stored.iter().all(|bytes| *bytes < 600_000 / 9 * 11 / 10), "{stored:?}");
    assert!(led.iter().all(|bytes| *bytes < 200_000 / 9 * 12 / 10), "{led:?}");

    // The others keep their limit while half of the journals are away.
    model.silent = model.sizes().into_keys().step_by(2).collect();
    assert_eq!(model.run(3), []);
    model.silent.clear();
    assert_eq!((model.run(40), obstacles(&model)), (Vec::new(), Vec::new()));
}

#[test]
fn a_database_that_only_grows_at_its_end_stays_even() {
    let mut model = Model::new(3, 64, &[""]);
    for step in 0..70 {
        model.fill("log:", step * 30..step * 30 + 30);
        model.run(2);
    }
    assert!(largest_share(&model) < 0.06, "{:?}", model.sizes());
}

#[test]
fn a_large_journal_gets_a_partition_from_two_neighbours_unless_they_are_pinned() {
    let mut model = Model::new(3, 4, &["", "b", "c", "d"]);
    for prefix in ["a", "b", "c"] {
        model.fill(prefix, 0..7);
    }
    model.fill("d", 0..20);
    for key in ["b", "c", "d"] {
        pin(&mut model, key);
    }
    assert_eq!((model.run(100), obstacles(&model)), (Vec::new(), vec![Obstacle::Limit]));

    model.apply(&KeyspaceChange::Unpin { name: "db0".into(), keys: vec!["b".into()] });
    model.run(10);
    assert!(model.sizes().values().all(|bytes| *bytes <= 1600), "{:?}", model.sizes());
    assert_eq!((model.run(200), obstacles(&model)), (Vec::new(), Vec::new()));
}

#[test]
fn no_size_makes_a_boundary_come_and_go() {
    for partitions in [2, 4, 16] {
        for keys in (10..120).step_by(23) {
            let mut model = Model::new(3, partitions, &[""]);
            model.fill("key:", 0..keys);
            model.run(70);
            assert_eq!(model.run(70), [], "{keys} keys in {partitions} partitions");
        }
    }
}

#[test]
fn ranges_that_are_used_together_merge_and_stay_so_between_bursts() {
    let mut model = Model::new(3, 8, &["", "m"]);
    model.fill("a", 0..10);
    model.fill("z", 0..14);
    model.calls = vec![(vec!["a000001"], 300), (vec!["a000001", "z000001"], 20)];
    assert_eq!(model.run(200), [], "few calls cross");

    model.calls[1].1 = 100;
    assert_eq!(model.run(15), []);
    let moves = model.run(60);
    assert_eq!((moves.len(), moves[0].source), (1, 0), "the smaller range moves");
    model.calls.clear();
    assert_eq!((model.run(600), obstacles(&model)), (Vec::new(), vec![Obstacle::UsedTogether]));
}

#[test]
fn calls_across_a_pinned_boundary_or_between_large_journals_merge_nothing() {
    let mut model = Model::new(3, 8, &["", "m"]);
    model.calls = vec![(vec!["a", "z"], 100), (vec!["z"], 100)];
    model.keys = [("a".into(), 1700), ("z".into(), 1700)].into();
    assert_eq!(model.run(200), []);
    model.keys = [("a".into(), 1000), ("z".into(), 1000)].into();
    pin(&mut model, "m");
    assert_eq!(model.run(200), []);
}

#[test]
fn a_split_by_load_outlasts_a_pause_of_the_load() {
    let mut model = Model::new(3, 8, &[""]);
    model.keys = [("a".into(), 100), ("z".into(), 100)].into();
    model.calls = vec![(vec!["a"], 200), (vec!["z"], 200)];
    model.labels.insert(BUSY_THREADS_LABEL.into(), "1".into());
    assert_eq!(model.run(65).len(), 1);
    model.labels.clear();
    model.calls.clear();
    assert_eq!(model.run(3000), []);
    model.run(700);
    assert_eq!(model.boundaries(), NONE);
}

#[test]
fn a_node_that_leads_too_much_passes_ranges_to_the_other_replicas() {
    let mut model = Model::new(3, 8, &["", "b", "c"]);
    model.carry_out(&Move::new(model.map().range_of(b"b"), 1, 3));
    model.carry_out(&Move::new(model.map().range_of(b"c"), 2, 6));
    for prefix in ["a", "b", "c"] {
        model.fill(prefix, 0..10);
    }
    assert_eq!(model.run(100).len(), 2);
    assert_eq!(model.shares().1, [1000; 3]);
}

#[test]
fn a_cancelled_move_is_not_planned_again_while_its_target_reports_that() {
    let mut model = Model::new(3, 8, &[""]);
    model.fill("key:", 0..20);
    model.cancelled.insert(5, reported(&model, "key:", MoveWait::Nothing));
    assert_eq!(model.run(100), []);
    model.cancelled.clear();
    assert_eq!(model.run(100).len(), 1);
}

#[test]
fn a_move_to_a_full_disk_does_not_keep_its_source_from_splitting() {
    let mut model = Model::new(3, 8, &[""]);
    model.fill("key:", 0..20);
    model.incoming.insert(5, reported(&model, "key:", MoveWait::Nothing));
    assert_eq!(model.run(3), []);
    model.incoming.insert(5, reported(&model, "key:", MoveWait::Space));
    assert_eq!(model.run(3).len(), 1);
}

#[test]
fn every_node_can_say_why_a_move_waits() {
    let mut model = Model::new(3, 8, &[""]);
    let mut waits = Waits::default();
    let mut gossiped = |model: &mut Model| {
        waits.on_survey(&model.survey());
        model.labels.insert(WAITING_MOVES_LABEL.into(), waits.label(&model.view()).into());
        warnings(&model.view()).concat()
    };
    for (wait, warning) in [
        (MoveWait::Nothing, ""),
        (MoveWait::Rate, ""),
        (MoveWait::Source, "from partition 0 to 5 waits: partition 0 does not respond"),
        (MoveWait::Changes, "change faster"),
    ] {
        model.incoming.insert(5, reported(&model, "key", wait));
        let said = gossiped(&mut model);
        assert!(said.contains(warning) && said.is_empty() == warning.is_empty(), "{said}");
    }
    model.silent.insert(5);
    assert!(gossiped(&mut model).contains("partition 5 does not respond"));
    model.silent.clear();
    model.incoming.clear();
    model.cancelled.insert(5, reported(&model, "key", MoveWait::Nothing));
    assert_eq!(gossiped(&mut model), "");
}

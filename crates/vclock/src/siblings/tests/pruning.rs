//! The cost of pruning: an overwritten version may return as a sibling, but no write is lost.

use super::histories::steps;
use super::oracle::{Step, World};
use super::*;

/// The smallest example: a replica that pruned its discard timestamp gets the overwritten value
/// back from a lagging replica.
#[test]
fn a_pruned_record_shows_an_overwritten_version_again() {
    let mut lagging = Siblings::new();
    lagging.put(&Context::new(), dot("a", 1), "old").unwrap();
    let mut record = lagging.clone();
    record.put(&lagging.context(), dot("b", 2), "new").unwrap();
    assert_eq!(alive(&merged(&record, &lagging)), ["new"]);
    assert_eq!(record.prune(0), 1);
    assert_eq!(alive(&merged(&record, &lagging)), ["old", "new"]);
}

/// A write with a pruned context replaces fewer versions than its writer had seen.
#[test]
fn a_pruned_context_leaves_a_false_sibling() {
    let mut record = Siblings::new();
    record.put(&Context::new(), dot("a", 1), "old").unwrap();
    record.put(&Context::new(), dot("b", 2), "newer").unwrap();
    let mut context = record.context();
    assert_eq!(context.prune(1), 1);
    record.put(&context, dot("c", 3), "new").unwrap();
    assert_eq!(alive(&record), ["old", "new"]);
}

/// Pruning a discard timestamp keeps the actor's later dots, and their context still covers the
/// superseded versions.
#[test]
fn a_discard_below_a_live_dot_of_its_actor_can_be_pruned() {
    let mut lagging = Siblings::new();
    lagging.put(&Context::new(), dot("a", 1), "old").unwrap();
    let mut record = lagging.clone();
    record.put(&lagging.context(), dot("a", 2), "new").unwrap();
    assert_eq!(record.prune(0), 1);
    assert_eq!(alive(&merged(&record, &lagging)), ["old", "new"], "it may return");
    let mut settled = lagging.clone();
    settled.put(&record.context(), dot("b", 3), "newest").unwrap();
    settled.merge(&record);
    settled.merge(&lagging);
    assert_eq!(
        alive(&settled),
        ["newest"],
        "the next write with a context replaces it permanently"
    );
}

fn steps_that_prune() -> impl Strategy<Value = Step> {
    prop_oneof![
        12 => steps(),
        3 => (0_usize..3, 0_usize..3)
            .prop_map(|(replica, keep)| Step::PruneRecord { replica, keep }),
        2 => (0_usize..3, 0_usize..3)
            .prop_map(|(client, keep)| Step::PruneContext { client, keep }),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(512))]

    /// After any pruning, each replica shows all maximal writes that it has received, and only
    /// writes that it has received. A write therefore disappears only when superseded by one that
    /// saw it.
    #[test]
    fn pruning_loses_no_write(steps in prop::collection::vec(steps_that_prune(), 0..60)) {
        let mut world = World::new(3, 3);
        for step in steps {
            world.step(step);
            prop_assert_eq!(world.check_nothing_lost(), Ok::<(), String>(()));
        }
        // No write is lost either when all messages reach all replicas.
        let states: Vec<_> = world.replicas.iter().chain(&world.messages).cloned().collect();
        for index in 0..world.replicas.len() {
            states.iter().for_each(|state| world.replicas[index].absorb(state));
        }
        prop_assert_eq!(world.check_nothing_lost(), Ok::<(), String>(()));
        let records: Vec<_> = world.replicas.iter().map(|replica| &replica.record).collect();
        prop_assert!(
            records.iter().all(|record| *record == records[0]),
            "replicas converge after a full exchange"
        );
    }

    #[test]
    fn pruning_drops_the_oldest_discards_and_no_value(record in records(), keep in 0_usize..6) {
        let mut pruned = record.clone();
        let count = pruned.prune(keep);
        let mut discards: Vec<_> = record.discards().map(|(actor, time)| (time, *actor)).collect();
        discards.sort_unstable();
        let mut left: Vec<_> =
            discards.split_off(count).into_iter().map(|(time, actor)| (actor, time)).collect();
        left.sort_unstable();
        prop_assert_eq!(
            pruned.discards().map(|(actor, time)| (*actor, time)).collect::<Vec<_>>(),
            left
        );
        prop_assert_eq!(pruned.discards().count(), keep.min(record.discards().count()));
        prop_assert_eq!(alive(&pruned), alive(&record));
        prop_assert!(pruned.is_canonical());
    }
}

/// The oracle can fail: a context that covers more than its writer has seen loses a write.
#[test]
fn the_oracle_complains_when_a_context_covers_too_much() {
    let mut world = World::new(2, 2);
    world.step(Step::Write { client: 0, replica: 0, gap: 0, tombstone: false });
    world.clients[1].context = Context::from_iter([(0, t(1))]);
    world.step(Step::Write { client: 1, replica: 1, gap: 0, tombstone: false });
    let sender = world.replicas[1].clone();
    world.replicas[0].absorb(&sender);
    let error = world.check_nothing_lost().expect_err("the first write is gone");
    assert!(error.starts_with("the live events are {1}, must be {0, 1}"), "{error}");
}

/// 30,000 incarnations write one key. The record and the context stay bounded, and the last write
/// survives.
#[test]
fn a_pruned_record_stays_bounded_under_ever_new_actors() {
    let mut record = Siblings::new();
    for write in 1_u64..30_000 {
        let mut context = record.context();
        context.prune(16);
        record.put(&context, Dot { actor: write * 7_919 % 30_011, time: t(write) }, write).unwrap();
        record.prune(16);
        assert!(record.discards().count() <= 16);
        assert_eq!(alive(&record), [write]);
    }
}

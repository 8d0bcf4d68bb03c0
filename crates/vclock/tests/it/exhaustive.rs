//! Checks every short history of three replicas and three clients against the definition of
//! causality in `model`.
//!
//! States that differ only in names, or in the order of independent steps, are explored once. On
//! two cores, depth 7 takes 105,563 steps and 1.6 s unoptimised. The ignored depth 9 takes
//! 6,393,238 steps in 260,000 states: 11 s with `--release`, and about 100 s of CPU time without.

use std::collections::BTreeSet;

use self::model::{Step, World};

mod model;

/// Explores all histories of up to `depth` steps. Returns the number of new states at each depth
/// but the last, and the total number of steps. A violation is returned as an error with its
/// history.
fn explore(start: World, depth: usize) -> Result<(Vec<usize>, usize), String> {
    let mut level: Vec<(World, Vec<Step>)> = vec![(start, vec![])];
    let mut seen = BTreeSet::from([level[0].0.key()]);
    let mut sizes = vec![];
    let mut taken = 0;
    for remaining in (0..depth).rev() {
        sizes.push(level.len());
        let mut next = vec![];
        for (world, history) in &level {
            for step in world.steps() {
                taken += 1;
                let mut after = world.clone();
                after.step(step);
                let then = || [history.as_slice(), &[step]].concat();
                after.check().map_err(|error| format!("{error} after {:?}", then()))?;
                // States after the last step are checked but not stored.
                if remaining > 0 && seen.insert(after.key()) {
                    next.push((after, then()));
                }
            }
        }
        level = next;
    }
    Ok((sizes, taken))
}

#[test]
fn all_histories_of_seven_steps_agree_with_the_definition() {
    let (sizes, taken) = explore(World::new(true), 7).expect("every replica matches the model");
    println!("new worlds by steps: {sizes:?}; steps taken: {taken}");
}

/// The exploration can fail: a replica that loses a write and reuses its actor breaks the prefix
/// rule. Its next write makes contexts cover the lost one, which another replica still has.
#[test]
fn a_restarted_replica_that_reuses_its_actor_is_detected() {
    let error = explore(World::new(false), 4)
        .expect_err("the lost write is covered by a context that has not seen it");
    assert!(error.contains("a context that is wrong about event 0"), "{error}");
    assert!(error.contains("Restart"), "{error}");
}

/// The full scenario of issue 679 of `riak_kv`: a write is lost although no client overwrote it.
#[test]
fn a_restarted_replica_that_reuses_its_actor_loses_an_unseen_write() {
    let scenario = |fresh_actors| {
        let mut world = World::new(fresh_actors);
        for step in [
            Step::BlindPut { replica: 0 },
            // The write reaches another replica, which acknowledges it.
            Step::Exchange { one: 0, other: 1 },
            // The write never reached the coordinator's own disk.
            Step::Restart { replica: 0 },
            Step::BlindPut { replica: 0 },
            Step::Get { client: 0, replica: 0 },
            // This should replace only the second write, which the client saw.
            Step::Put { client: 0, replica: 1 },
        ] {
            world.step(step);
        }
        world.check()
    };
    assert_eq!(scenario(true), Ok(()));
    let error = scenario(false).expect_err("the loss");
    // Event 0 is the lost write, event 1 the one after the restart, event 2 replaced event 1.
    assert_eq!(error, "replica 1 shows 0b100 and should show 0b101");
}

/// Slow tests: `cargo test` skips them, and `cargo xtask ci` runs them.
mod long {
    use super::*;

    #[test]
    #[ignore = "cargo xtask acceptance runs it"]
    fn all_histories_of_nine_steps_agree_with_the_definition() {
        let (sizes, taken) = explore(World::new(true), 9).expect("every replica matches the model");
        println!("new worlds by steps: {sizes:?}; steps taken: {taken}");
    }
}

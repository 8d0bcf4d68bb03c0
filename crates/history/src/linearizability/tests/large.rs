//! Scalability tests with large histories. The ignored tests are benchmarks; run them with `cargo
//! test --release -p kvorum-history large -- --ignored --nocapture`.

use super::generate::{Calls, Generate, Load, Random, falsify, history, make_impossible};
use crate::linearizability::search::{self, Limits, Verdict};
use crate::linearizability::timeline::Timeline;
use crate::linearizability::{Unexplained, check, solve};
use crate::model::{Register, Set, Text};

/// 1,000 operations from ten clients with almost no think time.
const BUSY: Load = Load {
    operations: 1000,
    clients: 10,
    longest: 50,
    pause: 5,
    unknown_percent: 0,
    read_percent: 50,
    second_percent: 0,
    values: None,
};

/// The mutation applied to a history.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Mutation {
    Nothing,
    /// A result 80% of the way through is changed. The history may still be linearizable.
    Changed,
    /// A result 80% of the way through is impossible.
    Impossible,
}

fn build<M: Generate>(model: &M, load: &Load, mutation: Mutation, seed: u64) -> Calls<M> {
    let random = &mut Random::new(seed);
    let mut calls = history(model, load, random);
    match mutation {
        Mutation::Nothing => {}
        Mutation::Changed => falsify(model, &mut calls, 8 * load.operations / 10, random),
        Mutation::Impossible => make_impossible(model, &mut calls, 8 * load.operations / 10),
    }
    calls
}

/// Checks generated histories. If `measures` is set, prints the time of the slowest check.
fn check_workload<M: Generate>(what: &str, model: &M, load: &Load, measures: bool) {
    for mutation in [Mutation::Nothing, Mutation::Changed, Mutation::Impossible] {
        let (mut slowest, mut stuck) = (0.0_f64, 0);
        for seed in 0..if measures { 4 } else { 1 } {
            let calls = build(model, load, mutation, seed);
            let start = now();
            let found = check(model, &calls);
            slowest = slowest.max(now() - start);
            match found {
                Ok(_) => assert_ne!(mutation, Mutation::Impossible, "{what}, seed {seed}"),
                Err(Unexplained::Stuck(_)) => {
                    assert_ne!(mutation, Mutation::Nothing, "{what}, seed {seed}");
                    stuck += 1;
                }
                Err(undecided) => {
                    println!("{what}, {mutation:?}, seed {seed}: {undecided}");
                    assert!(measures, "{what}, seed {seed}");
                }
            }
        }
        if measures {
            println!(
                "{what}, {mutation:?}: {stuck} of 4 not linearizable, slowest {:.0} ms",
                slowest * 1000.0
            );
        }
    }
}

#[expect(
    clippy::disallowed_methods,
    clippy::disallowed_types,
    reason = "benchmarks need a real clock"
)]
fn now() -> f64 {
    use std::sync::LazyLock;
    use std::time::Instant;
    static START: LazyLock<Instant> = LazyLock::new(Instant::now);
    START.elapsed().as_secs_f64()
}

/// Checks workloads that vary the parameters that make the search hard.
fn check_workloads<M: Generate>(
    what: &str,
    model: &M,
    clients: u64,
    second_percent: u64,
    measures: bool,
) {
    for values in [None, Some(5)] {
        for read_percent in [10, 50] {
            for unknown_percent in [0, 10] {
                let values_text = values.map_or("unique".into(), |values| format!("{values}"));
                let name = format!(
                    "{what}, {clients} clients, {values_text} values, {read_percent}% reads, \
                     {unknown_percent}% indeterminate"
                );
                check_workload(
                    &name,
                    model,
                    &Load {
                        clients,
                        values,
                        read_percent,
                        unknown_percent,
                        second_percent,
                        ..BUSY
                    },
                    measures,
                );
            }
        }
    }
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_thousand_operations_of_ten_clients_are_checked_quickly() {
    check_workloads("register", &Register { initial: 0 }, 10, 0, false);
    check_workloads("set", &Set::default(), 10, 0, false);
    check_workloads("text of appends", &Text, 10, 100, false);
    for unknown_percent in [0, 10] {
        let load = Load { unknown_percent, second_percent: 80, ..BUSY };
        check_workload("register with compare-and-set", &Register { initial: 0 }, &load, false);
        check_workload("text", &Text, &Load { unknown_percent, second_percent: 50, ..BUSY }, false);
    }
}

#[test]
fn evicting_layers_does_not_change_the_verdict() {
    let load =
        Load { operations: 200, values: Some(5), unknown_percent: 10, second_percent: 50, ..BUSY };
    for seed in 0..20 {
        for (mutation, eviction_threshold) in
            [(Mutation::Nothing, 0), (Mutation::Nothing, 50), (Mutation::Impossible, 0)]
        {
            let calls = build(&Register { initial: 0 }, &load, mutation, seed);
            let limits = Limits { eviction_threshold, ..search::LONG };
            let verdict = solve(&Register { initial: 0 }, &calls, &Timeline::new(&calls), limits);
            assert_eq!(
                matches!(verdict, Verdict::Linearized(_)),
                mutation == Mutation::Nothing,
                "seed {seed}, {limits:?}"
            );
        }
    }
}

#[test]
#[ignore = "benchmark"]
fn measure_how_long_a_thousand_operations_take() {
    check_workloads("set", &Set::default(), 10, 0, true);
    check_workloads("text of appends", &Text, 10, 100, true);
    check_workloads("register", &Register { initial: 0 }, 10, 0, true);
    check_workloads("register with compare-and-set", &Register { initial: 0 }, 10, 80, true);
    check_workloads("text", &Text, 10, 50, true);
}

#[test]
#[ignore = "benchmark"]
fn measure_how_long_many_clients_take() {
    for clients in [20, 30] {
        check_workloads("set", &Set::default(), clients, 0, true);
        check_workloads("text of appends", &Text, clients, 100, true);
    }
    for unknown_percent in [0, 10] {
        let name = format!(
            "register, 20 clients, unique values, 50% reads, {unknown_percent}% indeterminate"
        );
        check_workload(
            &name,
            &Register { initial: 0 },
            &Load { clients: 20, unknown_percent, ..BUSY },
            true,
        );
    }
}

#[test]
#[ignore = "benchmark"]
fn measure_how_long_a_hundred_thousand_operations_on_one_key_take() {
    let load = Load { operations: 100_000, ..BUSY };
    check_workload("register, 100,000 operations", &Register { initial: 0 }, &load, true);
}

//! Rewrites the file of the seeds that the simulator's tests try first.

use std::collections::BTreeMap;
use std::fmt::Write;
use std::path::Path;

use anyhow::{Context, Result};
use tempfile::NamedTempFile;

use crate::{cargo, ci};

const FILE: &str = "crates/sim/tests/it/seeds.txt";

/// Runs the simulations of CI, and records what their searches find. The seeds of the tests that
/// pass are recorded even if others fail.
pub(crate) fn record(root: &Path) -> Result<()> {
    let log = NamedTempFile::new()?;
    let mut tests = ci::simulations(root, &[]);
    tests.args(ci::NOT_IN_CI).arg(ci::one_thread_per_cpu()).env("TESTS_SEED_LOG", log.path());
    let outcome = cargo::run(&mut tests);

    let path = root.join(FILE);
    // After a failure, the tests that have not finished keep their entries.
    let kept = if outcome.is_ok() { String::new() } else { std::fs::read_to_string(&path)? };
    let found = std::fs::read_to_string(log.path())?;
    std::fs::write(&path, render(&kept, &found)).with_context(|| format!("cannot write {FILE}"))?;
    println!("wrote {FILE}");
    outcome
}

/// One line for each test, with its seeds in the order of the log.
fn render(kept: &str, log: &str) -> String {
    let mut seeds = by_test(kept);
    seeds.extend(by_test(log));
    let mut file = String::from("# Written by `cargo xtask seeds`; see seeds.rs.\n");
    for (test, seeds) in seeds {
        writeln!(file, "{test} {}", seeds.join(" ")).expect("a string takes any text");
    }
    file
}

fn by_test(lines: &str) -> BTreeMap<&str, Vec<&str>> {
    let mut seeds: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for line in lines.lines().filter(|line| !line.starts_with('#')) {
        if let Some((test, found)) = line.split_once(' ') {
            seeds.entry(test).or_default().push(found);
        }
    }
    seeds
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_searches_of_a_test_share_a_line_that_replaces_its_old_one() {
        let file = render("# Old.\nb 1 2\nc 3 4\n", "b 9\na 5\nb 7\n");
        assert_eq!(file.lines().skip(1).collect::<Vec<_>>(), ["a 5", "b 9 7", "c 3 4"]);
    }
}

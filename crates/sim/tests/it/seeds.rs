//! Finds a seed that exposes an injected bug or reaches a rare situation.
//!
//! Any change to the nodes can send a seed down another path, so no test names one. `seeds.txt`
//! records the seeds that the searches of each test have found, which only saves their time.
//! `cargo xtask seeds` rewrites it.

use core::cell::Cell;
use std::fs::OpenOptions;
use std::io::Write;

/// Each line has the name of a test, and the result of each of its searches.
const RECORDED: &str = include_str!("seeds.txt");
/// Names the file to which `cargo xtask seeds` wants all results appended.
const LOG_VARIABLE: &str = "TESTS_SEED_LOG";

thread_local! {
    /// The number of searches of this thread's test so far.
    static SEARCHES: Cell<usize> = const { Cell::new(0) };
}

/// Returns the first result of `attempt`, for the recorded seed or else for one below `limit`.
///
/// # Panics
/// If there is none. The message says that no seed `achieves` that.
#[track_caller]
pub(crate) fn search<T>(
    limit: u64,
    achieves: &str,
    mut attempt: impl FnMut(u64) -> Option<T>,
) -> T {
    let thread = std::thread::current();
    let test = thread.name().expect("each test runs on a thread of its name");
    let position = SEARCHES.replace(SEARCHES.get() + 1);
    let recorded = recorded_seed(RECORDED, test, position);
    let others = (0..limit).filter(|seed| Some(*seed) != recorded);
    for seed in recorded.into_iter().chain(others) {
        let Some(found) = attempt(seed) else { continue };
        if Some(seed) != recorded {
            println!("{test}: seed {seed} {achieves}; record it with `cargo xtask seeds`");
        }
        if let Some(path) = std::env::var_os(LOG_VARIABLE) {
            let mut log = OpenOptions::new().append(true).open(path).expect("the log exists");
            log.write_all(format!("{test} {seed}\n").as_bytes()).expect("the log is writable");
        }
        return found;
    }
    panic!("none of {limit} seeds {achieves}");
}

fn recorded_seed(file: &str, test: &str, position: usize) -> Option<u64> {
    let seeds = file.lines().find_map(|line| line.strip_prefix(test)?.strip_prefix(' '))?;
    let seed = seeds.split_whitespace().nth(position)?;
    Some(seed.parse().expect("`seeds.txt` has numbers after the name of a test"))
}

#[test]
fn each_search_of_a_test_has_its_own_seed() {
    let file = "# A comment.\ngc::first_of_two 9\ngc::first 4 17\n";
    let seeds = [0, 1, 2].map(|position| recorded_seed(file, "gc::first", position));
    assert_eq!(seeds, [Some(4), Some(17), None]);
    assert_eq!(recorded_seed(file, "gc::other", 0), None);
}

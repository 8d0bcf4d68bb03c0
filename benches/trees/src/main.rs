//! Compares kvorum-merkle with other hash tree crates: the same operations on the same data,
//! interleaved in one run.

use std::collections::BTreeSet;
use std::hint::black_box;
use std::time::{Duration, Instant};

use kvorum_merkle::{Comparison, Direction, Item, Mine, Part, Secret, Step, Tree, answer};
use merkle_search_tree::{MerkleSearchTree, diff::diff};
use rs_merkle::{Hasher, MerkleTree, algorithms::Sha256};

const MANY: u64 = 1_000_000;
const DIFFERENCES: u64 = 100;
/// The maximum number of questions per kvorum-merkle message.
const MOST: usize = 1_000;
/// A stride that scatters consecutive indexes over the key space.
const STRIDE: u64 = 618_033;

/// Keys are numbers, and so are versions.
type SearchTree = MerkleSearchTree<[u8; 8], u64>;
/// Runs one sample, and returns its duration.
type Run<'a> = Box<dyn FnMut() -> Duration + 'a>;

fn main() {
    println!("Medians. Brackets show the ratio to kvorum-merkle in the same round.\n");
    print("", &["kvorum-merkle", "merkle-search-tree", "rs_merkle"].map(str::to_owned));
    for keys in [10_000, MANY] {
        let (mut own, mut search) = (own(keys, 0), search(keys, 0));
        row(
            &format!("update, {keys} keys"),
            301,
            vec![
                Box::new(changes(keys, |key, from, to| update(&mut own, key, from, to))),
                Box::new(changes(keys, |key, _, to| search.upsert(key.to_be_bytes(), &to))),
            ],
        );
        row(
            &format!("update and root digest, {keys} keys"),
            51,
            vec![
                Box::new(changes(keys, |key, from, to| {
                    update(&mut own, key, from, to);
                    black_box(own.sum(Part::WHOLE));
                })),
                Box::new(changes(keys, |key, _, to| {
                    search.upsert(key.to_be_bytes(), &to);
                    black_box(search.root_hash());
                })),
            ],
        );
    }
    row(
        &format!("build, {MANY} keys"),
        11,
        vec![
            Box::new(|| timed(|| own(MANY, 0))),
            Box::new(|| timed(|| search(MANY, 0))),
            Box::new(|| timed(|| leaves(MANY))),
        ],
    );
    differences();
}

fn differences() {
    let (mine, theirs) = (own(MANY, DIFFERENCES), own(MANY, 0));
    let (my_search, their_search) = (search(MANY, DIFFERENCES), search(MANY, 0));
    row(
        &format!("find {DIFFERENCES} differences"),
        51,
        vec![
            Box::new(|| timed(|| find(&mine, &theirs))),
            Box::new(|| timed(|| diff(ranges(&my_search), ranges(&their_search)))),
        ],
    );

    let (parts, messages, bytes) = find(&mine, &theirs);
    let found = diff(ranges(&my_search), ranges(&their_search));
    let number = |key: &[u8; 8]| u64::from_be_bytes(*key);
    let found: Vec<_> =
        found.iter().map(|range| number(range.start())..=number(range.end())).collect();
    let in_parts = |key: &u64| parts.contains(&mine.bucket(item(*key, 0).key()));
    let in_ranges = |key: &u64| found.iter().any(|range| range.contains(key));
    assert!(
        changed(DIFFERENCES).all(|key| in_parts(&key) && in_ranges(&key)),
        "all differences are found"
    );
    // Two keys and a hash for each range.
    let their_bytes = ranges(&their_search).len() * (8 + 8 + 16);
    print("  bytes", &[bytes, their_bytes].map(|bytes| bytes.to_string()));
    print("  messages", &[messages, 1].map(|messages| messages.to_string()));
    let keys = [(0..MANY).filter(in_parts).count(), (0..MANY).filter(in_ranges).count()];
    print("  candidate keys", &keys.map(|keys| keys.to_string()));
}

/// The keys that differ, or are updated.
fn changed(count: u64) -> impl Iterator<Item = u64> {
    (0..count).map(|at| at * STRIDE % MANY)
}

fn item(key: u64, version: u64) -> Item {
    let secret = Secret::new(b"sixteen random b");
    secret.item(secret.key(&key.to_be_bytes()), &version.to_be_bytes())
}

fn update(tree: &mut Tree, key: u64, from: u64, to: u64) {
    tree.remove(item(key, from));
    tree.insert(item(key, to));
}

/// A tree with ten to fifteen keys per bucket, in which `later` keys have a newer version.
fn own(keys: u64, later: u64) -> Tree {
    let mut tree = Tree::new(if keys < MANY { 5 } else { 8 });
    (0..keys).for_each(|key| tree.insert(item(key, 0)));
    changed(later).for_each(|key| update(&mut tree, key, 0, 1));
    tree
}

fn search(keys: u64, later: u64) -> SearchTree {
    let mut tree = SearchTree::default();
    (0..keys).for_each(|key| tree.upsert(key.to_be_bytes(), &0));
    changed(later).for_each(|key| tree.upsert(key.to_be_bytes(), &1));
    tree.root_hash();
    tree
}

fn leaves(keys: u64) -> MerkleTree<Sha256> {
    let leaf = |key: u64| Sha256::hash(&[key.to_be_bytes(), [0; 8]].concat());
    MerkleTree::from_leaves(&(0..keys).map(leaf).collect::<Vec<_>>())
}

fn ranges(tree: &SearchTree) -> Vec<merkle_search_tree::diff::PageRange<'_, [u8; 8]>> {
    tree.serialise_page_ranges().expect("its root hash is up to date")
}

/// The size in bytes of a question's digest of a part.
fn weight(mine: &Mine) -> usize {
    match mine {
        Mine::Sum(_) => 8,
        Mine::Checks(checks) => 2 * checks.len(),
    }
}

/// Returns the parts that differ, and the messages and bytes needed to find them.
fn find(mine: &Tree, theirs: &Tree) -> (BTreeSet<Part>, usize, usize) {
    let mut comparison = Comparison::new(Direction::Pull, [((), Part::WHOLE)]);
    let (mut parts, mut messages, mut bytes) = (BTreeSet::new(), 0, 0);
    while let Some(step) = comparison.next(|()| Some(mine), MOST, 1) {
        match step {
            Step::Ask(questions) => {
                let answers = answer(&questions, 1, |()| Some(theirs));
                comparison.answered(&answers, |()| Some(mine));
                messages += 2;
                // A question has a level, an index and a digest.
                bytes += questions.iter().map(|it| 5 + weight(&it.mine)).sum::<usize>();
                bytes += 2 * answers.len();
            }
            Step::Pull((), part) => _ = parts.insert(part),
            Step::Push(..) | Step::Unknown(()) => {
                unreachable!("the comparison pulls from an existing tree")
            }
        }
    }
    (parts, messages, bytes)
}

/// Each sample updates a different thousand keys, then reverts them untimed. Returns the time per
/// update.
fn changes(keys: u64, mut change: impl FnMut(u64, u64, u64)) -> impl FnMut() -> Duration {
    let mut turn = 0;
    move || {
        turn += 1;
        let keys = (turn * 1_000..(turn + 1) * 1_000).map(|at| at * STRIDE % keys);
        let took = timed(|| keys.clone().for_each(|key| change(key, 0, 1)));
        keys.for_each(|key| change(key, 1, 0));
        took / 1_000
    }
}

fn timed<T>(run: impl FnOnce() -> T) -> Duration {
    let start = Instant::now();
    let result = black_box(run());
    let took = start.elapsed();
    drop(result);
    took
}

/// Measures the runs in interleaved rounds, rotating their order, and prints one row.
fn row(name: &str, rounds: usize, mut runs: Vec<Run<'_>>) {
    let mut times = vec![Vec::new(); runs.len()];
    for round in 0..rounds {
        for place in 0..runs.len() {
            let at = (round + place) % runs.len();
            times[at].push(runs[at]().as_secs_f64());
        }
    }
    let figure = |theirs: &Vec<f64>| {
        let ratios = theirs.iter().zip(&times[0]).map(|(theirs, own)| theirs / own).collect();
        let time = Duration::from_secs_f64(median(theirs.clone()));
        format!("{time:.1?} ({:.1})", median(ratios))
    };
    print(name, &times.iter().map(figure).collect::<Vec<_>>());
}

fn median(mut numbers: Vec<f64>) -> f64 {
    numbers.sort_by(f64::total_cmp);
    numbers[numbers.len() / 2]
}

fn print(name: &str, figures: &[String]) {
    let figure = |at: usize| figures.get(at).map_or("-", String::as_str);
    println!("{name:<36}{:>20}{:>20}{:>20}", figure(0), figure(1), figure(2));
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Also prints the memory per key of each crate.
    #[test]
    fn a_key_takes_less_than_a_byte() {
        fn bytes<T>(build: impl FnOnce() -> T) -> f64 {
            let mut built = None;
            let info = allocation_counter::measure(|| built = Some(build()));
            drop(built);
            info.bytes_current as f64 / MANY as f64
        }
        let (own, search) = (bytes(|| own(MANY, 0)), bytes(|| search(MANY, 0)));
        println!("bytes per key: {own:.1}, {search:.1}, {:.1}", bytes(|| leaves(MANY)));
        assert!(own < 1.0);
    }
}

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;

use super::busy::Busy;
use super::filter::Decision;
use super::pick::{Action, Limits, Pick, debt, pick, score};
use super::*;
use crate::cache::LruCache;
use crate::cursor::Cursor;
use crate::disk::sim::{SimDisk, random::Random};
use crate::key::{self, Kind, Sequence};
use crate::memtable::Memtable;
use crate::options::{LAST_LEVEL, LEVELS, Options};
use crate::version::{Dropped, Edit, File, FileMeta, TableEnv, Version};

fn env() -> Arc<TableEnv> {
    TableEnv::new(Arc::new(SimDisk::new(1)), Path::new(""), Arc::new(LruCache::new(0)))
}

fn meta(number: u64, first: u64, last: u64, size: u64) -> FileMeta {
    let internal = |key: u64| {
        let mut internal = Vec::new();
        key::encode(format!("{key:04}").as_bytes(), number, Kind::Put, &mut internal);
        internal.into_boxed_slice()
    };
    let (smallest, largest) = (internal(first), internal(last));
    FileMeta {
        number,
        size,
        entries: (size / 100).max(1),
        tombstones: 0,
        oldest: number,
        newest: number,
        cleaned: 0,
        smallest,
        largest,
    }
}

fn version(files: &[(usize, FileMeta)]) -> Version {
    let env = env();
    let edit = Edit { added: files.to_vec(), ..Edit::default() };
    Version::empty().apply(&edit, |meta| File::new(meta.clone(), &env)).unwrap()
}

fn options() -> Options {
    Options::default()
        .level_base_bytes(10_000)
        .level_multiplier(10)
        .target_file_bytes(5_000)
        .l0_compact(4)
}

fn numbers(files: &[Arc<File>]) -> Vec<u64> {
    files.iter().map(|file| file.meta.number).collect()
}

#[test]
fn nothing_is_compacted_while_all_levels_are_small() {
    let version = version(&[(0, meta(1, 0, 9, 100)), (LAST_LEVEL, meta(2, 0, 9, 9_000))]);
    let limits = Limits::new(&options(), &version);
    assert!(pick(&version, &limits, &Busy::default()).is_none());
    assert_eq!(debt(&version, &limits), 0);
}

#[test]
fn tombstones_are_pushed_down_automatically() {
    let deletions = |number, entries| FileMeta { entries, ..meta(number, 0, 9, 900) };
    let below = (LAST_LEVEL, meta(9, 0, 9, 9_000));
    let picked = |files: &[(usize, FileMeta)]| {
        let version = version(files);
        let limits = Limits::new(&options(), &version);
        let pick = pick(&version, &limits, &Busy::default())?;
        Some((pick.action, pick.level, pick.output, numbers(&pick.inputs)))
    };
    let merged = Some((Action::Merge, 0, LAST_LEVEL, vec![1]));
    assert_eq!(picked(&[(0, deletions(1, 90)), below.clone()]), merged);
    // The table is moved through levels where it overlaps no other table.
    let moved = Some((Action::Move, 4, 5, vec![1]));
    let files = [(4, deletions(1, 90)), (5, meta(2, 20, 29, 900)), below.clone()];
    assert_eq!(picked(&files), moved);
    assert_eq!(picked(&[(0, deletions(1, 20)), below.clone()]), None, "too few entries");
    assert_eq!(picked(&[(0, deletions(1, 9)), below]), None, "the entries are not smaller");
}

#[test]
fn tombstones_go_first_in_a_busy_database_unless_writes_would_stall() {
    let deletions = FileMeta { entries: 2000, ..meta(2, 0, 9, 900) };
    let mut files =
        vec![(LAST_LEVEL, meta(1, 0, 9, 200_000)), (5, deletions), (5, meta(3, 10, 19, 50_000))];
    let first_input = |files: &[(usize, FileMeta)]| {
        let version = version(files);
        let limits = Limits::new(&options(), &version);
        numbers(&pick(&version, &limits, &Busy::default()).unwrap().inputs)[0]
    };
    assert_eq!(first_input(&files), 2);
    files.extend((1..options().l0_stop as u64).map(|number| (0, meta(3 + number, 20, 29, 5000))));
    assert_eq!(first_input(&files), 4);
}

#[test]
fn l0_is_compacted_into_the_base_level() {
    let flushed = (1..=4).map(|number| (0, meta(number, number, number + 2, 100)));
    let all: Vec<_> = flushed
        .chain([(LAST_LEVEL, meta(9, 3, 4, 100)), (LAST_LEVEL, meta(10, 7, 9, 100))])
        .collect();
    let version = version(&all);
    let limits = Limits::new(&options(), &version);
    let pick = pick(&version, &limits, &Busy::default()).unwrap();
    assert_eq!((pick.action, pick.level, pick.output), (Action::Merge, 0, LAST_LEVEL));
    assert_eq!(numbers(&pick.inputs), [1, 2, 3, 4]);
    assert_eq!(numbers(&pick.next), [9]);
    let mut busy = Busy::default();
    let reservation = busy.reserve(&pick);
    assert!(
        super::pick::pick(&version, &limits, &busy).is_none(),
        "only one L0 compaction runs at a time"
    );
    busy.release(reservation);
    assert!(super::pick::pick(&version, &limits, &busy).is_some());
}

#[test]
fn fewer_l0_tables_are_merged_at_once_if_their_entries_are_large() {
    for (entries, merged) in [(5, 10), (5000, 30)] {
        let table = |number| (0, FileMeta { entries, ..meta(number, 0, 9, 5 << 20) });
        let version = version(&Vec::from_iter((1..=30).map(table)));
        let limits = Limits::new(&options().target_file_bytes(5 << 20), &version);
        assert_eq!(pick(&version, &limits, &Busy::default()).unwrap().inputs.len(), merged);
    }
}

#[test]
fn the_table_with_the_smallest_overlap_ratio_is_picked() {
    let files = [
        (5, meta(1, 0, 9, 5_000)),
        (5, meta(2, 20, 29, 5_000)),
        (5, meta(3, 40, 49, 5_000)),
        (LAST_LEVEL, meta(11, 0, 9, 40_000)),
        (LAST_LEVEL, meta(12, 25, 26, 1_000)),
        (LAST_LEVEL, meta(13, 40, 49, 60_000)),
    ];
    let version = version(&files);
    let limits = Limits::new(&options(), &version);
    assert_eq!(limits.base, 5);
    assert!(score(&version, &limits, 5) > 1.0);
    let mut busy = Busy::default();
    let taken: Vec<_> = (0..4)
        .map_while(|_| {
            let pick = pick(&version, &limits, &busy)?;
            busy.reserve(&pick);
            Some((numbers(&pick.inputs), numbers(&pick.next)))
        })
        .collect();
    assert_eq!(taken, [(vec![2], vec![12]), (vec![1], vec![11]), (vec![3], vec![13])]);
}

#[test]
fn a_leftover_level_cannot_grow_without_bound_while_l0_is_due() {
    for (leftover_bytes, picked_level) in [(5_000, 0), (50_000, 5)] {
        let mut files =
            vec![(LAST_LEVEL, meta(1, 0, 9, 10_000)), (5, meta(2, 0, 9, leftover_bytes))];
        files.extend((3..11).map(|number| (0, meta(number, 0, 9, 5_000))));
        let version = version(&files);
        let limits = Limits::new(&options(), &version);
        assert_eq!(limits.targets.base, LAST_LEVEL);
        assert_eq!(pick(&version, &limits, &Busy::default()).unwrap().level, picked_level);
    }
}

#[test]
fn a_trivial_move_requires_no_overlap_and_no_dropped_entries() {
    let files = [(5, meta(1, 0, 9, 11_000)), (LAST_LEVEL, meta(11, 20, 29, 50_000))];
    let mut version = version(&files);
    let limits = Limits::new(&options(), &version);
    let moved = pick(&version, &limits, &Busy::default()).unwrap();
    assert_eq!((moved.action, numbers(&moved.inputs)), (Action::Move, vec![1]));
    version.dropped = [Dropped { id: 1, start: Box::from(*b"0005"), end: None, upto: 7 }].into();
    assert_eq!(pick(&version, &limits, &Busy::default()).unwrap().action, Action::Merge);
}

#[test]
fn tables_with_dropped_entries_are_rewritten_when_idle() {
    let mut version =
        version(&[(LAST_LEVEL, meta(1, 0, 9, 100)), (LAST_LEVEL, meta(20, 20, 29, 100))]);
    version.dropped = [Dropped { id: 1, start: Box::from(*b"0005"), end: None, upto: 7 }].into();
    let limits = Limits::new(&options(), &version);
    let mut busy = Busy::default();
    let rewrite = pick(&version, &limits, &busy).unwrap();
    assert_eq!((rewrite.action, numbers(&rewrite.inputs)), (Action::Rewrite, vec![1]));
    busy.reserve(&rewrite);
    assert!(
        pick(&version, &limits, &busy).is_none(),
        "the other table is newer than the dropped range"
    );
}

/// Simulates concurrent compactions on metadata alone until none is due, checking the invariants at
/// each step.
#[test]
fn concurrent_compactions_never_conflict_and_terminate() {
    for seed in 0..200 {
        let mut random = Random::new(seed, 1);
        let env = env();
        let file = |meta: &FileMeta| File::new(meta.clone(), &env);
        let (mut version, mut number) = (Version::empty(), 0);
        let (mut busy, mut running): (Busy, Vec<(u64, Pick)>) = Default::default();
        let mut steps = 0;
        while steps < 400 || !running.is_empty() {
            steps += 1;
            assert!(steps < 5_000, "seed {seed}: compaction does not terminate");
            let limits = Limits::new(&options(), &version);
            if steps < 200 && random.below(3) == 0 {
                number += 1;
                let first = random.below(900);
                let added = vec![(
                    0,
                    meta(number, first, first + random.below(100), 1_000 + random.below(3_000)),
                )];
                version = version.apply(&Edit { added, ..Edit::default() }, file).unwrap();
            }
            if let Some(next) = pick(&version, &limits, &busy) {
                let used: BTreeSet<u64> = running
                    .iter()
                    .flat_map(|(_, pick)| pick.files())
                    .map(|file| file.meta.number)
                    .collect();
                assert!(
                    next.files().all(|file| !used.contains(&file.meta.number)),
                    "seed {seed}: a table is in two compactions"
                );
                running.push((busy.reserve(&next), next));
            }
            if !running.is_empty() && random.below(2) == 0 {
                let (reservation, done) =
                    running.swap_remove(random.below(running.len() as u64) as usize);
                let mut edit = Edit::default();
                edit.removed.extend(done.inputs.iter().map(|file| (done.level, file.meta.number)));
                edit.removed.extend(done.next.iter().map(|file| (done.output, file.meta.number)));
                number += 1;
                let mut whole = match done.action {
                    Action::Move => done.inputs[0].meta.clone(),
                    Action::Merge | Action::Rewrite => {
                        meta(number, 0, 0, done.files().map(|file| file.meta.size).sum())
                    }
                };
                if done.action != Action::Move {
                    let (first, last) = done.key_range();
                    whole.smallest = [first, &[0; 8]].concat().into();
                    whole.largest = [last, &[0; 8]].concat().into();
                }
                edit.added.push((done.output, whole));
                // `apply` checks that no two tables of a level overlap.
                version = version.apply(&edit, file).unwrap();
                busy.release(reservation);
            }
        }
        let limits = Limits::new(&options(), &version);
        assert!(
            pick(&version, &limits, &busy).is_none() && version.levels[0].len() < 4,
            "seed {seed}"
        );
    }
}

/// Every snapshot must see the same values before and after a compaction.
#[test]
fn compaction_preserves_every_snapshot() {
    for seed in 0..500 {
        let mut random = Random::new(seed, 2);
        let memtable = Arc::new(Memtable::new());
        let mut versions: BTreeMap<(Vec<u8>, Sequence), Option<Vec<u8>>> = BTreeMap::new();
        for sequence in 1..=60 {
            let key = vec![b'a' + random.below(6) as u8];
            let (kind, value) = match random.below(3) {
                0 => (Kind::Delete, vec![]),
                _ => (Kind::Put, vec![random.below(4) as u8]),
            };
            memtable.insert(&key, sequence, kind, &value);
            versions.insert((key, sequence), (kind == Kind::Put).then_some(value));
        }
        let mut snapshots: Vec<Sequence> =
            (0..random.below(4)).map(|_| 1 + random.below(59)).collect();
        snapshots.push(60);
        snapshots.sort_unstable();
        snapshots.dedup();
        let dropped = [Dropped {
            id: 1,
            start: Box::from(*b"b"),
            end: Some(Box::from(*b"c")),
            upto: random.below(60),
        }];
        let filter =
            |_: &[u8], value: &[u8]| if value == [0] { Decision::Remove } else { Decision::Keep };
        let filtered = random.below(2) == 0;
        let lowest = random.below(2) == 0;
        let held = snapshots.iter().rev().nth(1).copied();
        let rules = Rules {
            snapshots: &snapshots,
            held,
            dropped: &dropped,
            filter: filtered.then_some(&filter),
        };
        let mut cursor = memtable.cursor();
        cursor.first().unwrap();
        let mut left: BTreeMap<(Vec<u8>, Sequence), Option<Vec<u8>>> = BTreeMap::new();
        let each = |internal: &[u8], value: &[u8]| {
            let (key, trailer) = key::split(internal);
            let put = Kind::from_byte(trailer as u8) == Some(Kind::Put);
            left.insert((key.to_vec(), trailer >> 8), put.then(|| value.to_vec()));
            Ok(())
        };
        let discarded = survivors(&mut cursor, &rules, |_| lowest, each).unwrap();
        // An entry that the filter removed may remain as a tombstone.
        let others =
            discarded.hidden + discarded.dropped + discarded.tombstones + left.len() as u64;
        assert!(
            others <= 60 && others + discarded.filtered >= 60,
            "seed {seed}: {discarded:?}, {} are left",
            left.len()
        );
        type Versions = BTreeMap<(Vec<u8>, Sequence), Option<Vec<u8>>>;
        let lookup = |versions: &Versions, key: &[u8], at: Sequence| {
            let newest = versions.range((key.to_vec(), 0)..=(key.to_vec(), at)).next_back();
            newest
                .filter(|((key, sequence), _)| !dropped[0].covers(key, *sequence))
                .and_then(|(_, value)| value.clone())
        };
        for (at, key) in snapshots.iter().flat_map(|at| (b'a'..b'g').map(move |key| (at, [key]))) {
            let before = lookup(&versions, &key, *at);
            // The filter may only remove entries that no live snapshot sees. The last sequence
            // number is not a live snapshot.
            let removed = filtered && before == Some(vec![0]) && *at == 60;
            let after = lookup(&left, &key, *at);
            assert!(after == before || removed && after.is_none(), "seed {seed}: {key:?} at {at}");
        }
        assert!(
            left.len() <= snapshots.len() * 6,
            "seed {seed}: more than one version per key and snapshot"
        );
    }
}

#[test]
fn the_base_level_is_the_highest_non_empty_level() {
    let version = version(&[(2, meta(1, 0, 9, 100))]);
    let limits = Limits::new(&options(), &version);
    assert_eq!(limits.base, 2, "newer data must not end up below older data");
    let pick = pick(&version, &limits, &Busy::default()).unwrap();
    assert_eq!((pick.action, pick.level, pick.output), (Action::Move, 2, 3));
    assert!(pick.output < LEVELS);
}

#[test]
fn a_large_level_gets_larger_tables_and_joins_small_ones() {
    let options = options().file_growth(4);
    let last_level = |tables: u64, size| {
        let table = |number| (LAST_LEVEL, meta(number, number, number, size));
        let version = version(&(1..=tables).map(table).collect::<Vec<_>>());
        let limits = Limits::new(&options, &version);
        let joined = pick(&version, &limits, &Busy::default()).map(|pick| pick.inputs.len());
        (limits.table_bytes[LAST_LEVEL], joined)
    };
    assert_eq!(last_level(1024, 1_000), (5_000, None));
    assert_eq!(last_level(1024, 5_000), (10_000, None));
    assert_eq!(last_level(4096, 2_500), (20_000, Some(8)));
    assert_eq!(last_level(4096, 20_000), (20_000, None));
}

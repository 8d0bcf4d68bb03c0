//! What a move must not cost the clients of its range: their uses, deletes, cursors and uploads.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use kvorum_journal::{
    Changes, Cursor, Eviction, Follower, Mutant, Plan, Range, Reply, Request, Watch,
};

use super::super::ages::timed_config;
use super::super::eviction::ROW_BYTES;
use super::super::{Call, Stored};
use super::{KEYS, Pair, STEPS, between, numbered, open_with};

impl Pair {
    /// Both journals are empty, and retain their commits.
    fn with_mutant(mutant: Option<Mutant>) -> Self {
        let mut sides = [0, 1].map(|number| Stored::of(open_with(number, timed_config(mutant))));
        for side in &mut sides {
            side.set_time(0);
        }
        Self { sides, replies: Vec::new() }
    }

    fn poll(&mut self, journal: u32, watch: Watch) -> Changes {
        let side = &mut self.sides[journal as usize];
        side.journal.watch(Call::Nothing, watch);
        match side.run().pop() {
            Some((_, Reply::Changes(changes))) => changes,
            other => panic!("{other:?}"),
        }
    }

    fn end_of(&mut self, journal: u32) -> Cursor {
        self.poll(journal, Watch::default()).next
    }

    fn plan(&mut self, follower: &mut Follower) -> Plan {
        loop {
            let journals = match follower.plan() {
                Plan::Ask(journals) => journals,
                plan => return plan,
            };
            for journal in journals {
                follower.learn(journal, self.poll(journal, follower.question()));
            }
        }
    }

    /// The sizes of the values of all changes after the follower's positions.
    fn follow(&mut self, keys: &Range, mut follower: Follower) -> Vec<usize> {
        let mut sizes = Vec::new();
        for _ in 0..5 {
            assert_eq!(self.plan(&mut follower), Plan::Ready);
            for (journal, position) in follower.positions().clone().into_iter().rev() {
                if !follower.is_stopped(journal) {
                    let mut watch = Watch::default();
                    watch.from = Some(position);
                    watch.keys = keys.clone();
                    watch.stops_at_moves = true;
                    let changes = self.poll(journal, watch);
                    follower.advance(journal, changes.next, changes.is_at_move);
                    let rows = changes.events.into_iter().filter_map(|event| event.row);
                    sizes.extend(rows.map(|row| row.value.len()));
                }
            }
        }
        sizes
    }

    fn has_moved(&mut self) -> bool {
        self.sides[1].journal.take_commit_stats().moves > 0
    }
}

#[test]
fn keys_that_were_read_before_a_move_outlast_newer_ones_after_it() {
    let hot_keys_left = |mutant| {
        let mut pair = Pair::with_mutant(mutant);
        for side in &mut pair.sides {
            side.limit(1000 * ROW_BYTES, Eviction::Lru);
        }
        let source = &mut pair.sides[0];
        source.set_time(0);
        source.fetch(0..20);
        source.set_time(10);
        source.fetch(20..100);
        source.set_time(60);
        source.fetch(0..20);
        pair.sides[1].set_time(60);
        pair.pull(1, &numbered(0, 100));
        pair.run(2 * STEPS);
        assert!(pair.has_moved());
        pair.sides[1].limit(60 * ROW_BYTES, Eviction::Lru);
        assert!(pair.sides[1].count_keys() <= 60);
        pair.sides[1].count_within(0..20)
    };
    assert_eq!(hot_keys_left(None), 20);
    assert_eq!(hot_keys_left(Some(Mutant::CopyWithoutUses)), 0);
}

#[test]
fn a_move_carries_all_deletes_that_its_source_remembers() {
    const DELETES: u32 = 300;
    let remembered = |mutant| {
        let mut pair = Pair::with_mutant(mutant);
        pair.commit(Call::Put(DELETES + 10, 1));
        for key in 0..DELETES {
            pair.commit(Call::Delete(key));
        }
        pair.pull(1, &numbered(0, DELETES + 10));
        pair.run(10 * STEPS);
        assert_eq!(pair.sides[1].count_keys(), 10);
        let mut deleted = BTreeSet::new();
        let target = &mut pair.sides[1];
        target.journal.submit(Request::new(Call::Nothing));
        target.journal.advance(
            target.conditions,
            |_, rows| {
                deleted.extend(rows.deleted_since(1).map(|(key, _)| key.to_vec()));
                Ok(())
            },
            &mut Vec::new(),
        );
        deleted.len() as u32
    };
    assert_eq!(remembered(None), DELETES);
    assert!(remembered(Some(Mutant::CopyWithoutDeletes)) < DELETES);
}

#[test]
fn a_cursor_with_positions_from_both_sides_of_a_move_misses_nothing() {
    let set = |bytes| Call::Set { key: 15, bytes, expires_at_ms: None };
    let keys = numbered(0, KEYS);
    let mut pair = Pair::with_mutant(None);
    let before = pair.end_of(0);
    pair.commit(set(2));
    pair.pull(1, &numbered(10, 20));
    pair.run(STEPS);
    pair.check(1, set(3));
    let after = pair.end_of(1);
    pair.check(1, set(4));
    let owners = BTreeSet::from([0, 1]);
    for cursor in [BTreeMap::from([(0, before)]), [(0, before), (1, after)].into()] {
        assert_eq!(pair.follow(&keys, Follower::new(keys.clone(), cursor, &owners)), [2, 3, 4]);
    }
    // A stale map leads to the present owner, and to none of its earlier changes.
    assert_eq!(pair.follow(&keys, Follower::from_now(keys.clone(), [0].into())), []);
    let mut narrow = Follower::new(keys, [(1, after)].into(), &owners);
    assert_eq!(pair.plan(&mut narrow), Plan::Uncovered);
}

#[test]
fn a_move_that_is_not_traced_copies_pages_and_ends_its_followers() {
    let keys = between("a", "f");
    let mut pair = Pair::new();
    pair.sides[1].conditions.peers_are_current = false;
    pair.commit(Call::EditPage(1));
    let before = pair.end_of(0);
    pair.pull(1, &keys);
    pair.run(STEPS);
    pair.check(1, Call::CheckPage(1));
    let mut follower = Follower::new(keys, [(0, before)].into(), &[0].into());
    assert_eq!(pair.plan(&mut follower), Plan::Uncovered);
}

#[test]
fn a_reader_of_pages_does_not_hold_a_move_off() {
    let mut pair = Pair::new();
    pair.pull(1, &numbered(10, 20));
    for _ in 0..STEPS {
        let mut pages = Range::default();
        pages.of_pages = true;
        let mut request = Request::new(Call::Nothing);
        request.range = Some(pages);
        pair.sides[0].journal.submit(request);
        pair.run(3);
    }
    assert!(pair.has_moved());
}

#[test]
fn a_handover_waits_for_an_upload_and_lets_no_other_begin() {
    let stage = |pair: &mut Pair, id: u32, before| {
        let mut request = Request::new(Call::Stage(id, before));
        request.home = Some(Bytes::copy_from_slice(&id.to_be_bytes()));
        pair.sides[0].journal.submit(request);
    };
    let mut pair = Pair::new();
    stage(&mut pair, 11, 0);
    pair.pull(1, &numbered(10, 20));
    pair.run(STEPS / 2);
    stage(&mut pair, 12, 0);
    stage(&mut pair, 11, 1);
    pair.run(STEPS / 4);
    assert!(!pair.has_moved());
    pair.sides[0].journal.flush(Call::Nothing);
    pair.run(STEPS / 4);
    let pages = pair.sides[0].registers.keys().filter(|register| register[0] == 4);
    assert_eq!(pages.count(), 2, "only the first upload has pages");
    // It is abandoned.
    pair.run(6 * STEPS);
    assert!(pair.has_moved());
}

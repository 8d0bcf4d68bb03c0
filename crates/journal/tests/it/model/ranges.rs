//! Three journals share one key space. Their leaders change, and their requests to each other are
//! lost, repeated and delayed, while ranges move. All that clients see must fit one order of whole
//! transactions.

mod cluster;
mod operation;
mod order;

use std::time::Duration;

use bytes::Bytes;
use kvorum_journal::{
    Conditions, Config, Effect, Found, Journal, Mutant, PeerRequest, Range, RangeMap, Reply,
};

use cluster::Cluster;

pub(super) fn passes(seeds: core::ops::Range<u64>) {
    for seed in seeds {
        assert_eq!(Cluster::new(seed, None).run(), Ok(()), "seed {seed}");
        assert_eq!(Cluster::new(seed, None).with_moves().run(), Ok(()), "seed {seed}, with moves");
    }
}

#[test]
fn transactions_across_journals_are_strictly_serializable_and_end() {
    passes(0..2);
}

pub(super) fn passes_with_parts(seeds: core::ops::Range<u64>) {
    for seed in seeds {
        assert_eq!(Cluster::new(seed, None).stressing_parts().run(), Ok(()), "seed {seed}");
    }
}

#[test]
fn a_large_value_stays_whole_while_its_parts_are_lost_repeated_and_late() {
    passes_with_parts(0..3);
}

pub(super) fn catches_every_broken_rule_of_parts() {
    let mut survivors = Mutant::OF_PARTS.to_vec();
    survivors.retain(|&mutant| {
        (0..3000).all(|seed| {
            let verdict = Cluster::new(seed, Some(mutant)).stressing_parts().run();
            verdict.inspect_err(|why| println!("{mutant:?}, seed {seed}: {why}")).is_ok()
        })
    });
    assert_eq!(survivors, []);
}

/// These need late retries, restarts with stale maps, or slow frees, so `kvorum-sim` catches them.
const NEED_WHOLE_NODES: [Mutant; 5] = [
    Mutant::RunAwayFromHome,
    Mutant::AnchorSurvivesMove,
    Mutant::KeepPageIds,
    Mutant::ExpireStaged,
    Mutant::ForgetOwnership,
];

pub(super) fn catches_every_broken_rule() {
    let mut survivors = [Mutant::OF_RANGES, Mutant::OF_QUEUES, Mutant::OF_MOVES].concat();
    survivors.retain(|mutant| !NEED_WHOLE_NODES.contains(mutant));
    survivors.retain(|&mutant| {
        (0..3000).all(|seed| {
            let mut cluster = Cluster::new(seed, Some(mutant));
            if Mutant::OF_MOVES.contains(&mutant) {
                cluster = cluster.with_moves();
            }
            let verdict = cluster.run();
            verdict.inspect_err(|why| println!("{mutant:?}, seed {seed}: {why}")).is_ok()
        })
    });
    assert_eq!(survivors, []);
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_watch_that_mishandles_a_move_is_caught() {
    use Mutant::{FeedSurvivesMove, FollowAheadOfSource, ForgetMoves, JoinFeedLate};

    for mutant in [FeedSurvivesMove, FollowAheadOfSource, ForgetMoves, JoinFeedLate] {
        let run = |seed| Some((seed, Cluster::new(seed, Some(mutant)).with_moves().run().err()?));
        let (seed, why) = (0..300).find_map(run).unwrap_or_else(|| panic!("{mutant:?} survives"));
        println!("{mutant:?}, seed {seed}: {why}");
    }
}

#[test]
fn a_journal_that_has_not_heard_of_its_ranges_fails_the_request_of_another() {
    let mut journal = Journal::new(Config::default());
    journal.receive((), PeerRequest::report(false));
    let mut effects = Vec::new();
    let reply = loop {
        journal.advance(Conditions::new(Duration::ZERO, 0), |_, _| Ok(()), &mut effects);
        match effects.remove(0) {
            Effect::Io(ticket, _) => journal.complete(ticket, Found::default()).unwrap(),
            Effect::Reply((), reply) => break reply,
            other => panic!("{other:?}"),
        }
    };
    assert!(matches!(reply, Reply::Unknown), "{reply:?}");
}

fn map(boundaries: &[&'static [u8]]) -> Option<RangeMap> {
    RangeMap::new(boundaries.iter().copied().map(Bytes::from_static).zip(0..).collect())
}

#[test]
fn a_map_needs_rising_boundaries_from_the_empty_key_on() {
    assert!(map(&[b"", b"a", b"b"]).is_some());
    assert_eq!(map(&[]), None);
    assert_eq!(map(&[b"a"]), None);
    assert_eq!(map(&[b"", b"b", b"a"]), None);
    assert_eq!(map(&[b"", b"a", b"a"]), None);
}

#[test]
fn merged_maps_have_the_latest_move_of_each_key_in_any_order() {
    let moved = |boundaries, versions: &[u64]| map(boundaries).unwrap().with_versions(versions);
    let first = moved(&[b"", b"c"], &[0, 5]);
    let second = moved(&[b"", b"b", b"d"], &[0, 3, 7]);
    let merged = first.merged(&second).unwrap();
    assert_eq!(second.merged(&first).as_ref(), Some(&merged));
    assert_eq!([b"a", b"b", b"c", b"d"].map(|key| merged.owner(key)), [0, 1, 1, 2]);
    assert!(merged.versions().eq([0, 3, 5, 7]));
    assert_eq!(merged.merged(&first), None);
}

#[test]
fn the_portions_of_a_range_cover_each_key_once_in_both_directions() {
    let ranges = map(&[b"", b"a\0", b"b", b"b\xff"]).unwrap();
    let keys: [&[u8]; 8] = [b"", b"a", b"a\0", b"a\xff\xff", b"b", b"b\0", b"b\xff", b"c"];
    for reverse in [false, true] {
        let mut rest = Range::default();
        rest.reverse = reverse;
        let mut found = Vec::new();
        loop {
            let portion = ranges.first_portion(&rest);
            let within = keys.into_iter().filter(|key| portion.range.contains(key));
            found.extend(within.map(|key| (key, portion.journal)));
            let Some(last) = portion.resume_after else { break };
            if reverse {
                rest.end = Some(last);
            } else {
                rest.start = [&last[..], &[0]].concat().into();
            }
        }
        found.sort_unstable();
        assert_eq!(found, keys.map(|key| (key, ranges.owner(key))));
    }
}

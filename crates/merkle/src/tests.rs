//! Properties of trees, comparisons and listings, checked against plain sets.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec;
use alloc::vec::Vec;
use std::format;

use proptest::prelude::*;

use crate::*;

type Set = BTreeMap<u16, u8>;

fn secret() -> Secret {
    Secret::new(&[7; 16])
}

fn item(key: u16, version: u8) -> Item {
    secret().item(secret().key(&key.to_be_bytes()), &[version])
}

fn tree(level: u8, set: &Set) -> Tree {
    let mut tree = Tree::new(level);
    set.iter().for_each(|(key, version)| tree.insert(item(*key, *version)));
    tree
}

/// Compares two trees. Drops every `lossy`th message, and duplicates the others.
fn compare(
    direction: Direction,
    (mine, theirs): (&Tree, &Tree),
    max: usize,
    lossy: u64,
    salts: u64,
) -> (Vec<Step<()>>, bool) {
    let mut comparison = Comparison::new(direction, [((), Part::WHOLE)]);
    let (mut found, mut sent) = (Vec::new(), salts);
    while let Some(step) = comparison.next(|()| Some(mine), max, sent) {
        match step {
            Step::Ask(questions) => {
                let salt = sent;
                sent += 1;
                assert!(sent < salts + 100_000, "the comparison terminates");
                assert!(questions.len() <= max.max(1));
                if lossy == 0 || !sent.is_multiple_of(lossy) {
                    let answers = answer(&questions, salt, |()| Some(theirs));
                    comparison.answered(&answers, |()| Some(mine));
                    // A duplicate response has no effect.
                    comparison.answered(&answers, |()| Some(mine));
                }
            }
            found_one => found.push(found_one),
        }
    }
    (found, comparison.is_same())
}

fn pulled(steps: &[Step<()>]) -> BTreeSet<Part> {
    let part = |step: &Step<()>| match step {
        Step::Pull((), part) => *part,
        other => panic!("{other:?} is not a pull"),
    };
    steps.iter().map(part).collect()
}

proptest! {
    /// Exactly the differing buckets are found, for any tree sizes, message sizes and message loss.
    #[test]
    fn a_comparison_finds_the_parts_that_differ_and_no_others(
        mine: Set, theirs: Set,
        levels in (0..6u8, 0..6u8), max in 0..9usize,
        lossy in prop::sample::select(&[0u64, 2, 3, 7][..]),
    ) {
        let level = levels.0.min(levels.1);
        let keys = mine.keys().chain(theirs.keys());
        let differ = keys.filter(|key| mine.get(key) != theirs.get(key));
        let differ: Vec<KeyHash> = differ.map(|key| item(*key, 0).key()).collect();
        let (a, b) = (tree(levels.0, &mine), tree(levels.1, &theirs));
        // One in 65,536 differences is missed, but not the same one under another salt.
        let mut found = BTreeSet::new();
        for salts in [0, 1 << 20, 1 << 40] {
            let (steps, is_same) = compare(Direction::Pull, (&a, &b), max, lossy, salts);
            prop_assert_eq!(is_same, mine == theirs);
            found.extend(pulled(&steps));
        }
        for key in &differ {
            prop_assert!(found.iter().any(|part| part.contains(*key)));
        }
        for part in &found {
            prop_assert!(differ.iter().any(|key| part.contains(*key)));
            // A query descends two levels, of which the coarser tree may have only one.
            let is_exact = part.level() == level || levels.0 > level && part.level() + 1 == level;
            prop_assert!(is_exact, "{part:?} of level {level}");
        }
    }

    #[test]
    fn a_tree_depends_only_on_its_contents(
        before: Set, after: Set, level in 0..5u8,
    ) {
        let mut changed = tree(level, &before);
        for (key, version) in &before {
            changed.remove(item(*key, *version));
        }
        prop_assert!(changed.is_empty());
        for (key, version) in after.iter().rev() {
            changed.insert(item(*key, *version));
        }
        let fresh = tree(level, &after);
        prop_assert_eq!(changed.len(), after.len() as u64);
        for at in 0..=level {
            for index in 0..4u32.pow(at.into()) {
                let part = Part::new(at, index).unwrap();
                prop_assert_eq!(changed.sum(part), fresh.sum(part));
            }
        }
    }

    #[test]
    fn coarsening_equals_building_a_coarse_tree(
        set: Set, levels in (0..6u8, 0..6u8),
    ) {
        let mut coarse = tree(levels.0, &set);
        coarse.coarsen(levels.1);
        prop_assert_eq!(coarse, tree(levels.0.min(levels.1), &set));
    }

    /// For any responses, and even if the local tree is resized, each range is queried at most once
    /// and only valid ranges are reported.
    #[test]
    fn a_comparison_with_a_faulty_peer_terminates(
        mine: Set, levels in prop::collection::vec(0..5u8, 1..9), max in 1..9usize,
        forged in prop::collection::vec((0..9u8, any::<u16>()), 1..9),
    ) {
        let trees: Vec<Tree> = levels.iter().map(|level| tree(*level, &mine)).collect();
        let mut forged = forged.iter().cycle().map(|(kind, parts)| match kind {
            0 => Answer::Same,
            1 => Answer::Differs,
            2 => Answer::Unknown,
            3 => Answer::Checks(vec![*parts; 4]),
            4 => Answer::Checks(vec![*parts; 16]),
            5 => Answer::Checks(vec![*parts; 7]),
            _ => Answer::Parts(*parts),
        });
        let mut comparison = Comparison::new(Direction::Pull, [((), Part::WHOLE)]);
        let (mut asked, mut found) = (BTreeSet::new(), BTreeSet::new());
        let mut own = trees.iter().cycle();
        while let Some(step) = comparison.next(|()| own.clone().next(), max, 7) {
            match step {
                Step::Ask(questions) => {
                    let about = |question: &Question<()>| {
                        (question.part, matches!(question.mine, Mine::Sum(_)))
                    };
                    prop_assert!(questions.iter().all(|question| asked.insert(about(question))));
                    own.next();
                    let answers: Vec<Answer> = forged.by_ref().take(max + 1).collect();
                    comparison.answered(&answers, |()| own.clone().next());
                }
                Step::Pull((), part) => {
                    prop_assert!(part.level() < 5 && found.insert(part));
                }
                Step::Push(..) => panic!("unexpected push"),
                Step::Unknown(()) => {}
            }
        }
    }

    #[test]
    fn a_listing_classifies_each_key(mine: Set, theirs: Set, salt: u64) {
        let mut listing = Listing::new(salt);
        mine.iter().for_each(|(key, version)| listing.add(item(*key, *version), (*version).into()));
        let (salt, bytes) = listing.clone().sorted().to_bytes();
        prop_assert_eq!(bytes.len(), 14 * mine.len());
        let decoded = Listing::from_bytes(salt, &bytes).unwrap();
        for (key, version) in &theirs {
            let expected = match mine.get(key) {
                None => Held::Nothing,
                Some(here) if here < version => Held::Older,
                Some(here) if here > version => Held::Newer,
                Some(_) => Held::Same,
            };
            prop_assert_eq!(decoded.look(item(*key, *version), (*version).into()), expected);
        }
    }

    #[test]
    fn any_bytes_are_a_listing_or_rejected(bytes: Vec<u8>, salt: u64, key: u16) {
        match Listing::from_bytes(salt, &bytes) {
            Ok(listing) => {
                prop_assert_eq!(listing.len() * 14, bytes.len());
                let (_, sorted) = listing.to_bytes();
                prop_assert_eq!(Listing::from_bytes(salt, &sorted), Ok(listing.clone()));
                _ = listing.look(item(key, 1), 1);
            }
            Err(error) => {
                prop_assert!(error.len == bytes.len() && !bytes.len().is_multiple_of(14));
            }
        }
    }
}

/// Push, pull and push-pull each update the right sides.
#[test]
fn each_direction_repairs_the_right_sides() {
    let mine: Set = (0..300).map(|key| (key, 1)).collect();
    let theirs: Set = (10..310).map(|key| (key, if key % 50 == 0 { 2 } else { 1 })).collect();
    for (direction, mine_grows, theirs_grow) in [
        (Direction::Pull, true, false),
        (Direction::Push, false, true),
        (Direction::PushPull, true, true),
    ] {
        let (mut here, mut there) = (mine.clone(), theirs.clone());
        for step in compare(direction, (&tree(3, &mine), &tree(3, &theirs)), 10, 0, 0).0 {
            match step {
                Step::Pull((), part) => send(&theirs, &mut here, part),
                Step::Push((), part) => send(&mine, &mut there, part),
                other => panic!("{other:?}"),
            }
        }
        let mut all = theirs.clone();
        all.extend(mine.iter().filter(|(key, _)| !theirs.contains_key(key)));
        assert_eq!(here, if mine_grows { all.clone() } else { mine.clone() }, "{direction:?}");
        assert_eq!(there, if theirs_grow { all } else { theirs.clone() }, "{direction:?}");
    }
}

/// Sends the entries of a range that the receiver's listing shows as missing or outdated.
fn send(from: &Set, to: &mut Set, part: Part) {
    let within = |key: &u16| part.contains(item(*key, 0).key());
    let mut listing = Listing::new(part.index().into());
    for (key, version) in to.iter().filter(|(key, _)| within(key)) {
        listing.add(item(*key, *version), (*version).into());
    }
    let listing = listing.sorted();
    for (key, version) in from.iter().filter(|(key, _)| within(key)) {
        if matches!(
            listing.look(item(*key, *version), (*version).into()),
            Held::Nothing | Held::Older
        ) {
            to.insert(*key, *version);
        }
    }
}

#[test]
fn a_missing_tree_is_reported_as_unknown() {
    let mine = tree(2, &[(1, 1)].into());
    let mut comparison = Comparison::new(Direction::Pull, [(1, Part::WHOLE), (2, Part::WHOLE)]);
    let trees = |name: &i32| (*name == 1).then_some(&mine);
    let Some(Step::Ask(questions)) = comparison.next(trees, 9, 1) else { panic!("expected `Ask`") };
    assert_eq!(questions.len(), 1, "tree 2 is missing locally");
    comparison.answered(&answer(&questions, 1, |_| None), trees);
    assert_eq!(comparison.next(trees, 9, 1), Some(Step::Unknown(2)));
    assert_eq!(comparison.next(trees, 9, 1), Some(Step::Unknown(1)));
    assert_eq!(comparison.next(trees, 9, 1), None);
    // An unsolicited response has no effect.
    comparison.answered(&[Answer::Differs], trees);
    assert_eq!(comparison.next(trees, 9, 1), None);
}

#[test]
fn different_contents_and_secrets_give_different_hashes() {
    let key = secret().key(b"k");
    let (one, other) = (secret().item(key, b"a"), secret().item(key, b"b"));
    let mut listing = Listing::new(5);
    listing.add(one, 1);
    assert_eq!(listing.look(one, 1), Held::Same);
    assert_eq!(listing.look(other, 1), Held::Other);
    let foreign = Secret::new(&[8; 16]);
    assert_ne!(foreign.key(b"k"), key);
    assert_eq!(format!("{foreign:?}"), "Secret", "the key is redacted");
    assert_eq!(Listing::from_bytes(1, &[0; 15]), Err(BadListing { len: 15 }));
}

#[test]
fn there_are_no_parts_beyond_the_last_level_or_the_last_number() {
    assert_eq!(Part::new(0, 0), Some(Part::WHOLE));
    assert_eq!((Part::new(0, 1), Part::new(2, 16)), (None, None));
    assert!(Part::new(MAX_LEVEL, (1 << 24) - 1).is_some());
    assert_eq!(Part::new(MAX_LEVEL + 1, 0), None);
    assert_eq!(Tree::new(200).level(), MAX_LEVEL);
    assert_eq!(Tree::new(MAX_LEVEL).heap_bytes(), 0, "an empty tree takes no memory");
}

#[test]
fn a_tree_that_has_become_empty_equals_a_new_one() {
    let mut tree = Tree::new(3);
    tree.insert(item(1, 1));
    assert_ne!(tree, Tree::new(3));
    tree.remove(item(1, 1));
    assert_eq!(tree, Tree::new(3));
    assert_ne!(tree, Tree::new(2));
}

#[test]
fn the_finest_trees_are_compared_with_each_other_and_with_the_coarsest() {
    let one = tree(MAX_LEVEL, &[(1, 1)].into());
    let found = |other: &Tree| pulled(&compare(Direction::Pull, (&one, other), 9, 0, 0).0);
    assert_eq!(found(&Tree::new(MAX_LEVEL)), [one.bucket(item(1, 1).key())].into());
    assert_eq!(found(&Tree::new(0)), [Part::WHOLE].into());
    assert_eq!(found(&tree(0, &[(1, 1)].into())), [].into());
}

/// This bounds a comparison's queue by the message size rather than the tree size.
#[test]
fn differences_are_reported_depth_first() {
    let (mine, theirs) = (tree(5, &(0..9_999).map(|key| (key, 1)).collect()), Tree::new(5));
    let mut comparison = Comparison::new(Direction::Pull, [((), Part::WHOLE)]);
    for _ in 0..3 {
        let Some(Step::Ask(questions)) = comparison.next(|()| Some(&mine), 1, 1) else { panic!() };
        comparison.answered(&answer(&questions, 1, |()| Some(&theirs)), |()| Some(&mine));
    }
    assert!(matches!(comparison.next(|()| Some(&mine), 1, 1), Some(Step::Pull((), _))));
}

/// This must also hold for small, non-random salts.
#[test]
fn a_listing_distinguishes_keys_of_one_bucket() {
    let item = |n| Item { key: KeyHash(n), digest: n };
    for salt in 0..4 {
        let mut listing = Listing::new(salt);
        (0..1_000).for_each(|n| listing.add(item(n), 1));
        let listing = listing.sorted();
        assert!((0..1_000).all(|n| listing.look(item(n), 1) == Held::Same));
        assert!((1_000..2_000).all(|n| listing.look(item(n), 1) == Held::Nothing));
    }
}

#[test]
fn no_key_collapses_its_digest() {
    let secret = secret();
    for name in ["version", "versions"] {
        let key = secret.key(name.as_bytes());
        let digest = |version: &[u8]| secret.item(key, version).digest;
        assert_ne!(digest(b"1"), digest(b"2"), "{name}");
        assert_ne!(digest(b"12345678abcdefgh"), digest(b"abcdefgh12345678"), "{name}");
    }
}

#[test]
fn an_exact_comparison_finds_a_difference_although_all_fingerprints_collide() {
    let mine = tree(4, &Set::from([(1, 1), (2, 1)]));
    let theirs = tree(4, &Set::from([(1, 1), (2, 2)]));
    let mut comparison = Comparison::new(Direction::Pull, [((), Part::WHOLE)]).exact();
    let mut found = Vec::new();
    while let Some(step) = comparison.next(|()| Some(&mine), 1, 0) {
        if let Step::Ask(questions) = &step {
            assert!(matches!(questions[0].mine, Mine::Sum(_)));
            let mut answers = answer(questions, 0, |()| Some(&theirs));
            if let Answer::Checks(checks) = &mut answers[0] {
                *checks = mine.checks(questions[0].part, 2, 0).unwrap();
            }
            comparison.answered(&answers, |()| Some(&mine));
        } else {
            found.push(step);
        }
    }
    let [Step::Pull((), part)] = found[..] else { panic!("{found:?}") };
    assert!(part.level() == 4 && part.contains(item(2, 2).key()) && !comparison.is_same());
}

#[test]
fn a_wide_listing_round_trips_and_tells_apart_what_a_narrow_one_confuses() {
    let content = |number: u32| secret().item(item(1, 0).key(), &number.to_be_bytes());
    let mut narrow = Listing::new(5);
    narrow.add(content(0), 0);
    let twin = (1..1 << 22).map(content).find(|other| narrow.look(*other, 0) == Held::Same);
    let mut wide = Listing::wide(5);
    wide.add(content(0), 0);
    assert_eq!(wide.look(content(0), 0), Held::Same);
    assert_eq!(wide.look(twin.unwrap(), 0), Held::Other);

    let bytes = wide.to_bytes().1;
    assert_eq!(bytes.len(), 24);
    assert_eq!(Listing::from_wide_bytes(5, &bytes[..14]), None);
    assert_eq!(Listing::from_wide_bytes(5, &bytes), Some(wide));
}

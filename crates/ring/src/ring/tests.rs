use std::net::SocketAddr;

use proptest::prelude::*;

use super::*;

type Weights = BTreeMap<u64, u32>;

/// The naive model: unsorted virtual nodes, hashed without the crate's code.
struct Model(Vec<(u64, u64)>);

impl Model {
    fn new(weights: &Weights) -> Self {
        let mut points = Vec::new();
        for (&node, &weight) in weights {
            for index in 0..weight * 256 {
                points
                    .push((hash(&[&node.to_be_bytes()[..], &index.to_be_bytes()].concat()), node));
            }
        }
        Self(points)
    }

    /// The nodes, ordered by the clockwise distance to their nearest virtual node.
    fn walk(&self, token: u64) -> Vec<u64> {
        let mut nearest = [None::<u64>; 6];
        for &(at, node) in &self.0 {
            let (distance, best) = (at.wrapping_sub(token), &mut nearest[node as usize]);
            *best = Some(best.map_or(distance, |best| best.min(distance)));
        }
        let mut nodes: Vec<u64> = (0..6).filter(|&node| nearest[node as usize].is_some()).collect();
        nodes.sort_by_key(|&node| nearest[node as usize]);
        nodes
    }

    fn owner(&self, token: u64) -> Option<u64> {
        self.walk(token).first().copied()
    }

    /// Both ends of the ring, and the tokens at and around some virtual nodes.
    fn edges(&self) -> Vec<u64> {
        let around = |&(at, _): &(u64, u64)| [at.wrapping_sub(1), at, at.wrapping_add(1)];
        self.0.iter().step_by(101).flat_map(around).chain([0, u64::MAX]).collect()
    }
}

fn hash(bytes: &[u8]) -> u64 {
    u64::from_str_radix(&blake3::hash(bytes).to_hex()[..16], 16).unwrap()
}

fn weights() -> impl Strategy<Value = Weights> {
    prop::collection::btree_map(0..6u64, 0..3u32, 0..5)
}

fn ring(weights: &Weights) -> Ring<u64> {
    Ring::weighted(weights.clone()).unwrap()
}

/// Taken from a second implementation, in Python. If this changes, users' keys move.
#[test]
fn placement_never_changes_and_ignores_the_order_of_nodes() {
    for nodes in [[("a", 1), ("b", 1), ("c", 2)], [("c", 2), ("a", 1), ("b", 1)]] {
        let ring = Ring::weighted(nodes).unwrap();
        let replicas: Vec<String> = (0..16)
            .map(|key| ring.replicas(format!("key{key}"), 3).into_iter().copied().collect())
            .collect();
        assert_eq!(
            replicas.join(" "),
            "cba cba acb cba bac bca bac cab cba cab acb bca cab abc cab cba"
        );
    }
}

#[test]
fn braces_in_a_key_are_a_hash_tag_only_on_request() {
    let ring = Ring::new(["a", "b", "c"]);
    let keys = || (0..50).map(|item| format!("{{user1}}:{item}"));
    assert!(keys().any(|key| ring.get(key) != ring.get("{user1}:0")));
    assert!(keys().all(|key| ring.owner(Token::of(key.as_bytes())) == ring.get("user1")));
}

#[test]
fn invalid_nodes_are_rejected_and_change_nothing() {
    let too_heavy = Error::Weight { id: "\"a\"".into(), weight: 1001 };
    assert_eq!(Ring::weighted([("a", 1001)]), Err(too_heavy.clone()));
    let twice = Error::DuplicateMember { id: "\"a\"".into() };
    assert_eq!(Ring::weighted([("a", 1), ("a", 2)]), Err(twice));
    let mut ring = Ring::new(["a", "a"]);
    assert_eq!(ring.add_weighted("a", 1001), Err(too_heavy));
    assert_eq!(ring, Ring::new(["a"]));
    assert_eq!(format!("{ring:?}"), r#"Ring {"a": 1}"#);
}

#[test]
fn nodes_may_be_strings_or_addresses() {
    let mut names: Ring<String> = ["a", "b"].map(String::from).into_iter().collect();
    assert!(names.remove("a"));
    assert_eq!(names.get(b"key").unwrap(), "b");
    let key = |address: &str| address.parse::<SocketAddr>().unwrap().node_key();
    assert_eq!(key("127.0.0.1:258"), [127, 0, 0, 1, 1, 2]);
    assert_eq!(key("[::1]:258"), [&[0; 15][..], &[1, 1, 2]].concat());
}

#[test]
fn colliding_positions_go_to_the_smaller_node_in_any_order() {
    #[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
    struct Twin(u8);
    impl NodeKey for Twin {
        fn node_key(&self) -> Vec<u8> {
            Vec::new()
        }
    }
    let mut ring = Ring::new([Twin(2)]);
    let before = ring.clone();
    ring.add(Twin(1));
    assert_eq!(ring, Ring::new([Twin(1), Twin(2)]));
    assert_eq!(ring.shares().collect::<Vec<_>>(), [(&Twin(1), 1.0), (&Twin(2), 0.0)]);
    let moves = before.moves_to(&ring);
    assert_eq!((moves.ranges().len(), moves.share()), (1, 1.0));
}

#[test]
fn shares_follow_weights_and_predict_the_keys() {
    let ring = Ring::weighted([("a", 1), ("b", 1), ("c", 2), ("d", 4), ("e", 0)]).unwrap();
    for (node, share) in ring.shares() {
        let fair = f64::from(ring.weight(node).unwrap()) / 8.0;
        assert!((share - fair).abs() <= fair * 3.0 / 16.0, "{node} has {share}");
        let keys = (0..10_000u32).filter(|key| ring.get(key.to_be_bytes()) == Some(node)).count();
        assert!((keys as f64 / 10_000.0 - share).abs() < 0.015, "{node} has {keys} keys");
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(48))]

    #[test]
    fn lookups_match_the_model(weights in weights(), key in "[a-c{}]{0,8}", count in 0..7usize) {
        let (ring, model) = (ring(&weights), Model::new(&weights));
        for token in model.edges() {
            let walked: Vec<u64> = ring.walk(Token(token)).copied().collect();
            prop_assert_eq!(walked, model.walk(token));
            prop_assert_eq!(ring.owner(Token(token)).copied(), model.owner(token));
        }
        let order = model.walk(hash(key.as_bytes()));
        prop_assert_eq!(ring.get(&key), order.first());
        prop_assert_eq!(ring.replicas(&key, count), order.iter().take(count).collect::<Vec<_>>());
    }

    #[test]
    fn edits_yield_the_ring_of_the_final_nodes_and_move_no_other_keys(
        edits in prop::collection::vec((0..3u8, 0..6u64, 0..3u32), 0..10),
    ) {
        let (mut edited, mut weights) = (Ring::<u64>::default(), Weights::new());
        for (edit, node, weight) in edits {
            let before = edited.clone();
            match edit {
                0 => {
                    prop_assert_eq!(edited.add(node), !weights.contains_key(&node));
                    weights.entry(node).or_insert(1);
                }
                1 => {
                    edited.add_weighted(node, weight).unwrap();
                    weights.insert(node, weight);
                }
                _ => prop_assert_eq!(edited.remove(&node), weights.remove(&node).is_some()),
            }
            prop_assert_eq!(edited.weight(&node), weights.get(&node).copied());
            let moves = before.moves_to(&edited);
            prop_assert!(moves.transfers().all(|(from, to, _)| *from == node || *to == node));
        }
        prop_assert!(edited.nodes().eq(weights.keys()));
        prop_assert_eq!((edited.len(), edited.is_empty()), (weights.len(), weights.is_empty()));
        prop_assert_eq!(edited, ring(&weights));
    }

    #[test]
    fn moves_match_the_model(old in weights(), new in weights(), key in "[a-c{}]{0,8}") {
        let moves = ring(&old).moves_to(&ring(&new));
        let (old, new) = (Model::new(&old), Model::new(&new));
        let expected = |token| old.owner(token).zip(new.owner(token)).filter(|(a, b)| a != b);
        let owners = |moved: &crate::Move<u64>| (moved.from, moved.to);
        for token in [old.edges(), new.edges()].concat() {
            prop_assert_eq!(moves.at(Token(token)).map(owners), expected(token));
        }
        prop_assert_eq!(moves.get(&key).map(owners), expected(hash(key.as_bytes())));
        for pair in moves.ranges().windows(2) {
            let (end, start) = (pair[0].tokens.end().0, pair[1].tokens.start().0);
            prop_assert!(end < start && (end + 1 < start || owners(&pair[0]) != owners(&pair[1])));
        }
    }

    #[test]
    fn transfers_account_for_the_change_of_every_share(old in weights(), new in weights()) {
        let (mut old, mut new) = (ring(&old), ring(&new));
        old.add(6);
        new.add(7);
        let moves = old.moves_to(&new);
        let (mut balance, mut total) = ([0.0; 8], 0.0);
        old.shares().for_each(|(node, share)| balance[*node as usize] += share);
        new.shares().for_each(|(node, share)| balance[*node as usize] -= share);
        for (from, to, share) in moves.transfers() {
            balance[*from as usize] -= share;
            balance[*to as usize] += share;
            total += share;
        }
        prop_assert!(balance.iter().all(|rest: &f64| rest.abs() < 1e-9), "{:?}", balance);
        prop_assert!(!moves.is_empty() && (moves.share() - total).abs() < 1e-9);
    }
}

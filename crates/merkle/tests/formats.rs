//! Pins the digests and encodings, and feeds the decoders invalid input.

use kvorum_merkle::DecodeError::{Checksum, Invalid, TooMany, Truncated, Version};
use kvorum_merkle::{Answer, Listing, Message, Mine, Part, Question, Secret, Tree, answer};
use proptest::collection::vec;
use proptest::prelude::*;

const KEY: &[u8; 16] = b"0123456789abcdef";

/// The standard library's SipHash-2-4, as an independent implementation.
#[expect(deprecated, reason = "its replacement does not promise an algorithm")]
fn reference(parts: &[&[u8]]) -> u64 {
    use std::hash::{Hasher, SipHasher};
    let key = u128::from_le_bytes(*KEY);
    let mut hasher = SipHasher::new_with_keys(key as u64, (key >> 64) as u64);
    hasher.write(&parts.concat());
    hasher.finish()
}

fn tree(secret: &Secret, level: u8, keys: u8) -> Tree {
    let mut tree = Tree::new(level);
    for key in 0..keys {
        tree.insert(secret.item(secret.key(&[key]), b"a version of 21 bytes"));
    }
    tree
}

/// A saved tree with a valid checksum for `Secret::new`.
fn saved(level: u8, items: u64, buckets: &[u8]) -> Vec<u8> {
    let content = [&b"KVMT\x01"[..], &[level], &items.to_be_bytes(), buckets].concat();
    [&content[..], &reference(&[&[2, 0], &content]).to_be_bytes()].concat()
}

fn samples() -> Vec<(Message, Vec<u8>)> {
    let part = Part::new(4, 200).expect("level 4 has 256 ranges");
    let questions = vec![
        Question { tree: 7, part: Part::WHOLE, mine: Mine::Sum(0x0102_0304_0506_0708) },
        Question { tree: 300, part, mine: Mine::Checks(vec![1, 2, 3, 0x0405]) },
    ];
    let checks = Answer::Checks(vec![0x0909; 16]);
    let answers = vec![Answer::Same, Answer::Differs, Answer::Parts(6), Answer::Unknown, checks];
    let listing = Listing::from_bytes(5, &[8; 14]).expect("one entry has 14 bytes");
    let sum = [7, 0, 0, 0, 1, 2, 3, 4, 5, 6, 7, 8];
    let four = [0xac, 2, 4, 0xc8, 1, 1, 4, 0, 1, 0, 2, 0, 3, 4, 5];
    vec![
        (Message::Questions { salt: 9, questions }, [&[1, 0, 9, 2][..], &sum, &four].concat()),
        (
            Message::Answers { salt: 9, answers },
            [&[1, 1, 9, 5, 0, 1, 3, 0, 6, 4, 2, 16][..], &[9; 32]].concat(),
        ),
        (
            Message::Pull { tree: 7, part, listing },
            [&[1, 2, 7, 4, 0xc8, 1, 5, 14][..], &[8; 14]].concat(),
        ),
        (
            Message::Push { tree: u64::MAX, part },
            [&[1, 3][..], &[0xff; 9], &[1, 4, 0xc8, 1]].concat(),
        ),
    ]
}

#[test]
fn messages_keep_their_encoding() {
    for (message, bytes) in samples() {
        assert_eq!(message.to_bytes(), bytes);
        assert_eq!(Message::from_bytes(&bytes, 5), Ok(message));
        for len in 0..bytes.len() {
            assert_eq!(Message::from_bytes(&bytes[..len], 5), Err(Truncated));
        }
    }
}

#[test]
fn invalid_messages_are_rejected() {
    let overflow = [&[1, 3][..], &[0xff; 9], &[2, 0, 0]].concat();
    for (bytes, error) in [
        (&[2, 3, 0, 0, 0][..], Version(2)),
        (&[1, 5], Invalid("message kind")),
        (&[1, 3, 0, 0, 0, 0], Invalid("message length")),
        (&[1, 3, 0, 13, 0], Invalid("hash range")),
        (&[1, 3, 0, 1, 4], Invalid("hash range")),
        (&[1, 3, 0, 1, 0x80, 0x80, 0x80, 0x80, 0x10], Invalid("hash range")),
        (&[1, 3, 0x80, 0, 0, 0], Invalid("integer")),
        (&overflow, Invalid("integer")),
        (&[1, 0, 0, 1, 0, 0, 0, 2], Invalid("query tag")),
        (&[1, 1, 0, 1, 5], Invalid("response tag")),
        (&[1, 1, 0, 1, 2, 1, 0, 0], Invalid("number of fingerprints")),
        (&[1, 1, 0, 3, 0, 0, 0], TooMany(2)),
        (&[1, 2, 0, 0, 0, 0, 1, 0], Invalid("listing")),
    ] {
        assert_eq!(Message::from_bytes(bytes, 2), Err(error), "{bytes:?}");
    }
    let huge_count = [1, 0, 0, 0xff, 0xff, 0xff, 0xff, 0x0f];
    assert_eq!(Message::from_bytes(&huge_count, usize::MAX), Err(Truncated));
}

#[test]
fn the_default_digest_keeps_its_value() {
    assert_eq!(tree(&Secret::new(KEY), 2, 3).sum(Part::WHOLE), Some(0x60b7_7150_39ca_2cd9));
}

#[test]
fn saved_trees_keep_their_format() {
    let secret = Secret::new(KEY);
    let tree = tree(&secret, 1, 9);
    let bucket = |index| tree.sum(Part::new(1, index).unwrap()).unwrap().to_be_bytes();
    assert_eq!(tree.to_bytes(&secret), saved(1, 9, &[0, 1, 2, 3].map(bucket).concat()));
    assert_eq!(Tree::new(12).to_bytes(&secret), saved(12, 0, &[]));
}

#[test]
fn a_damaged_tree_or_another_secret_is_rejected() {
    let secret = Secret::new(KEY);
    let bytes = tree(&secret, 1, 9).to_bytes(&secret);
    for bit in 0..bytes.len() * 8 {
        let mut damaged = bytes.clone();
        damaged[bit / 8] ^= 1 << (bit % 8);
        assert!(Tree::from_bytes(&damaged, &secret).is_err(), "bit {bit}");
        assert!(Tree::from_bytes(&bytes[..bit / 8], &secret).is_err());
    }
    for other in [Secret::new(&[0; 16]), Secret::siphash24(KEY)] {
        assert_eq!(Tree::from_bytes(&bytes, &other), Err(Checksum));
    }
}

#[test]
fn an_impossible_tree_is_rejected_despite_its_checksum() {
    for (bytes, field) in [
        (saved(13, 0, &[]), "level"),
        (saved(1, u64::MAX, &[]), "number of items"),
        (saved(1, 1, &[1; 24]), "number of buckets"),
        (saved(1, 1, &[1; 33]), "number of buckets"),
    ] {
        assert_eq!(Tree::from_bytes(&bytes, &Secret::new(KEY)), Err(Invalid(field)));
    }
}

proptest! {
    #[test]
    fn siphash24_matches_the_standard_library(key: Vec<u8>, version: Vec<u8>) {
        let (secret, mut tree) = (Secret::siphash24(KEY), Tree::new(0));
        tree.insert(secret.item(secret.key(&key), &version));
        let key = reference(&[&[0], &key]).to_le_bytes();
        prop_assert_eq!(tree.sum(Part::WHOLE), Some(reference(&[&[1], &key, &version])));
    }

    #[test]
    fn a_loaded_tree_continues_like_the_original(level in 0..4_u8, keys in 0..20_u8) {
        let secret = Secret::new(KEY);
        let mut loaded = Tree::from_bytes(&tree(&secret, level, keys).to_bytes(&secret), &secret)?;
        loaded.insert(secret.item(secret.key(&[keys]), b"a version of 21 bytes"));
        prop_assert_eq!(loaded, tree(&secret, level, keys + 1));
    }

    #[test]
    fn a_mutated_message_is_rejected_or_usable(
        sample in 0..4_usize,
        edits in vec((any::<usize>(), any::<u8>()), 1..4),
    ) {
        let (_, mut bytes) = samples().swap_remove(sample);
        let len = bytes.len();
        for (at, byte) in edits {
            bytes[at % len] = byte;
        }
        if let Ok(message) = Message::from_bytes(&bytes, 5) {
            prop_assert_eq!(message.to_bytes(), bytes);
            if let Message::Questions { salt, questions } = message {
                let tree = tree(&Secret::new(KEY), 5, 9);
                prop_assert_eq!(answer(&questions, salt, |_| Some(&tree)).len(), questions.len());
            }
        }
    }
}

//! Damaged and hostile input.

use std::io::{self, Read};
use std::ops::ControlFlow;

use kvorum_rdb::{Element, Error, Kind, Outcome, Payload, Reader, Writer};

use crate::laws::{check_file, payload_of};
use crate::reading::{items, values};
use crate::samples::{self, file_of, listpack};

const HUGE: &[u8] = b"\x81\x00\xff\xff\xff\xff\xff\xff\xff";

#[test]
fn mutated_values_are_read_or_refused_without_a_panic() {
    let samples = samples::all();
    let mut accepted = 0;
    for seed in 0..20_000 {
        let mut random = fastrand::Rng::with_seed(seed);
        let sample = &samples[random.usize(..samples.len())];
        let mut file = file_of([(sample.code, &sample.value[..])]);
        for _ in 0..random.usize(1..4) {
            let at = random.usize(9..file.len());
            match random.u8(..5) {
                0 => file[at] = random.u8(..),
                1 => file[at] ^= 1 << random.u8(..8),
                2 => file[at] = [0, 1, 0x7f, 0x80, 0x81, 0xc3, 0xf0, 0xff][random.usize(..8)],
                3 => file.insert(at, random.u8(..)),
                _ => drop(file.splice(at..=at, HUGE.iter().copied())),
            }
        }
        let result = std::panic::catch_unwind(|| check_file(&file).is_ok());
        accepted += u32::from(result.unwrap_or_else(|_| panic!("seed {seed}")));
    }
    assert!((500..15_000).contains(&accepted), "{accepted} mutants are valid");
}

#[test]
fn every_truncation_and_every_flipped_bit_is_noticed() {
    let file = Writer::file().finish();
    let payload = payload_of(Kind::List, vec![Element::Member("tea".into())]);
    assert!(items(&file[..]).is_ok() && Payload::parse(&payload).is_ok());
    let damaged = |intact: &[u8]| {
        let mut all: Vec<_> = (0..intact.len()).map(|end| intact[..end].to_vec()).collect();
        for bit in 0..8 * intact.len() {
            let mut flipped = intact.to_vec();
            flipped[bit / 8] ^= 1 << (bit % 8);
            all.push(flipped);
        }
        all
    };
    assert!(damaged(&file).iter().all(|file| items(&file[..]).is_err()));
    assert!(damaged(&payload).iter().all(|payload| Payload::parse(payload).is_err()));
}

/// An allocation of any of these sizes would abort the test.
#[test]
fn no_stated_length_is_allocated() {
    let one = &b"\x01"[..];
    let compressed = [b"\xc3", HUGE, HUGE, b"\x00a"].concat();
    let item = listpack(&[b"\xf0\xff\xff\xff\xff"]);
    let pending = [b"\0\0\0\0\x01\x01g\0\0", HUGE].concat();
    for (code, value) in [
        (0, HUGE.to_vec()),
        (0, [b"\xc3\x02", HUGE, b"\x00a"].concat()),
        (0, compressed.clone()),
        (1, HUGE.to_vec()),
        (2, [one, HUGE].concat()),
        (2, [one, &compressed].concat()),
        (11, b"\x08\x08\0\0\0\xff\xff\xff\xff".to_vec()),
        (15, pending),
        (20, item),
    ] {
        let result = values(&file_of([(code, &value[..])])[..], usize::MAX);
        assert!(matches!(result, Err(Error::Truncated | Error::Corrupt(_))), "{code}: {result:?}");
    }
}

#[test]
fn a_reference_before_the_start_or_past_the_stated_length_is_refused() {
    for value in [&b"\xc3\x04\x04\x00a\x20\x01"[..], b"\xc3\x04\x03\x00a\x20\x00"] {
        let result = values(&file_of([(0, value)])[..], 100);
        assert!(matches!(result, Err(Error::Corrupt(_))), "{result:?}");
    }
}

/// Repeats the longest reference forever.
struct References(usize);

impl Read for References {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        for byte in &mut *buffer {
            *byte = b"\xe0\xff\x00"[self.0 % 3];
            self.0 += 1;
        }
        Ok(buffer.len())
    }
}

#[test]
fn a_compression_bomb_arrives_in_pieces_and_can_be_left() {
    let count: u32 = 400_000;
    let sizes = [
        [0x80].as_slice(),
        &(2 + 3 * count).to_be_bytes(),
        &[0x80],
        &(1 + 264 * count).to_be_bytes(),
    ];
    let start = [b"REDIS0011\x00\x01k\xc3", &sizes.concat()[..], b"\x00a"].concat();
    let references = References(0).take(3 * u64::from(count));
    let end = &b"\xff\0\0\0\0\0\0\0\0"[..];
    let mut reader = Reader::new(start.as_slice().chain(references).chain(end)).unwrap();
    reader.next_item().unwrap();
    let mut pieces = 0;
    let outcome = reader.read_value(0, |element| {
        assert!(element == Element::Piece(vec![b'a'; 256 << 10].into()));
        pieces += 1;
        if pieces < 4 { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
    });
    assert_eq!(outcome.unwrap(), Outcome::Stopped);
    assert_eq!(reader.next_item().unwrap(), None);
}

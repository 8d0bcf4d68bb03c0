//! The registers of a HyperLogLog, with the format, hash function and estimator of Redis.
//!
//! A value starts with `HYLL`, its encoding (0 is dense, 1 is sparse), three unused bytes and a
//! cached count. The dense encoding has six bits for each register. Both that and the count are
//! little-endian. The sparse encoding lists runs, and stores each length and rank less one:
//!
//! | bits | run |
//! |---|---|
//! | `00llllll` | up to 64 zeros |
//! | `01llllll llllllll` | up to 16,384 zeros |
//! | `1rrrrrll` | up to 4 registers with a rank of up to 32 |

use std::f64::consts::LOG2_E;

use bytes::Bytes;

use crate::Error;

const INDEX_BITS: usize = 14;
const REGISTERS: usize = 1 << INDEX_BITS;
const RANK_BITS: usize = 64 - INDEX_BITS;
const HEADER_BYTES: usize = 16;
const DENSE_BYTES: usize = REGISTERS * 6 / 8;
/// The default of Redis's `hll-sparse-max-bytes`, without the header.
const MAX_SPARSE_BYTES: usize = 3000 - HEADER_BYTES;
/// A cached count with its sign bit set is stale.
const STALE_COUNT: [u8; 8] = i64::MIN.to_le_bytes();

const INVALID: Error = Error::fixed("WRONGTYPE Key is not a valid HyperLogLog string value.");
const CORRUPT: Error = Error::fixed("INVALIDOBJ Corrupted HLL object detected");

/// A value with a valid header.
pub(super) struct Encoded<'a> {
    pub(super) cached_count: Option<i64>,
    is_dense: bool,
    body: &'a [u8],
}

impl<'a> Encoded<'a> {
    pub(super) fn parse(value: &'a [u8]) -> Result<Self, Error> {
        let Some(([b'H', b'Y', b'L', b'L', encoding @ (0 | 1), _, _, _, count @ ..], body)) =
            value.split_first_chunk::<HEADER_BYTES>()
        else {
            return Err(INVALID);
        };
        let is_dense = *encoding == 0;
        if is_dense && body.len() != DENSE_BYTES {
            return Err(INVALID);
        }
        let count = i64::from_le_bytes(*count);
        Ok(Self { cached_count: (count >= 0).then_some(count), is_dense, body })
    }

    /// Whether the value is dense, and adding the elements would change none of its registers.
    pub(super) fn is_dense_and_covers(&self, elements: &[Bytes]) -> bool {
        let covers = |element: &Bytes| {
            let (index, rank) = register_of(element);
            unpack(&self.body.as_chunks().0[index / 4])[index % 4] >= rank
        };
        self.is_dense && elements.iter().all(covers)
    }

    /// The estimate, without decoding the registers first.
    pub(super) fn count(&self) -> Result<i64, Error> {
        if self.is_dense {
            return Ok(estimate(histogram(self.body.as_chunks().0.iter().map(unpack))));
        }
        let mut histogram = [0; 64];
        let add = |_, length, rank| histogram[usize::from(rank)] += length as u32;
        visit_runs(self.body, add).ok_or(CORRUPT)?;
        Ok(estimate(histogram))
    }
}

/// A decoded HyperLogLog.
pub(super) struct Sketch {
    /// The low bits of a hash choose a register. It holds the highest rank that it has seen: the
    /// position of the first set bit in the rest of the hash.
    registers: Vec<u8>,
    /// Whether a dense value has been merged in, which makes the result dense too.
    is_dense: bool,
}

impl Sketch {
    pub(super) fn new() -> Self {
        Self { registers: vec![0; REGISTERS], is_dense: false }
    }

    /// Returns whether a register has changed.
    pub(super) fn add(&mut self, element: &[u8]) -> bool {
        let (index, rank) = register_of(element);
        let register = &mut self.registers[index];
        let is_higher = rank > *register;
        *register = rank.max(*register);
        is_higher
    }

    pub(super) fn merge(&mut self, other: &Encoded<'_>) -> Result<(), Error> {
        if !other.is_dense {
            return self.merge_sparse(other.body).ok_or(CORRUPT);
        }
        self.is_dense = true;
        let groups = self.registers.as_chunks_mut::<4>().0.iter_mut();
        for (group, packed) in groups.zip(other.body.as_chunks().0) {
            for (register, rank) in group.iter_mut().zip(unpack(packed)) {
                *register = (*register).max(rank);
            }
        }
        Ok(())
    }

    pub(super) fn count(&self) -> i64 {
        estimate(histogram(self.registers.as_chunks().0.iter().copied()))
    }

    pub(super) fn encode(&self) -> Vec<u8> {
        let sparse = if self.is_dense { None } else { self.encode_sparse() };
        let encoding = u8::from(sparse.is_some());
        let body = sparse.unwrap_or_else(|| self.encode_dense());
        [&b"HYLL"[..], &[encoding, 0, 0, 0], &STALE_COUNT, &body].concat()
    }

    fn merge_sparse(&mut self, runs: &[u8]) -> Option<()> {
        visit_runs(runs, |start, length, rank| {
            if rank > 0 {
                for register in &mut self.registers[start..start + length] {
                    *register = (*register).max(rank);
                }
            }
        })
    }

    /// Fails if a rank is too high, or the result too long.
    fn encode_sparse(&self) -> Option<Vec<u8>> {
        let mut body = Vec::new();
        for run in self.registers.chunk_by(u8::eq) {
            match run[0] {
                0 if run.len() <= 64 => body.push(run.len() as u8 - 1),
                0 => body.extend((0x4000 | (run.len() as u16 - 1)).to_be_bytes()),
                rank @ 1..=32 => {
                    let code = 0x80 | ((rank - 1) << 2);
                    body.extend(run.chunks(4).map(|part| code | (part.len() as u8 - 1)));
                }
                _ => return None,
            }
        }
        (body.len() <= MAX_SPARSE_BYTES).then_some(body)
    }

    fn encode_dense(&self) -> Vec<u8> {
        let pack =
            |&[a, b, c, d]: &[u8; 4]| [a | (b << 6), (b >> 2) | (c << 4), (c >> 4) | (d << 2)];
        self.registers.as_chunks().0.iter().flat_map(pack).collect()
    }
}

/// The index of an element's register, and the element's rank.
fn register_of(element: &[u8]) -> (usize, u8) {
    let hash = murmur_hash_64a(element);
    let rank = ((hash >> INDEX_BITS) | (1 << RANK_BITS)).trailing_zeros() as u8 + 1;
    (hash as usize % REGISTERS, rank)
}

/// Four registers of the dense encoding.
fn unpack(&[low, middle, high]: &[u8; 3]) -> [u8; 4] {
    let bits = u32::from_le_bytes([low, middle, high, 0]);
    [bits, bits >> 6, bits >> 12, bits >> 18].map(|bits| bits as u8 & 0x3f)
}

/// Visits the first register, the length and the rank of each run of the sparse encoding. Fails
/// unless the runs cover exactly all registers.
fn visit_runs(mut runs: &[u8], mut visit: impl FnMut(usize, usize, u8)) -> Option<()> {
    let mut start = 0;
    while let Some(&code) = runs.split_off_first() {
        let (last, rank) = match code >> 6 {
            0 => (code.into(), 0),
            1 => (u16::from_be_bytes([code & 0x3f, *runs.split_off_first()?]), 0),
            _ => ((code & 3).into(), ((code >> 2) & 0x1f) + 1),
        };
        let length = usize::from(last) + 1;
        if start + length > REGISTERS {
            return None;
        }
        visit(start, length, rank);
        start += length;
    }
    (start == REGISTERS).then_some(())
}

/// The number of registers with each rank.
fn histogram(groups: impl Iterator<Item = [u8; 4]>) -> [u32; 64] {
    // Neighbours often have the same rank, and would wait for each other's update of one counter.
    let mut lanes = [[0; 64]; 4];
    for group in groups {
        for (lane, rank) in lanes.iter_mut().zip(group) {
            lane[usize::from(rank & 0x3f)] += 1;
        }
    }
    std::array::from_fn(|rank| lanes.iter().map(|lane| lane[rank]).sum())
}

/// Otmar Ertl's improved estimator, from "New cardinality estimation algorithms for HyperLogLog
/// sketches". The order of the operations decides how the result is rounded.
fn estimate(histogram: [u32; 64]) -> i64 {
    let histogram = histogram.map(f64::from);
    let size = REGISTERS as f64;
    let saturated = size * tau(1.0 - histogram[RANK_BITS + 1] / size);
    let sum = histogram[1..=RANK_BITS].iter().rfold(saturated, |sum, count| (sum + count) / 2.0);
    let empty = size * sigma(histogram[0] / size);
    (LOG2_E / 2.0 * size * size / (sum + empty)).round() as i64
}

/// The correction for empty registers: x + Σ x^(2^k) · 2^(k-1), for k from 1.
fn sigma(fraction: f64) -> f64 {
    if fraction == 1.0 {
        return f64::INFINITY;
    }
    let mut power = fraction;
    (0..64).fold(fraction, |sum, exponent| {
        power *= power;
        sum + power * (1_u64 << exponent) as f64
    })
}

/// The correction for saturated registers: (1 - x - Σ (1 - x^(2^-k))² · 2^-k) / 3, for k from 1.
fn tau(fraction: f64) -> f64 {
    let mut root = fraction;
    let sum = (1..64).fold(1.0 - fraction, |sum, exponent| {
        root = root.sqrt();
        sum - (1.0 - root) * (1.0 - root) / (1_u64 << exponent) as f64
    });
    sum / 3.0
}

/// Austin Appleby's MurmurHash64A, with the seed of Redis.
fn murmur_hash_64a(bytes: &[u8]) -> u64 {
    let multiply = |word: u64| word.wrapping_mul(0xc6a4_a793_5bd1_e995);
    let shift = |word: u64| word ^ (word >> 47);
    let mut hash = 0xadc8_3b19 ^ multiply(bytes.len() as u64);
    for chunk in bytes.chunks(8) {
        let word = match chunk.try_into() {
            Ok(whole) => multiply(shift(multiply(u64::from_le_bytes(whole)))),
            Err(_) => chunk.iter().rfold(0, |word, &byte| (word << 8) | u64::from(byte)),
        };
        hash = multiply(hash ^ word);
    }
    shift(multiply(shift(hash)))
}

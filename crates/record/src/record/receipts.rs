//! The receipts in a strong record: the ids and results of recent updates, so that a retry returns
//! the first result instead of running again.
//!
//! ```text
//! nothing, or: evicted (8, BE) | lost (8, BE) | receipts, oldest first
//! receipt: id (8, BE) | version (8, BE) | status | length (4, BE) | output
//! ```

use bytes::{Buf, BufMut, Bytes};
use kvorum_vclock::Timestamp;

use super::attempts::{ATTEMPTS_KEPT_MS, MAX_ATTEMPTS};
use crate::entry::Status;

/// Whatever the grace period, a purge removes only receipts that are this far below the floor.
pub const UNPURGED_RECEIPTS_MS: u64 = ATTEMPTS_KEPT_MS / 2;
/// A hot key keeps the receipts of this many proposals, which covers those whose responses
/// a failed leader may not have sent.
const PROPOSALS_KEPT: usize = 6;
const MAX_RECEIPTS: usize = 1024;
/// Larger outputs are kept only in records, the newest first, up to `LARGE_OUTPUTS_BYTES`.
const SMALL_OUTPUT_BYTES: usize = 128;
const LARGE_OUTPUTS_BYTES: usize = 16 << 10;
/// A bit of the status that releases up to 0.3.0 may have stored. It has no meaning any more.
const UNUSED_BIT: u8 = 0x80;
const PREFIX: usize = 8 + 8;
const RECEIPT_BYTES: usize = 8 + 8 + 1 + 4;

/// The result of one update with an id.
#[derive(Clone, Debug, PartialEq)]
pub struct Receipt {
    /// The id that the client has given the command.
    pub id: u64,
    /// The version that the update wrote, or would have written.
    pub version: Timestamp,
    /// The result of the command.
    pub status: Status,
    /// Empty if it was too large to keep.
    pub output: Bytes,
}

/// The receipts of a key's latest commands, by which a retry finds its first result.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Receipts {
    kept: Vec<Receipt>,
    /// The version of the newest receipt that was removed.
    pub evicted: Timestamp,
    /// The version of the newest one that the record's leader does not have in memory either.
    pub lost: Timestamp,
}

impl Receipt {
    /// The receipt with a copy of its output, or without it if that is large.
    pub fn for_memory(self) -> Self {
        let kept = if self.output.len() <= SMALL_OUTPUT_BYTES { &self.output[..] } else { &[] };
        Self { output: Bytes::copy_from_slice(kept), ..self }
    }
}

impl Receipts {
    /// The receipt of the command with this id, if it is still kept.
    pub fn get(&self, id: u64) -> Option<&Receipt> {
        self.kept.iter().find(|receipt| receipt.id == id)
    }

    /// Adds the receipt of the latest command.
    pub fn add(&mut self, receipt: Receipt) {
        self.kept.push(receipt);
    }

    /// Drops the receipts that are too old for any retry at the time `now`.
    pub fn expire(&mut self, now: Timestamp) {
        let is_old = |at: Timestamp| at.millis().saturating_add(ATTEMPTS_KEPT_MS) < now.millis();
        for receipt in self.kept.extract_if(.., |receipt| is_old(receipt.version)) {
            self.lost = self.lost.max(receipt.version);
        }
        self.evicted = self.evicted.max(self.lost);
    }

    /// The number of receipts.
    pub fn count(&self) -> usize {
        self.kept.len()
    }

    /// Removes and returns the oldest receipts beyond the limit, for a proposal with this
    /// many `updates` on a record that had `before` of them. The limit rises with the size of
    /// proposals, and falls slowly, because large and small ones alternate.
    pub fn evict(&mut self, before: usize, updates: usize) -> Vec<Receipt> {
        let limit = (PROPOSALS_KEPT * updates).max(before - before.div_ceil(16));
        let excess = self.count().saturating_sub(limit.clamp(MAX_ATTEMPTS, MAX_RECEIPTS));
        let evicted: Vec<_> = self.kept.drain(..excess).collect();
        self.evicted = evicted.iter().map(|it| it.version).fold(self.evicted, Timestamp::max);
        evicted
    }

    /// Empties the large outputs that there is no room for.
    pub fn drop_large_outputs(&mut self) {
        let mut room = LARGE_OUTPUTS_BYTES;
        for receipt in self.kept.iter_mut().rev().filter(|it| it.output.len() > SMALL_OUTPUT_BYTES)
        {
            match room.checked_sub(receipt.output.len()) {
                Some(left) => room = left,
                None => receipt.output = Bytes::new(),
            }
        }
    }

    /// The length of the encoding, at most.
    pub(super) fn bytes(&self) -> usize {
        PREFIX + self.kept.iter().map(|it| RECEIPT_BYTES + it.output.len()).sum::<usize>()
    }

    pub(super) fn encode(&self, out: &mut Vec<u8>) {
        if *self == Self::default() {
            return;
        }
        out.put_u64(self.evicted.to_bits());
        out.put_u64(self.lost.to_bits());
        for Receipt { id, version, status, output } in &self.kept {
            out.put_u64(*id);
            out.put_u64(version.to_bits());
            out.put_u8(status.number());
            out.put_u32(u32::try_from(output.len()).expect("an output fits in a message"));
            out.put_slice(output);
        }
    }

    pub(super) fn decode(bytes: &[u8]) -> Option<Self> {
        if bytes.is_empty() {
            return Some(Self::default());
        }
        // One copy for all outputs, which must not keep the record's value alive.
        let bytes = Bytes::copy_from_slice(bytes);
        let (mut prefix, mut rest) = bytes.split_at_checked(PREFIX)?;
        let [evicted, lost] = [prefix.get_u64(), prefix.get_u64()].map(Timestamp::from_bits);
        let mut kept = Vec::with_capacity(rest.len() / RECEIPT_BYTES + 1);
        while !rest.is_empty() {
            let (receipt, output) = take(&mut rest)?;
            kept.push(Receipt { output: bytes.slice_ref(output), ..receipt });
        }
        Some(Self { kept, evicted, lost })
    }

    pub(super) fn are_valid(bytes: &[u8]) -> bool {
        let Some(mut rest) = bytes.get(PREFIX..) else { return bytes.is_empty() };
        while !rest.is_empty() {
            if take(&mut rest).is_none() {
                return false;
            }
        }
        true
    }

    /// The version of the newest encoded receipt, or evicted one.
    pub(super) fn newest(bytes: &[u8]) -> Option<Timestamp> {
        let mut rest = bytes.get(PREFIX..)?;
        let evicted = Timestamp::from_bits(u64::from_be_bytes(*bytes.first_chunk()?));
        let kept = core::iter::from_fn(|| take(&mut rest)).map(|(receipt, _)| receipt.version);
        kept.chain([evicted]).max()
    }
}

/// Decodes the next receipt, and returns its output separately.
fn take<'a>(bytes: &mut &'a [u8]) -> Option<(Receipt, &'a [u8])> {
    let mut fixed = bytes.split_off(..RECEIPT_BYTES)?;
    let (id, version) = (fixed.get_u64(), Timestamp::from_bits(fixed.get_u64()));
    let status = Status::from_number(fixed.get_u8() & !UNUSED_BIT)?;
    let output = bytes.split_off(..fixed.get_u32() as usize)?;
    Some((Receipt { id, version, status, output: Bytes::new() }, output))
}

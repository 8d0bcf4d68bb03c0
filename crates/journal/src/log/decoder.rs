//! Decodes a commit in [slices](crate::log::slice), one protobuf field at a time.

use std::collections::VecDeque;

use bytes::Bytes;
use prost::Message;
use prost::encoding::{DecodeContext, decode_key, skip_field};

use super::Logged;
use crate::format::{Commit, Kind};
use crate::log::slice::{Bulky, Slice};
use crate::{Config, Corrupt};

/// Skipping a field takes about as long as copying this many bytes.
const SKIP_COST: usize = 64;

/// Makes up to three passes: it joins the commit's parts, counts its changes and notices, and
/// decodes them. With the counts, no list has to grow, which would copy it in one piece.
#[derive(Debug)]
pub(crate) struct Decoder {
    /// The parts that are not in `joined` yet.
    parts: VecDeque<Bytes>,
    joined: Vec<u8>,
    uncounted: Bytes,
    changes: usize,
    notices: usize,
    undecoded: Bytes,
    logged: Logged,
}

impl Decoder {
    /// Decodes the entries from `first` to `last`. The commit shares the buffer `encoded`.
    pub(crate) fn new(first: u64, last: u64, encoded: Bytes) -> Self {
        Self {
            parts: VecDeque::new(),
            joined: Vec::new(),
            uncounted: encoded.clone(),
            changes: 0,
            notices: 0,
            logged: Logged { first, last, bytes: encoded.len() as u64, ..Logged::default() },
            undecoded: encoded,
        }
    }

    /// Like [`Self::new`], with a copy of the entries' contents.
    pub(crate) fn of_parts(first: u64, last: u64, parts: Vec<Bytes>) -> Self {
        let mut decoder = Self::new(first, last, Bytes::new());
        decoder.parts = parts.into();
        decoder
    }

    /// Returns the commit once it is complete, or `None` if the slice is over before that.
    pub(crate) fn advance(
        &mut self,
        slice: &mut Slice,
        config: &Config,
    ) -> Result<Option<Logged>, Corrupt> {
        while !self.parts.is_empty() || !self.undecoded.is_empty() {
            if slice.is_over() {
                return Ok(None);
            }
            let result = if !self.parts.is_empty() {
                self.join_part(slice);
                Ok(())
            } else if !self.uncounted.is_empty() {
                slice.spend(SKIP_COST);
                self.count_field(config)
            } else {
                slice.spend_row(0);
                self.decode_field()
            };
            result.map_err(|error| Corrupt(error.to_string()))?;
        }
        Ok(Some(core::mem::take(&mut self.logged)))
    }

    fn join_part(&mut self, slice: &mut Slice) {
        if self.joined.is_empty() {
            self.joined.reserve_exact(self.parts.iter().map(Bytes::len).sum());
        }
        if let Some(part) = self.parts.pop_front() {
            slice.spend(part.len());
            self.joined.extend_from_slice(&part);
        }
        if self.parts.is_empty() {
            let encoded = core::mem::take(&mut self.joined).into();
            *self = Self::new(self.logged.first, self.logged.last, encoded);
        }
    }

    fn count_field(&mut self, config: &Config) -> Result<(), prost::DecodeError> {
        let (tag, wire_type) = decode_key(&mut self.uncounted)?;
        skip_field(wire_type, tag, &mut self.uncounted, DecodeContext::default())?;
        match tag {
            Commit::CHANGES_TAG => self.changes += 1,
            Commit::NOTICES_TAG => self.notices += 1,
            _ => {}
        }
        if self.uncounted.is_empty() {
            let commit = Commit {
                changes: Vec::with_capacity(self.changes),
                notices: Vec::with_capacity(self.notices),
                ..Commit::default()
            };
            self.logged.commit = Bulky::new(commit, self.changes + self.notices, config);
        }
        Ok(())
    }

    fn decode_field(&mut self) -> Result<(), prost::DecodeError> {
        let Logged { commit, deletions, most_rows, .. } = &mut self.logged;
        let (tag, wire_type) = decode_key(&mut self.undecoded)?;
        commit.merge_field(tag, wire_type, &mut self.undecoded, DecodeContext::default())?;
        if tag == Commit::CHANGES_TAG
            && let Some(change) = commit.changes.last()
        {
            let due_ms = change.row.as_deref().and_then(|row| row.due_ms);
            *most_rows +=
                1 + usize::from(change.old_due_ms.is_some()) + usize::from(due_ms.is_some());
            if change.version > 0 && Kind::Row.holds(&change.key) {
                deletions.push(&change.key[1..], change.version);
            }
        }
        Ok(())
    }
}

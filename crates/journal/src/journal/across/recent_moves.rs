//! Stores the journal's recent moves, from which a [`Follower`](crate::Follower) learns which keys
//! the journal has owned at each position of its feed.

use bytes::Bytes;

use super::records::Subject;
use crate::feed::moves::{Move, Moves, Owned};
use crate::format::{decode, encode};
use crate::journal::Journal;
use crate::{Corrupt, Mutant, Range};

/// The most moves that a journal remembers. A follower's cursor from before those expires.
const MAX_MOVES: usize = 256;
/// A move is reported for this multiple of the retention of entries. The other journal of the move
/// trims its log in steps, and so may still accept a cursor from before it.
const RETENTIONS: u32 = 2;

impl<C> Journal<C> {
    /// Stores a move in the open batch, which also has its marker.
    pub(super) fn note_move(&mut self, mut moved: Move) {
        moved.unix_ms = self.conditions.unix_ms;
        let record = encode(&moved);
        self.store_record(Subject::Move(moved.marker), &record);
        let moves = &mut self.across().recent_moves;
        // The range's bounds may share the buffer of a large message, unlike those of the record.
        moves.push_back(decode(record).expect("this journal has encoded it"));
        if moves.len() > MAX_MOVES
            && let Some(oldest) = moves.pop_front()
        {
            self.delete_record(Subject::Move(oldest.marker));
        }
    }

    /// Records are restored in the order of their subjects, and so of their markers.
    pub(super) fn restore_move(&mut self, record: Bytes) -> Result<(), Corrupt> {
        if !self.config.omits(Mutant::ForgetMoves) {
            self.across().recent_moves.push_back(decode(record)?);
        }
        Ok(())
    }

    /// The ranges and the recent moves that have some of these keys, including the open batch.
    pub(in crate::journal) fn moves_of(&self, keys: &Range) -> Moves {
        let mut moves = Moves { end: self.cursor(), ..Moves::default() };
        let Some(across) = &self.across else {
            moves.owned.push(Owned::default());
            return moves;
        };
        let ranges = &across.site.ranges;
        for ((range, journal), version) in ranges.ranges().zip(ranges.versions()) {
            if journal == across.site.number && range.overlaps(keys) {
                moves.owned.push(Owned { range, version });
            }
        }
        let memory_ms = (RETENTIONS * self.config.retention).as_millis() as u64;
        let oldest_ms = self.conditions.unix_ms.saturating_sub(memory_ms);
        let recent = across.recent_moves.iter().skip_while(|moved| moved.unix_ms < oldest_ms);
        moves.recent.extend(recent.filter(|moved| moved.range.overlaps(keys)).cloned());
        moves
    }
}

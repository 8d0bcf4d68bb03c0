//! Snapshot visibility for range reads. For each key, it yields the newest version at or below the
//! snapshot's sequence number, unless that is a tombstone. Both ends share one cursor, which seeks
//! when the direction changes.

use crate::cursor::Cursor;
use crate::error::{Error, Result};
use crate::iter::bounds::{Edge, EdgeKind, Edges};
use crate::iter::merge::Direction;
use crate::iter::skips::Skipped;
use crate::key::{self, Kind, LAST_SEQUENCE, Sequence};

/// Number of versions of one key to step over before seeking instead. A step is about ten times
/// cheaper than a seek, so the cost is always within about twice the optimum.
const STEPS: usize = 12;
/// Runs of invisible entries are counted in units of this many.
const SKIPPED_UNIT: u64 = 32;
/// The trailers that sort before and after all versions of a key.
const NEWEST: (Sequence, Kind) = (LAST_SEQUENCE, Kind::SEEK);
const OLDEST: (Sequence, Kind) = (0, Kind::Delete);

/// The position of the underlying cursor.
#[derive(Clone, Copy, PartialEq, Eq)]
enum CursorState {
    /// Unknown: the cursor must seek before use.
    Unpositioned,
    /// At or after the entry last yielded from the front.
    Front,
    /// Before the key last yielded from the back, or still among its newer versions.
    Back,
    /// An error occurred, so there are no more entries.
    Failed,
}

/// Lends the entries of a range at a snapshot, one at a time from either end.
///
/// An error is returned once, and no entries follow it.
pub(crate) struct SnapshotCursor<C, S> {
    cursor: C,
    skip: S,
    snapshot: Sequence,
    whole: Edges,
    /// The part of the range that neither end has yielded yet.
    remaining: Edges,
    state: CursorState,
    /// Buffer for the seek target.
    target: Vec<u8>,
    /// The value last yielded from the back. Its key is the upper bound of `remaining`.
    value: Vec<u8>,
    /// The sequence number of the entry last yielded, if that is a stub.
    stub: Option<Sequence>,
    skipped: Skipped,
}

impl<C: Cursor, S: Fn(&[u8], Sequence) -> bool> SnapshotCursor<C, S> {
    /// Iterates over `range` as of `snapshot`. A version that matches `skip` hides its key, like a
    /// tombstone. So `skip` must also match all older versions, and must not match any that a
    /// snapshot saw before the range was dropped.
    pub(crate) fn new(cursor: C, snapshot: Sequence, range: Edges, skip: S) -> Self {
        let (target, value) = (Vec::new(), Vec::new());
        Self {
            cursor,
            skip,
            snapshot,
            remaining: range.clone(),
            whole: range,
            state: CursorState::Unpositioned,
            target,
            value,
            stub: None,
            skipped: Skipped::default(),
        }
    }

    /// Moves on from one end, and returns whether there is another [entry](Self::entry) before the
    /// ends meet.
    pub(crate) fn step(&mut self, direction: Direction) -> Result<bool> {
        let moved = match direction {
            Direction::Forward => self.advance(),
            Direction::Backward => self.retreat(),
        };
        moved.inspect_err(|_| self.fail())
    }

    /// Returns the key and the value or stub that the last step has found.
    pub(crate) fn entry(&self) -> Option<(&[u8], &[u8])> {
        match self.state {
            CursorState::Back => Some((&self.remaining.upper.key, &self.value)),
            _ => self.cursor.entry().map(|(internal, value)| (key::split(internal).0, value)),
        }
    }

    /// Returns the sequence number of that entry, if it is a stub.
    pub(crate) fn stub(&self) -> Option<Sequence> {
        self.stub
    }

    /// Returns the long runs of invisible entries so far.
    pub(crate) fn skipped(&self) -> &Skipped {
        &self.skipped
    }

    #[cfg(test)]
    pub(crate) fn next(&mut self) -> Result<Option<(&[u8], &[u8])>> {
        Ok(if self.step(Direction::Forward)? { self.entry() } else { None })
    }

    #[cfg(test)]
    pub(crate) fn next_back(&mut self) -> Result<Option<(&[u8], &[u8])>> {
        Ok(if self.step(Direction::Backward)? { self.entry() } else { None })
    }

    /// Moves the front to the first key in the range at or after `user_key`, in either direction.
    /// Entries yielded from the back are not repeated.
    pub(crate) fn seek(&mut self, user_key: &[u8]) {
        if self.whole.is_above_lower(user_key) {
            self.remaining.lower.set(user_key, EdgeKind::Included);
        } else {
            self.remaining.lower.clone_from(&self.whole.lower);
        }
        self.invalidate_position();
    }

    /// Moves the back to the last key in the range at or before `user_key`, in either direction.
    /// Entries yielded from the front are not repeated.
    pub(crate) fn seek_back(&mut self, user_key: &[u8]) {
        if self.whole.is_below_upper(user_key) {
            self.remaining.upper.set(user_key, EdgeKind::Included);
        } else {
            self.remaining.upper.clone_from(&self.whole.upper);
        }
        self.invalidate_position();
    }

    fn invalidate_position(&mut self) {
        if self.state != CursorState::Failed {
            self.state = CursorState::Unpositioned;
        }
    }

    /// Ends the iteration after an error.
    pub(crate) fn fail(&mut self) {
        self.state = CursorState::Failed;
    }

    /// Moves to the next visible entry from the front.
    fn advance(&mut self) -> Result<bool> {
        match self.state {
            CursorState::Failed => return Ok(false),
            CursorState::Front => {}
            CursorState::Unpositioned | CursorState::Back => self.position_front()?,
        }
        let mut steps = 0;
        let mut passed = 0_u64;
        while let Some((internal, _)) = self.cursor.entry() {
            let (user_key, trailer) = key::split(internal);
            passed += 1;
            if passed.is_multiple_of(SKIPPED_UNIT) {
                self.skipped.add(SKIPPED_UNIT, user_key, user_key);
            }
            let (sequence, kind) = parse(trailer)?;
            // The seek target if stepping takes too long: past a finished key, or the newest
            // visible version.
            let seek_trailer = if !self.remaining.is_above_lower(user_key) {
                OLDEST
            } else if !self.remaining.is_below_upper(user_key) {
                return Ok(false);
            } else if sequence > self.snapshot {
                (self.snapshot, Kind::SEEK)
            } else {
                self.remaining.lower.set(user_key, EdgeKind::Excluded);
                steps = 0;
                if kind != Kind::Delete && !(self.skip)(user_key, sequence) {
                    self.stub = (kind == Kind::Stub).then_some(sequence);
                    return Ok(true);
                }
                OLDEST
            };
            if steps < STEPS {
                steps += 1;
                self.cursor.next()?;
            } else {
                steps = 0;
                encode(user_key, seek_trailer, &mut self.target);
                self.cursor.seek(&self.target)?;
            }
        }
        Ok(false)
    }

    /// Finds the next visible entry from the back.
    fn retreat(&mut self) -> Result<bool> {
        match self.state {
            CursorState::Failed => return Ok(false),
            CursorState::Back => {}
            CursorState::Unpositioned | CursorState::Front => self.position_back()?,
        }
        let mut steps = 0;
        let mut passed = 0_u64;
        while let Some((internal, _)) = self.cursor.entry() {
            let (user_key, _) = key::split(internal);
            passed += 1;
            if passed.is_multiple_of(SKIPPED_UNIT) {
                self.skipped.add(SKIPPED_UNIT, user_key, user_key);
            }
            if !self.remaining.is_below_upper(user_key) {
                // A newer version of a key that is already finished.
                if steps < STEPS {
                    steps += 1;
                    self.cursor.prev()?;
                } else {
                    self.position_back()?;
                }
                continue;
            }
            if !self.remaining.is_above_lower(user_key) {
                return Ok(false);
            }
            self.remaining.upper.set(user_key, EdgeKind::Excluded);
            steps = 0;
            if let Some((sequence, kind)) = self.newest_visible()?
                && kind != Kind::Delete
                && !(self.skip)(&self.remaining.upper.key, sequence)
            {
                self.stub = (kind == Kind::Stub).then_some(sequence);
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Walks from the oldest version of the upper bound's key to the newest visible one, and saves
    /// its value.
    fn newest_visible(&mut self) -> Result<Option<(Sequence, Kind)>> {
        let Edge { key, .. } = &self.remaining.upper;
        let mut newest = None;
        for _ in 0..STEPS {
            let Some((internal, value)) = self.cursor.entry() else { return Ok(newest) };
            let (user_key, trailer) = key::split(internal);
            let (sequence, kind) = parse(trailer)?;
            if user_key != key || sequence > self.snapshot {
                return Ok(newest);
            }
            newest = Some((sequence, kind));
            self.value.clear();
            self.value.extend_from_slice(value);
            self.cursor.prev()?;
        }
        encode(key, (self.snapshot, Kind::SEEK), &mut self.target);
        self.cursor.seek(&self.target)?;
        if let Some((internal, value)) = self.cursor.entry()
            && let (user_key, trailer) = key::split(internal)
            && user_key == key
        {
            newest = Some(parse(trailer)?);
            self.value.clear();
            self.value.extend_from_slice(value);
        }
        self.position_back()?;
        Ok(newest)
    }

    fn position_front(&mut self) -> Result<()> {
        self.state = CursorState::Front;
        let Edge { key, kind } = &self.remaining.lower;
        let trailer = match kind {
            EdgeKind::Open => return self.cursor.first(),
            EdgeKind::Included => (self.snapshot, Kind::SEEK),
            EdgeKind::Excluded => OLDEST,
        };
        encode(key, trailer, &mut self.target);
        self.cursor.seek(&self.target)
    }

    fn position_back(&mut self) -> Result<()> {
        self.state = CursorState::Back;
        let Edge { key, kind } = &self.remaining.upper;
        let trailer = match kind {
            EdgeKind::Open => return self.cursor.last(),
            EdgeKind::Included => OLDEST,
            EdgeKind::Excluded => NEWEST,
        };
        encode(key, trailer, &mut self.target);
        self.cursor.seek_before(&self.target)
    }
}

fn encode(user_key: &[u8], (sequence, kind): (Sequence, Kind), target: &mut Vec<u8>) {
    target.clear();
    key::encode(user_key, sequence, kind, target);
}

/// Splits a trailer. The block's checksum was valid, so an unknown kind must come from another
/// version of the format.
fn parse(trailer: u64) -> Result<(Sequence, Kind)> {
    let kind = Kind::from_byte(trailer as u8)
        .ok_or(Error::Invalid("an entry has a kind that this version does not support"))?;
    Ok((trailer >> 8, kind))
}

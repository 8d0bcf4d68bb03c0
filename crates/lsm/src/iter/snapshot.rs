//! Snapshot visibility for range reads. For each key, it yields the newest version at or below the
//! snapshot's sequence number, unless that is a tombstone. Both ends share one cursor, which seeks
//! when the direction changes.

use crate::cursor::Cursor;
use crate::error::{Error, Result};
use crate::iter::bounds::{Edge, EdgeKind, Edges};
use crate::key::{self, Kind, LAST_SEQUENCE, Sequence};

/// Number of versions of one key to step over before seeking instead. A step is about ten times
/// cheaper than a seek, so the cost is always within about twice the optimum.
const STEPS: usize = 12;
/// The trailers that sort before and after all versions of a key.
const NEWEST: (Sequence, Kind) = (LAST_SEQUENCE, Kind::Put);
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
        }
    }

    /// Returns the next entry from the front, until the ends meet.
    pub(crate) fn next(&mut self) -> Result<Option<(&[u8], &[u8])>> {
        match self.advance() {
            Ok(true) => {
                Ok(self.cursor.entry().map(|(internal, value)| (key::split(internal).0, value)))
            }
            Ok(false) => Ok(None),
            Err(error) => self.fail(error),
        }
    }

    /// Returns the next entry from the back, until the ends meet.
    pub(crate) fn next_back(&mut self) -> Result<Option<(&[u8], &[u8])>> {
        match self.retreat() {
            Ok(true) => Ok(Some((&self.remaining.upper.key, &self.value))),
            Ok(false) => Ok(None),
            Err(error) => self.fail(error),
        }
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

    fn fail<T>(&mut self, error: Error) -> Result<T> {
        self.state = CursorState::Failed;
        Err(error)
    }

    /// Moves to the next visible entry from the front.
    fn advance(&mut self) -> Result<bool> {
        match self.state {
            CursorState::Failed => return Ok(false),
            CursorState::Front => {}
            CursorState::Unpositioned | CursorState::Back => self.position_front()?,
        }
        let mut steps = 0;
        while let Some((internal, _)) = self.cursor.entry() {
            let (user_key, trailer) = key::split(internal);
            let (sequence, kind) = parse(trailer)?;
            // The seek target if stepping takes too long: past a finished key, or the newest
            // visible version.
            let seek_trailer = if !self.remaining.is_above_lower(user_key) {
                OLDEST
            } else if !self.remaining.is_below_upper(user_key) {
                return Ok(false);
            } else if sequence > self.snapshot {
                (self.snapshot, Kind::Put)
            } else {
                self.remaining.lower.set(user_key, EdgeKind::Excluded);
                steps = 0;
                if kind == Kind::Put && !(self.skip)(user_key, sequence) {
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
        while let Some((internal, _)) = self.cursor.entry() {
            let (user_key, _) = key::split(internal);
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
            if let Some((sequence, Kind::Put)) = self.newest_visible()?
                && !(self.skip)(&self.remaining.upper.key, sequence)
            {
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
        encode(key, (self.snapshot, Kind::Put), &mut self.target);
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
            EdgeKind::Included => (self.snapshot, Kind::Put),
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

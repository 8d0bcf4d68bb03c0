//! The hybrid logical clock, which issues one actor's strictly increasing timestamps. The caller
//! supplies the wall time and persists the high-water mark.

use core::fmt;

use crate::{Error, Timestamp};

/// A hybrid logical clock (HLC). It follows the wall clock, and uses a logical counter when the
/// wall clock stalls, goes backwards or lags behind an observed timestamp.
///
/// From Kulkarni, Demirbas, Madappa, Avva and Leone, "Logical Physical Clocks" (OPODIS 2014), in
/// their compact 64-bit form, where counter overflow carries into the physical part. This
/// implementation adds two safeguards.
///
/// A *drift bound* rejects remote timestamps that are too far ahead of the wall clock, so that one
/// broken clock cannot drag all others along.
///
/// A durable *high-water mark*, the `ceiling`, bounds all issued timestamps. A caller that persists
/// each ceiling before raising it can restart with the last ceiling as the floor, and never issues
/// a timestamp twice.
///
/// A deserialised clock, like a clone, continues from the moment of the copy and may repeat what
/// the original issued later. After a crash, start a new clock from the ceiling instead.
///
/// The local wall clock is *not* validated. A forward jump shows up as [`Error::CeilingReached`]
/// with a distant `needed`, and the caller decides whether to raise the ceiling.
///
/// ```
/// use kvorum_vclock::{Error, Hlc, Timestamp};
///
/// let mut clock = Hlc::new(Timestamp::MIN, Timestamp::from_parts(2_000, 0), 500);
/// let first = clock.mint(1_000)?;
/// let second = clock.mint(900)?; // the wall clock went back
/// assert!(second > first);
///
/// let needed = Timestamp::from_parts(3_000, 0);
/// assert_eq!(clock.mint(3_000), Err(Error::CeilingReached { needed }));
/// clock.raise_ceiling(Timestamp::from_parts(4_000, 0)); // once that is durable
/// assert_eq!(clock.mint(3_000)?.millis(), 3_000);
/// # Ok::<(), Error>(())
/// ```
#[derive(Debug, Clone, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Hlc {
    last: Timestamp,
    ceiling: Timestamp,
    max_drift_ms: u64,
}

impl Hlc {
    /// Creates a clock that issues timestamps strictly above `floor` and at most `ceiling`, and
    /// accepts remote timestamps up to `max_drift_ms` milliseconds ahead of the wall clock.
    ///
    /// If `ceiling` is at or below `floor`, no timestamp is issued until it is raised.
    #[must_use]
    pub const fn new(floor: Timestamp, ceiling: Timestamp, max_drift_ms: u64) -> Self {
        Self { last: floor, ceiling, max_drift_ms }
    }

    /// Issues a timestamp that is strictly above all issued or observed ones, and not below the
    /// wall time.
    ///
    /// # Errors
    ///
    /// [`Error::CeilingReached`] if the ceiling must be raised first; [`Error::Overflow`] if no
    /// larger timestamp exists or `wall_ms` is above [`Timestamp::MAX_MILLIS`]. The clock is
    /// unchanged on error.
    pub fn mint(&mut self, wall_ms: u64) -> Result<Timestamp, Error> {
        self.mint_above(Timestamp::MIN, wall_ms)
    }

    /// Like [`Hlc::mint`], but also strictly above `above`. Use it for a write that must be ordered
    /// after a stored one.
    ///
    /// # Errors
    ///
    /// Those of [`Hlc::mint`], and [`Error::ClockDrift`] if the timestamp would exceed the drift
    /// bound: other nodes would reject the write, and this clock would stay ahead. The clock is
    /// unchanged on error.
    pub fn mint_above(&mut self, above: Timestamp, wall_ms: u64) -> Result<Timestamp, Error> {
        // A timestamp that the clock has already passed causes no further drift.
        if above > self.last {
            self.check_drift(above, wall_ms)?;
        }
        let newest = self.last.max(above);
        if newest == Timestamp::MAX || wall_ms > Timestamp::MAX_MILLIS {
            return Err(Error::Overflow);
        }
        let minted = newest.next().max(Timestamp::from_parts(wall_ms, 0));
        if minted > self.ceiling {
            return Err(Error::CeilingReached { needed: minted });
        }
        assert!(minted > self.last, "minted timestamps increase strictly");
        self.last = minted;
        Ok(minted)
    }

    /// Observes a remote timestamp, so that later local ones are above it. It may exceed the
    /// ceiling, which must then be raised before the next timestamp is issued.
    ///
    /// # Errors
    ///
    /// [`Error::ClockDrift`] if `remote` is more than the drift bound ahead of the wall clock. The
    /// clock is unchanged on error.
    pub fn observe(&mut self, remote: Timestamp, wall_ms: u64) -> Result<(), Error> {
        self.check_drift(remote, wall_ms)?;
        self.last = self.last.max(remote);
        Ok(())
    }

    /// Raises the high-water mark to `ceiling`, which the caller must have persisted. Never lowers
    /// it.
    pub fn raise_ceiling(&mut self, ceiling: Timestamp) {
        self.ceiling = self.ceiling.max(ceiling);
    }

    /// The largest timestamp issued or observed, initially the floor. All later timestamps are
    /// above it.
    #[must_use]
    pub const fn last(&self) -> Timestamp {
        self.last
    }

    /// The high-water mark: the largest timestamp that may be issued.
    #[must_use]
    pub const fn ceiling(&self) -> Timestamp {
        self.ceiling
    }

    /// Checks that `remote` is within the drift bound of the wall clock.
    fn check_drift(&self, remote: Timestamp, wall_ms: u64) -> Result<(), Error> {
        let ahead_ms = remote.millis().saturating_sub(wall_ms);
        if ahead_ms > self.max_drift_ms {
            return Err(Error::ClockDrift { ahead_ms, max_ms: self.max_drift_ms });
        }
        Ok(())
    }
}

impl fmt::Display for Hlc {
    /// The [`last`](Self::last) timestamp.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.last.fmt(f)
    }
}

#[cfg(test)]
mod tests;

//! Finds the transactions that only one of two sites has, because the other was rolled back.
//!
//! A coordinator numbers its resolutions for each participant, and each names the number before it.
//! So the resolutions that a participant has applied form a few intervals, usually one.

use prost::Message;

/// The place of a resolution among those from one coordinator to one participant: it covers the
/// numbers above `previous`, up to its own. It is a protobuf message.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Message)]
pub struct Serial {
    #[prost(fixed64, tag = "1")]
    previous: u64,
    #[prost(fixed64, tag = "2")]
    number: u64,
}

/// What a site knows of its resolutions to and from one other site. It is a protobuf message, and
/// must be logged in one write with each decision or resolution that changes it.
///
/// Its size depends only on the number of resolutions in flight. A method that finds a transaction
/// [`Torn`] also counts that as settled, so that it is found once, and later ones are found too.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Tally {
    /// The number of the last resolution that this site has decided for the other.
    #[prost(fixed64, tag = "1")]
    decided: u64,
    /// The other site's resolutions that this one has applied, joined and in order.
    #[prost(message, repeated, tag = "2")]
    applied: Vec<Serial>,
}

/// What another site must have, according to a [`Tally`]. It stays true however late it arrives.
/// It is a protobuf message.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Statement {
    /// The receiver has decided a resolution with this number.
    #[prost(fixed64, tag = "1")]
    decided: u64,
    /// The receiver has confirmed these resolutions.
    #[prost(message, repeated, tag = "2")]
    applied: Vec<Serial>,
}

/// One of two sites has lost its part of a transaction, and the other has kept its own.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("a site has lost its part of a transaction")]
#[non_exhaustive]
pub struct Torn;

impl Tally {
    /// Numbers the next resolution for the other site, with at least `lowest`. Pass a clock's time,
    /// so that a site which was rolled back does not repeat a number.
    pub fn issue(&mut self, lowest: u64) -> Serial {
        let previous = self.decided;
        self.decided = lowest.max(previous + 1);
        Serial { previous, number: self.decided }
    }

    /// Counts a resolution whose writes this site applies.
    ///
    /// # Errors
    /// The coordinator has given its place to an earlier resolution, and has lost that decision.
    pub fn on_applied(&mut self, serial: Serial) -> Result<(), Torn> {
        let overlaps =
            |known: &Serial| known.previous < serial.number && serial.previous < known.number;
        let is_taken = self.applied.iter().any(overlaps);
        self.insert(serial);
        if is_taken { Err(Torn) } else { Ok(()) }
    }

    /// Checks a resolution that this site confirms without applying it, because its intent is gone.
    ///
    /// # Errors
    /// It was never applied, so this site has lost the intent.
    pub fn expect_applied(&mut self, serial: Serial) -> Result<(), Torn> {
        let covers =
            |known: &Serial| known.previous <= serial.previous && serial.number <= known.number;
        if self.applied.iter().any(covers) {
            return Ok(());
        }
        self.insert(serial);
        Err(Torn)
    }

    /// What the other site must have, if it has yet to confirm the `unconfirmed` resolutions.
    #[must_use]
    pub fn statement(&self, unconfirmed: impl IntoIterator<Item = Serial>) -> Statement {
        let mut unconfirmed = Vec::from_iter(unconfirmed);
        unconfirmed.sort_unstable();
        unconfirmed.push(Serial { previous: self.decided, number: self.decided });
        let mut applied = Vec::new();
        let mut previous = 0;
        for gap in unconfirmed {
            if previous < gap.previous {
                applied.push(Serial { previous, number: gap.previous });
            }
            previous = gap.number;
        }
        Statement { decided: self.applied.last().map_or(0, |last| last.number), applied }
    }

    /// Checks this tally against the other site's statement. A replicated site may act on an error
    /// only once it has confirmed that it still leads.
    ///
    /// # Errors
    /// This site has lost a decision that the other has applied, or writes that it has confirmed.
    pub fn compare(&mut self, statement: &Statement) -> Result<(), Torn> {
        let mut verdict = Ok(());
        if self.decided < statement.decided {
            self.decided = statement.decided;
            verdict = Err(Torn);
        }
        for serial in &statement.applied {
            verdict = self.expect_applied(*serial).and(verdict);
        }
        verdict
    }

    fn insert(&mut self, mut serial: Serial) {
        self.applied.retain(|known| {
            let is_apart = known.number < serial.previous || serial.number < known.previous;
            if !is_apart {
                serial.previous = serial.previous.min(known.previous);
                serial.number = serial.number.max(known.number);
            }
            is_apart
        });
        let index = self.applied.partition_point(|known| *known < serial);
        self.applied.insert(index, serial);
    }
}

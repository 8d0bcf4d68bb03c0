//! [`Quorums`]: validated N, R and W, and the default configurations that follow from them.
//!
//! Quorums per data centre and joint quorums are built with [`Requirement`] instead.

use core::time::Duration;

use crate::{Effect, Error, Hedge, QuorumSet, ReadConfig, Repair};
use crate::{ReplicaSet, Requirement, WriteConfig};

#[cfg(test)]
mod tests;

/// N replicas at positions `0..n`, of which a read needs R and a write needs W.
///
/// The configurations describe strict operations with no replica known to be down. Their fields are
/// public, so any default can be overridden. All delays scale with the timeout:
///
/// | Delay | Share of the timeout | Default |
/// |---|---|---|
/// | `deadline` | 1 | 1 s |
/// | [`WriteConfig::settle_after`] | 1/10 | 100 ms |
/// | [`WriteConfig::cover_after`], [`Hedge::late`] | 1/20 | 50 ms |
/// | [`Hedge::early`] | 1/100 | 10 ms |
///
/// The defaults suit one data centre, and leave time to try several replicas before the deadline.
///
/// ```
/// use core::time::Duration;
/// use kvorum_quorum::{Quorums, ReplicaSet, Write, WriteConfig};
///
/// let quorums = Quorums::new(3, 2, 2)?.with_timeout(Duration::from_secs(5));
/// assert!(quorums.is_overlapping());
///
/// // A sloppy write: replica 0 is down, and one fallback node is available.
/// let (now, down) = (Duration::ZERO, ReplicaSet::single(0));
/// let config = WriteConfig { down, stand_ins: 1, ..quorums.write_config(now) };
/// let write = Write::start(now, config, &mut Vec::new());
/// assert_eq!(write.hinted(), down);
/// # Ok::<(), kvorum_quorum::Error>(())
/// ```
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Quorums {
    replicas: ReplicaSet,
    read: Requirement,
    write: Requirement,
    timeout: Duration,
}

impl Quorums {
    /// Validates N, R and W. Quorums that do not overlap are valid: see
    /// [`is_overlapping`](Quorums::is_overlapping).
    ///
    /// # Errors
    ///
    /// [`Error::InvalidQuorums`] unless `n` is from 1 to 64, and `r` and `w` are from 1 to `n`.
    pub fn new(n: usize, r: usize, w: usize) -> Result<Quorums, Error> {
        let invalid = Error::InvalidQuorums { n, r, w };
        if n > 64 {
            return Err(invalid);
        }
        let replicas = ReplicaSet::first(n);
        let requirement = |need: usize| {
            let need = u8::try_from(need).map_err(|_| invalid)?;
            Requirement::from_sets(&[QuorumSet { members: replicas, need }]).map_err(|_| invalid)
        };
        let (read, write) = (requirement(r)?, requirement(w)?);
        Ok(Quorums { replicas, read, write, timeout: Duration::from_secs(1) })
    }

    /// Sets the timeout of an operation, and with it all other delays. With a timeout of zero,
    /// every operation times out without being sent.
    #[must_use]
    pub fn with_timeout(self, timeout: Duration) -> Quorums {
        Quorums { timeout, ..self }
    }

    /// N, the replication factor.
    pub fn n(&self) -> usize {
        self.replicas.len()
    }

    /// R, the number of responses that a read needs.
    pub fn r(&self) -> usize {
        self.read.minimum()
    }

    /// W, the number of acknowledgements that a write needs.
    pub fn w(&self) -> usize {
        self.write.minimum()
    }

    /// Whether R + W > N, so that every strict read reaches a replica that has the last
    /// acknowledged strict write. Otherwise reads may be stale.
    pub fn is_overlapping(&self) -> bool {
        self.r() + self.w() > self.n()
    }

    /// The configuration of a [`Write`](crate::Write) that starts at `now`.
    pub fn write_config(&self, now: Duration) -> WriteConfig {
        WriteConfig {
            requirement: self.write.clone(),
            replicas: self.replicas,
            down: ReplicaSet::EMPTY,
            stand_ins: 0,
            deadline: now.saturating_add(self.timeout),
            cover_after: self.timeout / 20,
            settle_after: self.timeout / 10,
        }
    }

    /// The configuration of a hedged [`Read`](crate::Read) that starts at `now`.
    pub fn read_config(&self, now: Duration) -> ReadConfig {
        ReadConfig {
            requirement: self.read.clone(),
            replicas: self.replicas,
            down: ReplicaSet::EMPTY,
            stand_ins: 0,
            deadline: now.saturating_add(self.timeout),
            hedge: Some(Hedge { early: self.timeout / 100, late: self.timeout / 20 }),
        }
    }

    /// Starts the [`Repair`] after a read, which succeeds once W replicas have the result.
    /// `holders` returned the result, and `stale` an older record or none.
    ///
    /// The repair gets a full timeout of its own. Use [`Repair::start`] to share the read's
    /// deadline, or to skip replicas that are down.
    pub fn start_repair(
        &self,
        now: Duration,
        holders: ReplicaSet,
        stale: ReplicaSet,
        out: &mut impl Extend<Effect>,
    ) -> Repair {
        let WriteConfig { requirement, replicas, down, deadline, .. } = self.write_config(now);
        Repair::start(now, requirement, replicas, holders, stale, down, deadline, out)
    }
}

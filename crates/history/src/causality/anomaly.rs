//! Causal anomalies and their formatting.

use core::fmt;

use crate::contradiction::Impossible;
use crate::{OpId, Operation};

/// A read that violates causal consistency.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Anomaly<K> {
    /// The read.
    pub read: Operation<K>,
    /// The violation.
    pub kind: Kind<K>,
}

/// The ways in which a read can violate causal consistency.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Kind<K> {
    /// The read returned a value that no order of the writes explains.
    Impossible {
        /// The operation with the returned id, if there is one.
        value: Option<Operation<K>>,
        /// Why the value is impossible.
        why: Impossible,
    },
    /// The read returned this put twice.
    Duplicate(Operation<K>),
    /// The read returned a value together with a write that supersedes it, so the two are not true
    /// siblings. The superseding write was not yet acknowledged when the read was invoked.
    Overwritten {
        /// The superseded value.
        value: Operation<K>,
        /// The superseding write, which the read also returned.
        by: Operation<K>,
    },
    /// The read returned a value that was superseded or deleted before the read was invoked.
    Resurrected {
        /// The superseded value.
        value: Operation<K>,
        /// The acknowledged write that has `value` in its causal past.
        by: Operation<K>,
    },
    /// The read returned neither this acknowledged write nor one that supersedes it.
    Lost(Operation<K>),
    /// The read missed a write by its own process, violating *read your writes*.
    ReadYourWrites(Operation<K>),
    /// The read missed a write that its process had seen, violating *monotonic reads*.
    MonotonicReads {
        /// The missing write.
        write: Operation<K>,
        /// The earlier read by the same process that saw the write.
        seen: Operation<K>,
    },
}

impl<K> Anomaly<K> {
    /// Whether the read returned a superseded value, which context pruning can cause.
    #[must_use]
    pub fn is_replaced_value(&self) -> bool {
        self.replaced_value().is_some()
    }

    /// The superseded value that the read returned, if that is the anomaly.
    #[must_use]
    pub fn replaced_value(&self) -> Option<&Operation<K>> {
        match &self.kind {
            Kind::Overwritten { value, .. } | Kind::Resurrected { value, .. } => Some(value),
            _ => None,
        }
    }

    /// The operations that demonstrate the anomaly, starting with the read.
    #[must_use]
    pub fn witnesses(&self) -> Vec<OpId> {
        let others = match &self.kind {
            Kind::Impossible { value, .. } => [value.as_ref(), None],
            Kind::Duplicate(write) | Kind::Lost(write) | Kind::ReadYourWrites(write) => {
                [Some(write), None]
            }
            Kind::Overwritten { value, by } | Kind::Resurrected { value, by } => {
                [Some(value), Some(by)]
            }
            Kind::MonotonicReads { write, seen } => [Some(write), Some(seen)],
        };
        [Some(&self.read)]
            .into_iter()
            .chain(others)
            .flatten()
            .map(|operation| operation.id)
            .collect()
    }
}

impl<K: fmt::Display> fmt::Display for Anomaly<K> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "the read      {}", self.read)?;
        match &self.kind {
            Kind::Impossible { value: Some(value), why } => {
                write!(f, "  returned    {value}\n  {why}")
            }
            Kind::Impossible { value: None, why } => write!(f, "  returned    a value\n  {why}"),
            Kind::Duplicate(value) => write!(f, "  duplicated  {value}"),
            Kind::Overwritten { value, by } => {
                write!(f, "  returned    {value}\n  alongside   {by}\n  which supersedes it")
            }
            Kind::Resurrected { value, by } => {
                write!(f, "  returned    {value}\n  despite     {by}\n  which supersedes it")
            }
            Kind::Lost(write) => write!(f, "  and lost    {write}"),
            Kind::ReadYourWrites(write) => {
                write!(f, "  and lost    {write}\n  of the same process")
            }
            Kind::MonotonicReads { write, seen } => {
                write!(f, "  and lost    {write}\n  seen by     {seen}")
            }
        }
    }
}

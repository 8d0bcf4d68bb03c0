//! The transactions that a site has begun: those that are open, and the decisions that other sites
//! have yet to confirm.

use core::time::Duration;
use std::collections::BTreeMap;

use bytes::Bytes;
use prost::Message;

use crate::{CorruptRecord, Serial, TransactionId, Vote};

/// Decides the outcomes of one site's transactions, for one epoch.
#[derive(Debug, Default)]
pub struct Coordinator {
    /// The id of the last transaction.
    last: TransactionId,
    /// The votes of the open transactions, by site. They are only in memory, so a transaction can
    /// commit only in the epoch in which it began.
    open: BTreeMap<TransactionId, BTreeMap<u32, Vote>>,
    decided: BTreeMap<TransactionId, Vec<Unconfirmed>>,
}

#[derive(Debug)]
struct Unconfirmed {
    resolution: Resolution,
    delivery: Delivery,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Delivery {
    Unlogged,
    Due(Duration),
    InFlight,
}

/// The end of a transaction, for one participant. It is a protobuf message.
#[derive(Clone, PartialEq, Eq, Message)]
#[non_exhaustive]
pub struct Resolution {
    /// The transaction.
    #[prost(message, required, tag = "1")]
    pub transaction: TransactionId,
    /// The participant.
    #[prost(uint32, tag = "2")]
    pub site: u32,
    /// The intent to which it applies.
    #[prost(message, required, tag = "3")]
    pub vote: Vote,
    /// What the participant has to write; empty if it only releases its locks.
    #[prost(bytes = "bytes", tag = "4")]
    pub writes: Bytes,
    /// Its place in the [`Tally`](crate::Tally) of the two sites, if they keep one.
    #[prost(message, optional, tag = "5")]
    pub serial: Option<Serial>,
}

/// The result of [`Coordinator::commit`].
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Decision {
    /// To be logged with the coordinator's own writes. `None` if no other site has any.
    pub record: Option<Bytes>,
    /// For the sites without writes. They can be sent at once, and may be lost.
    pub releases: Vec<Resolution>,
}

#[derive(Message)]
struct DecisionRecord {
    #[prost(message, repeated, tag = "1")]
    resolutions: Vec<Resolution>,
}

impl Resolution {
    /// Ends an intent without writes.
    #[must_use]
    pub fn release(transaction: TransactionId, site: u32, vote: Vote) -> Self {
        Self { transaction, site, vote, writes: Bytes::new(), serial: None }
    }
}

impl Coordinator {
    /// A site without transactions. The epoch must be above all its earlier ones.
    #[must_use]
    pub fn new(site: u32, epoch: u64) -> Self {
        Self { last: TransactionId { coordinator: site, epoch, number: 0 }, ..Self::default() }
    }

    /// Takes the durable [record](Decision::record) of a decision from an earlier epoch. Its
    /// resolutions are [due](Self::take_due) at once.
    ///
    /// # Errors
    /// It cannot be decoded.
    pub fn restore(&mut self, record: Bytes) -> Result<(), CorruptRecord> {
        let record = DecisionRecord::decode(record).map_err(CorruptRecord)?;
        self.remember(record, Delivery::Due(Duration::ZERO));
        Ok(())
    }

    /// Like [`restore`](Self::restore), but holds the resolutions back until
    /// [`on_logged`](Self::on_logged). A replicated site needs this for a record that it has found
    /// in its log, but does not yet know to be committed.
    ///
    /// # Errors
    /// It cannot be decoded.
    pub fn restore_unlogged(&mut self, record: Bytes) -> Result<(), CorruptRecord> {
        let record = DecisionRecord::decode(record).map_err(CorruptRecord)?;
        self.remember(record, Delivery::Unlogged);
        Ok(())
    }

    /// Opens a transaction.
    pub fn begin(&mut self) -> TransactionId {
        self.last.number += 1;
        self.open.insert(self.last, BTreeMap::new());
        self.last
    }

    /// Takes a vote. Returns false if the transaction is not open, or has to abort because the
    /// site has lost its earlier locks. Once it [is over](Self::is_over), and only then, such a
    /// vote can be [released](Resolution::release).
    #[must_use]
    pub fn on_vote(&mut self, transaction: TransactionId, site: u32, vote: Vote) -> bool {
        let Some(votes) = self.open.get_mut(&transaction) else { return false };
        *votes.entry(site).or_insert(vote) == vote
    }

    /// Ends an open transaction without writes to other sites. The releases may be lost.
    pub fn abort(&mut self, transaction: TransactionId) -> Vec<Resolution> {
        let votes = self.open.remove(&transaction).unwrap_or_default();
        votes.into_iter().map(|(site, vote)| Resolution::release(transaction, site, vote)).collect()
    }

    /// Decides to commit, with these writes by site.
    ///
    /// # Panics
    /// The transaction is not open, or has writes for a site without a vote.
    pub fn commit(&mut self, transaction: TransactionId, writes: BTreeMap<u32, Bytes>) -> Decision {
        self.commit_with_serials(transaction, writes, &BTreeMap::new())
    }

    /// Like [`commit`](Self::commit), with the [serial](crate::Tally::issue) for each site that has
    /// writes.
    ///
    /// # Panics
    /// As `commit`.
    pub fn commit_with_serials(
        &mut self,
        transaction: TransactionId,
        mut writes: BTreeMap<u32, Bytes>,
        serials: &BTreeMap<u32, Serial>,
    ) -> Decision {
        assert!(self.open.contains_key(&transaction), "only an open transaction commits");
        let mut logged = DecisionRecord::default();
        let mut releases = Vec::new();
        for mut resolution in self.abort(transaction) {
            resolution.writes = writes.remove(&resolution.site).unwrap_or_default();
            if resolution.writes.is_empty() {
                releases.push(resolution);
            } else {
                resolution.serial = serials.get(&resolution.site).copied();
                logged.resolutions.push(resolution);
            }
        }
        assert!(writes.is_empty(), "a transaction writes only where it has locks");
        if logged.resolutions.is_empty() {
            return Decision { record: None, releases };
        }
        let record = Some(logged.encode_to_vec().into());
        self.remember(logged, Delivery::Unlogged);
        Decision { record, releases }
    }

    /// Notes that a decision is durable. Until then a restart would lose it, so no site may hear
    /// of it.
    pub fn on_logged(&mut self, transaction: TransactionId) {
        for unconfirmed in self.decided.get_mut(&transaction).into_iter().flatten() {
            if unconfirmed.delivery == Delivery::Unlogged {
                unconfirmed.delivery = Delivery::Due(Duration::ZERO);
            }
        }
    }

    /// The resolutions to send now. Report each to [`on_resolved`](Self::on_resolved) or
    /// [`resend_at`](Self::resend_at).
    pub fn take_due(&mut self, now: Duration) -> Vec<Resolution> {
        let mut due = Vec::new();
        for unconfirmed in self.decided.values_mut().flatten() {
            if matches!(unconfirmed.delivery, Delivery::Due(at) if at <= now) {
                unconfirmed.delivery = Delivery::InFlight;
                due.push(unconfirmed.resolution.clone());
            }
        }
        due
    }

    /// Schedules a resolution again, for which no confirmation has come.
    pub fn resend_at(&mut self, transaction: TransactionId, site: u32, at: Duration) {
        for unconfirmed in self.decided.get_mut(&transaction).into_iter().flatten() {
            if unconfirmed.resolution.site == site && unconfirmed.delivery == Delivery::InFlight {
                unconfirmed.delivery = Delivery::Due(at);
            }
        }
    }

    /// Takes a site's confirmation. Returns true for the last, after which the record can go.
    pub fn on_resolved(&mut self, transaction: TransactionId, site: u32) -> bool {
        let Some(sites) = self.decided.get_mut(&transaction) else { return false };
        sites.retain(|unconfirmed| unconfirmed.resolution.site != site);
        if !sites.is_empty() {
            return false;
        }
        self.decided.remove(&transaction);
        true
    }

    /// The serials of the resolutions that a site has yet to confirm.
    pub fn unconfirmed(&self, site: u32) -> impl Iterator<Item = Serial> {
        let resolutions = self.decided.values().flatten().map(|sent| &sent.resolution);
        resolutions.filter(move |sent| sent.site == site).filter_map(|sent| sent.serial)
    }

    /// Whether an intent of this transaction can be dropped: it will never commit, or all its
    /// writes are applied.
    #[must_use]
    pub fn is_over(&self, transaction: TransactionId) -> bool {
        !self.open.contains_key(&transaction) && !self.decided.contains_key(&transaction)
    }

    /// Whether all its transactions are over.
    #[must_use]
    pub fn is_idle(&self) -> bool {
        self.open.is_empty() && self.decided.is_empty()
    }

    fn remember(&mut self, record: DecisionRecord, delivery: Delivery) {
        for resolution in record.resolutions {
            let sites = self.decided.entry(resolution.transaction).or_default();
            sites.push(Unconfirmed { resolution, delivery });
        }
    }
}

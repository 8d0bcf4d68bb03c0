//! Delivers a large resolution in *parts*, so that no message has to meet a deadline that depends
//! on the size of a transaction.
//!
//! The participant collects the parts in memory, and answers each with the number of bytes that it
//! has. The coordinator goes on from there, so neither stores any progress: a participant's new
//! leader gets all parts again, and a coordinator's new leader skips those that have arrived.
//! Nothing takes effect before the last part.

use core::time::Duration;
use std::collections::BTreeMap;

use bytes::Bytes;
use kvorum_commit::{Resolution, TransactionId};

use super::Asked;
use crate::format::encode;
use crate::format::parts::ResolutionPart;
use crate::format::peer::{Body, PeerResponse};
use crate::journal::{BatchJob, Journal};
use crate::{Mutant, Reply};

/// A resolution of up to this fraction of a part is an ordinary message, and is repeated whole.
const WHOLE_DIVISOR: usize = 8;

/// The resolutions that are on their way from and to this journal.
#[derive(Debug, Default)]
pub(super) struct Deliveries {
    /// By transaction and participant.
    outgoing: BTreeMap<(TransactionId, u32), Outgoing>,
    /// Each belongs to an intent of this journal, and is dropped with that.
    pub(super) arrivals: BTreeMap<TransactionId, Arrival>,
}

#[derive(Clone, Copy, Debug, Default)]
struct Outgoing {
    /// The number of bytes that the participant has last reported.
    received: usize,
    /// Whether the last request has failed. Its part may have arrived nevertheless.
    is_uncertain: bool,
}

#[derive(Debug)]
pub(super) enum Arrival {
    Partial(Vec<u8>),
    /// It stays until its writes are applied, because the request that has brought the last part
    /// may time out before that.
    Whole(Bytes),
}

impl<C> Journal<C> {
    /// Sends a resolution that is due, or its next part.
    pub(super) fn deliver(&mut self, mut resolution: Resolution) {
        let Resolution { transaction, site, .. } = resolution;
        let part_bytes = self.config.entry_bytes;
        let total_bytes = resolution.writes.len();
        if total_bytes <= part_bytes / WHOLE_DIVISOR || !self.conditions.peers_are_current {
            return self.send(site, Body::Resolve(resolution), Asked::Resolution(transaction));
        }
        let outgoing = *self.across().deliveries.outgoing.entry((transaction, site)).or_default();
        let offset = outgoing.received.min(total_bytes);
        resolution.writes = resolution.writes.slice(offset..);
        // After a failure, first ask what has arrived. On a link that is too slow for a part's
        // deadline, sending the part again would only make the link slower.
        resolution.writes.truncate(if outgoing.is_uncertain { 0 } else { part_bytes });
        let part =
            ResolutionPart { resolution, offset: offset as u64, total_bytes: total_bytes as u64 };
        self.send(site, Body::ResolveInParts(Box::new(part)), Asked::ResolutionPart(transaction));
    }

    pub(super) fn on_part_response(
        &mut self,
        id: TransactionId,
        journal: u32,
        response: Option<PeerResponse>,
    ) {
        let confirms_any_part = self.config.omits(Mutant::PartConfirmsResolution);
        let across = self.across();
        let outgoing = &mut across.deliveries.outgoing;
        match response.as_ref().map(|response| response.received) {
            None => outgoing.entry((id, journal)).or_default().is_uncertain = true,
            // The participant has applied nothing yet, so the decision has to stay.
            Some(Some(received)) if !confirms_any_part => {
                let received = received.try_into().unwrap_or(usize::MAX);
                outgoing.insert((id, journal), Outgoing { received, is_uncertain: false });
                return across.coordinator.resend_at(id, journal, Duration::ZERO);
            }
            Some(_) => drop(outgoing.remove(&(id, journal))),
        }
        self.on_resolved(id, journal, response.is_some());
    }

    /// Stores a job's part of a resolution, and answers it if more parts are missing. Returns all
    /// other jobs. One that completes a resolution then has the whole of it.
    pub(in crate::journal) fn collect_part(&mut self, mut job: BatchJob<C>) -> Option<BatchJob<C>> {
        let Some(Body::ResolveInParts(part)) = job.peer.as_deref() else { return Some(job) };
        let mut resolution = part.resolution.clone();
        let appends_any_part = self.config.omits(Mutant::AppendAnyPart);
        let across = self.across();
        if across.site.locks.stands(resolution.transaction, resolution.vote) {
            let arrivals = &mut across.deliveries.arrivals;
            let arrival =
                arrivals.entry(resolution.transaction).or_insert(Arrival::Partial(Vec::new()));
            arrival.add(part, appends_any_part);
            match arrival {
                Arrival::Whole(writes) => resolution.writes = writes.clone(),
                Arrival::Partial(bytes) => {
                    let received = Some(bytes.len() as u64);
                    let response = PeerResponse { received, ..PeerResponse::default() };
                    return self.answer(job, Reply::Response(encode(&response)));
                }
            }
        } else {
            // The intent is gone, as after an earlier copy of the last part. The job is answered
            // like any repeated resolution.
            resolution.writes = Bytes::new();
        }
        job.peer = Some(Box::new(Body::Resolve(resolution)));
        Some(job)
    }
}

impl Arrival {
    fn add(&mut self, part: &ResolutionPart, appends_any_part: bool) {
        let Self::Partial(bytes) = self else { return };
        // Take only a part that begins where the collected bytes end. An earlier one is a repeat,
        // and a later one follows parts that another leader of this journal has received.
        if part.offset == bytes.len() as u64 || appends_any_part {
            bytes.extend_from_slice(&part.resolution.writes);
        }
        if bytes.len() as u64 >= part.total_bytes {
            *self = Self::Whole(core::mem::take(bytes).into());
        }
    }
}

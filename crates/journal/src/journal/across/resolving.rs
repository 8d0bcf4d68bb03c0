//! Turns the writes of a resolution into a [`Changeset`], in [slices](crate::log::slice) if they
//! are many. The job stays first in the queue meanwhile, so the rows that it replaces cannot
//! change.

use core::ops::Bound;
use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use prost::encoding::{DecodeContext, decode_key};
use prost::{DecodeError, Message};

use crate::format::peer::{Body, Handover, Resolved};
use crate::format::{Change, Kind};
use crate::journal::{BatchJob, Journal, Ready};
use crate::log::slice::{Bulky, Slice};
use crate::snapshot::OldRow;
use crate::transaction::{Need, lookup};
use crate::writes::{Changeset, Conversion};
use crate::{Row, Transaction};

/// About the least size of an encoded write, to estimate their number.
const MIN_WRITE_BYTES: usize = 16;

/// A resolution on its way from bytes to changes.
#[derive(Debug, Default)]
pub(in crate::journal) struct Resolving {
    undecoded: Bytes,
    /// All that is decoded, except for the changes.
    resolved: Resolved,
    writes: BTreeMap<Bytes, Option<Box<Row>>>,
    /// The ids of the extents that the written rows own.
    owned: BTreeSet<u128>,
    conversion: Conversion,
    /// The last register of `writes` that is in `conversion`.
    converted: Option<Bytes>,
    /// The read epoch in which `conversion` has looked up the replaced rows.
    read_epoch: u64,
}

impl Resolving {
    fn decode_slice(&mut self, slice: &mut Slice) -> Result<(), DecodeError> {
        while !self.undecoded.is_empty() && !slice.is_over() {
            slice.spend_row(0);
            let (tag, wire_type) = decode_key(&mut self.undecoded)?;
            let context = DecodeContext::default();
            self.resolved.merge_field(tag, wire_type, &mut self.undecoded, context)?;
            let Some(Change { key, row, .. }) = self.resolved.changes.pop() else { continue };
            if Kind::holds_data(&key) {
                self.owned.extend(row.as_ref().and_then(|row| Some(row.extent?.id())));
                self.writes.insert(key, row);
            }
        }
        Ok(())
    }

    fn unconverted(&self) -> impl Iterator<Item = (&Bytes, &Option<Box<Row>>)> {
        let start = self.converted.as_ref().map_or(Bound::Unbounded, Bound::Excluded);
        self.writes.range::<Bytes, _>((start, Bound::Unbounded))
    }
}

impl<C> Journal<C> {
    /// If the job is a resolution, converts the next slice of its writes. Returns what the job
    /// needs before it can go on, or `None` once it is ready for [`Transaction::resolve`].
    pub(in crate::journal) fn prepare_resolution(&mut self, job: &mut BatchJob<C>) -> Option<Need> {
        let Some(Body::Resolve(resolution)) = job.peer.as_deref() else { return None };
        let mut resolving = job.resolving.take().unwrap_or_else(|| {
            let rows = resolution.writes.len() / MIN_WRITE_BYTES;
            let resolving =
                Resolving { undecoded: resolution.writes.clone(), ..Default::default() };
            Bulky::new(Box::new(resolving), rows, &self.config)
        });
        let mut slice = Slice::new(&self.config);
        if resolving.decode_slice(&mut slice).is_err() {
            // A journal has encoded these writes, so decoding should not fail. If it does, apply
            // nothing, but still let the resolution release its locks.
            **resolving = Resolving::default();
        }
        if !resolving.writes.is_empty() && self.lacks_room() {
            return Some(Need::Room);
        }
        job.keys.clear();
        job.ready = Ready::default();
        let need = if resolving.undecoded.is_empty() {
            self.convert_slice(&mut resolving, &mut slice, &mut job.keys)
        } else {
            Some(Need::Yield)
        };
        job.resolving = Some(resolving);
        need
    }

    /// Converts writes until the slice is over, or a row has to be loaded. In that case, `to_load`
    /// gets the next registers.
    fn convert_slice(
        &mut self,
        resolving: &mut Resolving,
        slice: &mut Slice,
        to_load: &mut Vec<Bytes>,
    ) -> Option<Need> {
        // Other jobs have overtaken this one. The rows are locked, but a sweep may have moved their
        // items in the expiry index, so look them up again.
        if core::mem::replace(&mut resolving.read_epoch, self.read_epoch) != self.read_epoch {
            resolving.conversion = Conversion::default();
            resolving.converted = None;
        }
        loop {
            let (register, row) = resolving.unconverted().next()?;
            if slice.is_over() {
                return Some(Need::Yield);
            }
            let mut old = None;
            if !Kind::Page.holds(register) {
                if !self.try_load(register) {
                    // The replaced values need not fit in memory together. End the batch, which
                    // drops those that were loaded so far.
                    if self.batch.loaded_bytes >= self.config.write_bytes() {
                        self.batch.is_closed = true;
                        return Some(Need::Yield);
                    }
                    let next = resolving.unconverted().take(self.config.load_keys);
                    let registers = next.map(|(register, _)| register.clone());
                    to_load.extend(registers.filter(|register| !Kind::Page.holds(register)));
                    return Some(Need::Rows(Vec::new()));
                }
                old = lookup(self.layers(), register).flatten();
            }
            slice.spend_row(old.map_or(0, |old| old.value.len()));
            let old = old.map(|old| OldRow::of(&register[1..], old, self.scale()));
            let change = Change {
                key: register.clone(),
                row: row.clone(),
                has_more: true,
                ..Change::default()
            };
            resolving.converted = Some(change.key.clone());
            // The coordinator sends the delete of an absent row only if that must be logged.
            if old.is_none() && change.row.is_none() && Kind::Row.holds(&change.key) {
                resolving.conversion.add_delete_of_absent(change);
            } else {
                resolving.conversion.add(change, old, &resolving.owned, &self.config);
            }
        }
    }
}

impl Transaction<'_> {
    /// Applies this journal's share of a committed transaction, at the version that the coordinator
    /// has chosen. If the transaction is a move, it has no writes, and this returns its handover.
    pub(in crate::journal) fn resolve(
        &mut self,
        resolving: &mut Resolving,
    ) -> Option<Box<Handover>> {
        assert!(
            resolving.undecoded.is_empty() && resolving.unconverted().next().is_none(),
            "a resolution is applied whole"
        );
        self.version = resolving.resolved.version;
        self.is_exempt = true;
        if !resolving.writes.is_empty() {
            let changes = core::mem::take(&mut resolving.conversion).finish(self.config);
            let rows = changes.len();
            self.prepared =
                Some(Bulky::new(Changeset::new(changes, Vec::new()), rows, self.config));
        }
        resolving.resolved.handover.take()
    }
}

//! Estimates the garbage that a table holds or creates.
//!
//! A profile is collected while its table is written. For a table from an earlier run, it is
//! loaded, or else rebuilt from a sample of the blocks. It records when values expire, and a
//! sample of the *markers*, which are tombstones and the filter's deletion markers. *Probing* looks
//! up the sample in older tables, to find out which of them hold the deleted values.

pub(crate) mod encoding;

use std::collections::BTreeMap;

use super::neighbors::Neighbors;
use crate::compaction::filter::{CompactionFilter, Hint};
use crate::error::Result;
use crate::key::{self, Kind, Sequence};
use crate::version::{File, Stub};

/// Limits of the marker sample. A larger table may keep 1/256 of its size.
const MAX_SAMPLES: usize = 1024;
const SAMPLE_BYTES: u64 = 16 << 10;
/// Maximum number of distinct expiry times. Beyond it, times are rounded up more coarsely.
const MAX_EXPIRY_TIMES: usize = 128;

/// The garbage estimates of one table. Sizes are bytes on disk.
#[derive(Clone, Debug, Default)]
pub(crate) struct Profile {
    /// The bytes that become removable at each time of the filter's clock.
    expiries: Vec<(u64, u64)>,
    samples: Vec<Sample>,
    /// Number of markers that each sample stands for.
    weight: f64,
    /// Bytes on disk per byte of keys and values.
    density: f64,
    /// Whether there are samples that have never been probed.
    is_unprobed: bool,
    /// Whether the table could not be surveyed.
    is_unknown: bool,
    /// The bytes that this table's markers shadow, by the number of the older table.
    pub(crate) shadowed: BTreeMap<u64, u64>,
    /// The size of the tombstones that shadow nothing.
    spent_tombstones: u64,
}

#[derive(Clone, Debug)]
struct Sample {
    key: Box<[u8]>,
    sequence: Sequence,
    kind: Kind,
    /// The older tables that have the key, with the size of their entry. `None` until it is probed.
    found: Option<Vec<(u64, u64)>>,
}

impl Profile {
    /// Returns the profile of a table that could not be surveyed. It is never saved.
    pub(crate) fn unknown() -> Self {
        Self { is_unknown: true, ..Self::default() }
    }

    /// Returns whether there is anything to probe. A loaded profile has no samples.
    pub(crate) fn has_samples(&self) -> bool {
        !self.samples.is_empty()
    }

    /// Returns the bytes that have expired by `now`, plus the tombstones that shadow nothing.
    pub(crate) fn own_garbage(&self, now: u64) -> u64 {
        let expired = self.expiries.iter().take_while(|(at, _)| *at <= now);
        expired.fold(self.spent_tombstones, |sum, (_, bytes)| sum.saturating_add(*bytes))
    }

    /// Returns whether the sample is new, or refers to a table that has been replaced.
    pub(crate) fn needs_probe(&self, is_live: impl Fn(u64) -> bool) -> bool {
        self.is_unprobed || !self.shadowed.keys().all(|number| is_live(*number))
    }

    /// Looks up the samples whose results are missing or out of date.
    pub(crate) fn probe(
        &mut self,
        neighbors: &Neighbors,
        is_live: impl Fn(u64) -> bool,
    ) -> Result<()> {
        (self.is_unprobed, self.spent_tombstones) = (false, 0);
        self.shadowed.clear();
        for Sample { key, sequence, kind, found } in &mut self.samples {
            if !found.as_ref().is_some_and(|found| found.iter().all(|it| is_live(it.0))) {
                let versions = neighbors.older_versions(key, sequence.saturating_sub(1));
                let sizes = versions.map(|version| {
                    let (file, bytes) = version?;
                    let properties = file.table()?.properties();
                    let raw = properties.key_bytes.saturating_add(properties.value_bytes);
                    let density = file.meta.size as f64 / raw.max(1) as f64;
                    Ok((file.meta.number, scale(bytes, self.weight * density)))
                });
                *found = Some(sizes.collect::<Result<_>>()?);
            }
            let found = found.as_deref().unwrap_or_default();
            for (number, bytes) in found {
                *self.shadowed.entry(*number).or_default() += bytes;
            }
            if found.is_empty() && *kind == Kind::Delete {
                let bytes = (key.len() + key::TRAILER) as u64;
                self.spent_tombstones += scale(bytes, self.weight * self.density);
            }
        }
        // A deletion marker that shadows nothing now never will.
        self.samples.retain(|sample| {
            sample.kind == Kind::Delete || sample.found.as_ref().is_some_and(|it| !it.is_empty())
        });
        Ok(())
    }

    /// Builds the profile of an existing table from about `blocks` of its blocks.
    pub(crate) fn read(
        file: &File,
        filter: Option<&dyn CompactionFilter>,
        blocks: u64,
    ) -> Result<Self> {
        if filter.is_none() && file.meta.tombstones == 0 {
            return Ok(Self::default());
        }
        let table = file.table()?;
        let mut collector = Collector { filter, ..Collector::default() };
        table.sample(blocks, |internal, value| collector.add(internal, value))?;
        let sampled = collector.entries.max(1) as f64;
        let mut profile = collector.finish(file.meta.size);
        // `finish` has spread the file size over the sampled entries only.
        let ratio = file.meta.entries as f64 / sampled;
        profile.weight *= ratio;
        profile.density /= ratio;
        Ok(profile)
    }
}

fn scale(bytes: u64, factor: f64) -> u64 {
    (bytes as f64 * factor).ceil() as u64
}

/// Returns the filter's hint for an entry. A tombstone is always a marker.
pub(crate) fn hint(
    filter: Option<&dyn CompactionFilter>,
    kind: Kind,
    key: &[u8],
    value: &[u8],
) -> Hint {
    match kind {
        Kind::Delete => Hint::default().deletion_marker(),
        Kind::Put => filter.map(|filter| filter.hint(key, value)).unwrap_or_default(),
        Kind::Stub => {
            let Stub { value_len, header, .. } = Stub::decode(value);
            let filter = filter.filter(|_| !header.is_empty());
            let expiry = filter.and_then(|filter| filter.hint(key, header).expiry);
            // The value is only freed after its stub, by a second rewrite. So it counts half.
            let bytes = u64::from(value_len) / 2;
            expiry.map_or_default(|(at, _)| Hint::default().expires(at, bytes))
        }
    }
}

/// Builds a profile from the entries of a table.
#[derive(Default)]
pub(crate) struct Collector<'a> {
    filter: Option<&'a dyn CompactionFilter>,
    /// The filter's time before it decided on the entries, if it did.
    filtered_at: Option<u64>,
    entries: u64,
    raw_bytes: u64,
    markers: u64,
    samples: Vec<Sample>,
    /// One in `2^sample_shift` markers is sampled.
    sample_shift: u32,
    /// Removable bytes by time, in units of `2^time_shift`.
    expiries: BTreeMap<u64, u64>,
    time_shift: u32,
}

impl<'a> Collector<'a> {
    /// Creates a collector for a new table. `filtered_at` is the filter's time before it is applied
    /// to the entries, or `None` if it may skip some.
    pub(crate) fn new(filter: Option<&'a dyn CompactionFilter>, filtered_at: Option<u64>) -> Self {
        Self { filter, filtered_at, ..Self::default() }
    }

    pub(crate) fn add(&mut self, internal: &[u8], value: &[u8]) {
        self.entries += 1;
        self.raw_bytes += (internal.len() + value.len()) as u64;
        let (key, trailer) = key::split(internal);
        let Some(kind) = Kind::from_byte(trailer as u8) else { return };
        let hint = hint(self.filter, kind, key, value);
        if hint.is_marker {
            if self.markers.is_multiple_of(1 << self.sample_shift) {
                let sequence = trailer >> 8;
                self.samples.push(Sample { key: key.into(), sequence, kind, found: None });
                if self.samples.len() > MAX_SAMPLES {
                    self.halve_samples();
                }
            }
            self.markers += 1;
        }
        if let Some((at, bytes)) = hint.expiry {
            let own_bytes = (internal.len() + value.len()) as u64;
            self.add_expiry(at, if kind == Kind::Stub { bytes } else { bytes.min(own_bytes) });
        }
    }

    /// Counts an older version of a key, which only a snapshot or a baseline needs.
    pub(crate) fn add_replaced(&mut self, bytes: usize) {
        *self.expiries.entry(0).or_default() += bytes as u64;
    }

    fn add_expiry(&mut self, at: u64, bytes: u64) {
        // The filter has kept this entry although it was due, so another rewrite would not help.
        if self.filtered_at.is_some_and(|then| at <= then)
            && self.filter.is_some_and(|filter| at <= filter.now())
        {
            return;
        }
        *self.expiries.entry(at.div_ceil(1 << self.time_shift)).or_default() += bytes;
        while self.expiries.len() > MAX_EXPIRY_TIMES {
            self.time_shift += 1;
            for (at, bytes) in std::mem::take(&mut self.expiries) {
                *self.expiries.entry(at.div_ceil(2)).or_default() += bytes;
            }
        }
    }

    fn halve_samples(&mut self) {
        self.samples = std::mem::take(&mut self.samples).into_iter().step_by(2).collect();
        self.sample_shift += 1;
    }

    /// Returns the profile, given the size of the finished table.
    pub(crate) fn finish(mut self, size: u64) -> Profile {
        let bytes = |samples: &[Sample]| {
            samples.iter().map(|sample| size_of::<Sample>() + sample.key.len()).sum::<usize>()
        };
        while self.samples.len() > 1 && bytes(&self.samples) as u64 > SAMPLE_BYTES.max(size / 256) {
            self.halve_samples();
        }
        let density = size as f64 / self.raw_bytes.max(1) as f64;
        let expiries = self
            .expiries
            .iter()
            .map(|(at, bytes)| (at.saturating_mul(1 << self.time_shift), scale(*bytes, density)));
        Profile {
            expiries: expiries.collect(),
            weight: self.markers as f64 / self.samples.len().max(1) as f64,
            density,
            is_unprobed: !self.samples.is_empty(),
            samples: self.samples,
            ..Profile::default()
        }
    }
}

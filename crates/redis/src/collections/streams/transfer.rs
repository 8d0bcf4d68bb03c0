//! Converts between a stream and its parts.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::groups::Progress;
use super::record::{CONSUMER, GROUP, METADATA, OWNED, key};
use super::record::{Consumer, Group, Metadata, Pending, Record};
use super::{Stream, StreamPart};
use crate::Error;
use crate::collections::encode_records;

impl Stream<'_> {
    pub(crate) fn add_parts(&mut self, parts: &[StreamPart]) -> Result<(), Error> {
        for part in parts {
            if let StreamPart::Consumer { group, .. } | StreamPart::Pending { group, .. } = part
                && self.group(group)?.is_none()
            {
                self.set_group(&Group { name: group.clone(), ..Group::default() })?;
            }
            match (part, part.record()) {
                (StreamPart::Metadata { .. }, (_, value)) => {
                    self.metadata = Metadata::decode(&[], &value)?;
                }
                (StreamPart::Pending { group, id, consumer, .. }, (_, value)) => {
                    if self.consumer(group, consumer)?.is_none() {
                        let unseen = Consumer::default().encode();
                        self.set(key(CONSUMER, &[group], consumer), Some(unseen))?;
                    }
                    self.assign(group, &Pending::decode(&id.0.to_be_bytes(), &value)?)?;
                }
                (_, (key, value)) => self.set(key, Some(value))?,
            }
            self.is_changed = true;
        }
        self.flush()?;
        self.metadata.last_id = self.metadata.last_id.max(self.top_id()?);
        let has_metadata = parts.iter().any(|part| matches!(part, StreamPart::Metadata { .. }));
        let lacks_counters = has_metadata && self.metadata.entries_added < self.len();
        self.metadata.entries_added = self.metadata.entries_added.max(self.len());
        if lacks_counters {
            self.estimate_entries_read()?;
        }
        Ok(())
    }

    /// Redis 6.2 does not count the entries that a group has read. A group that has caught up must
    /// get its count now, because after the next `XADD` its lag could no longer be derived.
    fn estimate_entries_read(&mut self) -> Result<(), Error> {
        let progress = Progress::of(self)?;
        let groups = self.all(GROUP, &[])?;
        for mut group in self.list::<Group>(&groups)? {
            if group.entries_read.is_none() {
                group.entries_read = progress.read_up_to(group.last_delivered_id, None);
                self.set_group(&group)?;
            }
        }
        self.flush()
    }

    pub(crate) fn flatten(&mut self) -> Result<Bytes, Error> {
        self.excerpt(0, &mut |_, _| true)
    }

    /// Encodes the records of both trees from a rank on, while they are admitted. The metadata
    /// comes before the first.
    pub(crate) fn excerpt(
        &mut self,
        mut start: u64,
        admit: &mut dyn FnMut(&[u8], &[u8]) -> bool,
    ) -> Result<Bytes, Error> {
        let mut records = BTreeMap::new();
        records.extend((start == 0).then(|| (vec![METADATA], self.metadata.encode())));
        for tree in &self.root.trees {
            tree.scan(&mut self.slot, start..u64::MAX, |key, value| {
                let is_admitted = !key.starts_with(&[OWNED]) && admit(key, value);
                records.extend(is_admitted.then(|| (key.to_vec(), value.to_vec())));
                is_admitted
            })?;
            start = start.saturating_sub(tree.len());
        }
        Ok(encode_records(&records))
    }

    /// Checks the records, and that consumers own exactly the pending entries of their groups.
    #[cfg(test)]
    pub(crate) fn verify(&mut self) -> Result<(), Error> {
        use super::record::PENDING;
        use crate::Kind;
        use crate::collections::Collection;
        use crate::paged::MALFORMED;

        let Ok(Collection::Stream(parts)) = Collection::decode(Kind::Stream, &self.flatten()?)
        else {
            return Err(MALFORMED);
        };
        let mut is_valid = self.all(PENDING, &[])?.len() == self.all(OWNED, &[])?.len();
        let trees = self.root.trees.clone();
        // Adding its own parts changes a stream only if a record is missing or out of place.
        self.add_parts(&parts)?;
        is_valid &= self.root.trees == trees && self.slot.draft.pages.is_empty();
        if is_valid { Ok(()) } else { Err(MALFORMED) }
    }
}

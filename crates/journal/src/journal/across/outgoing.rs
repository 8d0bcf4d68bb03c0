//! The source's side of a move: the rows that it sends, with what only its memory knows of them.

use std::collections::BTreeMap;

use bytes::Bytes;

use crate::format::Change;
use crate::format::peer::{CopyRequest, PeerResponse};
use crate::journal::{BatchJob, Journal};
use crate::{Mutant, Page, Range};

/// A response ends at the key of the delete that reaches this multiple of `Config::load_keys`.
const LOADS_OF_DELETES: usize = 4;

impl<C> Journal<C> {
    pub(super) fn read_for_target(&self, request: &CopyRequest, job: &BatchJob<C>) -> PeerResponse {
        let mut page = Page { cursor: self.cursor(), ..self.page(job) };
        let mut deletes = Vec::new();
        let mut forgotten_version = 0;
        if request.is_traced && !request.part.of_pages {
            if !self.config.omits(Mutant::CopyWithoutDeletes) {
                deletes = self.deletes_within(&request.part, &mut page);
            }
            forgotten_version = self.tail.forgotten_version.max(self.state.forgotten_by_sources);
            // The target would otherwise evict the keys by the times of their last writes.
            for found in &mut page.rows {
                if let Some(used_ms) = self.noted_use_ms(&found.key)
                    && !self.config.omits(Mutant::CopyWithoutUses)
                {
                    found.row.used_ms = used_ms;
                }
            }
        }
        PeerResponse { page: Some(page), deletes, forgotten_version, ..PeerResponse::default() }
    }

    /// The last remembered delete of each key that `page`, the first page of `part`, covers. A
    /// client that watches an absent key will ask the new owner whether it was created and deleted
    /// meanwhile. Later deletes reach the target through the feed.
    ///
    /// If there are too many, this shortens the page.
    fn deletes_within(&self, part: &Range, page: &mut Page) -> Vec<Change> {
        let mut covered = part.clone();
        if let Some(last) = &page.resume_after {
            covered.stop_after(last);
        }
        let uncommitted = [&self.batch.commit, &*self.sent.commit];
        let uncommitted = uncommitted.into_iter().flat_map(|commit| commit.deleted_since(1));
        let mut versions: BTreeMap<&[u8], u64> = BTreeMap::new();
        let mut is_shortened = false;
        for (key, version) in self.tail.deleted_since(1).chain(uncommitted) {
            if !covered.contains(key) {
                continue;
            }
            let last = versions.entry(key).or_default();
            *last = version.max(*last);
            if versions.len() > LOADS_OF_DELETES * self.config.load_keys {
                versions.pop_last();
                is_shortened = true;
            }
        }
        if is_shortened && let Some((last, _)) = versions.last_key_value() {
            page.rows.retain(|found| found.key[..] <= **last);
            page.resume_after = Some(Bytes::copy_from_slice(last));
        }
        let delete = |(key, version): (&[u8], u64)| Change {
            key: Bytes::copy_from_slice(key),
            version,
            ..Change::default()
        };
        versions.into_iter().map(delete).collect()
    }
}

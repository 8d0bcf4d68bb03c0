//! Makes a paged value of the backup comparable with the target's value, like any other.

use kvorum_client::{Bytes, Root, ScanOptions, ValueType};

use super::RestoreError;
use super::decide::Held;
use super::job::Job;
use super::join::Pair;
use super::survey::MAX_PAIR_BYTES;
use crate::backup::paged::{PagedValue, Pages};

pub(super) struct Prepared {
    pub(super) pair: Pair,
    /// The entry's value. The target has the same bytes only if its pages are equal too.
    pub(super) value: Bytes,
    /// `None` if the value was flattened.
    pub(super) pages: Option<Pages>,
}

/// Reads the key from the target, and flattens a value that fits for a target without journals.
pub(super) async fn prepare(
    job: &Job,
    paged: PagedValue,
    reads_target: bool,
) -> Result<Prepared, RestoreError> {
    let key = paged.entry.key.clone();
    let mut held = Held::default();
    if reads_target && let Some(found) = job.row(&key).await? {
        held = Held { value_type: found.value_type, versions: found.row.versions };
    }
    let flat = if job.has_journal() || paged.pages.root.value_type == ValueType::STREAM {
        None
    } else {
        paged.flatten(MAX_PAIR_BYTES.saturating_sub(key.len())).await?
    };
    let PagedValue { mut entry, stored, pages } = paged;
    if let Some(value) = flat {
        entry.value_type = pages.root.value_type;
        entry.values[0].len = value.len() as u32;
        return Ok(Prepared { pair: Pair { key, entry: Some(entry), held }, value, pages: None });
    }
    if !entry.is_original(held.value_type, &held.versions)
        && let Some(version) = held.versions.first_mut()
        && let Some(root) = Root::parse(held.value_type, &version.value)
    {
        // A copy has another id, and a page can change under an equal root.
        let is_equal = is_copy(job, &key, &root, pages.clone()).await?;
        version.value = if is_equal { stored.clone() } else { Bytes::new() };
    }
    Ok(Prepared { pair: Pair { key, entry: Some(entry), held }, value: stored, pages: Some(pages) })
}

/// Whether the value of a key has the same root and pages, under any id.
async fn is_copy(
    job: &Job,
    key: &Bytes,
    held: &Root,
    mut pages: Pages,
) -> Result<bool, RestoreError> {
    if held.count != pages.root.count || held.bytes != pages.root.bytes {
        return Ok(false);
    }
    let mut next = Some(job.cursor_for(key));
    while let Some(cursor) = next {
        let options = ScanOptions::new().pages_of(key.clone()).prefix(held.page_prefix());
        let (rows, next_page) = job.page(cursor, options).await?;
        for found in rows {
            if pages.next().await?.as_ref() != Some(&found.row.versions[0].value) {
                return Ok(false);
            }
        }
        next = next_page;
    }
    Ok(pages.next().await?.is_none())
}

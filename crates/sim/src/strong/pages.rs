//! The workload on values with pages. Each has a *shadow*, a plain row with the same bytes and
//! expiry, so a procedure can check a value without its history, also after a conversion.

use bytes::{Buf, Bytes};
use kvorum_journal::{Extent, Miss, Row, Transaction};
use kvorum_node::ClientOperation;
use kvorum_node::strong::{Procedure, ProcedureInput, Staging};

use super::procedure::{attempt, invoke};
use crate::random::{Purpose, Random};

/// The type that placement `key` cannot hold.
pub(super) const STREAM: u32 = 1;
const KEYS: u64 = 3;
const PAGE_BYTES: usize = 8;
const MAX_PAGES: usize = 6;
/// This many consecutive edits stage and adopt the same extent, in any order.
const EDITS_PER_UPLOAD: u64 = 16;

/// A procedure whose output is empty, or describes a violation.
#[derive(Clone, Copy, Debug)]
pub(super) struct Edit {
    pub(super) serial: u64,
    pub(super) seed: u64,
}

fn key(index: u64) -> Bytes {
    format!("paged{index}{{bank}}").into()
}

fn shadow_key(index: u64) -> Bytes {
    format!("shadow{index}{{bank}}").into()
}

impl Edit {
    pub(super) fn decode(mut input: &[u8]) -> Option<Self> {
        Some(Self { serial: input.try_get_u64().ok()?, seed: input.try_get_u64().ok()? })
    }

    pub(super) fn operation(self) -> ClientOperation {
        if self.seed.is_multiple_of(16) {
            return ClientOperation::stage(key(0), self.staging(0), Some(attempt(self.seed)));
        }
        invoke(self.seed, [self.serial.to_be_bytes(), self.seed.to_be_bytes()].concat())
    }

    fn upload(self, count: u32) -> Extent {
        Extent::new((self.serial / EDITS_PER_UPLOAD).into(), count)
    }

    fn staging(self, before: u32) -> Staging {
        Staging {
            staged: self.upload(before),
            pages: vec![Bytes::copy_from_slice(&self.seed.to_be_bytes()); 2],
            ..Staging::default()
        }
    }
}

impl Procedure for Edit {
    fn run(&mut self, rows: &mut Transaction<'_>, input: ProcedureInput) -> Result<Bytes, Miss> {
        let mut random = Random::stream(self.seed, Purpose::Bank);
        let index = random.below(KEYS);
        if let Some(violation) = check(rows, index)? {
            return Ok(violation.into());
        }
        let soon_ms = input.unix_ms + random.below(2000);
        let mut root = Row::default();
        root.expires_at_ms = random.permille(300).then_some(soon_ms);
        root.tag = if random.permille(100) { STREAM } else { 0 };
        let old = rows.get(&key(index))?.and_then(|old| old.extent);
        match random.below(12) {
            0 => [key, shadow_key].into_iter().for_each(|name| rows.delete(name(index))),
            1..3 => rename(rows, index, (index + 1) % KEYS)?,
            3..5 => {
                let staging = self.staging(2 * u32::from(random.permille(300)));
                rows.stage(staging.staged, &staging.pages, soon_ms)?;
            }
            5..7 => {
                let extent = self.upload(2 << u32::from(random.permille(300)));
                root.extent = Some(extent);
                if old.map(Extent::id) != Some(extent.id())
                    && rows.adopt(&key(index), root.clone())?
                {
                    let flat = flatten(&root, rows)?.unwrap_or_default();
                    put_shadow(rows, index, &root, flat);
                }
            }
            kind => {
                // The value is overwritten, or else grows or shrinks.
                let mut extent =
                    old.filter(|_| kind > 8).unwrap_or(Extent::new(self.seed.into(), 0));
                let used = random.index(MAX_PAGES + 1);
                let flat: Bytes = (0..used).flat_map(|_| random.next().to_be_bytes()).collect();
                extent.count = extent.count.max(used as u32);
                let mut pages = flat.chunks(PAGE_BYTES).map(Bytes::copy_from_slice);
                for number in 0..extent.count {
                    rows.put_page(extent.id(), number, pages.next().unwrap_or_default());
                }
                root.extent = Some(extent);
                put_shadow(rows, index, &root, flat);
                rows.put(key(index), root);
            }
        }
        Ok(Bytes::new())
    }
}

/// `None` if a page is missing.
pub(super) fn flatten(root: &Row, rows: &mut Transaction<'_>) -> Result<Option<Bytes>, Miss> {
    let extent = root.extent.unwrap_or_default();
    rows.load_pages(extent.id(), 0..extent.count)?;
    let mut flat = root.value.to_vec();
    for number in 0..extent.count {
        let Some(page) = rows.get_page(extent.id(), number)? else { return Ok(None) };
        flat.extend(page);
    }
    Ok(Some(flat.into()))
}

fn check(rows: &mut Transaction<'_>, index: u64) -> Result<Option<String>, Miss> {
    let root = rows.get(&key(index))?.cloned();
    let shadow = rows.get(&shadow_key(index))?.cloned();
    let is_right = match (&root, &shadow) {
        (Some(root), _) if root.tag == STREAM && root.extent.is_none() => false,
        (Some(root), Some(shadow)) => flatten(root, rows)?.as_ref() == Some(&shadow.value),
        // They need not expire in one commit.
        _ => root.iter().chain(&shadow).all(|row| row.expires_at_ms.is_some()),
    };
    Ok((!is_right).then(|| format!("the pages of {root:?} differ from {shadow:?}")))
}

fn put_shadow(rows: &mut Transaction<'_>, index: u64, root: &Row, flat: Bytes) {
    let mut shadow = Row::new(flat);
    shadow.expires_at_ms = root.expires_at_ms;
    rows.put(shadow_key(index), shadow);
}

fn rename(rows: &mut Transaction<'_>, from: u64, to: u64) -> Result<(), Miss> {
    for name in [key, shadow_key] {
        rows.delete(name(to));
        if let Some(mut row) = rows.get(&name(from))?.cloned() {
            row.version = rows.version();
            rows.put(name(to), row);
            rows.delete(name(from));
        }
    }
    Ok(())
}

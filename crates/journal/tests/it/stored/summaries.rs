//! Work that needs no values reads the summaries of rows, and has the same effects.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use bytes::Bytes;
use kvorum_journal::{Cache, Eviction, Io, Range, Request, Row};

use super::{Call, Stored};

const VALUE_BYTES: usize = 100_000;

/// The registers as they were flushed.
#[derive(Debug)]
struct Counting {
    registers: BTreeMap<Bytes, Bytes>,
    read_bytes: Arc<AtomicUsize>,
}

impl Counting {
    fn count(&self, found: Option<Bytes>) -> Option<Bytes> {
        self.read_bytes.fetch_add(found.as_ref().map_or(0, Bytes::len), Ordering::Relaxed);
        found
    }
}

impl Cache for Counting {
    fn get(&self, register: &[u8]) -> Option<Option<Bytes>> {
        Some(self.count(self.registers.get(register).cloned()))
    }

    fn get_summary(&self, register: &[u8]) -> Option<Option<Bytes>> {
        Some(self.count(self.registers.get(register).map(summarize)))
    }
}

pub(super) fn summarize(row: &Bytes) -> Bytes {
    Row::summary(row).map_or_else(|| row.clone(), Bytes::from)
}

/// A journal with a size limit, and the keys 0 to 9 in its registers.
fn with_large_rows(expires_at_ms: Option<u64>) -> Stored {
    let mut stored = Stored::with_limit(1 << 20, Eviction::None);
    for key in 0..10 {
        stored.call(Call::Set { key, bytes: VALUE_BYTES, expires_at_ms });
    }
    stored.flush();
    assert!(counted_bytes(&stored) > 10 * VALUE_BYTES as u64);
    stored
}

fn counted_bytes(stored: &Stored) -> u64 {
    stored.journal.fill().expect("it has a limit").bytes
}

fn add_cache(stored: &mut Stored) -> Arc<AtomicUsize> {
    let read_bytes = Arc::default();
    let registers = stored.registers.clone();
    let cache = Counting { registers, read_bytes: Arc::clone(&read_bytes) };
    *stored.journal.cache() = Some(Box::new(cache));
    read_bytes
}

#[test]
fn a_delete_reads_no_value_and_still_frees_its_size() {
    let mut stored = with_large_rows(None);
    let read_bytes = add_cache(&mut stored);
    for key in 0..10 {
        stored.call(Call::Describe(key, None));
        stored.call(Call::Delete(key));
    }
    assert!(read_bytes.load(Ordering::Relaxed) < VALUE_BYTES / 10);
    assert_eq!((stored.count_keys(), counted_bytes(&stored)), (0, 0));
}

#[test]
fn a_summary_never_stands_for_the_value() {
    let mut stored = with_large_rows(None);
    add_cache(&mut stored);
    // These share a batch, and so its loaded rows.
    stored.journal.submit(Request::new(Call::Describe(0, None)));
    assert_eq!(stored.call(Call::Describe(0, Some(VALUE_BYTES))).len(), 2);
}

#[test]
fn a_scan_without_values_frees_the_size_of_the_rows_that_it_expires() {
    let mut stored = with_large_rows(Some(5));
    stored.conditions.expired_ms = Some(5);
    let mut range = Range::default();
    range.omits_values = true;
    let mut request = Request::new(Call::Nothing);
    request.range = Some(range);
    stored.journal.submit(request);
    stored.run();
    assert!(stored.done.iter().any(|io| matches!(io, Io::Scan(range) if range.omits_values)));
    assert_eq!((stored.count_keys(), counted_bytes(&stored)), (0, 0));
}

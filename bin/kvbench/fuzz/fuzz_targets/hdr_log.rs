//! Fuzzes the reader of HDR logs: any bytes give histograms within the limits, or an error.
#![no_main]

#[expect(dead_code, reason = "the program uses the rest")]
#[path = "../../src/hdr_log/reader.rs"]
mod reader;

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| {
    let mut log = reader::Reader::new(bytes);
    while let Ok(Some(entry)) = log.next_entry() {
        assert!(entry.start.checked_add(entry.length).is_some());
        let values = entry.values().unwrap_or_default();
        assert!(values.iter().map(|(_, count)| count).sum::<u64>() <= 1 << 40);
    }
});

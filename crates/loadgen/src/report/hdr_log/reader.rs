//! Reads an HdrHistogram interval log line by line, in bounded memory.

use std::io::{BufRead, Read as _};
use std::time::Duration;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use flate2::read::ZlibDecoder;
use hdrhistogram::serialization::Deserializer;
use hdrhistogram::serialization::interval_log::{IntervalLogIterator, LogEntry};

/// The comment that marks a log whose untagged lines repeat the tagged ones.
pub(crate) const SUMS: &str =
    "kvbench: a line without a tag is the sum of the tagged ones before it";

/// The size limit of a line, and of its histogram after decompression.
const MAX_MIB: usize = 1;
const MAX_TAG_BYTES: usize = 256;
/// Limits far above real values, so that sums cannot overflow.
const MAX_TIME: Duration = Duration::from_secs(100_000_000_000);
const MAX_OPERATIONS: u64 = 1 << 40;
/// No run is this long (31 years), so such a timestamp counts from the epoch.
const ABSOLUTE: Duration = Duration::from_secs(1_000_000_000);

/// One histogram of a log, not yet decoded.
#[derive(Debug)]
pub(crate) struct Entry {
    pub(crate) line: u64,
    pub(crate) tag: Option<String>,
    /// Since the epoch, if the log records its start.
    pub(crate) start: Duration,
    pub(crate) length: Duration,
    encoded: String,
}

#[derive(Debug)]
pub(crate) struct Reader<R> {
    source: R,
    line: u64,
    start_time: Option<Duration>,
    /// The origin of the interval timestamps.
    base_time: Option<Duration>,
    has_sums: bool,
    follows_tagged: bool,
    is_truncated: bool,
}

impl<R: BufRead> Reader<R> {
    pub(crate) fn new(source: R) -> Reader<R> {
        Reader {
            source,
            line: 0,
            start_time: None,
            base_time: None,
            has_sums: false,
            follows_tagged: false,
            is_truncated: false,
        }
    }

    /// Whether an incomplete last line was ignored.
    pub(crate) fn is_truncated(&self) -> bool {
        self.is_truncated
    }

    /// The next histogram. Sums of earlier ones are skipped.
    pub(crate) fn next_entry(&mut self) -> Result<Option<Entry>, String> {
        let mut line = Vec::new();
        loop {
            line.clear();
            self.line += 1;
            let mut limited = self.source.by_ref().take((MAX_MIB << 20) as u64 + 1);
            if limited.read_until(b'\n', &mut line).map_err(|error| error.to_string())? == 0 {
                return Ok(None);
            }
            if line.len() > MAX_MIB << 20 {
                return Err(format!("line {} is longer than {MAX_MIB} MiB", self.line));
            }
            if !line.ends_with(b"\n") {
                line.push(b'\n');
                let whole = self
                    .parse(&line)
                    .and_then(|entry| entry.map(|entry| entry.values().map(|_| entry)).transpose());
                self.is_truncated = whole.is_err();
                return Ok(whole.unwrap_or(None));
            }
            let parsed = self.parse(&line).map_err(|error| format!("line {}: {error}", self.line));
            if let Some(entry) = parsed? {
                return Ok(Some(entry));
            }
        }
    }

    fn parse(&mut self, line: &[u8]) -> Result<Option<Entry>, String> {
        let text = line.trim_ascii();
        self.has_sums |= text.strip_prefix(b"#") == Some(SUMS.as_bytes());
        if text.is_empty() {
            return Ok(None);
        }
        let Some(entry) = IntervalLogIterator::new(line).next() else { return Ok(None) };
        let time = |time| if time <= MAX_TIME { Ok(time) } else { Err("a time is out of range") };
        match entry.map_err(|_| "not a valid histogram log line")? {
            LogEntry::StartTime(start) => self.start_time = Some(time(start)?),
            LogEntry::BaseTime(base) => self.base_time = Some(time(base)?),
            LogEntry::Interval(interval) => {
                let tag = interval.tag().map(|tag| tag.as_str().to_owned());
                if tag.as_ref().is_some_and(|tag| tag.len() > MAX_TAG_BYTES) {
                    return Err(format!("the tag is longer than {MAX_TAG_BYTES} bytes"));
                }
                let followed_tagged = std::mem::replace(&mut self.follows_tagged, tag.is_some());
                if self.has_sums && followed_tagged && tag.is_none() {
                    return Ok(None);
                }
                // Without BaseTime, the first timestamp shows whether they count from StartTime.
                let stamp = time(interval.start_timestamp())?;
                let start = self.start_time.filter(|start| stamp < ABSOLUTE.min(*start / 2));
                let base = *self.base_time.get_or_insert(start.unwrap_or_default());
                return Ok(Some(Entry {
                    line: self.line,
                    tag,
                    start: base + stamp,
                    length: time(interval.duration())?,
                    encoded: interval.encoded_histogram().to_owned(),
                }));
            }
        }
        Ok(None)
    }
}

impl Entry {
    /// Each recorded value with its count.
    pub(crate) fn values(&self) -> Result<Vec<(u64, u64)>, String> {
        let bytes = BASE64_STANDARD.decode(&self.encoded).map_err(|error| error.to_string())?;
        let bytes = decompressed(bytes)?;
        // The library allocates the length that the header claims before it reads that much.
        let claimed = bytes.get(4..8).and_then(|length| length.try_into().ok());
        if claimed.is_none_or(|length| u32::from_be_bytes(length) as usize > bytes.len()) {
            return Err("the histogram is incomplete".into());
        }
        let histogram = Deserializer::new().deserialize::<u64, _>(&mut &bytes[..]);
        let histogram = histogram.map_err(|error| error.to_string())?;
        if histogram.len() > MAX_OPERATIONS {
            return Err(format!("the histogram has more than {MAX_OPERATIONS} values"));
        }
        let values = histogram.iter_recorded();
        Ok(values.map(|value| (value.value_iterated_to(), value.count_at_value())).collect())
    }
}

/// A compressed histogram is a cookie, a length and a zlib stream.
fn decompressed(bytes: Vec<u8>) -> Result<Vec<u8>, String> {
    const COMPRESSED: [u8; 4] = 0x1c84_9314_u32.to_be_bytes();
    if !bytes.starts_with(&COMPRESSED) {
        return Ok(bytes);
    }
    let mut plain = Vec::new();
    let stream = ZlibDecoder::new(bytes.get(8..).unwrap_or_default());
    let read = stream.take((MAX_MIB << 20) as u64 + 1).read_to_end(&mut plain);
    if read.map_err(|error| error.to_string())? > MAX_MIB << 20 {
        return Err(format!("the histogram is larger than {MAX_MIB} MiB"));
    }
    if plain.starts_with(&COMPRESSED) {
        return Err("the histogram is compressed twice".into());
    }
    Ok(plain)
}

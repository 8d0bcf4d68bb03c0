//! The trace: every input and effect of the state machines as text, hashed into a digest for
//! comparing runs. Callers decide which lines to record.

use core::fmt::{self, Write};
use core::time::Duration;

/// A callback that receives each line of a trace.
pub type TraceSink = Box<dyn FnMut(&str)>;

/// The running digest of a trace, and its optional sink.
pub(crate) struct Trace {
    /// Whether lines are recorded.
    on: bool,
    digest: Fnv,
    lines: u64,
    sink: Option<TraceSink>,
}

/// FNV-1a over eight bytes at a time. It only needs to distinguish runs.
struct Fnv(u64);

impl Write for Fnv {
    fn write_str(&mut self, text: &str) -> fmt::Result {
        let (words, rest) = text.as_bytes().as_chunks::<8>();
        for word in words {
            self.fold(u64::from_be_bytes(*word));
        }
        for byte in rest {
            self.fold(u64::from(*byte));
        }
        Ok(())
    }
}

impl Fnv {
    fn fold(&mut self, word: u64) {
        self.0 = (self.0 ^ word).wrapping_mul(0x0000_0100_0000_01b3).rotate_left(29);
    }
}

impl Trace {
    /// Creates a trace, which records lines if `on` is set or there is a sink.
    pub(crate) fn new(on: bool, sink: Option<TraceSink>) -> Self {
        Self { on: on || sink.is_some(), digest: Fnv(0xcbf2_9ce4_8422_2325), lines: 0, sink }
    }

    /// Records one line at a moment of virtual time.
    pub(crate) fn record(&mut self, now: Duration, line: fmt::Arguments<'_>) {
        if !self.on {
            return;
        }
        self.lines += 1;
        self.digest.fold(now.as_nanos() as u64);
        self.digest.write_fmt(line).expect("neither hashing nor Debug formatting can fail");
        if let Some(sink) = &mut self.sink {
            sink(&format!("{:>12.6} {line}", now.as_secs_f64()));
        }
    }

    pub(crate) fn digest(&self) -> u64 {
        self.digest.0
    }

    pub(crate) fn lines(&self) -> u64 {
        self.lines
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::cell::RefCell;
    use std::rc::Rc;

    fn digest(lines: &[(u64, &str)]) -> u64 {
        let mut trace = Trace::new(true, None);
        for (at, line) in lines {
            trace.record(Duration::from_millis(*at), format_args!("{line}"));
        }
        trace.digest()
    }

    #[test]
    fn a_trace_depends_on_every_line_its_time_and_the_order() {
        let base = digest(&[(1, "a line of text"), (2, "b")]);
        assert_eq!(base, digest(&[(1, "a line of text"), (2, "b")]));
        assert_ne!(base, digest(&[(2, "b"), (1, "a line of text")]));
        assert_ne!(base, digest(&[(1, "a line of text"), (3, "b")]));
        assert_ne!(base, digest(&[(1, "a line of texT"), (2, "b")]));
    }

    #[test]
    fn a_sink_is_shown_the_lines() {
        let lines = Rc::new(RefCell::new(Vec::new()));
        let seen = Rc::clone(&lines);
        let mut trace = Trace::new(
            false,
            Some(Box::new(move |line: &str| seen.borrow_mut().push(line.to_owned()))),
        );
        trace.record(Duration::from_millis(1500), format_args!("n{} wakes", 0));
        assert_eq!(*lines.borrow(), ["    1.500000 n0 wakes"]);
    }
}

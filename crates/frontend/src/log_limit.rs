//! Bounds a kind of log line that clients can cause at any rate.

use std::time::Duration;

const WINDOW: Duration = Duration::from_secs(10);

#[derive(Debug)]
pub struct LogLimit {
    lines_per_window: u32,
    window_ends: Duration,
    lines: u32,
    suppressed: u64,
}

impl LogLimit {
    /// Allows this many lines in ten seconds.
    pub fn new(lines_per_window: u32) -> Self {
        Self { lines_per_window, window_ends: Duration::ZERO, lines: 0, suppressed: 0 }
    }

    /// If a line may be written, returns how many have been suppressed since the last one.
    pub fn admit(&mut self, now: Duration) -> Option<u64> {
        if now >= self.window_ends {
            self.window_ends = now + WINDOW;
            self.lines = 0;
        }
        if self.lines == self.lines_per_window {
            self.suppressed += 1;
            return None;
        }
        self.lines += 1;
        Some(std::mem::take(&mut self.suppressed))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_line_after_a_flood_tells_how_many_were_suppressed() {
        let (mut limit, start) = (LogLimit::new(10), Duration::from_secs(3));
        let lines: Vec<u64> = (0..25).filter_map(|_| limit.admit(start)).collect();
        assert_eq!(lines, [0; 10]);
        assert_eq!(limit.admit(start + WINDOW - Duration::from_millis(1)), None);
        assert_eq!(limit.admit(start + WINDOW), Some(16));
        assert_eq!(limit.admit(start + WINDOW), Some(0));
    }
}

//! Measures for how long requests are late, so that streams can pause in proportion. It times one
//! request after the other, so the total grows no faster than the clock, whatever the load.

use core::time::Duration;

use crate::Op;

/// A request is late once it has taken this multiple of the usual time.
const LATE_FACTOR: u32 = 3;
/// A request that takes longer waits for something else, such as a failover or a watched key.
const MAX_DURATION: Duration = Duration::from_millis(500);
/// The usual time changes by this part with each request. Beside a stream it changes far more
/// slowly, or the delay that the stream causes would soon count as usual.
const STEP_DIVISOR: u32 = 256;
const STREAM_STEP_DIVISOR: u32 = 64 * STEP_DIVISOR;
/// A stream counts as running for this long after each of its steps.
const STREAM_GAP: Duration = Duration::from_secs(5);

#[derive(Debug, Default)]
pub(crate) struct Delays {
    /// The request that is being timed, and its start.
    timed: Option<(Op, Duration)>,
    /// An estimate of the lower quartile.
    usual: Option<Duration>,
    total: Duration,
    streams_until: Duration,
}

impl Delays {
    pub(crate) fn start(&mut self, op: Op, now: Duration) {
        if self.timed.is_none_or(|(_, since)| now.saturating_sub(since) > MAX_DURATION) {
            self.timed = Some((op, now));
        }
    }

    pub(crate) fn end(&mut self, op: Op, now: Duration) {
        let Some((_, since)) = self.timed.take_if(|(timed, _)| *timed == op) else { return };
        let took = now.saturating_sub(since);
        if took.is_zero() || took > MAX_DURATION {
            return;
        }
        let usual = self.usual.unwrap_or(took);
        self.total += took.saturating_sub(usual * LATE_FACTOR);
        let divisor = if now < self.streams_until { STREAM_STEP_DIVISOR } else { STEP_DIVISOR };
        let step = usual / divisor;
        self.usual = Some(if took < usual { usual - 3 * step } else { usual + step });
    }

    /// Notes that this shard is the source of a stream.
    pub(crate) fn on_stream(&mut self, now: Duration) {
        self.streams_until = now.saturating_add(STREAM_GAP);
    }

    /// The delay since startup.
    pub(crate) fn total(&self) -> Duration {
        self.total
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_time_beyond_the_usual_counts_until_it_has_become_usual() {
        let mut delays = Delays::default();
        let mut delay_ms = |requests: usize, took_ms| {
            let before = delays.total();
            for _ in 0..requests {
                delays.start(Op::UNNAMED, Duration::ZERO);
                delays.end(Op::UNNAMED, Duration::from_millis(took_ms));
            }
            (delays.total() - before).as_millis()
        };
        assert_eq!(delay_ms(100, 2), 0);
        assert_eq!(delay_ms(1, 60_000), 0);
        assert!((13..=14).contains(&delay_ms(1, 20)));
        assert!(delay_ms(1000, 20) > 1000);
        assert_eq!(delay_ms(100, 20), 0);

        delays.on_stream(Duration::ZERO);
        for _ in 0..1000 {
            let before = delays.total();
            delays.start(Op::UNNAMED, Duration::ZERO);
            delays.end(Op::UNNAMED, Duration::from_millis(100));
            assert!(delays.total() > before, "the delay beside a stream has become usual");
        }
    }
}

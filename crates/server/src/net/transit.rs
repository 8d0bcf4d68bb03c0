//! Estimates how long messages were in transit. A request carries its timeout and the time at which
//! that started. Later delays (a paused process, a network partition, a full socket) must not
//! extend it.
//!
//! The clocks of two machines are unrelated. However, each sender counts from when it requested the
//! connection, which was accepted here shortly afterwards, and most messages have negligible
//! latency. A message's delay is therefore its transit time in excess of the fastest message's.
//!
//! Late messages never move this baseline, so a series of delayed messages does not make the next
//! one look timely. As a result, a machine whose clock stopped, such as a paused VM, appears to
//! send only late messages. If no request arrives in time any more, the connection must be closed
//! so that the next one recalibrates.

use std::time::Duration;

use kvorum_frontend::arrival::STALL;

/// Two clocks drift apart by at most one part in this many, since NTP slews each by at most half of
/// that.
const DRIFT: u32 = 1000;
/// The connection is closed if all requests are late for this long.
const MAX_LATE_PERIOD: Duration = Duration::from_secs(5);

/// The transit time estimate of one connection.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Transit {
    /// The sender's time zero on this node's clock, in nanoseconds, as estimated from the fastest
    /// message (received at `quickest_at`). Never too early, except for drift.
    began: i64,
    quickest_at: Duration,
    /// The arrival times of the first and last request in the current run of late requests.
    late: Option<(Duration, Duration)>,
    /// Whether the connection or any message has arrived while this node was not stalled. Until
    /// then, even the fastest message may have been delayed.
    is_calibrated: bool,
}

impl Transit {
    /// Starts the estimate for a newly accepted connection.
    pub(crate) fn accepted(now: Duration, is_delayed: bool) -> Self {
        Self { began: nanos(now), quickest_at: now, late: None, is_calibrated: !is_delayed }
    }

    /// Converts the sender's timestamp `sender_ms` to this node's clock. The message is read at
    /// `now`, and arrived no earlier than `arrived`.
    pub(crate) fn moment(&mut self, sender_ms: i64, arrived: Duration, now: Duration) -> Duration {
        self.is_calibrated |= now.saturating_sub(arrived) < STALL;
        let began = nanos(now)
            .saturating_sub(sender_ms.saturating_mul(1_000_000).clamp(-MAX_NANOS, MAX_NANOS));
        let drift = nanos(now.saturating_sub(self.quickest_at) / DRIFT);
        let held_up = Duration::from_nanos(u64::try_from(began - self.began - drift).unwrap_or(0));
        if held_up.is_zero() {
            (self.began, self.quickest_at) = (began, now);
        }
        let moment = now.saturating_sub(held_up);
        if self.is_calibrated { moment } else { moment.min(arrived) }
    }

    /// Records whether a request with the deadline `until` arrived in time.
    pub(crate) fn note(&mut self, until: Duration, now: Duration) {
        self.late =
            if until > now { None } else { Some((self.late.map_or(now, |(first, _)| first), now)) };
    }

    /// Whether the connection must be closed, so that the next one recalibrates the sender's clock.
    pub(crate) fn is_always_late(&self) -> bool {
        self.late.is_some_and(|(first, last)| last.saturating_sub(first) >= MAX_LATE_PERIOD)
    }
}

/// Times saturate at this many nanoseconds (36 years), so that several can be added without
/// overflow.
const MAX_NANOS: i64 = i64::MAX / 8;

fn nanos(duration: Duration) -> i64 {
    i64::try_from(duration.as_nanos()).unwrap_or(MAX_NANOS).min(MAX_NANOS)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ms(ms: u64) -> Duration {
        Duration::from_millis(ms)
    }

    /// The sender requested the connection at 5000 ms on this node's clock.
    fn opened() -> Transit {
        Transit::accepted(ms(5_003), false)
    }

    /// The estimated delay of a message sent `left_ms` after that, with a transit time of
    /// `takes_ms`.
    fn held_up(transit: &mut Transit, left_ms: u64, takes_ms: u64) -> u64 {
        let now = ms(5_000 + left_ms + takes_ms);
        (now - transit.moment(left_ms as i64, now, now)).as_millis() as u64
    }

    #[test]
    fn delayed_messages_are_backdated() {
        let mut transit = opened();
        assert_eq!(held_up(&mut transit, 10, 1), 0, "the fastest so far");
        assert_eq!(held_up(&mut transit, 20, 1), 0);
        // This node stalls for eight seconds.
        assert_eq!(held_up(&mut transit, 30, 8_001), 7_991, "minus 0.1% of the gap, for drift");
        assert_eq!(held_up(&mut transit, 8_020, 11), 1);
    }

    #[test]
    fn the_accept_time_reveals_a_delayed_first_message() {
        assert_eq!(held_up(&mut opened(), 4, 2_000), 1_994);
    }

    #[test]
    fn a_connection_that_was_accepted_late_proves_nothing_until_a_message_comes_in_time() {
        // It was requested at 5000, during a stall from 4000 to 8000.
        let mut transit = Transit::accepted(ms(8_000), true);
        // Another stall, from 9000 to 11000, is shorter than the first.
        assert_eq!(transit.moment(4_100, ms(9_000), ms(11_000)), ms(9_000));
        assert_eq!(transit.moment(7_000, ms(12_000), ms(12_000)), ms(12_000));
        // From now on the sender's time is more precise than the start of a stall.
        assert!(transit.moment(10_000, ms(13_000), ms(15_000)) > ms(14_900));
    }

    #[test]
    fn late_messages_do_not_move_the_baseline() {
        let mut transit = opened();
        for round in 0..100 {
            let held_up = held_up(&mut transit, round * 3_000, 1_300);
            assert!(held_up > 900, "{held_up} ms in round {round}");
        }
    }

    #[test]
    fn clocks_of_different_speed_do_not_make_requests_look_late() {
        for fast in [1.0005, 0.9995] {
            for silence in [1, 5, 3_600, 86_400] {
                let mut transit = opened();
                let mut elapsed = ms(0);
                for message in 0..200 {
                    // Some messages come in bursts.
                    elapsed += if message % 4 == 0 { ms(silence * 1000) } else { ms(20) };
                    let now = ms(5_003) + elapsed;
                    let held_up =
                        now - transit.moment(elapsed.mul_f64(fast).as_millis() as i64, now, now);
                    assert!(
                        held_up <= ms(3),
                        "{held_up:?} at message {message} after {silence} s, {fast}"
                    );
                }
            }
        }
    }

    #[test]
    fn a_sender_whose_clock_stopped_must_reconnect() {
        let mut transit = opened();
        let mut is_always_late = |left_ms: u64, takes_ms| {
            let now = ms(5_000 + left_ms + takes_ms);
            let since = transit.moment(left_ms as i64, now, now);
            transit.note(since + ms(2_000), now);
            transit.is_always_late()
        };
        assert!(!is_always_late(100, 1));
        // A one-off delay, from a pause or a burst.
        assert!(!is_always_late(200, 60_000));
        assert!(!is_always_late(60_300, 1));
        // A virtual machine was paused for a minute, and its clock with it.
        assert!(!is_always_late(60_400, 60_000) && !is_always_late(65_300, 60_000));
        assert!(is_always_late(65_500, 60_000));
    }

    #[test]
    fn extreme_timestamps_do_not_overflow() {
        let mut transit = opened();
        for (sender_ms, now) in
            [(i64::MAX, ms(6_000)), (1, ms(6_001)), (i64::MIN, ms(6_002)), (0, Duration::MAX)]
        {
            assert!(transit.moment(sender_ms, now, now) <= now);
        }
    }
}

//! How long messages were on their way. A request says how long it is waited for, and since when;
//! what held it up since - a process that stood still, a cut, a full socket - must not prolong
//! that.
//!
//! Clocks of two machines have nothing in common. But each sender counts from the moment at which
//! it asked for the connection, which was accepted here a little later, and most messages take next
//! to no time. So by how much a message took longer than the quickest, it was held up.
//!
//! Late messages prove nothing of the clocks: where only those come that were held up, the next one
//! is no quicker for it. But a machine whose clock stood still with it, such as a virtual one that
//! was paused, seems to send nothing but late ones. So where nothing comes in time any more the
//! connection has to end, and the next one begins anew.

use std::time::Duration;

use crate::net::arrival::STALL;

/// Two clocks drift apart by no more than one part in so many: NTP slews each by half of that at
/// most.
const DRIFT: u32 = 1000;
/// For so long nothing may come in time.
const LATE_FOR: Duration = Duration::from_secs(5);

/// What is known of the messages of one connection.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Transit {
    /// When the sender began to count, in nanoseconds of this node's time, as the quickest message
    /// made it look, which came at that time. Never too early, but for drift.
    began: i64,
    quickest_at: Duration,
    /// The first and the last of those requests that came too late, if none has come in time since.
    late: Option<(Duration, Duration)>,
    /// Whether the opening of the connection, or any message, has arrived without a stall of this
    /// node. Until then even the quickest may have been held up.
    is_calibrated: bool,
}

impl Transit {
    /// The connection that the sender had asked for is accepted.
    pub(crate) fn accepted(now: Duration, is_delayed: bool) -> Self {
        Self { began: nanos(now), quickest_at: now, late: None, is_calibrated: !is_delayed }
    }

    /// The moment that a message names, by this node's time; `told_ms` is it by the sender's. The
    /// message is read now, and has not arrived before `arrived`.
    pub(crate) fn moment(&mut self, told_ms: i64, arrived: Duration, now: Duration) -> Duration {
        self.is_calibrated |= now.saturating_sub(arrived) < STALL;
        let began = nanos(now).saturating_sub(told_ms.saturating_mul(1_000_000).clamp(-MOST, MOST));
        let drift = nanos(now.saturating_sub(self.quickest_at) / DRIFT);
        let held_up = Duration::from_nanos(u64::try_from(began - self.began - drift).unwrap_or(0));
        if held_up.is_zero() {
            (self.began, self.quickest_at) = (began, now);
        }
        let moment = now.saturating_sub(held_up);
        if self.is_calibrated { moment } else { moment.min(arrived) }
    }

    /// Notes until when somebody waits for a request that has come.
    pub(crate) fn note(&mut self, until: Duration, now: Duration) {
        self.late =
            if until > now { None } else { Some((self.late.map_or(now, |(first, _)| first), now)) };
    }

    /// Whether the connection has to end, so that the next one shows what the sender's clock has
    /// come to.
    pub(crate) fn is_always_late(&self) -> bool {
        self.late.is_some_and(|(first, last)| last.saturating_sub(first) >= LATE_FOR)
    }
}

/// The longest time that is told apart, in nanoseconds: 36 years. Some of them can be added up.
const MOST: i64 = i64::MAX / 8;

fn nanos(duration: Duration) -> i64 {
    i64::try_from(duration.as_nanos()).unwrap_or(MOST).min(MOST)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ms(ms: u64) -> Duration {
        Duration::from_millis(ms)
    }

    /// The sender asked for the connection when this node's time was 5000 ms.
    fn opened() -> Transit {
        Transit::accepted(ms(5_003), false)
    }

    /// How long a message seems to be held up that leaves so long after that, and takes so long.
    fn held_up(transit: &mut Transit, left_ms: u64, takes_ms: u64) -> u64 {
        let now = ms(5_000 + left_ms + takes_ms);
        (now - transit.moment(left_ms as i64, now, now)).as_millis() as u64
    }

    #[test]
    fn what_was_held_up_left_earlier_than_it_arrived() {
        let mut transit = opened();
        assert_eq!(held_up(&mut transit, 10, 1), 0, "the quickest so far");
        assert_eq!(held_up(&mut transit, 20, 1), 0);
        // This node stands still for eight seconds.
        assert_eq!(held_up(&mut transit, 30, 8_001), 7_991, "but for a thousandth of the silence");
        assert_eq!(held_up(&mut transit, 8_020, 11), 1);
    }

    #[test]
    fn a_first_message_that_was_held_up_is_known_by_when_the_connection_was_accepted() {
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
    fn where_only_late_messages_come_the_next_is_no_quicker_for_it() {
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
                    // Some come close behind each other.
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
    fn a_sender_whose_clock_stood_still_has_to_connect_again() {
        let mut transit = opened();
        let mut is_always_late = |left_ms: u64, takes_ms| {
            let now = ms(5_000 + left_ms + takes_ms);
            let since = transit.moment(left_ms as i64, now, now);
            transit.note(since + ms(2_000), now);
            transit.is_always_late()
        };
        assert!(!is_always_late(100, 1));
        // Held up for once: by a pause, or by a burst.
        assert!(!is_always_late(200, 60_000));
        assert!(!is_always_late(60_300, 1));
        // A virtual machine was paused for a minute, and its clock with it.
        assert!(!is_always_late(60_400, 60_000) && !is_always_late(65_300, 60_000));
        assert!(is_always_late(65_500, 60_000));
    }

    #[test]
    fn nonsense_harms_nobody() {
        let mut transit = opened();
        for (told, now) in
            [(i64::MAX, ms(6_000)), (1, ms(6_001)), (i64::MIN, ms(6_002)), (0, Duration::MAX)]
        {
            assert!(transit.moment(told, now, now) <= now);
        }
    }
}

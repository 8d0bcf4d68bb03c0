//! Estimates how long input has waited for a thread that did not run.
//!
//! Deadlines count from the earliest time at which a request may have arrived. If stalls follow
//! each other, that is many stalls ago, although the thread has read its sockets in between. So for
//! statistics, a wait is limited by the gaps that the thread has really had.

use std::collections::VecDeque;
use std::time::Duration;

use kvorum_frontend::arrival::STALL;

const KEPT: usize = 32;

#[derive(Debug, Default)]
pub(super) struct Gaps {
    last_turn_end: Duration,
    /// The latest long times from the end of one turn to the end of the next, the newest first.
    long: VecDeque<Gap>,
}

#[derive(Debug)]
struct Gap {
    end: Duration,
    length: Duration,
}

impl Gaps {
    pub(super) fn on_turn_end(&mut self, now: Duration) {
        let length = now.saturating_sub(std::mem::replace(&mut self.last_turn_end, now));
        if length >= STALL {
            self.long.truncate(KEPT - 1);
            self.long.push_front(Gap { end: now, length });
        }
    }

    /// The likely arrival of input that was read at `read`, and has not arrived before `earliest`.
    /// It may have waited for two gaps: until its socket was polled, and until its task ran.
    pub(super) fn arrival(&self, earliest: Duration, read: Duration) -> Duration {
        if read.saturating_sub(earliest) < STALL {
            return earliest;
        }
        let since_then = self.long.iter().take_while(|gap| gap.end > earliest);
        let open = read.saturating_sub(self.last_turn_end);
        let longest = since_then.map(|gap| gap.length).fold(open.max(STALL), Duration::max);
        earliest.max(read.saturating_sub(2 * longest))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_long_stall_counts_in_full_but_many_short_ones_do_not_add_up() {
        let ms = Duration::from_millis;
        let mut gaps = Gaps::default();
        assert_eq!(gaps.arrival(ms(0), ms(3000)), ms(0));
        gaps.on_turn_end(ms(3000));
        gaps.on_turn_end(ms(3060));
        assert_eq!(gaps.arrival(ms(0), ms(3061)), ms(0));
        (1..=20).for_each(|turn| gaps.on_turn_end(ms(3060 + 100 * turn)));
        assert_eq!(gaps.arrival(ms(4000), ms(5060)), ms(4860));
    }
}

//! When to repeat a request that exceeded its user's rate limit.

use core::time::Duration;

/// Returns the pause before the next attempt, or `None` to give up. `left` is what remains of the
/// call's `timeout`.
///
/// The pause is the node's `wait` plus some `backoff`, so that concurrent calls do not all return
/// for the same free slot. A quarter of the timeout is kept for the request itself: with less, a
/// write could time out, which would turn a definite rejection into an unknown outcome.
pub(crate) fn pause(
    wait: Duration,
    backoff: Duration,
    left: Duration,
    timeout: Duration,
) -> Option<Duration> {
    let spare = left.checked_sub(timeout / 4)?.checked_sub(wait)?;
    Some(wait + backoff.min(spare))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_pause_covers_the_wait_and_leaves_time_for_the_request() {
        let ms = Duration::from_millis;
        let pause = |wait, backoff, left| pause(ms(wait), ms(backoff), ms(left), ms(1000));
        assert_eq!(pause(100, 20, 1000), Some(ms(120)));
        assert_eq!(pause(100, 900, 1000), Some(ms(750)));
        assert_eq!(pause(800, 0, 1000), None);
        assert_eq!(pause(1, 0, 200), None);
    }
}

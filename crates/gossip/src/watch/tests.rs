//! Suspicion timeouts.

use super::*;

const ROUND: u64 = 200_000;

fn timeouts(health: u64) -> Timeouts {
    Timeouts::new(&Config::default(), ROUND, health)
}

/// Returns a watch that has seen `times` heartbeats at this interval, and the time of the last one.
fn regular(times: u64, interval: u64) -> (Watch, u64) {
    let mut watch = Watch::new(0, 0);
    for time in 1..=times {
        watch.on_direct_heartbeat(time, &timeouts(1), time * interval);
    }
    (watch, times * interval)
}

#[test]
fn a_regular_member_times_out_after_nine_rounds() {
    let (watch, last) = regular(50, ROUND);
    let rounds = (watch.due(&timeouts(1)) - last) as f64 / ROUND as f64;
    assert!((9.0..9.5).contains(&rounds), "{rounds}");
    assert_eq!(
        Watch::new(0, 7).due(&timeouts(1)) - 7,
        watch.due(&timeouts(1)) - last,
        "a new watch has the same timeout"
    );
}

#[test]
fn the_timeout_follows_observed_intervals_within_bounds() {
    let timeout = |interval| {
        let (watch, last) = regular(100, interval);
        watch.due(&timeouts(1)) - last
    };
    assert!(timeout(ROUND * 3 / 2) > timeout(ROUND) * 13 / 10);
    assert_eq!(timeout(ROUND * 100), 10_000_000, "the upper bound");
    assert_eq!(timeout(1), timeout(ROUND), "the mean is at least one round");
    let low = Config { phi: 0.5, ..Config::default() };
    assert_eq!(Timeouts::new(&low, ROUND, 1).timeout(ROUND), 1_600_000, "the lower bound");
    assert_eq!(
        timeouts(3).timeout(ROUND),
        timeouts(1).timeout(ROUND) * 3,
        "poor local health lengthens the timeout"
    );
}

#[test]
fn old_intervals_are_forgotten() {
    let (mut watch, mut now) = regular(100, ROUND * 4);
    let slow = watch.timeout(&timeouts(1));
    for counter in 101..=100 + WINDOW as u64 {
        now += ROUND;
        assert_eq!(watch.on_direct_heartbeat(counter, &timeouts(1), now), Some(ROUND));
    }
    assert!(slow > 3 * timeouts(1).timeout(ROUND));
    assert_eq!(watch.timeout(&timeouts(1)), timeouts(1).timeout(ROUND));
}

#[test]
fn only_a_rising_heartbeat_is_a_sign_of_life() {
    let (mut watch, last) = regular(10, ROUND);
    let due = watch.due(&timeouts(1));
    assert_eq!(watch.on_direct_heartbeat(10, &timeouts(1), last + 5 * ROUND), None);
    assert_eq!(watch.on_direct_heartbeat(9, &timeouts(1), last + 5 * ROUND), None);
    assert!(
        !watch.on_relayed_heartbeat(10 + SLACK, true, last + 5 * ROUND),
        "this heartbeat may predate the failure"
    );
    assert_eq!(watch.due(&timeouts(1)), due);
    assert!(watch.on_relayed_heartbeat(11 + SLACK, false, last + 5 * ROUND));
    assert_eq!(watch.due(&timeouts(1)), due + 5 * ROUND);
}

#[test]
fn a_false_suspicion_doubles_the_timeout_until_it_decays() {
    let (mut watch, mut now) = regular(10, ROUND);
    let usual = watch.timeout(&timeouts(1));
    let mut counter = 10;
    for wrong in 1..=10 {
        counter += SLACK + 1;
        assert!(watch.on_relayed_heartbeat(counter, true, now));
        assert_eq!(watch.timeout(&timeouts(1)), usual << wrong.min(MAX_BACKOFF));
    }
    for _ in 0..HEARTBEATS_PER_DECAY {
        (counter, now) = (counter + 1, now + ROUND);
        watch.on_direct_heartbeat(counter, &timeouts(1), now);
    }
    assert_eq!(watch.timeout(&timeouts(1)), usual << (MAX_BACKOFF - 1));
}

#[test]
fn failed_requests_and_suspicions_shorten_the_timeout_until_a_heartbeat() {
    let (mut watch, last) = regular(10, ROUND);
    let timeout = watch.timeout(&timeouts(1));
    assert!(watch.failed(last) && !watch.failed(last + ROUND), "the first failure counts");
    assert_eq!(watch.due(&timeouts(1)), last + timeout / 4);
    watch.answered();
    watch.start_probe(3, last);
    assert_eq!(watch.due(&timeouts(1)), last + timeout / 2);
    assert!(watch.failed(last + ROUND));
    watch.on_direct_heartbeat(11, &timeouts(1), last + ROUND);
    assert_eq!(watch.due(&timeouts(1)), last + ROUND + watch.timeout(&timeouts(1)));
}

#[test]
fn a_local_pause_extends_the_timeout() {
    let (mut watch, last) = regular(10, ROUND);
    let due = watch.due(&timeouts(1));
    watch.extend_timeout(30 * ROUND, last + 30 * ROUND);
    assert_eq!(watch.due(&timeouts(1)), due + 30 * ROUND);
    assert_eq!(
        watch.on_direct_heartbeat(11, &timeouts(1), last + 31 * ROUND),
        Some(ROUND),
        "the pause is not part of the interval"
    );
    watch.extend_timeout(u64::MAX, last + 40 * ROUND);
    assert_eq!(
        watch.due(&timeouts(1)),
        last + 40 * ROUND + watch.timeout(&timeouts(1)),
        "the timeout restarts now at the latest"
    );
}

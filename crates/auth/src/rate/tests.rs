use super::*;

fn limiter(requests: u64, bytes: u64) -> Limiter {
    Limiter::new(RateLimits::new(Some(requests), Some(bytes)))
}

fn ms(millis: u64) -> Duration {
    Duration::from_millis(millis)
}

/// How many of `count` simultaneous requests of `bytes` are admitted.
fn admitted(limiter: &Limiter, count: usize, bytes: u64, now: Duration) -> usize {
    (0..count).filter(|_| limiter.admit(bytes, now).is_ok()).count()
}

#[test]
fn idleness_saves_up_one_second_and_no_more() {
    for rate in [1, 3, 7, 1000] {
        let limiter = limiter(rate, 0);
        assert_eq!(admitted(&limiter, 5000, 0, ms(0)), rate as usize);
        assert_eq!(admitted(&limiter, 5000, 0, ms(3_600_000)), rate as usize);
    }
}

#[test]
fn a_flood_gets_the_whole_rate_and_refusals_cost_nothing() {
    let limiter = limiter(500, 0);
    let total: usize = (0..=10_000).map(|at| admitted(&limiter, 20, 0, ms(at))).sum();
    assert_eq!(total, 500 + 10 * 500);
}

#[test]
fn shards_share_the_budget_by_demand() {
    let limiter = limiter(1000, 0);
    admitted(&limiter, 1000, 0, ms(0));
    // Seven requests a millisecond, of which every fourth is the quiet shard's.
    let (mut busy, mut quiet) = (0, 0);
    for step in 1..=70_000 {
        let shard = if step % 4 == 0 { &mut quiet } else { &mut busy };
        *shard += admitted(&limiter, 1, 0, Duration::from_micros(step * 1000 / 7));
    }
    assert_eq!((busy, quiet), (7500, 2500));
}

#[test]
fn the_wait_time_is_exact() {
    let limiter = limiter(10, 0);
    admitted(&limiter, 10, 0, ms(0));
    let exceeded = limiter.admit(0, ms(30)).unwrap_err();
    assert_eq!(exceeded, Exceeded { unit: "requests", per_second: 10, wait: ms(70) });
    assert!(limiter.admit(0, ms(100) - Duration::from_nanos(1)).is_err());
    assert!(limiter.admit(0, ms(100)).is_ok());
}

#[test]
fn a_request_above_one_seconds_bytes_passes_and_is_paid_for() {
    let limiter = limiter(0, 1000);
    assert!(limiter.admit(999, ms(0)).is_ok());
    assert!(limiter.admit(5000, ms(0)).is_ok(), "one byte of budget is enough");
    let exceeded = limiter.admit(1, ms(0)).unwrap_err();
    assert_eq!(exceeded, Exceeded { unit: "bytes", per_second: 1000, wait: ms(5000) });
    assert!(limiter.admit(5000, ms(5000)).is_ok());
}

#[test]
fn bytes_read_count_like_bytes_written() {
    let limiter = limiter(0, 1000);
    assert!(limiter.admit(0, ms(0)).is_ok());
    limiter.charge_bytes(3000, ms(0));
    assert_eq!(limiter.admit(0, ms(0)).unwrap_err().wait, ms(2001));
}

#[test]
fn the_longer_wait_is_reported_and_the_other_limit_is_not_charged() {
    let limiter = limiter(1, 1000);
    assert!(limiter.admit(3000, ms(0)).is_ok());
    assert_eq!(limiter.admit(0, ms(0)).unwrap_err().unit, "bytes");
    assert!(limiter.admit(0, ms(2000)).is_err());
    assert!(limiter.admit(0, ms(2001)).is_ok());
    assert_eq!(limiter.admit(0, ms(2500)).unwrap_err().unit, "requests");
}

#[test]
fn extreme_values_do_not_overflow() {
    assert_eq!(admitted(&limiter(u64::MAX, u64::MAX), 100, 1 << 30, ms(0)), 100);
    assert_eq!(admitted(&limiter(0, 1), 100, u64::MAX, ms(1)), 1);
    assert_eq!(admitted(&limiter(0, 0), 100, u64::MAX, Duration::MAX), 100);
}

#[test]
fn a_bucket_holds_its_burst() {
    let bucket = Bucket::new(NonZeroU64::new(10).unwrap(), ms(5000));
    assert_eq!((0..100).filter(|_| bucket.try_take(ms(0))).count(), 50);
    assert_eq!((0..100).filter(|_| bucket.try_take(ms(1000))).count(), 10);
}

#[test]
fn a_batch_above_the_limit_leaves_a_debt() {
    let limiter = limiter(10, 0);
    limiter.charge_requests(30, ms(0));
    assert_eq!(limiter.admit(0, ms(0)).unwrap_err().wait, ms(2100));
}

//! Exponential backoff between attempts, with jitter so that clients do not retry in lockstep. It
//! uses *full* jitter, which causes the least total work of the common variants (Brooker,
//! "Exponential Backoff And Jitter", 2015).

use core::time::Duration;

/// Generates delays, each uniform between zero and a bound that doubles up to a maximum.
#[derive(Debug)]
pub(crate) struct Backoff {
    bound: Duration,
    longest: Duration,
}

impl Backoff {
    pub(crate) fn new(first: Duration, longest: Duration) -> Backoff {
        Backoff { bound: first, longest }
    }

    /// Returns the next delay.
    pub(crate) fn pause(&mut self) -> Duration {
        let bound = self.bound;
        self.bound = (bound * 2).min(self.longest);
        bound.mul_f64(fastrand::f64())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_delay_bound_doubles_up_to_the_maximum() {
        let mut backoff = Backoff::new(Duration::from_millis(10), Duration::from_millis(60));
        for bound in [10, 20, 40, 60, 60] {
            assert_eq!(backoff.bound, Duration::from_millis(bound));
            let pause = backoff.pause();
            assert!(pause < Duration::from_millis(bound), "{pause:?} of {bound} ms");
        }
    }

    #[test]
    fn jitter_is_full_and_differs_between_clients() {
        let longest = Duration::from_millis(1000);
        let clients: Vec<Vec<Duration>> = (0..50)
            .map(|_| {
                let mut backoff = Backoff::new(longest, longest);
                (0..20).map(|_| backoff.pause()).collect()
            })
            .collect();
        for (index, one) in clients.iter().enumerate() {
            assert!(clients[..index].iter().all(|other| one != other), "{one:?}");
        }
        // Each decile expects 100 of the 1,000 samples; 50 is five standard deviations away.
        for tenth in 0..10 {
            let within = |pause: &&Duration| pause.as_millis() / 100 == tenth;
            let count = clients.iter().flatten().filter(within).count();
            assert!((50..=150).contains(&count), "{count} pauses in tenth {tenth}");
        }
    }
}

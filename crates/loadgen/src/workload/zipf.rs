//! Zipfian ranks in constant time (Gray et al., "Quickly generating billion-record synthetic
//! databases", 1994, section 3.2), as YCSB draws them.

use std::str::FromStr;

use crate::Error;

const MAX_SKEW: f64 = 3.0;
/// This many terms of a zeta sum are added one by one. A formula gives the rest.
const EXACT_TERMS: usize = 1024;

/// The Zipfian constant: the probability of rank `i` is in proportion to `1 / i^skew`. It is above
/// 0, at most 3, and not 1. The default is YCSB's, 0.99.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Skew(pub(crate) f64);

impl Skew {
    pub(crate) fn new(constant: f64) -> Result<Skew, Error> {
        // Gray's formula divides by `1 - constant`.
        if constant > 0.0 && constant <= MAX_SKEW && (constant - 1.0).abs() >= 1e-6 {
            return Ok(Skew(constant));
        }
        Err(Error::Invalid(format!(
            "expected a number above 0 and up to {MAX_SKEW}, other than 1, such as 0.99 or 1.2"
        )))
    }
}

impl Default for Skew {
    fn default() -> Skew {
        Skew(0.99)
    }
}

impl FromStr for Skew {
    type Err = Error;

    fn from_str(text: &str) -> Result<Skew, Error> {
        Skew::new(text.trim().parse().unwrap_or(f64::NAN))
    }
}

/// The sums of `1 / i^theta` from 1 to any number. YCSB adds all terms, which takes a minute for
/// 100 million records.
#[derive(Debug, Clone)]
pub(super) struct Zeta {
    theta: f64,
    /// The sum of the first `n` terms, at index `n`.
    sums: Vec<f64>,
}

impl Zeta {
    pub(super) fn new(Skew(theta): Skew) -> Zeta {
        let mut sums = vec![0.0];
        for term in 1..=EXACT_TERMS {
            sums.push(sums[term - 1] + (term as f64).powf(-theta));
        }
        Zeta { theta, sums }
    }

    pub(super) fn of(&self, items: u64) -> f64 {
        if items <= EXACT_TERMS as u64 {
            return self.sums[items as usize];
        }
        // The midpoint rule, which is off by less than one part in ten million from here on.
        let power = 1.0 - self.theta;
        let integral = |to: f64| (to + 0.5).powf(power) / power;
        self.sums[EXACT_TERMS] + integral(items as f64) - integral(EXACT_TERMS as f64)
    }

    pub(super) fn ranks(&self, items: u64) -> Ranks {
        self.ranks_with_sum(items, self.of(items))
    }

    /// Like [`Zeta::ranks`], with a given value for the sum over `items`.
    pub(super) fn ranks_with_sum(&self, items: u64, zeta: f64) -> Ranks {
        let zeta_of_two = self.sums[2];
        let power = 1.0 - self.theta;
        let eta = (1.0 - (2.0 / items as f64).powf(power)) / (1.0 - zeta_of_two / zeta);
        Ranks { items, zeta, zeta_of_two, eta, alpha: 1.0 / power }
    }
}

/// The parameters for a fixed number of ranks.
#[derive(Debug, Clone, Copy)]
pub(super) struct Ranks {
    items: u64,
    zeta: f64,
    zeta_of_two: f64,
    eta: f64,
    alpha: f64,
}

impl Ranks {
    /// Maps a uniform number in `[0, 1)` to a zero-based rank.
    pub(super) fn rank(&self, unit: f64) -> u64 {
        let scaled = unit * self.zeta;
        if scaled < 1.0 {
            0
        } else if scaled < self.zeta_of_two {
            1
        } else {
            let share = (self.eta * unit - self.eta + 1.0).powf(self.alpha);
            ((self.items as f64 * share) as u64).min(self.items - 1)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn zeta_equals_the_sum_of_its_terms() {
        for theta in [0.01, 0.5, 0.99, 1.2, MAX_SKEW] {
            let zeta = Zeta::new(Skew(theta));
            for items in [1, 2, 1024, 1025, 50_000] {
                let sum: f64 = (1..=items).map(|term| (term as f64).powf(-theta)).sum();
                assert!((zeta.of(items) / sum - 1.0).abs() < 1e-7, "{theta}, {items}");
            }
        }
    }

    #[test]
    fn a_skew_without_a_formula_is_refused() {
        for text in ["0", "1", "1.0", "-0.5", "3.1", "NaN", "high"] {
            assert!(text.parse::<Skew>().is_err(), "{text}");
        }
        assert_eq!("0.99".parse().ok(), Some(Skew::default()));
    }
}

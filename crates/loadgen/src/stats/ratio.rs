//! Estimates how much two samples differ, and whether the difference is significant. Uses Welch's
//! t-test on their logarithms, so that the difference is a ratio.

/// The confidence level. Several metrics are compared at a time, so 95% would give too many false
/// positives.
pub(crate) const CONFIDENCE_PERCENT: u32 = 99;

/// Groups count as alike only if a larger relative difference is ruled out.
const NEGLIGIBLE: f64 = 0.1;

/// The ratio of the second sample's geometric mean to the first's.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) struct Ratio {
    pub(crate) ratio: f64,
    /// The confidence interval at [`CONFIDENCE_PERCENT`]; `None` if either sample has only one
    /// value.
    pub(crate) range: Option<(f64, f64)>,
}

impl Ratio {
    /// Returns `None` if a sample is empty or has a value that is not positive.
    pub(crate) fn of(first: &[f64], second: &[f64]) -> Option<Ratio> {
        let (first, second) = (Sample::of(first)?, Sample::of(second)?);
        let difference = second.mean - first.mean;
        let range = (first.count > 1.0 && second.count > 1.0).then(|| {
            let [a, b] = [first, second].map(|sample| sample.variance / sample.count);
            let freedom = (a + b).powi(2)
                / (a * a / (first.count - 1.0) + b * b / (second.count - 1.0))
                    .max(f64::MIN_POSITIVE);
            let margin = quantile(freedom) * (a + b).sqrt();
            ((difference - margin).exp(), (difference + margin).exp())
        });
        Some(Ratio { ratio: difference.exp(), range })
    }

    /// Whether the difference is significant. `None` if there is no confidence interval, or if it
    /// includes both no difference and one beyond [`NEGLIGIBLE`].
    pub(crate) fn is_shown(&self) -> Option<bool> {
        let (low, high) = self.range?;
        let differs = low > 1.0 || high < 1.0;
        (differs || low >= 1.0 - NEGLIGIBLE && high <= 1.0 + NEGLIGIBLE).then_some(differs)
    }
}

/// Whether groups of these sizes differ with [`CONFIDENCE_PERCENT`] if they do not overlap. Chance
/// alone separates them in 2 of the (first + second choose first) possible orders.
pub(crate) fn is_separation_significant(first: usize, second: usize) -> bool {
    let orders: f64 = (1..=first).map(|n| (second + n) as f64 / n as f64).product();
    2.0 / orders <= f64::from(100 - CONFIDENCE_PERCENT) / 100.0
}

/// The count, mean and variance of a sample's logarithms.
#[derive(Clone, Copy)]
struct Sample {
    count: f64,
    mean: f64,
    variance: f64,
}

impl Sample {
    fn of(values: &[f64]) -> Option<Sample> {
        if values.is_empty() || values.iter().any(|value| *value <= 0.0) {
            return None;
        }
        let count = values.len() as f64;
        let mean = values.iter().map(|value| value.ln()).sum::<f64>() / count;
        let squares: f64 = values.iter().map(|value| (value.ln() - mean).powi(2)).sum();
        Some(Sample { count, mean, variance: squares / (count - 1.0).max(1.0) })
    }
}

/// The 0.995 quantile of Student's t-distribution. The degrees of freedom are rounded down, which
/// widens the interval.
fn quantile(freedom: f64) -> f64 {
    const QUANTILES: [f64; 30] = [
        63.657, 9.925, 5.841, 4.604, 4.032, 3.707, 3.499, 3.355, 3.250, 3.169, 3.106, 3.055, 3.012,
        2.977, 2.947, 2.921, 2.898, 2.878, 2.861, 2.845, 2.831, 2.819, 2.807, 2.797, 2.787, 2.779,
        2.771, 2.763, 2.756, 2.750,
    ];
    let index = (freedom.floor() as usize).clamp(1, QUANTILES.len()) - 1;
    QUANTILES[index]
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::workload::random::Random;

    #[test]
    fn a_clear_difference_is_shown_with_its_size() {
        let before = [100.0, 102.0, 98.0, 101.0, 99.0];
        let after = before.map(|value| value * 1.5);
        let ratio = Ratio::of(&before, &after).unwrap();
        let (low, high) = ratio.range.unwrap();
        assert!((ratio.ratio - 1.5).abs() < 1e-9, "{ratio:?}");
        assert!(low > 1.4 && high < 1.6 && ratio.is_shown() == Some(true), "{ratio:?}");
        assert_eq!(Ratio::of(&before, &before).unwrap().is_shown(), Some(false));
    }

    #[test]
    fn insufficient_data_gives_no_verdict() {
        assert_eq!(Ratio::of(&[1.0], &[2.0]).unwrap().is_shown(), None);
        assert_eq!(Ratio::of(&[1.0, 0.0], &[2.0, 1.0]), None);
        assert_eq!(Ratio::of(&[], &[2.0]), None);
        // With zero variance, even a small difference is significant.
        assert_eq!(Ratio::of(&[1.0, 1.0], &[1.1, 1.1]).unwrap().is_shown(), Some(true));
    }

    #[test]
    fn the_false_positive_rate_is_one_percent() {
        let mut random = Random::new(1, 0);
        // The sum of twelve uniform numbers is nearly normal.
        let mut runs =
            || [(); 5].map(|()| (0.02 * (0..12).map(|_| random.unit()).sum::<f64>()).exp());
        let shown = (0..5000)
            .filter(|_| Ratio::of(&runs(), &runs()).unwrap().is_shown() == Some(true))
            .count();
        assert!((20..75).contains(&shown), "{shown} of 5000");
    }
}

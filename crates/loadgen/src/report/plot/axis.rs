//! Maps values to positions on an axis, and chooses the tick marks.

use crate::stats::latencies::FAILED_US;

/// A scale that maps values to positions from 0 to 1.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) enum Axis {
    /// From zero to `end`.
    Linear { end: f64 },
    /// From one power of ten to another. Failures are placed at the end, beyond all latencies.
    Log { from: i32, to: i32, has_failures: bool },
}

impl Axis {
    /// A linear axis that covers `values`.
    pub(crate) fn linear(values: impl Iterator<Item = f64>) -> Axis {
        let most = values.fold(0.0, f64::max);
        let step = step(most);
        Axis::Linear { end: ((most / step).ceil() * step).max(step) }
    }

    /// A logarithmic axis that covers these latencies. Zeros are ignored.
    pub(crate) fn log(values: impl Iterator<Item = f64>) -> Axis {
        let (mut least, mut most, mut has_failures) = (f64::MAX, 0.0, false);
        for value in values.filter(|value| *value > 0.0) {
            if value >= FAILED_US {
                has_failures = true;
            } else {
                (least, most) = (value.min(least), value.max(most));
            }
        }
        let (least, most) = if most > 0.0 { (least, most) } else { (100.0, 1000.0) };
        let (from, to) = (least.log10().floor() as i32, most.log10().ceil() as i32);
        Axis::Log { from, to: to.max(from + 1), has_failures }
    }

    pub(crate) fn position(self, value: f64) -> f64 {
        let position = match self {
            Axis::Linear { end } => value / end,
            Axis::Log { .. } if value >= FAILED_US => 1.0,
            Axis::Log { from, to, has_failures } => {
                let decades = f64::from(to - from) + f64::from(u8::from(has_failures)) / 2.0;
                (value.max(f64::MIN_POSITIVE).log10() - f64::from(from)) / decades
            }
        };
        position.clamp(0.0, 1.0)
    }

    /// The values at the tick marks.
    pub(crate) fn ticks(self) -> Vec<f64> {
        match self {
            Axis::Linear { end } => {
                let step = step(end);
                (0..).map(|number| f64::from(number) * step).take_while(|it| *it <= end).collect()
            }
            Axis::Log { from, to, has_failures } => {
                let powers = (from..=to).map(|power| 10f64.powi(power));
                powers.chain(has_failures.then_some(FAILED_US)).collect()
            }
        }
    }
}

/// The distance between ticks: 1, 2 or 5 times a power of ten, giving four to ten steps. At least
/// 1, because the axes count operations and seconds.
fn step(most: f64) -> f64 {
    if most <= 4.0 {
        return 1.0;
    }
    let power = 10f64.powf((most / 4.0).log10().floor());
    let times = [5.0, 2.0, 1.0].into_iter().find(|times| times * power <= most / 4.0);
    times.unwrap_or(1.0) * power
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_linear_axis_has_round_ticks_and_covers_all_values() {
        for (most, end, ticks) in
            [(0.0, 1.0, 2), (9.0, 10.0, 6), (2953.0, 3000.0, 7), (41.0, 50.0, 6)]
        {
            let axis = Axis::linear([most, 1.0f64.min(most)].into_iter());
            assert_eq!((axis, axis.ticks().len()), (Axis::Linear { end }, ticks), "{most}");
        }
        assert_eq!(Axis::Linear { end: 10.0 }.position(5.0), 0.5);
    }

    #[test]
    fn failures_are_plotted_beyond_all_latencies() {
        let axis = Axis::log([0.0, 250.0, 43_000.0, FAILED_US].into_iter());
        assert_eq!(axis, Axis::Log { from: 2, to: 5, has_failures: true });
        assert_eq!(axis.position(FAILED_US), 1.0);
        assert!(axis.position(100_000.0) < 0.9 && axis.position(100.0) == 0.0);
        assert_eq!(axis.ticks(), [1e2, 1e3, 1e4, 1e5, FAILED_US]);
        assert_eq!(Axis::log([0.0].into_iter()).ticks(), [100.0, 1000.0]);
    }
}

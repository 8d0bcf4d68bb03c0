//! A counter whose increments return the new count.

use super::{Abstraction, Asked, Model, Numbering};

/// A 64-bit counter. Every operation returns the count after it, and none may overflow.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Counter {
    initial: i64,
}

impl Counter {
    /// A counter that starts at `initial`.
    #[must_use]
    pub fn new(initial: i64) -> Self {
        Self { initial }
    }
}

/// A counter operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Input {
    /// Read the count.
    Read,
    /// Add this amount, which may be negative.
    Add(i64),
}

impl Input {
    fn amount(self) -> i64 {
        match self {
            Self::Read => 0,
            Self::Add(amount) => amount,
        }
    }
}

impl Model for Counter {
    type State = i64;
    type Input = Input;
    type Output = i64;

    fn initial(&self) -> i64 {
        self.initial
    }

    fn step(&self, state: &i64, input: &Input, output: Option<&i64>) -> Option<i64> {
        state.checked_add(input.amount()).filter(|sum| output.is_none_or(|output| output == sum))
    }

    fn abstraction<'a>(&'a self, calls: &[Asked<'a, Input, i64>]) -> impl Abstraction + 'a {
        let calls: Vec<_> =
            calls.iter().map(|it| (it.input.amount(), it.output.copied())).collect();
        let mut numbers = Numbering::new();
        let class = |call: &(i64, Option<i64>)| (*call != (0, None)).then(|| numbers.number(*call));
        let classes = calls.iter().map(class).collect();
        let is_rising = calls.iter().all(|(amount, _)| *amount >= 0);
        let highest = calls.iter().filter_map(|(_, sum)| *sum).max().unwrap_or(i64::MIN);
        Amounts { initial: self.initial, calls, classes, ceiling: is_rising.then_some(highest) }
    }
}

/// Indeterminate increments by the same amount are interchangeable.
#[derive(Debug)]
struct Amounts {
    initial: i64,
    /// The amount and the result of each call.
    calls: Vec<(i64, Option<i64>)>,
    classes: Vec<Option<usize>>,
    /// If the count never falls: the highest result. A count above it helps no call.
    ceiling: Option<i64>,
}

impl Abstraction for Amounts {
    type State = i64;

    fn initial(&self) -> i64 {
        self.initial
    }

    fn step(&self, state: &i64, call: usize) -> Option<i64> {
        let (amount, result) = self.calls[call];
        state.checked_add(amount).filter(|sum| match result {
            Some(result) => result == *sum,
            None => self.ceiling.is_none_or(|ceiling| *sum <= ceiling),
        })
    }

    fn class(&self, call: usize) -> Option<usize> {
        self.classes[call]
    }

    fn is_eager(&self, _: &i64, call: usize) -> bool {
        matches!(self.calls[call], (0, Some(_)))
    }

    fn is_blind(&self, _: usize) -> bool {
        false
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Moment;
    use crate::linearizability::{Call, linearize};

    /// The same specification, with the default abstraction.
    struct Unpruned;

    impl Model for Unpruned {
        type State = i64;
        type Input = Input;
        type Output = i64;

        fn initial(&self) -> i64 {
            0
        }

        fn step(&self, state: &i64, input: &Input, output: Option<&i64>) -> Option<i64> {
            Counter::default().step(state, input, output)
        }
    }

    #[test]
    fn the_abstraction_changes_no_verdict() {
        let inputs = [Input::Read, Input::Add(1), Input::Add(-1)];
        let outputs = [None, Some(0), Some(1), Some(2)];
        let mut verdicts = [0, 0];
        for spans in [[(0, 1), (2, 3), (4, 5), (6, 7)], [(0, 3), (1, 6), (2, 4), (5, 7)]] {
            for history in 0..12usize.pow(4) {
                let call = |(process, (invoked, returned)): (u32, (u64, u64))| {
                    let choice = history / 12usize.pow(process) % 12;
                    let returned = outputs[choice / 3].map(|output| (Moment(returned), output));
                    let (process, input) = (process.into(), inputs[choice % 3]);
                    Call { process, input, invoked: Moment(invoked), returned }
                };
                let calls: Vec<_> = (0..).zip(spans).map(call).collect();
                let verdict = linearize(&Counter::default(), &calls).unwrap().is_some();
                assert_eq!(verdict, linearize(&Unpruned, &calls).unwrap().is_some(), "{calls:?}");
                verdicts[usize::from(verdict)] += 1;
            }
        }
        assert!(verdicts.iter().all(|count| *count > 1000), "{verdicts:?}");
    }
}

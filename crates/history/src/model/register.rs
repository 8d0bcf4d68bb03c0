//! A register with read, write and compare-and-set. Values are opaque.

use super::{Abstraction, Asked, Model, Numbering};

/// A register that holds one value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Register<V> {
    /// The initial value.
    pub initial: V,
}

/// A register operation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Input<V> {
    /// Read the value.
    Read,
    /// Write this value.
    Write(V),
    /// Compare-and-set: write `new` if the register holds `old`.
    Cas {
        /// The expected value.
        old: V,
        /// The new value.
        new: V,
    },
}

/// The result of a register operation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Output<V> {
    /// A read returned this value.
    Value(V),
    /// A write succeeded.
    Written,
    /// Whether a compare-and-set found `old` and wrote `new`.
    Swapped(bool),
}

impl<V: Clone + Ord + core::hash::Hash> Model for Register<V> {
    type State = V;
    type Input = Input<V>;
    type Output = Output<V>;

    fn initial(&self) -> V {
        self.initial.clone()
    }

    fn step(&self, state: &V, input: &Input<V>, output: Option<&Output<V>>) -> Option<V> {
        match (input, output) {
            (Input::Read, None) => Some(state.clone()),
            (Input::Read, Some(Output::Value(value))) => (state == value).then(|| state.clone()),
            (Input::Write(value), None | Some(Output::Written)) => Some(value.clone()),
            (Input::Cas { old, new }, None) => {
                Some(if state == old { new.clone() } else { state.clone() })
            }
            (Input::Cas { old, new }, Some(Output::Swapped(true))) => {
                (state == old).then(|| new.clone())
            }
            (Input::Cas { old, .. }, Some(Output::Swapped(false))) => {
                (state != old).then(|| state.clone())
            }
            _ => None,
        }
    }

    fn abstraction<'a>(
        &'a self,
        calls: &[Asked<'a, Input<V>, Output<V>>],
    ) -> impl Abstraction + 'a {
        Watched::new(&self.initial, calls)
    }
}

/// An interned value. Values that some call reads or compares with are *watched*. All others are
/// indistinguishable and share [`UNWATCHED`].
type Value = usize;

const UNWATCHED: Value = 0;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Effect {
    Read(Value),
    Write(Value),
    /// A successful compare-and-set.
    Swap(Value, Value),
    /// A compare-and-set that found another value.
    Miss(Value),
    /// A compare-and-set of unknown outcome.
    Try(Value, Value),
    /// A result of the wrong kind for the operation.
    Invalid,
}

#[derive(Debug)]
struct Watched {
    initial: Value,
    effects: Vec<Effect>,
    classes: Vec<Option<usize>>,
    /// Whether any compare-and-set failed, and so observed that a value was *not* present.
    any_miss: bool,
}

impl Watched {
    fn new<V: Ord>(initial: &V, calls: &[Asked<'_, Input<V>, Output<V>>]) -> Self {
        let mut values = Numbering::new();
        for call in calls {
            match (call.input, call.output) {
                (_, Some(Output::Value(value))) | (Input::Cas { old: value, .. }, _) => {
                    _ = values.number(value);
                }
                _ => {}
            }
        }
        let value = |value: &V| values.get(&value).map_or(UNWATCHED, |number| number + 1);
        let effect = |call: &Asked<'_, Input<V>, Output<V>>| match (call.input, call.output) {
            (Input::Read, Some(Output::Value(read))) => Effect::Read(value(read)),
            (Input::Write(written), None | Some(Output::Written)) => Effect::Write(value(written)),
            (Input::Cas { old, new }, Some(Output::Swapped(true))) => {
                Effect::Swap(value(old), value(new))
            }
            (Input::Cas { old, .. }, Some(Output::Swapped(false))) => Effect::Miss(value(old)),
            (Input::Cas { old, new }, None) => Effect::Try(value(old), value(new)),
            _ => Effect::Invalid,
        };
        let effects: Vec<_> = calls.iter().map(effect).collect();
        let any_miss = effects.iter().any(|effect| matches!(effect, Effect::Miss(_)));
        // Open reads and swaps of a value for itself change nothing. Writing an unwatched value can
        // only help a failed compare-and-set.
        let is_useless = |call: &Asked<'_, Input<V>, Output<V>>, effect: Effect| {
            call.output.is_none()
                && match effect {
                    Effect::Write(new) => new == UNWATCHED && !any_miss,
                    Effect::Try(old, new) => old == new || (new == UNWATCHED && !any_miss),
                    _ => true,
                }
        };
        let mut numbers = Numbering::new();
        let classes = calls.iter().zip(&effects);
        let classes = classes
            .map(|(call, effect)| (!is_useless(call, *effect)).then(|| numbers.number(*effect)))
            .collect();
        Self { initial: value(initial), effects, classes, any_miss }
    }
}

impl Abstraction for Watched {
    type State = Value;

    fn initial(&self) -> Value {
        self.initial
    }

    fn step(&self, state: &Value, call: usize) -> Option<Value> {
        let state = *state;
        match self.effects[call] {
            Effect::Read(value) => (state == value).then_some(state),
            Effect::Write(value) => Some(value),
            Effect::Swap(old, new) | Effect::Try(old, new) => (state == old).then_some(new),
            Effect::Miss(old) => (state != old).then_some(state),
            Effect::Invalid => None,
        }
    }

    fn class(&self, call: usize) -> Option<usize> {
        self.classes[call]
    }

    /// Read-only calls are best linearized as soon as they are legal. Writing an unwatched value is
    /// free while the register already holds one: later it could only overwrite a value, which
    /// helps only a failed compare-and-set.
    fn is_eager(&self, state: &Value, call: usize) -> bool {
        match self.effects[call] {
            Effect::Read(_) | Effect::Miss(_) => true,
            Effect::Write(value) => value == UNWATCHED && *state == UNWATCHED && !self.any_miss,
            _ => false,
        }
    }

    fn is_blind(&self, call: usize) -> bool {
        matches!(self.effects[call], Effect::Write(_))
    }
}

//! A string with three operations: write, append and read.

use super::{Abstraction, Asked, Model, Numbering};

/// A string, initially empty.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Text;

/// A string operation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Input {
    /// Replace the string.
    Write(String),
    /// Append to the string.
    Append(String),
    /// Read the string.
    Read,
}

/// The result of a string operation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Output {
    /// A write or an append succeeded.
    Written,
    /// A read returned this string.
    Text(String),
}

impl Model for Text {
    type State = String;
    type Input = Input;
    type Output = Output;

    fn initial(&self) -> String {
        String::new()
    }

    fn step(&self, state: &String, input: &Input, output: Option<&Output>) -> Option<String> {
        match (input, output) {
            (Input::Write(text), None | Some(Output::Written)) => Some(text.clone()),
            (Input::Append(text), None | Some(Output::Written)) => Some(format!("{state}{text}")),
            (Input::Read, None) => Some(state.clone()),
            (Input::Read, Some(Output::Text(text))) => (state == text).then(|| state.clone()),
            _ => None,
        }
    }

    fn abstraction<'a>(&'a self, calls: &[Asked<'a, Input, Output>]) -> impl Abstraction + 'a {
        Prefixes::new(calls)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Effect<'a> {
    Write(State),
    Append(&'a [u8]),
    /// A read that returned the text at this index.
    Read(usize),
    OpenRead,
    /// A result of the wrong kind for the operation.
    Invalid,
}

/// Only a prefix of some read result can grow into that result. All other strings collapse into one
/// dead state, which is never read and which only a write can leave. No result depends on a
/// mismatch, so every other state dominates the dead one.
#[derive(Debug)]
struct Prefixes<'a> {
    effects: Vec<Effect<'a>>,
    classes: Vec<Option<usize>>,
    /// The distinct read results, sorted.
    texts: Vec<&'a [u8]>,
    /// Whether each call is open.
    open: Vec<bool>,
    any_write: bool,
}

/// The current string is `bytes` long and is a prefix of the texts `from..to`. An empty range is
/// the dead state.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
struct State {
    from: usize,
    to: usize,
    bytes: usize,
}

const DEAD: State = State { from: 0, to: 0, bytes: 0 };

impl<'a> Prefixes<'a> {
    fn new(calls: &[Asked<'a, Input, Output>]) -> Self {
        let read = |call: &Asked<'a, Input, Output>| match call.output {
            Some(Output::Text(text)) => Some(text.as_bytes()),
            _ => None,
        };
        let mut texts: Vec<_> = calls.iter().filter_map(read).collect();
        texts.sort_unstable();
        texts.dedup();
        let effect = |call: &Asked<'a, Input, Output>| match (call.input, call.output) {
            (Input::Write(text), None | Some(Output::Written)) => {
                Effect::Write(append(&texts, empty(&texts), text.as_bytes()))
            }
            (Input::Append(text), None | Some(Output::Written)) => Effect::Append(text.as_bytes()),
            (Input::Read, Some(Output::Text(text))) => Effect::Read(
                texts.binary_search(&text.as_bytes()).expect("every read result is in texts"),
            ),
            (Input::Read, None) => Effect::OpenRead,
            _ => Effect::Invalid,
        };
        let effects: Vec<_> = calls.iter().map(effect).collect();
        let open: Vec<_> = calls.iter().map(|call| call.output.is_none()).collect();
        let is_useless = |effect: Effect<'_>| match effect {
            Effect::Write(state) => state == DEAD,
            Effect::Append(text) => text.is_empty(),
            _ => true,
        };
        let mut numbers = Numbering::new();
        let classes = effects.iter().zip(&open);
        let classes = classes
            .map(|(effect, open)| {
                (!(*open && is_useless(*effect))).then(|| numbers.number(*effect))
            })
            .collect();
        let any_write = effects.iter().any(|effect| matches!(effect, Effect::Write(_)));
        Self { effects, classes, texts, open, any_write }
    }
}

fn empty(texts: &[&[u8]]) -> State {
    State { from: 0, to: texts.len(), bytes: 0 }
}

/// Texts with a common prefix are adjacent when sorted, so two binary searches narrow the range.
fn append(texts: &[&[u8]], state: State, text: &[u8]) -> State {
    let candidates = &texts[state.from..state.to];
    let from = candidates.partition_point(|candidate| &candidate[state.bytes..] < text);
    let count =
        candidates[from..].partition_point(|candidate| candidate[state.bytes..].starts_with(text));
    if count == 0 {
        return DEAD;
    }
    let from = state.from + from;
    State { from, to: from + count, bytes: state.bytes + text.len() }
}

impl Abstraction for Prefixes<'_> {
    type State = State;

    fn initial(&self) -> State {
        empty(&self.texts)
    }

    fn step(&self, state: &State, call: usize) -> Option<State> {
        let after = match self.effects[call] {
            Effect::Write(after) => after,
            Effect::Append(text) => append(&self.texts, *state, text),
            // A text sorts before all of its extensions.
            Effect::Read(text) => {
                let fits =
                    *state != DEAD && state.from == text && state.bytes == self.texts[text].len();
                return fits.then_some(*state);
            }
            Effect::OpenRead | Effect::Invalid => return None,
        };
        (after != DEAD || !self.open[call]).then_some(after)
    }

    fn class(&self, call: usize) -> Option<usize> {
        self.classes[call]
    }

    /// Reads change nothing. In the dead state, writing a string that is never read is free, and so
    /// is appending if the history has no write to leave that state.
    fn is_eager(&self, state: &State, call: usize) -> bool {
        match self.effects[call] {
            Effect::Read(_) => true,
            Effect::Append(text) => text.is_empty() || (*state == DEAD && !self.any_write),
            Effect::Write(after) => *state == DEAD && after == DEAD,
            Effect::OpenRead | Effect::Invalid => false,
        }
    }

    fn is_blind(&self, call: usize) -> bool {
        matches!(self.effects[call], Effect::Write(_))
    }
}

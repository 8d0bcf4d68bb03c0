//! Sequential specifications, against which [linearizability](crate::linearizability) is checked.
//! Models do not deal with time or concurrency.
//!
//! A [`Model`] is the simplest possible definition of an object. An [`Abstraction`] specialises it
//! to one history: it merges states that no call can distinguish, and marks calls that need not be
//! tried in every order. The search works only on abstractions; a model that does not provide one
//! gets [`Plain`].

pub mod counter;
pub mod key_value;
pub mod register;
pub mod set;
pub mod text;
pub mod versioned;

use core::fmt;
use core::hash::Hash;

pub use counter::Counter;
pub use key_value::KeyValue;
pub use register::Register;
pub use set::Set;
pub use text::Text;
pub use versioned::Versioned;

/// The sequential specification of an object, as an initial state and a step function.
///
/// ```
/// use kvorum_history::linearizability::{Call, check};
/// use kvorum_history::model::Model;
/// use kvorum_history::Moment;
///
/// /// Each operation increments the counter and returns the new count.
/// struct Counter;
///
/// impl Model for Counter {
///     type State = u64;
///     type Input = ();
///     type Output = u64;
///
///     fn initial(&self) -> u64 {
///         0
///     }
///
///     fn step(&self, state: &u64, (): &(), output: Option<&u64>) -> Option<u64> {
///         output.is_none_or(|output| *output == state + 1).then_some(state + 1)
///     }
/// }
///
/// let call = |process, invoked, completed, output| {
///     let returned = Some((Moment(completed), output));
///     Call { process, input: (), invoked: Moment(invoked), returned }
/// };
/// assert_eq!(check(&Counter, &[call(0, 0, 5, 2), call(1, 1, 4, 1)]), Ok(vec![1, 0]));
/// assert!(check(&Counter, &[call(0, 0, 2, 2), call(1, 3, 4, 1)]).is_err());
/// ```
pub trait Model {
    /// The state of the object.
    type State: Clone + Eq + Hash;
    /// An operation and its arguments.
    type Input;
    /// The result of an operation.
    type Output;

    /// Returns the initial state.
    fn initial(&self) -> Self::State;

    /// Returns the state after the operation, or `None` if the operation cannot return `output` in
    /// `state`. An `output` of `None` means that the result is unknown.
    fn step(
        &self,
        state: &Self::State,
        input: &Self::Input,
        output: Option<&Self::Output>,
    ) -> Option<Self::State>;

    /// Specialises the model to these calls. Override it to speed up the search; it must not change
    /// the verdict.
    fn abstraction<'a>(
        &'a self,
        calls: &[Asked<'a, Self::Input, Self::Output>],
    ) -> impl Abstraction + 'a
    where
        Self: Sized,
    {
        Plain { model: self, calls: calls.to_vec() }
    }
}

/// A call without its timestamps.
#[derive(Debug)]
pub struct Asked<'a, I, O> {
    /// The operation and its arguments.
    pub input: &'a I,
    /// The result, if known. A call with an unknown result is indeterminate, or *open*: it takes
    /// effect at most once.
    pub output: Option<&'a O>,
}

impl<I, O> Clone for Asked<'_, I, O> {
    fn clone(&self) -> Self {
        *self
    }
}

impl<I, O> Copy for Asked<'_, I, O> {}

/// A model specialised to the calls of one history. Calls are identified by their index in the
/// slice that the abstraction was built from.
///
/// It must accept exactly the same histories as its model. A history is accepted if there is an
/// order of all calls with known results, and some open calls, in which every step is legal.
pub trait Abstraction {
    /// The part of the object's state that these calls can observe.
    type State: Clone + Eq + Hash;

    /// The state before all calls.
    fn initial(&self) -> Self::State;

    /// Returns the state after the call, or `None` if the step is illegal. For an open call, `None`
    /// may also mean that taking effect here helps no other call.
    fn step(&self, state: &Self::State, call: usize) -> Option<Self::State>;

    /// Returns the call's equivalence class. Calls in one class are legal in the same states and
    /// produce the same states. `None` for an open call that never helps another call.
    fn class(&self, call: usize) -> Option<usize>;

    /// Whether the call, if legal in this state, can be linearized immediately without losing any
    /// linearization.
    fn is_eager(&self, state: &Self::State, call: usize) -> bool;

    /// Whether the call is legal in every state and always produces the same state.
    fn is_blind(&self, call: usize) -> bool;

    /// Whether an open call is illegal in this state and in all that can follow it.
    fn is_obsolete(&self, _state: &Self::State, _call: usize) -> bool {
        false
    }

    /// The family of an open call, and its rank in it. Calls of one family differ only in that
    /// those of a lower rank become obsolete sooner.
    fn family(&self, _call: usize) -> Option<(usize, u64)> {
        None
    }
}

/// The default abstraction, which distinguishes all states.
pub struct Plain<'a, M: Model> {
    model: &'a M,
    calls: Vec<Asked<'a, M::Input, M::Output>>,
}

impl<M: Model> fmt::Debug for Plain<'_, M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Plain").field("calls", &self.calls.len()).finish_non_exhaustive()
    }
}

impl<M: Model> Abstraction for Plain<'_, M> {
    type State = M::State;

    fn initial(&self) -> M::State {
        self.model.initial()
    }

    fn step(&self, state: &M::State, call: usize) -> Option<M::State> {
        let Asked { input, output } = self.calls[call];
        self.model.step(state, input, output)
    }

    fn class(&self, call: usize) -> Option<usize> {
        Some(call)
    }

    fn is_eager(&self, _: &M::State, _: usize) -> bool {
        false
    }

    fn is_blind(&self, _: usize) -> bool {
        false
    }
}

/// Interns values, numbering them in order of first appearance.
#[derive(Debug)]
struct Numbering<T>(std::collections::BTreeMap<T, usize>);

impl<T: Ord> Numbering<T> {
    fn new() -> Self {
        Self(std::collections::BTreeMap::new())
    }

    fn number(&mut self, thing: T) -> usize {
        let next = self.0.len();
        *self.0.entry(thing).or_insert(next)
    }

    fn get(&self, thing: &T) -> Option<usize> {
        self.0.get(thing).copied()
    }
}

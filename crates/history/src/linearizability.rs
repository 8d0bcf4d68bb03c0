//! Linearizability (Herlihy & Wing, *Linearizability: A Correctness Condition for Concurrent
//! Objects*, 1990): checks that each call on an object appears to take effect atomically between
//! its invocation and its return.
//!
//! The result is a linearization, or the shortest prefix of the history that has none. A [`Model`]
//! gives the sequential specification. Objects are checked one at a time: a history is linearizable
//! if and only if each object's subhistory is (locality, section 3.1 of the paper). So partition by
//! key first, as [`check_by_key`] and [`check_history`] do.
//!
//! # Algorithm
//!
//! The search is that of Wing & Gong (*Testing and Verifying Concurrent Objects*, 1993), with two
//! improvements by Lowe (*Testing for Linearizability*, 2017). Calls are linearized just in time,
//! only when a call is about to return. Configurations (the set of linearized calls and the model
//! state) are memoised. `search.rs` and each model's abstraction explain further pruning rules.
//!
//! # Complexity
//!
//! The problem is NP-complete (Gibbons & Korach, *Testing Shared Memories*, 1997). The number of
//! configurations can grow exponentially with the number of concurrent calls and of indeterminate
//! calls, and grows linearly with the rest. Typical histories of thousands of calls take
//! milliseconds. The search stores at most about 8 million configurations (gigabytes in the worst
//! case) and examines about 30 million. Beyond that it returns [`Undecided`]; it never guesses.

mod history;
mod keys;
mod search;
mod timeline;

pub use history::{StuckKey, check_history};
pub use keys::check_by_key;

use crate::model::{Asked, Model};
use crate::operation::Moment;
use search::{Limits, Verdict};
use timeline::Timeline;

/// One operation of one process on the object.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Call<I, O> {
    /// The calling process. Used only in reports: the timestamps determine the order.
    pub process: u64,
    /// The operation and its arguments.
    pub input: I,
    /// Invocation time.
    pub invoked: Moment,
    /// Return time and result. `None` if the call is indeterminate: it takes effect once at any
    /// later time, or never. Omit operations that definitely had no effect.
    pub returned: Option<(Moment, O)>,
}

/// A counterexample: the shortest non-linearizable prefix of a history. The prefix ends with a
/// return, and calls still in flight at that point count as indeterminate. `T` identifies a call,
/// by default by its index.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "not linearizable: after {} calls, no order allows the result of {call:?}",
    .prefix.len()
)]
pub struct Stuck<T = usize> {
    /// The call whose result cannot be linearized.
    pub call: T,
    /// The calls invoked before `call` returned, in invocation order.
    pub prefix: Vec<T>,
    /// A linearization of the history up to, but excluding, that return.
    pub linearized: Vec<T>,
    /// Whether the prefix is minimal, as it almost always is. If `false`, the search for a shorter
    /// one was [`Undecided`], and `linearized` covers only part of the history before the return.
    pub is_shortest: bool,
}

impl<T> Stuck<T> {
    /// Maps the call identifiers.
    pub fn map<U>(self, mut name: impl FnMut(T) -> U) -> Stuck<U> {
        Stuck {
            call: name(self.call),
            prefix: self.prefix.into_iter().map(&mut name).collect(),
            linearized: self.linearized.into_iter().map(&mut name).collect(),
            is_shortest: self.is_shortest,
        }
    }
}

/// The search exceeded its memory or work limit, so it is unknown whether the history is
/// linearizable.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "undecided after {configurations} configurations: too many operations are concurrent or of \
     unknown outcome"
)]
pub struct Undecided {
    /// The number of configurations examined.
    pub configurations: usize,
}

/// Why [`check`] found no linearization.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Unexplained<T = usize> {
    /// The history is not linearizable.
    #[error("{0}")]
    Stuck(Stuck<T>),
    /// The search was inconclusive.
    #[error(transparent)]
    Undecided(#[from] Undecided),
}

impl<T> Unexplained<T> {
    /// The counterexample, if one was found.
    #[must_use]
    pub fn stuck(&self) -> Option<&Stuck<T>> {
        match self {
            Self::Stuck(stuck) => Some(stuck),
            Self::Undecided(_) => None,
        }
    }
}

/// Returns a linearization, if there is one, as indices into `calls`. It contains every call that
/// returned, and some of the indeterminate ones.
///
/// Comparisons are strict: a call that returns at the moment when another is invoked is concurrent
/// with it. See the [module documentation](self) for complexity.
///
/// # Errors
/// If the search exceeded its limits.
///
/// # Panics
/// If a call returned before it was invoked.
pub fn linearize<M: Model>(
    model: &M,
    calls: &[Call<M::Input, M::Output>],
) -> Result<Option<Vec<usize>>, Undecided> {
    match decide(model, calls, &Timeline::new(calls)) {
        Verdict::Linearized(order) => Ok(Some(order)),
        Verdict::Stuck { .. } => Ok(None),
        Verdict::Undecided(undecided) => Err(undecided),
    }
}

/// Returns a linearization as indices into `calls`, or the shortest non-linearizable prefix.
///
/// Takes as long as [`linearize`] for a linearizable history, and a few times as long otherwise.
///
/// ```
/// use kvorum_history::Moment;
/// use kvorum_history::linearizability::{Call, Unexplained, check};
/// use kvorum_history::model::register::{Input, Output, Register};
///
/// let call = |process, input, invoked, completed, output| {
///     let returned = Some((Moment(completed), output));
///     Call { process, input, invoked: Moment(invoked), returned }
/// };
/// let mut calls = vec![
///     call(1, Input::Write(7), 0, 5, Output::Written),
///     call(2, Input::Read, 1, 2, Output::Value(7)), // may see the concurrent write
/// ];
/// assert_eq!(check(&Register { initial: 0 }, &calls), Ok(vec![0, 1]));
///
/// // But then no later read may see the old value.
/// calls.push(call(3, Input::Read, 3, 4, Output::Value(0)));
/// let Err(Unexplained::Stuck(stuck)) = check(&Register { initial: 0 }, &calls) else { panic!() };
/// assert_eq!((stuck.call, stuck.prefix, stuck.linearized), (2, vec![0, 1, 2], vec![0, 1]));
/// ```
///
/// # Errors
/// If the history is not linearizable, or the search exceeded its limits.
///
/// # Panics
/// If a call returned before it was invoked.
pub fn check<M: Model>(
    model: &M,
    calls: &[Call<M::Input, M::Output>],
) -> Result<Vec<usize>, Unexplained> {
    let timeline = Timeline::new(calls);
    match decide(model, calls, &timeline) {
        Verdict::Linearized(order) => Ok(order),
        Verdict::Stuck { after } => {
            Err(Unexplained::Stuck(shortest(model, calls, &timeline, after)))
        }
        Verdict::Undecided(undecided) => Err(undecided.into()),
    }
}

/// Checks a timeline, trying cheap searches before the exhaustive one.
fn decide<M: Model>(
    model: &M,
    calls: &[Call<M::Input, M::Output>],
    timeline: &Timeline,
) -> Verdict {
    match solve(model, calls, timeline, search::SHORT) {
        Verdict::Undecided(_) => {}
        decided => return decided,
    }
    match solve(model, calls, timeline, search::LENIENT) {
        Verdict::Stuck { after } => Verdict::Stuck { after },
        // The lenient search may use an indeterminate call twice, so its order proves nothing.
        Verdict::Linearized(_) | Verdict::Undecided(_) => {
            solve(model, calls, timeline, search::LONG)
        }
    }
}

/// Runs one search over a timeline, which may be a prefix. The resulting order holds indices into
/// `calls`.
fn solve<M: Model>(
    model: &M,
    calls: &[Call<M::Input, M::Output>],
    timeline: &Timeline,
    limits: Limits,
) -> Verdict {
    let asked: Vec<_> = timeline
        .spans()
        .iter()
        .map(|span| {
            let Call { input, returned, .. } = &calls[span.call];
            // Results that return after the prefix ends are unknown within it.
            Asked { input, output: span.returned.and(returned.as_ref()).map(|(_, output)| output) }
        })
        .collect();
    match search::search(&model.abstraction(&asked), timeline, limits) {
        Verdict::Linearized(order) => Verdict::Linearized(
            order.into_iter().map(|number| timeline.spans()[number].call).collect(),
        ),
        other => other,
    }
}

/// Finds the shortest non-linearizable prefix. Linearizability is prefix-closed, so binary search
/// applies. It gallops from `guess`, where the full search got stuck, which is usually close. The
/// full search can get stuck earlier because it knows future results, which a prefix does not.
fn shortest<M: Model>(
    model: &M,
    calls: &[Call<M::Input, M::Output>],
    timeline: &Timeline,
    guess: usize,
) -> Stuck {
    let mut is_shortest = true;
    // The prefix of `good` returns has the linearization `order`; the prefix of `bad` returns has
    // none.
    let (mut good, mut bad) = (0, timeline.returns());
    let mut order = Vec::new();
    let mut next = guess;
    let mut step = 1;
    while good + 1 < bad {
        let middle = next.clamp(good + 1, bad - 1);
        match decide(model, calls, &timeline.prefix(middle)) {
            Verdict::Linearized(found) => (good, order) = (middle, found),
            Verdict::Stuck { .. } => bad = middle,
            Verdict::Undecided(_) => {
                is_shortest = false;
                break;
            }
        }
        let is_bounded = bad < timeline.returns();
        next = if is_bounded { good + (bad - good) / 2 } else { good + step };
        step *= 2;
    }
    let prefix = timeline.prefix(bad);
    let ends = |span: &&timeline::Span| span.returned == Some(bad - 1);
    let last =
        prefix.spans().iter().find(ends).expect("a non-linearizable prefix ends with a return");
    Stuck {
        call: last.call,
        prefix: prefix.spans().iter().map(|span| span.call).collect(),
        linearized: order,
        is_shortest,
    }
}

#[cfg(test)]
mod tests;

//! Selects the calls around a violation, and finds why the stuck call fits nowhere among them.

use std::collections::BTreeSet;

use super::{Description, shortened};
use crate::Moment;
use crate::linearizability::{Call, Stuck};
use crate::model::Model;

const MAX_STEPS: usize = 16;
const MAX_PENDING: usize = 8;

/// The length to which each input, output and state is shortened.
const MAX_CHARS: usize = 120;

pub(super) struct Explanation {
    pub(super) stuck: Shown,
    /// The number of steps before the first of `steps`.
    pub(super) omitted_steps: usize,
    /// The situation before the first of `steps`.
    pub(super) start: Position,
    /// The end of a valid order.
    pub(super) steps: Vec<(Shown, Position)>,
    /// Calls outside that order, each applied after its end.
    pub(super) pending: Vec<(Shown, Position)>,
    pub(super) omitted_pending: usize,
    pub(super) is_shortest: bool,
}

/// A call, as far as it is known when the stuck call returns.
pub(super) struct Shown {
    pub(super) index: usize,
    pub(super) process: u64,
    pub(super) invoked: Moment,
    pub(super) returned: Option<Moment>,
    pub(super) text: String,
    pub(super) place: String,
}

/// A point in an order.
pub(super) struct Position {
    pub(super) state: String,
    pub(super) obstacle: Obstacle,
}

/// Why the stuck call cannot be linearized at a position. Steps are numbered from 1.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Obstacle {
    /// This later step returned before the call was invoked.
    Precedes(usize),
    /// The model does not allow the result in this state.
    Result,
    /// The call would make this later step illegal.
    Breaks(usize),
    /// The order has the call already, as this step, with an unknown result.
    Placed(usize),
    /// The position cannot be reached, because its own call is illegal.
    Unreachable,
    /// The steps do not show one, because the order is incomplete.
    Unknown,
}

impl Explanation {
    pub(super) fn new<M: Model>(
        model: &M,
        calls: &[Call<M::Input, M::Output>],
        stuck: &Stuck,
        describe: impl Fn(usize) -> Description,
        show_state: impl Fn(&M::State) -> String,
    ) -> Self {
        let replay = Replay { model, calls, stuck };
        let shown = |index: usize, returned: Option<Moment>| {
            let Description { input, output, place } = describe(index);
            let Call { process, invoked, .. } = calls[index];
            let input = shortened(&input, MAX_CHARS);
            let text = match (returned, &calls[index].returned) {
                (Some(_), _) => format!("{input} → {}", shortened(&output, MAX_CHARS)),
                (None, Some(_)) => format!("{input} (in flight)"),
                (None, None) => format!("{input} (indeterminate)"),
            };
            Shown { index, process, invoked, returned, text, place }
        };
        let position = |state: Option<&M::State>, steps: usize| Position {
            state: state.map_or_default(|state| shortened(&show_state(state), MAX_CHARS)),
            obstacle: state.map_or(Obstacle::Unreachable, |state| replay.obstacle(state, steps)),
        };
        let row = |call: usize, state: Option<&M::State>, steps: usize| {
            (shown(call, replay.known(call).map(|(at, _)| *at)), position(state, steps))
        };

        let order = &stuck.linearized;
        let omitted_steps = order.len().saturating_sub(MAX_STEPS);
        let mut state = order[..omitted_steps]
            .iter()
            .try_fold(model.initial(), |state, call| replay.step(&state, *call));
        let start = position(state.as_ref(), omitted_steps);
        let mut steps = Vec::new();
        for (before, call) in order.iter().enumerate().skip(omitted_steps) {
            state = state.and_then(|state| replay.step(&state, *call));
            steps.push(row(*call, state.as_ref(), before + 1));
        }

        let placed: BTreeSet<_> = order.iter().chain([&stuck.call]).collect();
        let pending: Vec<_> = stuck.prefix.iter().filter(|call| !placed.contains(call)).collect();
        let omitted_pending = pending.len().saturating_sub(MAX_PENDING);
        let pending = pending[omitted_pending..].iter().map(|&&call| {
            let after = state.as_ref().and_then(|state| replay.step(state, call));
            row(call, after.as_ref(), order.len())
        });
        Self {
            stuck: shown(stuck.call, Some(replay.violation().0)),
            omitted_steps,
            start,
            steps,
            pending: pending.collect(),
            omitted_pending,
            is_shortest: stuck.is_shortest,
        }
    }
}

/// Applies calls to the model, with the results that are known before the stuck call returns.
struct Replay<'a, M: Model> {
    model: &'a M,
    calls: &'a [Call<M::Input, M::Output>],
    stuck: &'a Stuck,
}

impl<M: Model> Replay<'_, M> {
    fn violation(&self) -> &(Moment, M::Output) {
        self.calls[self.stuck.call].returned.as_ref().expect("a stuck call has returned")
    }

    /// Simultaneous returns are in index order, as in the search.
    fn known(&self, call: usize) -> Option<&(Moment, M::Output)> {
        let end = (self.violation().0, self.stuck.call);
        self.calls[call].returned.as_ref().filter(|(at, _)| (*at, call) < end)
    }

    fn step(&self, state: &M::State, call: usize) -> Option<M::State> {
        self.model.step(state, &self.calls[call].input, self.known(call).map(|(_, output)| output))
    }

    /// Tries the stuck call in `state`, which is the state after the first `steps` of the order.
    fn obstacle(&self, state: &M::State, steps: usize) -> Obstacle {
        let Stuck { call: stuck, ref linearized, .. } = *self.stuck;
        if let Some(before) = linearized[..steps].iter().position(|call| *call == stuck) {
            return Obstacle::Placed(before + 1);
        }
        let Call { input, invoked, .. } = &self.calls[stuck];
        let later = linearized.iter().copied().enumerate().skip(steps);
        let later = later.filter(|(_, call)| *call != stuck);
        let precedes = |call: usize| self.known(call).is_some_and(|(at, _)| at < invoked);
        if let Some((before, _)) = later.clone().rfind(|(_, call)| precedes(*call)) {
            return Obstacle::Precedes(before + 1);
        }
        let Some(mut state) = self.model.step(state, input, Some(&self.violation().1)) else {
            return Obstacle::Result;
        };
        for (before, call) in later {
            match self.step(&state, call) {
                Some(next) => state = next,
                None => return Obstacle::Breaks(before + 1),
            }
        }
        Obstacle::Unknown
    }
}

//! The search for a linearization: configurations and pruning. An [`Abstraction`] supplies the
//! object's behaviour.
//!
//! A configuration is a point just before some return, with the set of linearized calls and the
//! resulting state. To *pass* the return, the returning call must be linearized, after any pending
//! calls that it needs; other calls wait ("just in time", Lowe 2017, section 4). The configurations
//! before each return form a layer. The search is iterative and prefers the farthest layer, which
//! finds a linearization soonest. A call is *open* if it is indeterminate.
//!
//! A configuration or transition is pruned when another dominates it. In each case, a linearization
//! through the pruned one can be rewritten as a linearization through the other:
//!
//! 1. *Eager calls.* A call that the abstraction marks as eager is linearized immediately.
//! 2. *Symmetry.* Among interchangeable pending calls, the one that returns first is linearized
//!    first, since any other order can swap them. Open calls come last, in invocation order.
//! 3. *Subsumption.* An open call need never take effect. So a configuration is dominated by one
//!    with the same state and the same other calls that has used only a subset of its open calls.
//! 4. *Relevance.* An open call is linearized only if it changes the state, and only directly
//!    before a call whose step it changes. A linearization with the fewest open calls satisfies
//!    this.
//! 5. *Obsolescence.* An open call that can never be legal again counts as used. Among the legal
//!    open calls of a family, the one that becomes obsolete first is used first.

use core::hash::BuildHasher;
use std::rc::Rc;

use foldhash::fast::FixedState;

use super::Undecided;
use super::timeline::Timeline;
use crate::model::Abstraction;

/// Resource limits of a search.
#[derive(Clone, Copy, Debug)]
pub(super) struct Limits {
    /// Maximum number of stored configurations, plus an allowance per layer.
    pub(super) max_stored: usize,
    /// Above this number of stored configurations (plus the same allowance), the search finishes
    /// the nearest layer first and then frees it.
    pub(super) eviction_threshold: usize,
    /// Maximum number of examined configurations.
    pub(super) max_examined: usize,
    /// Whether open calls may take effect any number of times. Configurations then need not track
    /// them, so there are far fewer, but only a negative verdict is sound.
    pub(super) reuses_open: bool,
}

/// First pass: a brief depth-first search, which is enough for most linearizable histories.
pub(super) const SHORT: Limits = Limits {
    max_stored: 1 << 15,
    eviction_threshold: usize::MAX,
    max_examined: usize::MAX,
    reuses_open: false,
};

/// Second pass: a smaller, over-approximated state space, to prove non-linearizability.
pub(super) const LENIENT: Limits =
    Limits { eviction_threshold: 1 << 18, reuses_open: true, ..LONG };

/// Last pass: an exact search up to the full memory and work limits.
pub(super) const LONG: Limits = Limits {
    max_stored: 1 << 23,
    eviction_threshold: 1 << 20,
    max_examined: 1 << 25,
    reuses_open: false,
};

/// Extra configurations allowed per layer, so that long but easy histories do not hit the limits.
const LAYER_ALLOWANCE: usize = 8;

/// The result of a search. Calls are identified by their index in the timeline.
pub(super) enum Verdict {
    Linearized(Vec<usize>),
    /// The search passed `after` returns, but not the next one.
    Stuck {
        after: usize,
    },
    Undecided(Undecided),
}

/// Searches for a linearization.
pub(super) fn search<A: Abstraction>(
    abstraction: &A,
    timeline: &Timeline,
    limits: Limits,
) -> Verdict {
    let mut search = Search::new(abstraction, timeline, limits);
    let initial = Configuration {
        state: abstraction.initial(),
        done: vec![0; search.words].into(),
        order: None,
    };
    search.open_layer(0);
    if let Some(order) = search.arrive(0, initial) {
        return Verdict::Linearized(order);
    }
    loop {
        if search.is_exhausted() {
            return Verdict::Undecided(Undecided { configurations: search.examined });
        }
        let Some(at) = search.choose() else { return Verdict::Stuck { after: search.farthest } };
        let Some(configuration) =
            search.layers[at].as_mut().expect("a chosen layer is kept").take()
        else {
            continue;
        };
        search.examined += 1;
        for (call, state) in search.transitions(at, &configuration) {
            let next = search.effect(&configuration, call, state);
            if let Some(order) = search.arrive(at, next) {
                return Verdict::Linearized(order);
            }
        }
    }
}

/// A bit set of slots. Slots for calls that return come first and are reused; slots for open calls
/// follow.
type Slots = Box<[u64]>;

fn is_set(slots: &Slots, slot: usize) -> bool {
    slots[slot / 64] & 1 << (slot % 64) != 0
}

#[derive(Clone)]
struct Configuration<S> {
    state: S,
    /// The pending calls that are already linearized.
    done: Slots,
    order: Option<Rc<Effect>>,
}

/// A linked list of linearized calls, latest first.
struct Effect {
    call: usize,
    before: Option<Rc<Effect>>,
}

impl Drop for Effect {
    /// Drops the list iteratively: the default would recurse once per call.
    fn drop(&mut self) {
        let mut next = self.before.take();
        while let Some(effect) = next {
            next = Rc::into_inner(effect).and_then(|mut effect| effect.before.take());
        }
    }
}

fn order(last: Option<&Rc<Effect>>) -> Vec<usize> {
    let mut order: Vec<_> = core::iter::successors(last, |effect| effect.before.as_ref())
        .map(|effect| effect.call)
        .collect();
    order.reverse();
    order
}

#[expect(clippy::disallowed_types, reason = "the hasher is fixed, and the map is never iterated")]
type ByHash = std::collections::HashMap<u64, Vec<usize>, FixedState>;

/// The configurations before one return.
struct Layer<S> {
    /// The pending calls that eventually return, in return order. The first is the return to pass.
    pending: Vec<usize>,
    /// The number of open calls invoked so far.
    open: usize,
    /// The configurations that reached this layer. Examined ones are kept for deduplication.
    seen: Vec<Seen<S>>,
    /// Indices into `seen`, by the hash of the state and the linearized non-open calls.
    by_hash: ByHash,
    /// The number of entries of `seen` that have been examined.
    examined: usize,
}

struct Seen<S> {
    configuration: Configuration<S>,
    /// Whether a later configuration dominates this one.
    is_dominated: bool,
}

impl<S: Clone> Layer<S> {
    fn has_more(&self) -> bool {
        self.examined < self.seen.len()
    }

    /// Takes the next configuration to examine. Returns `None` if it is dominated.
    fn take(&mut self) -> Option<Configuration<S>> {
        let seen = &mut self.seen[self.examined];
        self.examined += 1;
        let order = seen.configuration.order.take();
        (!seen.is_dominated).then(|| Configuration { order, ..seen.configuration.clone() })
    }
}

struct Search<'a, A: Abstraction> {
    abstraction: &'a A,
    /// The calls that return, in return order.
    returning: Vec<usize>,
    /// The same calls, grouped by the number of returns before their invocation.
    invoked: Vec<Vec<usize>>,
    /// The open calls that can affect a result, in invocation order.
    open: Vec<usize>,
    /// The number of those open calls invoked before each return.
    open_before: Vec<usize>,
    /// Each open call's predecessor in its class.
    predecessor: Vec<Option<usize>>,
    /// The index of each call's return.
    returned: Vec<Option<usize>>,
    slots: Vec<usize>,
    classes: Vec<Option<usize>>,
    /// Bit set sizes in words: for calls that return, and (`words`) for all calls.
    pending_words: usize,
    words: usize,
    /// Layers, indexed by the return that they precede. Finished layers may be freed.
    layers: Vec<Option<Layer<A::State>>>,
    /// Layers before `nearest` have been freed, and none after `farthest` has been reached.
    nearest: usize,
    farthest: usize,
    /// No layer after this one has unexamined configurations.
    latest: usize,
    limits: Limits,
    kept: usize,
    examined: usize,
    hasher: FixedState,
}

impl<'a, A: Abstraction> Search<'a, A> {
    fn new(abstraction: &'a A, timeline: &Timeline, limits: Limits) -> Self {
        let (spans, returns) = (timeline.spans(), timeline.returns());
        let mut returning = vec![0; returns];
        let mut invoked = vec![Vec::new(); returns];
        let mut open = Vec::new();
        let mut open_before = vec![0; returns];
        let classes: Vec<_> = (0..spans.len()).map(|call| abstraction.class(call)).collect();
        for (call, span) in spans.iter().enumerate() {
            if let Some(number) = span.returned {
                returning[number] = call;
                invoked[span.after].push(call);
            } else if span.after < returns && classes[call].is_some() {
                open.push(call);
                open_before[span.after] += 1;
            }
        }
        for at in 1..returns {
            open_before[at] += open_before[at - 1];
        }
        let mut slots = vec![0; spans.len()];
        let mut slot_count: usize = 0;
        let mut free = Vec::new();
        for at in 0..returns {
            for call in &invoked[at] {
                slots[*call] = free.pop().unwrap_or(slot_count);
                slot_count = slot_count.max(slots[*call] + 1);
            }
            free.push(slots[returning[at]]);
        }
        let pending_words = slot_count.div_ceil(64);
        let mut last_of_class = std::collections::BTreeMap::new();
        let mut predecessor = vec![None; spans.len()];
        for (number, call) in open.iter().enumerate() {
            slots[*call] = 64 * pending_words + number;
            predecessor[*call] = last_of_class.insert(classes[*call], *call);
        }
        let words = pending_words + open.len().div_ceil(64);
        let layers = (0..=returns).map(|_| None).collect();
        Self {
            abstraction,
            returning,
            invoked,
            open,
            open_before,
            predecessor,
            returned: spans.iter().map(|span| span.returned).collect(),
            slots,
            classes,
            pending_words,
            words,
            layers,
            nearest: 0,
            farthest: 0,
            latest: 0,
            limits,
            kept: 0,
            examined: 0,
            hasher: FixedState::default(),
        }
    }

    fn exceeds(&self, limit: usize) -> bool {
        self.kept > limit.saturating_add(LAYER_ALLOWANCE * (self.farthest - self.nearest))
    }

    fn is_exhausted(&self) -> bool {
        self.exceeds(self.limits.max_stored) || self.examined > self.limits.max_examined
    }

    /// Picks the layer of the next configuration to examine, if any is left.
    fn choose(&mut self) -> Option<usize> {
        let has_more =
            |layer: &Option<Layer<A::State>>| layer.as_ref().is_some_and(Layer::has_more);
        if self.exceeds(self.limits.eviction_threshold) {
            while self.nearest < self.farthest && !has_more(&self.layers[self.nearest]) {
                if let Some(layer) = self.layers[self.nearest].take() {
                    self.kept -= layer.seen.len();
                }
                self.nearest += 1;
            }
            return has_more(&self.layers[self.nearest]).then_some(self.nearest);
        }
        self.latest = (self.nearest..=self.latest).rev().find(|at| has_more(&self.layers[*at]))?;
        Some(self.latest)
    }

    /// Creates a layer from its predecessor.
    fn open_layer(&mut self, at: usize) {
        let Some(invoked) = self.invoked.get(at) else { return };
        let before = at.checked_sub(1).and_then(|before| self.layers[before].as_ref());
        let passed = before.map_or(&[][..], |before| &before.pending[1..]);
        let mut pending = [passed, invoked].concat();
        pending.sort_unstable_by_key(|call| self.returned[*call]);
        assert_eq!(
            pending.first(),
            Some(&self.returning[at]),
            "the first pending call must be the next to return"
        );
        let by_hash = ByHash::with_hasher(self.hasher.clone());
        self.layers[at] = Some(Layer {
            pending,
            open: self.open_before[at],
            seen: Vec::new(),
            by_hash,
            examined: 0,
        });
        self.farthest = self.farthest.max(at);
    }

    fn layer(&self, at: usize) -> &Layer<A::State> {
        self.layers[at].as_ref().expect("no configuration is in a freed layer")
    }

    /// Returns the configuration after linearizing one more call.
    fn effect(
        &self,
        before: &Configuration<A::State>,
        call: usize,
        state: A::State,
    ) -> Configuration<A::State> {
        let mut done = before.done.clone();
        let slot = self.slots[call];
        assert!(!is_set(&done, slot), "a call takes effect once");
        if !(self.limits.reuses_open && self.is_open(call)) {
            done[slot / 64] |= 1 << (slot % 64);
        }
        Configuration {
            state,
            done,
            order: Some(Rc::new(Effect { call, before: before.order.clone() })),
        }
    }

    fn is_done(&self, configuration: &Configuration<A::State>, call: usize) -> bool {
        is_set(&configuration.done, self.slots[call])
    }

    /// The calls that may be linearized next: pending, not yet linearized, and first in their
    /// class.
    fn candidates<'b>(
        &'b self,
        layer: &'b Layer<A::State>,
        configuration: &'b Configuration<A::State>,
    ) -> impl Iterator<Item = usize> + 'b {
        let pending = &layer.pending;
        let waits = |call: &usize| !self.is_done(configuration, *call);
        let is_first = move |class, before: &[usize]| {
            !before.iter().any(|other| self.classes[*other] == class && waits(other))
        };
        let returning = pending.iter().enumerate().filter(move |(index, call)| {
            waits(call) && is_first(self.classes[**call], &pending[..*index])
        });
        let open = self.open[..layer.open].iter().filter(move |call| {
            waits(call)
                && self.predecessor[**call].is_none_or(|other| self.is_done(configuration, other))
                && is_first(self.classes[**call], pending)
        });
        returning.map(|(_, call)| *call).chain(open.copied())
    }

    fn is_open(&self, call: usize) -> bool {
        self.slots[call] >= 64 * self.pending_words
    }

    /// The transitions from a configuration: each call that may be linearized, with the resulting
    /// state.
    fn transitions(
        &self,
        at: usize,
        configuration: &Configuration<A::State>,
    ) -> Vec<(usize, A::State)> {
        let layer = self.layer(at);
        let candidates: Vec<_> = self.candidates(layer, configuration).collect();
        let state = &configuration.state;
        let step = |call: &usize| Some((*call, self.abstraction.step(state, *call)?));
        // Each call's step from the current state. Blind calls do not depend on the state.
        let effects = candidates.iter().filter(|call| !self.abstraction.is_blind(**call));
        let effects: Vec<_> =
            effects.map(|call| (*call, self.abstraction.step(state, *call))).collect();
        let serves = |after: &A::State, (other, here): &(usize, Option<A::State>)| {
            let there = self.abstraction.step(after, *other);
            there.is_some() && there != *here
        };
        // The call itself represents the next call of its class, which is not a candidate yet.
        let is_relevant = |(call, after): &(usize, A::State)| {
            !self.is_open(*call)
                || (after != state && effects.iter().any(|effect| serves(after, effect)))
        };
        let mut steps: Vec<_> = candidates.iter().filter_map(step).collect();
        let mut most_urgent = std::collections::BTreeMap::new();
        for (call, _) in &steps {
            if let Some((family, rank)) = self.abstraction.family(*call) {
                let first = most_urgent.entry(family).or_insert((rank, *call));
                *first = (rank, *call).min(*first);
            }
        }
        let is_most_urgent = |call| {
            self.abstraction.family(call).is_none_or(|(family, _)| most_urgent[&family].1 == call)
        };
        steps.retain(|step| is_most_urgent(step.0) && is_relevant(step));
        steps
    }

    /// Applies all eager calls to a configuration, advances it past every return that it can pass,
    /// and stores it unless it is dominated. Returns the linearization if no returns are left.
    fn arrive(
        &mut self,
        mut at: usize,
        mut configuration: Configuration<A::State>,
    ) -> Option<Vec<usize>> {
        loop {
            let Some(returning) = self.returning.get(at).copied() else {
                return Some(order(configuration.order.as_ref()));
            };
            if self.layers[at].is_none() {
                self.open_layer(at);
            }
            while let Some((call, state)) = self.eager(at, &configuration) {
                configuration = self.effect(&configuration, call, state);
            }
            if !self.is_done(&configuration, returning) {
                break;
            }
            // Free the slot for reuse.
            let slot = self.slots[returning];
            configuration.done[slot / 64] &= !(1 << (slot % 64));
            at += 1;
        }
        self.keep(at, configuration);
        None
    }

    fn eager(
        &self,
        at: usize,
        configuration: &Configuration<A::State>,
    ) -> Option<(usize, A::State)> {
        let state = &configuration.state;
        self.candidates(self.layer(at), configuration)
            .filter(|call| self.abstraction.is_eager(state, *call))
            .filter_map(|call| Some((call, self.abstraction.step(state, call)?)))
            // An open call that does not change the state would be wasted.
            .find(|(call, after)| !self.is_open(*call) || after != state)
    }

    fn keep(&mut self, at: usize, mut configuration: Configuration<A::State>) {
        for call in &self.open[..self.layer(at).open] {
            if self.abstraction.is_obsolete(&configuration.state, *call) {
                let slot = self.slots[*call];
                configuration.done[slot / 64] |= 1 << (slot % 64);
            }
        }
        let (pending, open) = configuration.done.split_at(self.pending_words);
        let hash = self.hasher.hash_one((&configuration.state, pending));
        let layer =
            self.layers[at].as_mut().expect("a configuration arrives in a layer that is kept");
        let same_hash = layer.by_hash.entry(hash).or_default();
        let spends_no_more = |one: &[u64], other: &[u64]| {
            one.iter().zip(other).all(|(one, other)| one & !other == 0)
        };
        for index in same_hash.iter() {
            let Seen { configuration: other, is_dominated } = &mut layer.seen[*index];
            let (other_pending, other_open) = other.done.split_at(self.pending_words);
            if other.state != configuration.state || other_pending != pending {
                continue;
            }
            if spends_no_more(other_open, open) {
                return;
            }
            *is_dominated |= spends_no_more(open, other_open);
        }
        same_hash.retain(|index| !layer.seen[*index].is_dominated);
        same_hash.push(layer.seen.len());
        layer.seen.push(Seen { configuration, is_dominated: false });
        self.kept += 1;
        self.latest = self.latest.max(at);
    }
}

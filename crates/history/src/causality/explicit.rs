//! A multi-value register that stores every causal history in full. It is slow and large but
//! obviously correct, which makes it an oracle for compact clocks. It models the state of a single
//! replica.

use std::collections::{BTreeMap, BTreeSet};

/// A causal history (Schwarz and Mattern, 1994): a set of writes that includes the past of each of
/// its members. A causal context is a compact encoding of one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CausalHistory<I>(BTreeSet<I>);

impl<I> Default for CausalHistory<I> {
    fn default() -> Self {
        Self(BTreeSet::new())
    }
}

impl<I: Ord + Clone> CausalHistory<I> {
    /// Whether the history contains a write. O(log n).
    #[must_use]
    pub fn contains(&self, id: &I) -> bool {
        self.0.contains(id)
    }

    /// Iterates over the writes in ascending order.
    pub fn iter(&self) -> impl Iterator<Item = &I> {
        self.0.iter()
    }

    /// Adds the writes of `other`. O(n log n).
    pub fn join(&mut self, other: &Self) {
        self.0.extend(other.0.iter().cloned());
    }

    /// Whether this history is a subset of `other`. O(n).
    #[must_use]
    pub fn is_within(&self, other: &Self) -> bool {
        self.0.is_subset(&other.0)
    }
}

/// A version of the register: a write and its full causal past.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ExplicitVersion<I> {
    /// The id of the write.
    pub id: I,
    /// The causal past of the write, excluding the write itself.
    pub past: CausalHistory<I>,
}

/// A multi-value register. It holds the maximal versions: those in no other version's past. A
/// delete is an ordinary write, which the caller recognises by its id.
///
/// Memory use and the cost of each call grow with the number of writes, so use it only in tests and
/// models.
///
/// ```
/// use kvorum_history::causality::{CausalHistory, ExplicitRegister};
///
/// let (mut here, mut there) = (ExplicitRegister::default(), ExplicitRegister::default());
/// here.write("a", &CausalHistory::default());
/// there.write("b", &CausalHistory::default());
/// here.merge(&there);
/// let (siblings, context) = here.read();
/// assert_eq!(siblings, ["a", "b"]);
///
/// there.write("c", &context);
/// here.merge(&there);
/// assert_eq!(here.read().0, ["c"], "c supersedes the siblings that its writer read");
/// ```
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ExplicitRegister<I> {
    versions: BTreeMap<I, CausalHistory<I>>,
}

impl<I> Default for ExplicitRegister<I> {
    fn default() -> Self {
        Self { versions: BTreeMap::new() }
    }
}

impl<I: Ord + Clone> ExplicitRegister<I> {
    /// Writes a version that supersedes the writes in `context` and is a sibling of all others.
    /// Returns the version, for other replicas to [`insert`](Self::insert).
    ///
    /// # Panics
    /// If the register or the context has already seen `id`.
    pub fn write(&mut self, id: I, context: &CausalHistory<I>) -> ExplicitVersion<I> {
        assert!(!self.has_seen(&id) && !context.contains(&id), "write ids must be unique");
        let version = ExplicitVersion { id, past: context.clone() };
        self.insert(version.clone());
        version
    }

    /// Returns the siblings in id order, and a context that covers every write that the register
    /// has seen.
    #[must_use]
    pub fn read(&self) -> (Vec<I>, CausalHistory<I>) {
        let mut context = CausalHistory::default();
        for (id, past) in &self.versions {
            context.join(past);
            context.0.insert(id.clone());
        }
        (self.versions.keys().cloned().collect(), context)
    }

    /// Iterates over the siblings in id order.
    pub fn versions(&self) -> impl Iterator<Item = ExplicitVersion<I>> {
        self.versions
            .iter()
            .map(|(id, past)| ExplicitVersion { id: id.clone(), past: past.clone() })
    }

    /// Inserts a version unless it is already superseded, and drops the versions that it
    /// supersedes.
    pub fn insert(&mut self, version: ExplicitVersion<I>) {
        let ExplicitVersion { id, past } = version;
        if !self.has_seen(&id) {
            self.versions.retain(|held, _| !past.contains(held));
            self.versions.insert(id, past);
        }
    }

    /// Merges `other` into this register. Merging is commutative, associative and idempotent.
    pub fn merge(&mut self, other: &Self) {
        other.versions().for_each(|version| self.insert(version));
    }

    fn has_seen(&self, id: &I) -> bool {
        self.versions.iter().any(|(held, past)| held == id || past.contains(id))
    }
}

#[cfg(test)]
mod tests;

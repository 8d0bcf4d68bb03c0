//! A key-value store with get, put, delete and compare-and-set. Values are opaque.

use core::hash::Hash;
use core::marker::PhantomData;
use std::collections::BTreeMap;

use super::{Model, Register, register};
use crate::linearizability::{Call, Unexplained, check_by_key};

/// A map from keys to values, initially empty.
///
/// Use [`KeyValue::check`], which checks each key separately. The general
/// [`check`](crate::linearizability::check) searches the orders of all keys together, which is
/// exponentially slower. For strings with append, pass [`Text`](super::Text) to [`check_by_key`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct KeyValue<K, V>(PhantomData<fn(K, V)>);

/// An operation on one key.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Input<K, V> {
    /// Read the value of a key.
    Get(K),
    /// Set the value of a key.
    Put(K, V),
    /// Remove a key, whether or not it is present.
    Delete(K),
    /// Compare-and-set, where `None` means that the key is absent.
    Cas {
        /// The key.
        key: K,
        /// The expected value.
        old: Option<V>,
        /// The new value.
        new: Option<V>,
    },
}

/// The result of an operation.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Output<V> {
    /// A get returned this value, or found none.
    Value(Option<V>),
    /// A put or a delete succeeded.
    Written,
    /// Whether a compare-and-set found `old` and wrote `new`.
    Swapped(bool),
}

impl<K, V> Input<K, V> {
    /// The key that the operation accesses.
    pub fn key(&self) -> &K {
        match self {
            Self::Get(key) | Self::Put(key, _) | Self::Delete(key) | Self::Cas { key, .. } => key,
        }
    }

    fn on_register(&self) -> register::Input<Option<&V>> {
        match self {
            Self::Get(_) => register::Input::Read,
            Self::Put(_, value) => register::Input::Write(Some(value)),
            Self::Delete(_) => register::Input::Write(None),
            Self::Cas { old, new, .. } => {
                register::Input::Cas { old: old.as_ref(), new: new.as_ref() }
            }
        }
    }
}

impl<V> Output<V> {
    fn on_register(&self) -> register::Output<Option<&V>> {
        match self {
            Self::Value(value) => register::Output::Value(value.as_ref()),
            Self::Written => register::Output::Written,
            Self::Swapped(swapped) => register::Output::Swapped(*swapped),
        }
    }
}

impl<K, V> KeyValue<K, V> {
    /// An empty store.
    #[must_use]
    pub fn new() -> Self {
        Self(PhantomData)
    }
}

impl<K, V> Default for KeyValue<K, V> {
    fn default() -> Self {
        Self::new()
    }
}

impl<K: Ord, V: Ord + Hash> KeyValue<K, V> {
    /// Checks the calls for linearizability, key by key.
    ///
    /// # Errors
    /// Those of [`check_by_key`].
    ///
    /// # Panics
    /// If a call returned before it was invoked.
    pub fn check(&self, calls: &[Call<Input<K, V>, Output<V>>]) -> Result<(), Unexplained> {
        let calls = calls.iter().map(|call| Call {
            process: call.process,
            input: (call.input.key(), call.input.on_register()),
            invoked: call.invoked,
            returned: call.returned.as_ref().map(|(at, output)| (*at, output.on_register())),
        });
        check_by_key(&Register { initial: None }, &calls.collect::<Vec<_>>())
    }
}

impl<K: Clone + Ord + Hash, V: Clone + Ord + Hash> Model for KeyValue<K, V> {
    type State = BTreeMap<K, V>;
    type Input = Input<K, V>;
    type Output = Output<V>;

    fn initial(&self) -> Self::State {
        BTreeMap::new()
    }

    fn step(
        &self,
        state: &Self::State,
        input: &Input<K, V>,
        output: Option<&Output<V>>,
    ) -> Option<Self::State> {
        let (key, output) = (input.key(), output.map(Output::on_register));
        let register = Register { initial: None };
        let value = register.step(&state.get(key), &input.on_register(), output.as_ref())?;
        let mut state = state.clone();
        match value {
            Some(value) => state.insert(key.clone(), value.clone()),
            None => state.remove(key),
        };
        Some(state)
    }
}

#[cfg(test)]
pub(crate) mod tests;

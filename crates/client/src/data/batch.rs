//! Batches: many independent calls with bounded concurrency. Each is routed and retried on its own;
//! the sessions merge those for one node into few messages.

use std::collections::HashSet;

use bytes::Bytes;
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;

use crate::{Client, DeleteOptions, Error, GetOptions, Got, PutOptions, Written};

/// The number of calls of one batch that are in flight. It equals the default retry reserve, so
/// that all of them can fail over when a node stops responding.
const CONCURRENCY: usize = 64;

impl Client {
    /// Reads many keys, 64 at a time, and returns a result for each, in the order of `keys`.
    ///
    /// The reads are not a snapshot. Each has its own timeout, which starts when it is its turn,
    /// and can fail as [`Client::get`] does, without affecting the others.
    pub fn get_many(
        &self,
        keys: impl IntoIterator<Item = impl Into<Bytes>>,
    ) -> impl Future<Output = Vec<Result<Got, Error>>> + Send {
        run(without_values(keys), move |key, ()| self.get(key))
    }

    /// Like [`Client::get_many`], with the given options for every key.
    pub fn get_many_with(
        &self,
        keys: impl IntoIterator<Item = impl Into<Bytes>>,
        options: &GetOptions,
    ) -> impl Future<Output = Vec<Result<Got, Error>>> + Send {
        run(without_values(keys), move |key, ()| self.get_with(key, options))
    }

    /// Writes many keys, 64 at a time, and returns a result for each, in the order of `entries`.
    ///
    /// A batch is not atomic: readers may see any part of it, and a write that fails does not stop
    /// the others. Each has its own timeout, which starts when it is its turn, and can fail as
    /// [`Client::put`] does. Writes of the same key are made one after the other, in order.
    /// Dropping the future starts no more writes; those in flight may or may not be applied.
    ///
    /// ```no_run
    /// # async fn example(client: kvorum_client::Client) {
    /// let users = [("user:1", "Ada"), ("user:2", "Grace")];
    /// for ((key, _), result) in users.iter().zip(client.put_many(users).await) {
    ///     if let Err(error) = result {
    ///         eprintln!("{key}: {error}");
    ///     }
    /// }
    /// # }
    /// ```
    pub fn put_many(
        &self,
        entries: impl IntoIterator<Item = (impl Into<Bytes>, impl Into<Bytes>)>,
    ) -> impl Future<Output = Vec<Result<Written, Error>>> + Send {
        run(with_values(entries), move |key, value| self.put(key, value))
    }

    /// Like [`Client::put_many`], with the given options for every key. A causal context belongs to
    /// one key, so with [`PutOptions::context`] every result is [`Error::Config`].
    pub fn put_many_with(
        &self,
        entries: impl IntoIterator<Item = (impl Into<Bytes>, impl Into<Bytes>)>,
        options: &PutOptions,
    ) -> impl Future<Output = Vec<Result<Written, Error>>> + Send {
        run(with_values(entries), move |key, value| async move {
            check_no_context(&options.context)?;
            self.put_with(key, value, options).await
        })
    }

    /// Deletes many keys, and returns a result for each, in the order of `keys`. Like
    /// [`Client::put_many`], it is not atomic.
    pub fn delete_many(
        &self,
        keys: impl IntoIterator<Item = impl Into<Bytes>>,
    ) -> impl Future<Output = Vec<Result<Written, Error>>> + Send {
        run(without_values(keys), move |key, ()| self.delete(key))
    }

    /// Like [`Client::delete_many`], with the given options for every key. A causal context belongs
    /// to one key, so with [`DeleteOptions::context`] every result is [`Error::Config`].
    pub fn delete_many_with(
        &self,
        keys: impl IntoIterator<Item = impl Into<Bytes>>,
        options: &DeleteOptions,
    ) -> impl Future<Output = Vec<Result<Written, Error>>> + Send {
        run(without_values(keys), move |key, ()| async move {
            check_no_context(&options.context)?;
            self.delete_with(key, options).await
        })
    }
}

// The caller's iterator is consumed before the future exists, so it need not be `Send`.
fn without_values(keys: impl IntoIterator<Item = impl Into<Bytes>>) -> Vec<(Bytes, ())> {
    keys.into_iter().map(|key| (key.into(), ())).collect()
}

fn with_values(
    entries: impl IntoIterator<Item = (impl Into<Bytes>, impl Into<Bytes>)>,
) -> Vec<(Bytes, Bytes)> {
    entries.into_iter().map(|(key, value)| (key.into(), value.into())).collect()
}

fn check_no_context(context: &Bytes) -> Result<(), Error> {
    if context.is_empty() {
        return Ok(());
    }
    let why = "a batch cannot have a causal context, which belongs to one key; write that key \
               with put_with or delete_with";
    Err(Error::Config(why.into()))
}

/// Starts the calls in order, never two for one key at a time, and returns their results in order.
async fn run<V, F: Future>(
    entries: Vec<(Bytes, V)>,
    call: impl Fn(Bytes, V) -> F,
) -> Vec<F::Output> {
    let mut results = Vec::with_capacity(entries.len());
    let mut waiting = entries.into_iter().enumerate().peekable();
    let mut in_flight = FuturesUnordered::new();
    let mut busy = HashSet::new();
    loop {
        while in_flight.len() < CONCURRENCY
            && let Some((index, (key, value))) = waiting.next_if(|(_, it)| !busy.contains(&it.0))
        {
            busy.insert(key.clone());
            let result = call(key.clone(), value);
            in_flight.push(async move { (index, key, result.await) });
        }
        let Some((index, key, result)) = in_flight.next().await else { break };
        busy.remove(&key);
        results.push((index, result));
    }
    results.sort_unstable_by_key(|(index, _)| *index);
    results.into_iter().map(|(_, result)| result).collect()
}

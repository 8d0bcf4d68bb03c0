//! Transactions on the keys of one group. One that can write carries an attempt id, as a
//! compare-and-set does.

pub(crate) mod optimistic;

use core::time::Duration;

use bytes::Bytes;
use kvorum_wire::v1;
use kvorum_wire::v1::request::Operation;
use kvorum_wire::v1::response::Result as Answer;
use kvorum_wire::v1::transact_condition::Test;
use kvorum_wire::v1::transact_operation::Write;

use crate::client::{RESPONSE_MATCHES, new_attempt};
use crate::data::options::Ttl;
use crate::retry::perform::perform;
use crate::routing::route::Target;
use crate::{Client, Error, Replicas, ValueType, Version, WatchCursor};

/// The nodes' limit on conditions and steps. Far more would end the session of other calls too.
const MAX_KEYS: usize = 1000;

/// Conditions, and two lists of steps, of which [`Client::transact`] runs one. It can have 1,000
/// conditions and steps in 2 MiB, and return 2 MiB.
#[derive(Debug, Clone, Default, PartialEq)]
#[must_use]
pub struct Transaction(v1::TransactRequest);

/// A read or a write in a [`Transaction`]. It sees the earlier steps.
#[derive(Debug, Clone, PartialEq)]
#[must_use]
pub struct Step(v1::TransactOperation);

/// The result of a [`Transaction`]. A failed condition is a result, not an error.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Transacted {
    /// Whether all conditions held, so that the steps of [`Transaction::then`] ran.
    pub succeeded: bool,
    /// The version of all its writes; 0 if its branch has none.
    pub version: u64,
    /// For each step that ran: the value that a get found, or an increment stored.
    pub values: Vec<Option<Version>>,
    /// The type of each of `values`.
    pub value_types: Vec<ValueType>,
    /// A watch from here sees this transaction and all later ones of its group. With placement
    /// `range`, it covers the range of its keys, or if they are in several, the prefix that they
    /// share. A watch can then begin with changes from just before.
    pub snapshot: WatchCursor,
    /// The replica counts of the request.
    pub replicas: Replicas,
}

impl Transaction {
    /// A transaction without conditions or steps.
    pub fn new() -> Transaction {
        Transaction::default()
    }

    /// Requires that the key has this value.
    pub fn if_value(self, key: impl Into<Bytes>, value: impl Into<Bytes>) -> Transaction {
        self.require(key.into(), Test::Value(value.into()))
    }

    /// Requires that the key has this version. That of a missing key is 0.
    pub fn if_version(self, key: impl Into<Bytes>, version: u64) -> Transaction {
        self.require(key.into(), Test::Version(version))
    }

    /// Requires that the key does not exist.
    pub fn if_absent(self, key: impl Into<Bytes>) -> Transaction {
        self.require(key.into(), Test::Absent(true))
    }

    /// Requires that the key exists.
    pub fn if_present(self, key: impl Into<Bytes>) -> Transaction {
        self.require(key.into(), Test::Absent(false))
    }

    /// Requires that the key is a counter of at least this much. A missing key counts as 0.
    pub fn if_at_least(self, key: impl Into<Bytes>, least: i64) -> Transaction {
        self.require(key.into(), Test::AtLeast(least))
    }

    /// Adds a step that runs if all conditions hold.
    pub fn then(mut self, step: Step) -> Transaction {
        self.0.then.push(step.0);
        self
    }

    /// Adds a step that runs if a condition fails.
    pub fn otherwise(mut self, step: Step) -> Transaction {
        self.0.otherwise.push(step.0);
        self
    }

    /// The keys of the steps that have run, in the order of [`Transacted::values`].
    pub fn keys_of(&self, result: &Transacted) -> impl Iterator<Item = &Bytes> {
        let steps = if result.succeeded { &self.0.then } else { &self.0.otherwise };
        steps.iter().map(|step| &step.key)
    }

    fn require(mut self, key: Bytes, test: Test) -> Transaction {
        self.0.conditions.push(v1::TransactCondition { key, test: Some(test) });
        self
    }

    fn steps(&self) -> impl Iterator<Item = &v1::TransactOperation> {
        self.0.then.iter().chain(&self.0.otherwise)
    }

    fn keys(&self) -> impl Iterator<Item = &Bytes> {
        let tested = self.0.conditions.iter().map(|condition| &condition.key);
        tested.chain(self.steps().map(|step| &step.key))
    }
}

impl Step {
    /// Reads a key.
    pub fn get(key: impl Into<Bytes>) -> Step {
        Step::new(key.into(), None)
    }

    /// Stores a value.
    pub fn put(key: impl Into<Bytes>, value: impl Into<Bytes>) -> Step {
        Step::new(key.into(), Some(Write::Put(value.into())))
    }

    /// Deletes a key, whether or not it exists.
    pub fn delete(key: impl Into<Bytes>) -> Step {
        Step::new(key.into(), Some(Write::Delete(true)))
    }

    /// As [`Client::increment`]. If it fails, the transaction writes nothing.
    pub fn increment(key: impl Into<Bytes>, amount: i64) -> Step {
        Step::new(key.into(), Some(Write::Increment(amount)))
    }

    /// Sets the TTL of a put, or of an increment that creates its key.
    pub fn ttl(mut self, ttl: impl Into<Option<Duration>>) -> Step {
        self.0.ttl_ms = ttl.into().and_then(|ttl| Ttl::Of(ttl).millis());
        self
    }

    /// Makes the new value permanent, even if the keyspace has a default TTL.
    pub fn forever(mut self) -> Step {
        self.0.ttl_ms = Ttl::Forever.millis();
        self
    }

    fn new(key: Bytes, write: Option<Write>) -> Step {
        Step(v1::TransactOperation { key, write, ttl_ms: None })
    }
}

impl Client {
    /// Runs a strictly serializable transaction in one round trip. The keyspace must be `strong`,
    /// with placement `single` or `range`, or with `tag` and the same `{tag}` in all keys.
    ///
    /// ```no_run
    /// # async fn example(client: kvorum_client::Client) -> Result<(), kvorum_client::Error> {
    /// use kvorum_client::{Step, Transaction};
    ///
    /// let transfer = Transaction::new()
    ///     .if_at_least("ada", 80)
    ///     .then(Step::increment("ada", -80))
    ///     .then(Step::increment("bob", 80));
    /// let is_paid = client.transact(&transfer).await?.succeeded;
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// As [`Client::increment`]. A transaction that leaves its group or exceeds a limit is
    /// rejected, and writes nothing.
    pub async fn transact(&self, transaction: &Transaction) -> Result<Transacted, Error> {
        let count = transaction.keys().count();
        if count > MAX_KEYS {
            let message = format!(
                "the transaction has {count} conditions and operations, but the limit is \
                 {MAX_KEYS}; split it"
            );
            let endpoint = self.core().config.endpoints.join(",");
            return Err(Error::Invalid { endpoint, message });
        }
        let can_write = transaction.steps().any(|step| step.write.is_some());
        let request = Operation::Transact(v1::TransactRequest {
            keyspace: self.keyspace(),
            attempt: can_write.then(new_attempt).transpose()?,
            ..transaction.0.clone()
        });
        let key = transaction.keys().next().cloned().unwrap_or_default();
        let answer = perform(self, Target::Leader(&key), request, self.timeout()).await;
        let Answer::Transact(response) = answer? else { unreachable!("{RESPONSE_MATCHES}") };
        let results = response.results;
        Ok(Transacted {
            succeeded: response.succeeded,
            version: response.version,
            value_types: results.iter().map(|step| ValueType::of(step.value.as_slice())).collect(),
            values: results.into_iter().map(|step| step.value.map(Version::from)).collect(),
            snapshot: WatchCursor::from_wire(response.snapshot.unwrap_or_default()),
            replicas: response.replicas.map_or_default(Replicas::from),
        })
    }
}

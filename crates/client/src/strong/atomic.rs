//! Compare-and-set and increment. Both always carry an attempt id, so they are retried after an
//! indeterminate failure, and take effect at most once.

use core::time::Duration;

use bytes::Bytes;
use kvorum_wire::v1;
use kvorum_wire::v1::compare_and_set_request::{Change, Condition};
use kvorum_wire::v1::request::Operation;
use kvorum_wire::v1::response::Result as Answer;

use crate::client::{RESPONSE_MATCHES, new_attempt};
use crate::data::options::Ttl;
#[cfg(feature = "serde")]
use crate::json::field;
use crate::retry::perform::perform;
use crate::routing::route::Target;
use crate::{Client, Error, Replicas, ValueType};

/// What a compare-and-set requires of the key.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum Expected {
    /// The key does not exist.
    Absent,
    /// The key has this value.
    Value(Bytes),
    /// The key has this version, as in [`Got::version`](crate::Got::version). Unlike a value, a
    /// version never returns. 0 means that the key does not exist.
    Version(u64),
}

/// Options of a compare-and-set, an increment or an update.
#[derive(Debug, Clone, Copy, Default)]
pub struct UpdateOptions {
    pub(crate) ttl: Option<Ttl>,
    pub(crate) timeout: Option<Duration>,
    pub(crate) max_conflicts: Option<u32>,
}

/// The result of a compare-and-set. A failed comparison is a result, not an error.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
#[must_use = "the comparison may have failed"]
pub struct Compared {
    /// Whether the key was as expected, and has been changed.
    pub is_applied: bool,
    /// The version that was written, or else the current one, which is 0 for a missing key. Every
    /// change of a key has a higher version, also across deletes, so it is a fencing token.
    pub version: u64,
    /// If the comparison failed: the current value, unless the key does not exist. After a retry,
    /// it can be later than the value that was compared. Empty for a collection above 1 MiB.
    pub current: Option<Bytes>,
    /// The type of `current`. A collection never equals an expected value.
    pub current_type: ValueType,
    /// The expiry time of that version in milliseconds since the Unix epoch, if it has one.
    pub expires_at_ms: Option<u64>,
    /// The replica counts of the request.
    pub replicas: Replicas,
}

/// The result of an increment.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
#[non_exhaustive]
pub struct Incremented {
    /// The counter after the increment.
    pub value: i64,
    /// The version that was written.
    #[cfg_attr(feature = "serde", serde(serialize_with = "field::display"))]
    pub version: u64,
    /// The counter's expiry time in milliseconds since the Unix epoch, if it has one.
    #[cfg_attr(feature = "serde", serde(rename = "expires_at"))]
    pub expires_at_ms: Option<u64>,
    /// The replica counts of the request.
    pub replicas: Replicas,
}

impl Expected {
    pub(crate) fn into_wire(self) -> Condition {
        match self {
            Expected::Absent => Condition::IfAbsent(true),
            Expected::Value(value) => Condition::IfValue(value),
            Expected::Version(version) => Condition::IfVersion(version),
        }
    }
}

impl Compared {
    pub(crate) fn from_wire(compared: v1::CompareAndSetResponse) -> Compared {
        Compared {
            is_applied: compared.applied(),
            version: compared.version,
            current: compared.current,
            current_type: ValueType::from_wire(compared.current_type),
            expires_at_ms: compared.expires_at,
            replicas: compared.replicas.map_or_default(Replicas::from),
        }
    }
}

impl UpdateOptions {
    /// Uses the keyspace's TTL and the client's timeout.
    #[must_use]
    pub fn new() -> UpdateOptions {
        UpdateOptions::default()
    }

    /// Sets the TTL of the new value. An increment uses it only if it creates the key.
    #[must_use]
    pub fn ttl(mut self, ttl: impl Into<Option<Duration>>) -> UpdateOptions {
        self.ttl = ttl.into().map(Ttl::Of);
        self
    }

    /// Makes the new value permanent, even if the keyspace has a default TTL.
    #[must_use]
    pub fn forever(mut self) -> UpdateOptions {
        self.ttl = Some(Ttl::Forever);
        self
    }

    /// Sets the timeout of this call, including retries.
    #[must_use]
    pub fn timeout(mut self, timeout: impl Into<Option<Duration>>) -> UpdateOptions {
        self.timeout = timeout.into();
        self
    }

    /// Sets how often [`Client::update_with`] starts again after another writer has changed the
    /// key; 100 by default.
    #[must_use]
    pub fn max_conflicts(mut self, conflicts: u32) -> UpdateOptions {
        self.max_conflicts = Some(conflicts);
        self
    }
}

impl Client {
    /// Stores a value if the key is as expected.
    ///
    /// ```no_run
    /// # async fn example(client: kvorum_client::Client) -> Result<(), kvorum_client::Error> {
    /// use kvorum_client::Expected;
    ///
    /// let claim = client.compare_and_set("seat:14c", Expected::Absent, "ada").await?;
    /// if !claim.is_applied {
    ///     println!("taken by {:?}", claim.current);
    /// }
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// [`Error::Precondition`] if the keyspace is not `strong`. [`Error::Indeterminate`] if retries
    /// do not establish the outcome within the timeout.
    pub async fn compare_and_set(
        &self,
        key: impl Into<Bytes>,
        expected: Expected,
        value: impl Into<Bytes>,
    ) -> Result<Compared, Error> {
        self.compare_and_set_with(key, expected, value, &UpdateOptions::new()).await
    }

    /// Like [`Client::compare_and_set`], with the given options.
    ///
    /// # Errors
    /// As [`Client::compare_and_set`].
    pub async fn compare_and_set_with(
        &self,
        key: impl Into<Bytes>,
        expected: Expected,
        value: impl Into<Bytes>,
        options: &UpdateOptions,
    ) -> Result<Compared, Error> {
        self.compare(key.into(), expected, Some(value.into()), options).await
    }

    /// Deletes a key if it is as expected.
    ///
    /// # Errors
    /// As [`Client::compare_and_set`].
    pub async fn compare_and_delete(
        &self,
        key: impl Into<Bytes>,
        expected: Expected,
    ) -> Result<Compared, Error> {
        self.compare_and_delete_with(key, expected, &UpdateOptions::new()).await
    }

    /// Like [`Client::compare_and_delete`], with the given options.
    ///
    /// # Errors
    /// As [`Client::compare_and_set`].
    pub async fn compare_and_delete_with(
        &self,
        key: impl Into<Bytes>,
        expected: Expected,
        options: &UpdateOptions,
    ) -> Result<Compared, Error> {
        self.compare(key.into(), expected, None, options).await
    }

    /// Adds to a counter: a signed 64-bit integer, stored in decimal. A missing key counts as 0,
    /// and an existing one keeps its expiry.
    ///
    /// # Errors
    /// As [`Client::compare_and_set`]. [`Error::Precondition`] if the value is not such an integer,
    /// or the sum overflows.
    pub async fn increment(
        &self,
        key: impl Into<Bytes>,
        amount: i64,
    ) -> Result<Incremented, Error> {
        self.increment_with(key, amount, &UpdateOptions::new()).await
    }

    /// Like [`Client::increment`], with the given options.
    ///
    /// # Errors
    /// As [`Client::increment`].
    pub async fn increment_with(
        &self,
        key: impl Into<Bytes>,
        amount: i64,
        options: &UpdateOptions,
    ) -> Result<Incremented, Error> {
        let key = key.into();
        let request = v1::IncrementRequest {
            keyspace: self.keyspace(),
            key: key.clone(),
            amount: Some(amount),
            ttl_ms: options.ttl.and_then(Ttl::millis),
            timeout_ms: 0,
            attempt: Some(new_attempt()?),
            asked_ms: None,
        };
        match self.send_update(&key, Operation::Increment(request), options).await? {
            Answer::Increment(sum) => Ok(Incremented {
                value: sum.value(),
                version: sum.version,
                expires_at_ms: sum.expires_at,
                replicas: sum.replicas.map_or_default(Replicas::from),
            }),
            _ => unreachable!("{RESPONSE_MATCHES}"),
        }
    }

    /// Stores `value`, or deletes the key if there is none.
    pub(crate) async fn compare(
        &self,
        key: Bytes,
        expected: Expected,
        value: Option<Bytes>,
        options: &UpdateOptions,
    ) -> Result<Compared, Error> {
        let ttl = options.ttl.filter(|_| value.is_some());
        let request = v1::CompareAndSetRequest {
            keyspace: self.keyspace(),
            key: key.clone(),
            condition: Some(expected.into_wire()),
            change: Some(value.map_or(Change::Delete(true), Change::Set)),
            ttl_ms: ttl.and_then(Ttl::millis),
            expires_at: ttl.and_then(Ttl::expires_at),
            timeout_ms: 0,
            attempt: Some(new_attempt()?),
            asked_ms: None,
        };
        match self.send_update(&key, Operation::CompareAndSet(request), options).await? {
            Answer::CompareAndSet(compared) => Ok(Compared::from_wire(compared)),
            _ => unreachable!("{RESPONSE_MATCHES}"),
        }
    }

    pub(crate) async fn send_update(
        &self,
        key: &[u8],
        operation: Operation,
        options: &UpdateOptions,
    ) -> Result<Answer, Error> {
        let timeout = self.timeout_of(options.timeout)?;
        perform(self, Target::Leader(key), operation, timeout).await
    }
}

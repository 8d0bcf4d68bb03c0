//! Updates: functions from a key's current value to its next one and a result. The leader of the
//! key's partition evaluates them.

use bytes::Bytes;

/// An atomic read-modify-write of one key.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Update {
    /// Stores a value, if the condition holds.
    Set {
        /// The condition.
        condition: Condition,
        /// The new value.
        value: Bytes,
        /// Its expiry, which replaces that of the current value.
        expiry: Expiry,
    },
    /// Deletes the key, if the condition holds.
    Delete {
        /// The condition.
        condition: Condition,
    },
    /// Adds to a decimal 64-bit integer, where an absent key is 0. The output is the sum.
    Increment {
        /// The amount, which may be negative.
        amount: i64,
        /// The expiry of a new key. An existing one keeps its own.
        expiry: Expiry,
    },
}

/// What an update requires of the current value.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Condition {
    /// Nothing.
    Always,
    /// The key does not exist.
    Absent,
    /// The key has this value.
    Value(Bytes),
    /// The key has this version. That of an absent key is 0.
    Version(u64),
}

/// When a value expires, by the leader's clock.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Expiry {
    /// A TTL in milliseconds. `None` uses the keyspace's default, and 0 means no expiry.
    Ttl(Option<u64>),
    /// A time in milliseconds since the Unix epoch.
    At(u64),
}

/// The value of a key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Entry {
    pub(crate) value: Bytes,
    /// The type of the value; [`PLAIN`] for bytes.
    pub(crate) tag: u8,
    pub(crate) expires_at_ms: Option<u64>,
}

pub(crate) const PLAIN: u8 = 0;

/// What an update does to a key.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Decision {
    /// Stores `next`, or deletes the key if there is none.
    Change { next: Option<Entry>, output: Bytes },
    /// Changes nothing, for this reason.
    Keep(Status),
}

/// The result of an update. Receipts store the number.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Status {
    Applied = 0,
    ConditionUnmet = 1,
    NotAnInteger = 2,
    Overflow = 3,
}

impl Status {
    pub(crate) fn from_number(number: u8) -> Option<Self> {
        let all = [Self::Applied, Self::ConditionUnmet, Self::NotAnInteger, Self::Overflow];
        all.get(usize::from(number)).copied()
    }
}

/// The inputs of an update besides the key's value.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Environment {
    pub(crate) unix_ms: u64,
    pub(crate) default_ttl_ms: Option<u64>,
}

impl Update {
    /// Evaluates the update on the key's live value and its version.
    pub(crate) fn apply(&self, current: Option<(&Entry, u64)>, given: Environment) -> Decision {
        let store = |value: &Bytes, expires_at_ms| {
            Some(Entry { value: value.clone(), tag: PLAIN, expires_at_ms })
        };
        match self {
            Self::Set { condition, .. } | Self::Delete { condition }
                if !condition.holds(current) =>
            {
                Decision::Keep(Status::ConditionUnmet)
            }
            Self::Set { value, expiry, .. } => {
                Decision::Change { next: store(value, expiry.time_ms(given)), output: Bytes::new() }
            }
            Self::Delete { .. } => Decision::Change { next: None, output: Bytes::new() },
            Self::Increment { amount, expiry } => {
                let entry = current.map(|(entry, _)| entry);
                let Some(number) = entry.map_or(Some(0), Entry::integer) else {
                    return Decision::Keep(Status::NotAnInteger);
                };
                let Some(sum) = number.checked_add(*amount) else {
                    return Decision::Keep(Status::Overflow);
                };
                let output = Bytes::from(sum.to_string());
                let at_ms = entry.map_or_else(|| expiry.time_ms(given), |it| it.expires_at_ms);
                Decision::Change { next: store(&output, at_ms), output }
            }
        }
    }

    /// The size of the values that the update carries.
    pub(crate) fn bytes(&self) -> usize {
        let expected =
            |it: &Condition| if let Condition::Value(value) = it { value.len() } else { 0 };
        match self {
            Self::Set { condition, value, .. } => expected(condition) + value.len(),
            Self::Delete { condition } => expected(condition),
            Self::Increment { .. } => 0,
        }
    }
}

impl Condition {
    fn holds(&self, current: Option<(&Entry, u64)>) -> bool {
        match self {
            Self::Always => true,
            Self::Absent => current.is_none(),
            Self::Value(value) => {
                current.is_some_and(|(it, _)| it.tag == PLAIN && it.value == value)
            }
            Self::Version(version) => current.map_or(0, |(_, it)| it) == *version,
        }
    }
}

impl Expiry {
    fn time_ms(self, given: Environment) -> Option<u64> {
        match self {
            Self::At(at_ms) => Some(at_ms),
            Self::Ttl(asked) => {
                let ttl_ms = asked.or(given.default_ttl_ms).filter(|ttl_ms| *ttl_ms > 0);
                ttl_ms.map(|ttl_ms| given.unix_ms.saturating_add(ttl_ms))
            }
        }
    }
}

impl Entry {
    /// The value as an integer, if it is exactly the decimal form of one.
    fn integer(&self) -> Option<i64> {
        let text = str::from_utf8(&self.value).ok().filter(|_| self.tag == PLAIN)?;
        text.parse().ok().filter(|number: &i64| number.to_string() == text)
    }
}

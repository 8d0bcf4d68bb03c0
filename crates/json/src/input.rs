//! Transactions and batches. Unknown fields are errors, so that no typo drops a condition.

use std::fmt;
use std::time::Duration;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use bytes::Bytes;
use serde::de::{self, IgnoredAny, Visitor};
use serde::{Deserialize, Deserializer};

use crate::number::Integer;

const EXAMPLE_OPERATIONS: &str =
    r#"[{"put": {"key": "a", "value": "1", "ttl": "1h"}}, {"get": {"key": "b"}}]"#;
/// An error quotes at most this much of a key or value.
const MAX_QUOTED_BYTES: usize = 64;

pub struct Transaction {
    pub conditions: Vec<Condition>,
    pub then: Vec<Operation>,
    pub otherwise: Vec<Operation>,
}

pub struct Condition {
    pub key: Bytes,
    pub test: Test,
}

pub enum Test {
    Value(Bytes),
    Version(u64),
    Absent,
    Present,
    AtLeast(i64),
}

#[derive(Clone)]
pub struct Operation {
    pub key: Bytes,
    pub action: Action,
    /// Only a put or an increment has one.
    pub ttl: Option<Duration>,
    /// The causal context of a put or a delete in a batch, as its text.
    pub context: Option<String>,
}

#[derive(Clone, PartialEq, Eq)]
pub enum Action {
    Get,
    Put(Bytes),
    Delete,
    Increment(i64),
}

/// Each caller has its own rules for durations.
type TtlParser = fn(&str) -> Result<Duration, String>;

pub fn parse_transaction(text: &str, parse_ttl: TtlParser) -> Result<Transaction, String> {
    let json: TransactionJson = serde_json::from_str(text)
        .map_err(|why| format!(r#"{why}; the form is {{"then": {EXAMPLE_OPERATIONS}}}"#))?;
    let transaction = Transaction {
        conditions: json.r#if.into_iter().map(ConditionJson::decode).collect::<Result<_, _>>()?,
        then: decode_operations(json.then, parse_ttl)?,
        otherwise: decode_operations(json.r#else.unwrap_or_default(), parse_ttl)?,
    };
    if transaction.then.iter().chain(&transaction.otherwise).any(|step| step.context.is_some()) {
        return Err("a transaction takes no `context`; use a condition on the version".to_owned());
    }
    Ok(transaction)
}

pub fn parse_batch(text: &str, parse_ttl: TtlParser) -> Result<Vec<Operation>, String> {
    let json: BatchJson = serde_json::from_str(text)
        .map_err(|why| format!(r#"{why}; the form is {{"operations": {EXAMPLE_OPERATIONS}}}"#))?;
    decode_operations(json.operations, parse_ttl)
}

/// Counts the conditions and operations of a transaction or batch. Unlike parsing them, this takes
/// no memory.
pub fn count_items(text: &str) -> Result<usize, serde_json::Error> {
    #[derive(Default, Deserialize)]
    #[serde(default, expecting = "an object")]
    struct Lists {
        r#if: Vec<IgnoredAny>,
        then: Vec<IgnoredAny>,
        r#else: Option<Vec<IgnoredAny>>,
        operations: Vec<IgnoredAny>,
    }
    let lists: Lists = serde_json::from_str(text)?;
    let otherwise = lists.r#else.unwrap_or_default();
    Ok(lists.r#if.len() + lists.then.len() + otherwise.len() + lists.operations.len())
}

/// Parses a version: a decimal number, or the same as a timestamp, `millis.counter`.
pub fn parse_version(text: &str) -> Result<u64, String> {
    let version = match text.split_once('.') {
        None => text.parse().ok(),
        Some((millis, counter)) => {
            let high = millis.parse::<u64>().ok().and_then(|millis| millis.checked_mul(1 << 16));
            high.zip(counter.parse::<u16>().ok()).map(|(high, low)| high | u64::from(low))
        }
    };
    version.ok_or_else(|| "not a version; use the one that `kvctl get -o json` shows".to_owned())
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, expecting = "an object with `operations`")]
struct BatchJson {
    operations: Vec<OperationJson>,
}

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields, expecting = "an object with `if`, `then` or `else`")]
struct TransactionJson {
    r#if: Vec<ConditionJson>,
    then: Vec<OperationJson>,
    /// Unlike a lost condition or `then`, a `null` here has only one meaning.
    r#else: Option<Vec<OperationJson>>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, expecting = "a condition with a `key`")]
struct ConditionJson {
    key: String,
    key_encoding: Option<Encoding>,
    value: Option<String>,
    encoding: Option<Encoding>,
    version: Option<Version>,
    absent: Option<bool>,
    at_least: Option<Integer>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "lowercase")]
enum OperationJson {
    Get {
        key: String,
        key_encoding: Option<Encoding>,
    },
    Put {
        key: String,
        key_encoding: Option<Encoding>,
        value: String,
        encoding: Option<Encoding>,
        ttl: Option<Ttl>,
        context: Option<String>,
    },
    Delete {
        key: String,
        key_encoding: Option<Encoding>,
        context: Option<String>,
    },
    Incr {
        key: String,
        key_encoding: Option<Encoding>,
        #[serde(default = "one")]
        by: Integer,
        ttl: Option<Ttl>,
    },
}

fn one() -> Integer {
    Integer(1)
}

#[derive(Deserialize)]
#[serde(untagged, expecting = "`ttl` must be a duration such as \"5m\", or a number of seconds")]
enum Ttl {
    Text(String),
    Seconds(Integer),
}

#[derive(Clone, Copy, Deserialize)]
#[serde(rename_all = "lowercase")]
enum Encoding {
    Utf8,
    Base64,
}

/// A version as a string or a number.
struct Version(u64);

impl<'de> Deserialize<'de> for Version {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(VersionVisitor)
    }
}

struct VersionVisitor;

impl Visitor<'_> for VersionVisitor {
    type Value = Version;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the version that a get has returned")
    }

    fn visit_u64<E: de::Error>(self, number: u64) -> Result<Version, E> {
        Ok(Version(number))
    }

    /// A timestamp without quotes, whose counter may be `.0`.
    fn visit_f64<E: de::Error>(self, number: f64) -> Result<Version, E> {
        self.visit_str(&format!("{number:?}"))
    }

    fn visit_str<E: de::Error>(self, text: &str) -> Result<Version, E> {
        parse_version(text)
            .map(Version)
            .map_err(|why| E::custom(format!("{} is {why}", quoted(text.as_bytes()))))
    }
}

impl ConditionJson {
    fn decode(self) -> Result<Condition, String> {
        let key = decode(self.key, self.key_encoding)?;
        if self.encoding.is_some() && self.value.is_none() {
            return Err(format!(
                "the condition on {} has `encoding` but no `value`; for the key, use \
                 `key_encoding`",
                quoted(&key)
            ));
        }
        let test = match (self.value, self.version, self.absent, self.at_least) {
            (Some(value), None, None, None) => Test::Value(decode(value, self.encoding)?),
            (None, Some(Version(version)), None, None) => Test::Version(version),
            (None, None, Some(true), None) => Test::Absent,
            (None, None, Some(false), None) => Test::Present,
            (None, None, None, Some(Integer(least))) => Test::AtLeast(least),
            _ => {
                return Err(format!(
                    "the condition on {} needs exactly one of `value`, `version`, `absent` and \
                     `at_least`",
                    quoted(&key)
                ));
            }
        };
        Ok(Condition { key, test })
    }
}

impl OperationJson {
    fn decode(self, parse_ttl: TtlParser) -> Result<Operation, String> {
        let operation = |key, key_encoding, action, ttl: Option<Ttl>, context| {
            let ttl = ttl.map(|ttl| match ttl {
                Ttl::Text(text) => parse_ttl(&text),
                Ttl::Seconds(Integer(seconds)) => parse_ttl(&format!("{seconds}s")),
            });
            let ttl = ttl.transpose().map_err(|why| format!("invalid `ttl`: {why}"))?;
            Ok(Operation { key: decode(key, key_encoding)?, action, ttl, context })
        };
        match self {
            Self::Get { key, key_encoding } => {
                operation(key, key_encoding, Action::Get, None, None)
            }
            Self::Delete { key, key_encoding, context } => {
                operation(key, key_encoding, Action::Delete, None, context)
            }
            Self::Put { key, key_encoding, value, encoding, ttl, context } => {
                operation(key, key_encoding, Action::Put(decode(value, encoding)?), ttl, context)
            }
            Self::Incr { key, key_encoding, by: Integer(amount), ttl } => {
                operation(key, key_encoding, Action::Increment(amount), ttl, None)
            }
        }
    }
}

fn decode_operations(
    list: Vec<OperationJson>,
    parse_ttl: TtlParser,
) -> Result<Vec<Operation>, String> {
    list.into_iter().map(|operation| operation.decode(parse_ttl)).collect()
}

fn decode(text: String, encoding: Option<Encoding>) -> Result<Bytes, String> {
    let Some(Encoding::Base64) = encoding else { return Ok(text.into()) };
    match BASE64_STANDARD.decode(&text) {
        Ok(bytes) => Ok(bytes.into()),
        Err(_) => Err(format!("{} is not base64", quoted(text.as_bytes()))),
    }
}

fn quoted(bytes: &[u8]) -> String {
    let start = String::from_utf8_lossy(&bytes[..bytes.len().min(MAX_QUOTED_BYTES)]);
    let ellipsis = if bytes.len() > MAX_QUOTED_BYTES { "..." } else { "" };
    format!("{start:?}{ellipsis}")
}

//! Reads a transaction from JSON. Unknown fields are errors, so that no typo drops a condition.

use std::error::Error;
use std::io::{self, IsTerminal, Read};
use std::path::Path;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use kvorum_cli::{Exit, Failure, duration};
use kvorum_client::{Step, Transaction};
use kvorum_textfile::TextFile;
use serde::Deserialize;
use serde_json::Value;

use crate::KVCTL;
use crate::args::parse_version;
use crate::output::quoted;

/// Holds the largest transaction, even if every byte is escaped.
const MAX_BYTES: u64 = 16 << 20;
const EXAMPLE: &str =
    r#"{"then": [{"put": {"key": "a", "value": "1", "ttl": "1h"}}, {"get": {"key": "b"}}]}"#;

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields, expecting = "an object with `if`, `then` or `else`")]
struct Input {
    r#if: Vec<Condition>,
    then: Vec<Operation>,
    r#else: Vec<Operation>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, expecting = "a condition with a `key`")]
struct Condition {
    key: String,
    key_encoding: Option<Encoding>,
    value: Option<String>,
    encoding: Option<Encoding>,
    /// A string or a number.
    version: Option<Value>,
    absent: Option<bool>,
    at_least: Option<i64>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "lowercase")]
enum Operation {
    Get {
        key: String,
        key_encoding: Option<Encoding>,
    },
    Put {
        key: String,
        key_encoding: Option<Encoding>,
        value: String,
        encoding: Option<Encoding>,
        ttl: Option<String>,
    },
    Delete {
        key: String,
        key_encoding: Option<Encoding>,
    },
    Incr {
        key: String,
        key_encoding: Option<Encoding>,
        by: Option<i64>,
        ttl: Option<String>,
    },
}

#[derive(Clone, Copy, Deserialize)]
#[serde(rename_all = "lowercase")]
enum Encoding {
    Utf8,
    Base64,
}

/// Reads a file, or standard input for `-`.
pub(super) fn read(path: &Path) -> Result<Transaction, Failure> {
    let file = (path != Path::new("-")).then_some(path);
    let source = file.map_or("standard input".into(), Path::to_string_lossy);
    let what = format!("cannot read a transaction from {source}");
    let text = read_text(file).map_err(|why| {
        Failure::other(format!("{what}: {why}; name a file, or pipe the JSON in"))
    })?;
    parse(&text)
        .map_err(|why| Failure::new(Exit::Usage, format!("{what}: {why}; see kvctl txn --help")))
}

fn read_text(file: Option<&Path>) -> Result<String, kvorum_textfile::Error> {
    if let Some(path) = file {
        return kvorum_textfile::read_to_string(path, MAX_BYTES);
    }
    if io::stdin().is_terminal() {
        KVCTL.complain("type the transaction as JSON, and end it with Ctrl-D");
    }
    let input = TextFile::new(io::stdin(), kvorum_textfile::Encoding::Detect)?;
    let text = io::read_to_string(input.take(MAX_BYTES + 1))?;
    if text.len() as u64 > MAX_BYTES {
        return Err(kvorum_textfile::Error::TooLong { longest: MAX_BYTES });
    }
    Ok(text)
}

fn parse(text: &str) -> Result<Transaction, Box<dyn Error>> {
    let input: Input =
        serde_json::from_str(text).map_err(|why| format!("{why}; the form is {EXAMPLE}"))?;
    let mut transaction = Transaction::new();
    for condition in input.r#if {
        transaction = condition.add_to(transaction)?;
    }
    for operation in input.then {
        transaction = transaction.then(operation.into_step()?);
    }
    for operation in input.r#else {
        transaction = transaction.otherwise(operation.into_step()?);
    }
    Ok(transaction)
}

impl Condition {
    fn add_to(self, transaction: Transaction) -> Result<Transaction, String> {
        let key = decode(self.key, self.key_encoding)?;
        if self.encoding.is_some() && self.value.is_none() {
            return Err(format!(
                "the condition on {} has `encoding` but no `value`; for the key, use \
                 `key_encoding`",
                quoted(&key)
            ));
        }
        Ok(match (self.value, self.version, self.absent, self.at_least) {
            (Some(value), None, None, None) => {
                transaction.if_value(key, decode(value, self.encoding)?)
            }
            (None, Some(version), None, None) => {
                let parsed = parse_version(version.as_str().unwrap_or(&version.to_string()));
                transaction.if_version(key, parsed.map_err(|why| format!("{version} is {why}"))?)
            }
            (None, None, Some(true), None) => transaction.if_absent(key),
            (None, None, Some(false), None) => transaction.if_present(key),
            (None, None, None, Some(least)) => transaction.if_at_least(key, least),
            _ => {
                return Err(format!(
                    "the condition on {} needs exactly one of `value`, `version`, `absent` and \
                     `at_least`",
                    quoted(&key)
                ));
            }
        })
    }
}

impl Operation {
    fn into_step(self) -> Result<Step, String> {
        match self {
            Operation::Get { key, key_encoding } => decode(key, key_encoding).map(Step::get),
            Operation::Delete { key, key_encoding } => decode(key, key_encoding).map(Step::delete),
            Operation::Put { key, key_encoding, value, encoding, ttl } => {
                with_ttl(Step::put(decode(key, key_encoding)?, decode(value, encoding)?), ttl)
            }
            Operation::Incr { key, key_encoding, by, ttl } => {
                with_ttl(Step::increment(decode(key, key_encoding)?, by.unwrap_or(1)), ttl)
            }
        }
    }
}

fn with_ttl(step: Step, ttl: Option<String>) -> Result<Step, String> {
    if let Some(warning) = ttl.as_deref().and_then(duration::month_warning) {
        KVCTL.complain(&format!("warning: {warning}"));
    }
    let ttl = ttl.as_deref().map(duration::parse_positive).transpose();
    Ok(step.ttl(ttl.map_err(|why| format!("invalid `ttl`: {why}"))?))
}

fn decode(text: String, encoding: Option<Encoding>) -> Result<Vec<u8>, String> {
    let Some(Encoding::Base64) = encoding else { return Ok(text.into_bytes()) };
    BASE64_STANDARD.decode(&text).map_err(|_| format!("{} is not base64", quoted(text.as_bytes())))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn json_becomes_a_transaction() {
        let text = r#"{
            "if": [{"key": "a", "absent": false}, {"key": "a", "version": 7}],
            "then": [{"put": {"key": "a", "value": "/w==", "encoding": "base64", "ttl": "1s"}}],
            "else": [{"incr": {"key": "Yg==", "key_encoding": "base64"}}]}"#;
        let expected = Transaction::new()
            .if_present("a")
            .if_version("a", 7)
            .then(Step::put("a", vec![0xff_u8]).ttl(std::time::Duration::from_secs(1)))
            .otherwise(Step::increment("b", 1));
        assert_eq!(parse(text).unwrap(), expected);
    }

    #[test]
    fn no_part_of_the_input_is_ignored() {
        for text in [
            r#"{"iff": []}"#,
            r#"{"if": [], "if": []}"#,
            r#"{"if": [{"key": "a"}]}"#,
            r#"{"if": [{"key": "Yg==", "encoding": "base64", "absent": true}]}"#,
            r#"{"if": [{"key": "a", "value": "1", "at_least": 1}]}"#,
            r#"{"then": [{"delete": {"key": "a", "value": "1"}}]}"#,
            r#"{"then": [{"get": {"key": "a"}, "delete": {"key": "a"}}]}"#,
            "{} {}",
        ] {
            assert!(parse(text).is_err(), "{text}");
        }
    }
}

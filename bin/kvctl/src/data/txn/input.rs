//! Reads a transaction from a file of JSON.

use std::io::{self, IsTerminal, Read};
use std::path::Path;

use kvorum_cli::{Exit, Failure, duration};
use kvorum_client::{Step, Transaction};
use kvorum_json::{Action, Condition, Operation, Test};
use kvorum_textfile::TextFile;

use crate::KVCTL;

/// Holds the largest transaction, even if every byte is escaped.
const MAX_BYTES: u64 = 16 << 20;

/// Reads a file, or standard input for `-`.
pub(super) fn read(path: &Path) -> Result<Transaction, Failure> {
    let file = (path != Path::new("-")).then_some(path);
    let source = file.map_or("standard input".into(), Path::to_string_lossy);
    let what = format!("cannot read a transaction from {source}");
    let text = read_text(file).map_err(|why| match why {
        kvorum_textfile::Error::TooLong { .. } => {
            Failure::new(Exit::Refused, format!("{what}: {why}; split the transaction"))
        }
        _ => Failure::other(format!("{what}: {why}; name a file, or pipe the JSON in")),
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

fn parse(text: &str) -> Result<Transaction, String> {
    let parsed = kvorum_json::parse_transaction(text, duration::parse_positive)?;
    let mut transaction = Transaction::new();
    for Condition { key, test } in parsed.conditions {
        transaction = match test {
            Test::Value(value) => transaction.if_value(key, value),
            Test::Version(version) => transaction.if_version(key, version),
            Test::Absent => transaction.if_absent(key),
            Test::Present => transaction.if_present(key),
            Test::AtLeast(least) => transaction.if_at_least(key, least),
        };
    }
    for operation in parsed.then {
        transaction = transaction.then(step(operation));
    }
    for operation in parsed.otherwise {
        transaction = transaction.otherwise(step(operation));
    }
    Ok(transaction)
}

fn step(Operation { key, action, ttl, .. }: Operation) -> Step {
    match action {
        Action::Get => Step::get(key),
        Action::Put(value) => Step::put(key, value).ttl(ttl),
        Action::Delete => Step::delete(key),
        Action::Increment(amount) => Step::increment(key, amount).ttl(ttl),
    }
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

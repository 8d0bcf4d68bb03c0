//! The output of `kvctl import --compare`.

use kvorum_bulk::{CompareError, CompareEvent, CompareSummary, RedisUrl};
use kvorum_cli::internal::quoted;
use kvorum_cli::{Exit, Failure};
use kvorum_client::json;
use serde::Serialize;

use crate::internal::wording::number_of_keys;

/// Further differing keys are only counted in JSON, and further bad lines everywhere.
const KEYS_IN_JSON: usize = 1000;
const BAD_LINES_SHOWN: u64 = 10;

/// Collects the findings of a comparison.
#[derive(Debug)]
pub struct Report<'a> {
    /// The name of the source.
    name: &'a str,
    url: Option<&'a RedisUrl>,
    differing: Vec<(Vec<u8>, Differing)>,
    bad_lines: u64,
}

#[derive(Debug, Serialize)]
struct Differing {
    keyspace: String,
    difference: &'static str,
    message: String,
}

#[derive(Serialize)]
struct Compared<K> {
    equal: bool,
    keys: u64,
    differences: u64,
    bad_lines: u64,
    differing_keys: Vec<K>,
}

impl<'a> Report<'a> {
    /// `url` is that of the source, if it is a running Redis.
    pub fn new(name: &'a str, url: Option<&'a RedisUrl>) -> Self {
        Report { name, url, differing: Vec::new(), bad_lines: 0 }
    }

    /// Records an event, and returns the line to show at once, if any.
    pub fn record(&mut self, event: CompareEvent<'_>) -> Option<String> {
        match event {
            CompareEvent::Differs { keyspace, key, difference } => {
                if self.differing.len() < KEYS_IN_JSON {
                    let keyspace = keyspace.to_owned();
                    let message = difference.to_string();
                    let entry = Differing { keyspace, difference: difference.name(), message };
                    self.differing.push((key.to_vec(), entry));
                }
                Some(kvorum_cli::one_line(&format!("{keyspace} {}: {difference}", quoted(key))))
            }
            CompareEvent::BadLine { line, reason } if self.bad_lines < BAD_LINES_SHOWN => {
                self.bad_lines += 1;
                Some(format!("{} line {line}: {reason}", self.name))
            }
            _ => None,
        }
    }

    /// The result, as JSON.
    pub fn as_json(&self, done: &CompareSummary) -> impl Serialize {
        let differing = self.differing.iter().map(|(key, entry)| json::with_key(key, entry));
        Compared {
            equal: done.is_equal(),
            keys: done.keys,
            differences: done.differences,
            bad_lines: done.bad_lines,
            differing_keys: differing.collect(),
        }
    }

    /// Returns the summary line, or fails unless both sides are equal.
    pub fn require_equal(&self, done: &CompareSummary) -> Result<String, Failure> {
        let name = self.name;
        let keys = number_of_keys(done.keys);
        let CompareSummary { differences, bad_lines, .. } = *done;
        if differences > 0 {
            let message = format!("Kvorum differs from {name} in {differences} of {keys}");
            return Err(Failure::new(Exit::Nothing, message));
        }
        if bad_lines > 0 {
            let message = format!("cannot compare all of {name}: {bad_lines} of its lines are bad");
            return Err(Failure::new(Exit::Refused, message));
        }
        Ok(format!("Kvorum equals {name} in {keys}"))
    }

    /// Explains why the comparison has ended early.
    pub fn failure(&self, error: CompareError) -> Failure {
        let name = self.name;
        match (error, self.url) {
            (CompareError::Input(error), _) => super::import::unreadable(name, error),
            (CompareError::Rdb(error), _) => super::rdb::explain(name, error),
            (CompareError::Source(error), Some(url)) => super::redis::unreadable(url, &error),
            (CompareError::Cluster(error), _) => Failure::of(&format!("compare {name}"), &error),
            (other, _) => Failure::other(format!("cannot compare {name}: {other}")),
        }
    }
}

//! Writes one record, exactly once in effect, retrying transient failures and indeterminate writes.
//!
//! In an `lww` or `strong` keyspace, a retry rewrites the record, overwriting any write to the key
//! in between. In a `causal` keyspace every write adds a version, so the key is read first and only
//! missing values are written, each as an idempotent copy ([`PutOptions::copy`]).

use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use kvorum_client::{
    Client, Compared, Consistency, Error, Expected, GetOptions, Level, PutOptions, ValueType,
    Version,
};
use kvorum_dump::{Expiry, Record, Value};

use super::Ttl;
use crate::retries::Retries;
use crate::{MAX_SIBLINGS, PageFile, WriteWindow};

/// Settings for writing records.
#[derive(Debug, Clone)]
pub(super) struct Store {
    pub(super) client: Client,
    pub(super) level: Option<Level>,
    pub(super) only_missing: bool,
    pub(super) is_causal: bool,
    pub(super) is_strong: bool,
    /// TTL of values that have no expiry in the dump.
    pub(super) ttl: Ttl,
    pub(super) keyspace_ttl: Option<Duration>,
    /// Concurrency limit shared by all writes.
    pub(super) window: Arc<WriteWindow>,
}

/// What a successful write has done.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Effect {
    Stored,
    /// The key existed, and only missing ones are stored. The writer may have been an attempt of
    /// this very write whose reply was lost.
    Kept,
}

impl Effect {
    fn of(compared: &Compared) -> Effect {
        if compared.is_applied { Effect::Stored } else { Effect::Kept }
    }
}

impl Store {
    /// Explains why the keyspace cannot hold a record's type, if that is so.
    pub(super) fn objection(&self, record: &Record) -> Option<String> {
        let keyspace = self.client.keyspace_name();
        let collection = record.values.iter().find(|it| !self.is_strong && !it.is_string())?;
        let value_type = ValueType::from_tag(collection.tag);
        Some(format!("the value is a {value_type}, but `{keyspace}` is not a strong keyspace"))
    }

    /// Writes a record, with the retries of [`WriteWindow::write`].
    pub(super) async fn store(&self, record: &Record, now_ms: u64) -> Result<Effect, Error> {
        // Only once, because a later attempt would find the siblings that an earlier one has added.
        if self.only_missing && !self.is_strong && self.exists(record).await? {
            return Ok(Effect::Kept);
        }
        let attempt = |left| async move {
            if self.is_causal {
                self.add(record, now_ms, left).await.map(|()| Effect::Stored)
            } else {
                self.put(record, left).await
            }
        };
        self.window.write(self.client.timeout(), attempt).await
    }

    async fn exists(&self, record: &Record) -> Result<bool, Error> {
        let attempt = |left| async move {
            let read = GetOptions::new().consistency(Consistency::Strict).timeout(left);
            self.client.get_with(record.key.clone(), &read).await
        };
        Ok(!self.window.write(self.client.timeout(), attempt).await?.versions.is_empty())
    }

    async fn put(&self, record: &Record, left: Duration) -> Result<Effect, Error> {
        let [value] = &record.values[..] else {
            unreachable!("only a record for a causal keyspace has several values")
        };
        let options = self.options(value.expiry).timeout(left);
        let key = record.key.clone();
        let value_type = ValueType::from_tag(value.tag);
        let bytes = value.bytes.clone();
        if self.only_missing && self.is_strong {
            let compared =
                self.client.put_typed_if_absent(key, value_type, bytes, &options).await?;
            return Ok(Effect::of(&compared));
        }
        self.client.put_typed(key, value_type, bytes, &options).await.map(|_| Effect::Stored)
    }

    /// Stages the pages, and then stores their root, which is the record's value.
    pub(super) async fn upload(
        &self,
        record: &Record,
        mut pages: PageFile,
    ) -> Result<Effect, Error> {
        let mut upload = self.client.upload(record.key.clone())?;
        for number in 0..pages.count() {
            let page = pages.get(number).map_err(|error| Error::Config(error.to_string()))?;
            let page = page.expect("a database writes every page of an extent");
            let mut retries = Retries::for_write();
            while let Err(error) = upload.push(page.clone()).await {
                retries.wait(error).await?;
            }
        }
        let root = &record.values[0];
        let value_type = ValueType::from_tag(root.tag);
        let options = self.options(root.expiry);
        let mut retries = Retries::for_write();
        loop {
            let expected = self.only_missing.then_some(Expected::Absent);
            match upload.finish(value_type, root.bytes.clone(), expected, &options).await {
                Ok(compared) => return Ok(Effect::of(&compared)),
                Err(error) => retries.wait(error).await?,
            }
        }
    }

    fn options(&self, expiry: Expiry) -> PutOptions {
        let options = PutOptions::new().level(self.level);
        match (expiry, self.ttl) {
            (Expiry::At(unix_ms), _) => options.expires_at_ms(unix_ms),
            (Expiry::Never, _) | (_, Ttl::Never) => options.forever(),
            (_, Ttl::After(ttl)) => options.ttl(ttl),
            (_, Ttl::Auto) => options,
        }
    }

    /// Writes the values that the key does not have yet.
    async fn add(&self, record: &Record, now_ms: u64, left: Duration) -> Result<(), Error> {
        let deadline = Instant::now() + left;
        let left =
            || deadline.saturating_duration_since(Instant::now()).max(Duration::from_millis(1));
        let read = GetOptions::new().level(self.level).timeout(left());
        let mut held = self.client.get_with(record.key.clone(), &read).await?;
        if held.replicas.sloppy {
            // A value that the read has missed would become its own sibling.
            let strict = read.consistency(Consistency::Strict).timeout(left());
            held = self.client.get_with(record.key.clone(), &strict).await?;
        }
        let end = |expiry| self.end(expiry, now_ms);
        let held_count = held.versions.len();
        let missing = missing(&record.values, end, held.versions);
        // A node would reject only the last writes, and leave the key with a part of the record.
        if !missing.is_empty() && held_count + missing.len() > MAX_SIBLINGS {
            let message = format!(
                "`{}` has {held_count} siblings already, and cannot take {} more; merge them first",
                record.key.escape_ascii(),
                missing.len()
            );
            return Err(Error::Precondition {
                endpoint: String::new(),
                message,
                needs_context: false,
            });
        }
        for (number, value) in missing {
            let options = PutOptions::new().level(self.level).timeout(left()).copy(number, now_ms);
            let options = match self.end(value.expiry, now_ms) {
                Some(unix_ms) => options.expires_at_ms(unix_ms),
                None => options.forever(),
            };
            self.client.put_with(record.key.clone(), value.bytes.clone(), &options).await?;
        }
        Ok(())
    }

    /// Returns a value's expiry time. It is part of a copy's identity, so it must be the same in
    /// every attempt.
    fn end(&self, expiry: Expiry, now_ms: u64) -> Option<u64> {
        let after = |ttl: Duration| {
            now_ms.saturating_add(u64::try_from(ttl.as_millis()).unwrap_or(u64::MAX))
        };
        match (expiry, self.ttl) {
            (Expiry::At(unix_ms), _) => Some(unix_ms),
            (Expiry::Never, _) | (_, Ttl::Never) => None,
            (_, Ttl::After(ttl)) => Some(after(ttl)),
            (_, Ttl::Auto) => self.keyspace_ttl.map(after),
        }
    }
}

/// The wall clock, in milliseconds since the Unix epoch.
pub(super) fn unix_ms() -> u64 {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    u64::try_from(now.as_millis()).unwrap_or(u64::MAX)
}

/// Returns the values that are not in `held`, each with its index among equal values, in write
/// order: the newest comes first in a dump, and is written last.
///
/// Equal values must be stored as many times as the dump has them. Held values are matched to those
/// written first, because a partly failed attempt wrote those, and a copy with the same index would
/// not be added again.
fn missing(
    values: &[Value],
    end: impl Fn(Expiry) -> Option<u64>,
    mut held: Vec<Version>,
) -> Vec<(u32, &Value)> {
    let mut missing = Vec::new();
    for (at, value) in values.iter().enumerate().rev() {
        let ends_at = end(value.expiry);
        let is_it =
            |version: &Version| version.value == value.bytes && version.expires_at_ms == ends_at;
        // If the dump has no expiry, an earlier import may have assigned a different one.
        let may_be_it =
            |version: &Version| version.value == value.bytes && value.expiry == Expiry::Unspecified;
        match held.iter().position(is_it).or_else(|| held.iter().position(may_be_it)) {
            Some(found) => drop(held.swap_remove(found)),
            None => {
                let is_equal = |earlier: &&Value| {
                    earlier.bytes == value.bytes && end(earlier.expiry) == ends_at
                };
                let number = values[..at].iter().filter(is_equal).count();
                missing.push((u32::try_from(number).unwrap_or(u32::MAX), value));
            }
        }
    }
    missing
}

#[cfg(test)]
mod tests {
    use kvorum_client::{Bytes, Timestamp};

    use super::*;

    fn value(text: &'static str, expiry: Expiry) -> Value {
        Value::new(Bytes::from_static(text.as_bytes()), expiry)
    }

    fn version(text: &'static str, expires_at_ms: Option<u64>) -> Version {
        Version {
            value: Bytes::from_static(text.as_bytes()),
            actor: 1,
            timestamp: Timestamp(1),
            expires_at_ms,
        }
    }

    #[test]
    fn only_missing_values_are_written_and_equal_ones_are_numbered() {
        let milk = || value("milk", Expiry::Never);
        let values =
            [milk(), value("bread", Expiry::Unspecified), milk(), value("milk", Expiry::At(5))];
        let end = |expiry| if let Expiry::At(unix_ms) = expiry { Some(unix_ms) } else { None };
        let numbers = |held| {
            missing(&values, end, held)
                .into_iter()
                .map(|(n, value)| (n, &value.bytes[..]))
                .collect::<Vec<_>>()
        };
        assert_eq!(numbers(vec![]), [(0, &b"milk"[..]), (1, b"milk"), (0, b"bread"), (0, b"milk")]);
        assert_eq!(
            numbers(vec![version("milk", None), version("bread", Some(7))]),
            [(0, &b"milk"[..]), (0, b"milk")]
        );
        assert_eq!(numbers(vec![version("milk", Some(5)), version("eggs", None)]).len(), 3);
    }

    #[test]
    fn a_partly_failed_attempt_resumes_without_losing_equal_values() {
        let values = [Expiry::Never, Expiry::Unspecified, Expiry::At(5), Expiry::Never]
            .map(|expiry| value("milk", expiry));
        let end = |expiry| if let Expiry::At(unix_ms) = expiry { Some(unix_ms) } else { None };
        let all = missing(&values, end, vec![]);
        for written in 0..=all.len() {
            let held = all[..written]
                .iter()
                .map(|(_, value)| version("milk", end(value.expiry)))
                .collect();
            assert_eq!(missing(&values, end, held), all[written..], "after {written}");
        }
    }
}

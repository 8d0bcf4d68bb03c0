//! Compares an RDB file with the keyspaces of its databases, one database after the other.

use std::collections::BTreeSet;
use std::io::Read;

use kvorum_client::{Bytes, Client};
use kvorum_dump::{Expiry, Record};

use super::read::{self, Found};
use super::{RdbDatabases, RdbOptions, joined};
use crate::import::builder::Capacity;
use crate::import::compare::fingerprint::{Fingerprint, SourceValues};
use crate::import::compare::ledger::{Ledger, Side};
use crate::import::compare::{CompareError, CompareEvent, CompareSummary, Difference, conclude};
use crate::import::store::unix_ms;
use crate::{RdbImportError, find_databases, find_keyspace};

/// Like [`compare`](crate::compare), for the keyspaces into which [`import_rdb`](crate::import_rdb)
/// would load a file. Streams are compared as in [`compare_redis`](crate::compare_redis).
///
/// # Errors
/// If either side cannot be read. Differences are events, not errors.
pub async fn compare_rdb(
    client: &Client,
    input: impl Read + Send + 'static,
    options: &RdbOptions,
    on_event: impl FnMut(CompareEvent<'_>),
) -> Result<CompareSummary, CompareError> {
    let mut unseen = BTreeSet::from([client.keyspace_name().to_owned()]);
    if options.databases == RdbDatabases::All {
        unseen = find_databases(client).await?.into_iter().map(|found| found.name).collect();
    }
    let mut comparison =
        Comparison { client, options, on_event, summary: CompareSummary::default(), current: None };
    let mut values = SourceValues::of_redis(&options.import);
    let mut previous = None;
    // The key that the next values belong to, and its expiry, unless it is left out.
    let mut key: Option<(Bytes, Expiry)> = None;
    let (mut batches, reading) = read::start(input, options.import.accept_loss);
    while let Some(batch) = batches.recv().await {
        for found in batch {
            match (found, &key) {
                (Found::Database(database, answer), _) => {
                    let previous = previous.replace(database);
                    let name = options.databases.keyspace_of(
                        database,
                        previous,
                        client.keyspace_name(),
                    )?;
                    // The thread waits for this.
                    let _ = answer.send(name.as_ref().map(|_| Capacity::LARGEST));
                    unseen.retain(|other| Some(other) != name.as_ref());
                    comparison.switch_to(name).await?;
                }
                (Found::Key { name, expires_at_ms }, _) => {
                    let is_compared = name.starts_with(&options.import.prefix)
                        && expires_at_ms.is_none_or(|at_ms| at_ms > unix_ms());
                    let expiry = expires_at_ms.map_or(Expiry::Unspecified, Expiry::At);
                    key = is_compared.then_some((name, expiry));
                }
                (Found::Value(mut value), Some((key, expiry))) => {
                    value.expiry = *expiry;
                    match values.add(&Record::new(key.clone(), vec![value])).await {
                        Ok(Some(prints)) => comparison.add(key, &prints)?,
                        Ok(None) => {}
                        Err(reason) => comparison.add_unreadable(key, reason)?,
                    }
                }
                (Found::Skipped(reason), Some((key, _))) => {
                    comparison.add_unreadable(key, reason.to_string())?;
                }
                _ => {}
            }
        }
    }
    // The keys that a damaged file lacks are no differences.
    joined(reading).await.map_err(RdbImportError::Read)?;
    for name in unseen {
        comparison.switch_to(Some(name)).await?;
    }
    comparison.switch_to(None).await?;
    Ok(comparison.summary)
}

struct Comparison<'a, F> {
    client: &'a Client,
    options: &'a RdbOptions,
    on_event: F,
    summary: CompareSummary,
    /// The keyspace whose keys are being read from the file.
    current: Option<(Client, Ledger)>,
}

impl<F: FnMut(CompareEvent<'_>)> Comparison<'_, F> {
    /// Completes the current keyspace, and starts the one with this name.
    async fn switch_to(&mut self, name: Option<String>) -> Result<(), CompareError> {
        let next = name.map(|name| (self.client.in_keyspace(name), Ledger::new(false)));
        let Some((client, ledger)) = std::mem::replace(&mut self.current, next) else {
            return Ok(());
        };
        let exists = find_keyspace(&client).await?.is_some();
        let prefix = &self.options.import.prefix;
        conclude(ledger, &client, exists, prefix, &mut self.summary, &mut self.on_event).await
    }

    fn add(&mut self, key: &Bytes, prints: &[Fingerprint]) -> Result<(), CompareError> {
        let (_, ledger) = self.current.as_mut().expect("only the keys of a wanted database come");
        ledger.add(Side::Source, key, prints)?;
        (self.on_event)(CompareEvent::Read(ledger.rows()));
        Ok(())
    }

    fn add_unreadable(&mut self, key: &Bytes, reason: String) -> Result<(), CompareError> {
        self.add(key, &[])?;
        let keyspace = self.current.as_ref().map_or("", |(client, _)| client.keyspace_name());
        let difference = &Difference::Unreadable(reason);
        (self.on_event)(CompareEvent::Differs { keyspace, key, difference });
        self.summary.differences += 1;
        Ok(())
    }
}

//! Stores the keys that the reading thread has found, one database after the other.

use kvorum_client::{Bytes, Client, Error, Keyspace};
use kvorum_dump::{Expiry, Record, Value};
use kvorum_rdb::Item;
use tokio::sync::mpsc;

use super::batches::Batches;
use super::read::Found;
use super::{RdbChoice, RdbEvent, RdbImportError, RdbKey, RdbOptions, RdbSummary};
use crate::import::builder::{Builder, Capacity};
use crate::import::store::unix_ms;
use crate::import::writes::{Done, Effect, Write, Writes};
use crate::{SkipReason, Ttl, find_or_create_database, is_database};

pub(super) struct Loader<'a, C, F> {
    client: &'a Client,
    options: &'a RdbOptions,
    choose: C,
    on_event: F,
    summary: RdbSummary,
    /// The database of the latest keys.
    database: Option<u32>,
    /// Where its keys go, if they are wanted.
    target: Option<Target>,
    /// The latest key, while more of it is to be stored.
    current: Option<Current>,
}

struct Target {
    writes: Writes<()>,
    batches: Option<Batches>,
    capacity: Capacity,
}

struct Current {
    key: Bytes,
    expiry: Expiry,
    /// Holds the earlier parts of its value.
    builder: Option<Builder>,
}

impl<'a, C, F> Loader<'a, C, F>
where
    C: FnMut(RdbKey<'_>) -> RdbChoice,
    F: FnMut(RdbEvent<'_>),
{
    pub(super) fn new(client: &'a Client, options: &'a RdbOptions, choose: C, on_event: F) -> Self {
        Loader {
            client,
            options,
            choose,
            on_event,
            summary: RdbSummary::default(),
            database: None,
            target: None,
            current: None,
        }
    }

    pub(super) async fn run(
        mut self,
        mut batches: mpsc::Receiver<Vec<Found>>,
    ) -> Result<RdbSummary, RdbImportError> {
        while let Some(batch) = batches.recv().await {
            for found in batch {
                self.accept(found).await?;
            }
        }
        self.settle_all().await?;
        Ok(self.summary)
    }

    async fn accept(&mut self, found: Found) -> Result<(), RdbImportError> {
        match found {
            Found::Other(item) => self.report(&item),
            Found::Database(database, answer) => {
                self.switch_to(database).await?;
                // The thread waits for this.
                let _ = answer.send(self.target.as_ref().map(|target| target.capacity));
            }
            Found::Key { name, expires_at_ms } => self.begin(name, expires_at_ms),
            Found::Value(value) => self.add(value).await?,
            Found::Skipped(reason) => {
                if let Some(Current { key, .. }) = self.current.take() {
                    self.skip(&key, &reason);
                }
            }
            Found::Empty => self.summary.expired += u64::from(self.current.take().is_some()),
        }
        Ok(())
    }

    fn report(&mut self, item: &Item) {
        let event = match item {
            Item::Aux { name, value } => RdbEvent::Aux { name, value },
            Item::Library { name } => RdbEvent::Library { name },
            Item::ModuleData { module } => RdbEvent::ModuleData { module },
            _ => return,
        };
        (self.on_event)(event);
    }

    async fn switch_to(&mut self, database: u32) -> Result<(), RdbImportError> {
        self.settle_all().await?;
        self.target = None;
        let previous = self.database.replace(database);
        let own = self.client.keyspace_name();
        let Some(name) = self.options.databases.keyspace_of(database, previous, own)? else {
            return Ok(());
        };
        let client = self.client.in_keyspace(name.clone());
        let keyspace = match find_or_create_database(&client).await {
            Ok(found) => check_keyspace(found, self.options),
            Err(error) => return Err(RdbImportError::Keyspace { name, source: Box::new(error) }),
        };
        let keyspace = keyspace.map_err(|why| RdbImportError::Unfit { name: name.clone(), why })?;
        let import = &self.options.import;
        let ttl = if import.ttl == Ttl::Auto { Ttl::Never } else { import.ttl };
        let writes = Writes::new(&client, &keyspace, import, ttl);
        let batches = Batches::new(&writes.store, &keyspace);
        self.target = Some(Target { writes, batches, capacity: Capacity::of(&keyspace) });
        if !self.summary.keyspaces.contains(&name) {
            self.summary.keyspaces.push(name);
        }
        Ok(())
    }

    fn begin(&mut self, key: Bytes, expires_at_ms: Option<u64>) {
        self.current = None;
        if !key.starts_with(&self.options.import.prefix) {
            return;
        }
        let database = self.database.unwrap_or_default();
        let expiry = match (self.choose)(RdbKey { database, name: &key, expires_at_ms }) {
            RdbChoice::Omit => return,
            RdbChoice::Store { expires_at_ms: None } => Expiry::Unspecified,
            RdbChoice::Store { expires_at_ms: Some(at_ms) } if at_ms <= unix_ms() => {
                self.summary.expired += 1;
                return;
            }
            RdbChoice::Store { expires_at_ms: Some(at_ms) } => Expiry::At(at_ms),
        };
        self.current = Some(Current { key, expiry, builder: None });
    }

    /// Takes a whole value or a part, and starts the write once the value is complete.
    async fn add(&mut self, mut value: Value) -> Result<(), RdbImportError> {
        let (Some(current), Some(target)) = (self.current.take(), &self.target) else {
            return Ok(());
        };
        value.expiry = current.expiry;
        let record = Record::new(current.key.clone(), vec![value]);
        if let Some(objection) = target.writes.store.objection(&record) {
            self.skip(&record.key, &SkipReason::Rejected(objection));
            return Ok(());
        }
        if !target.capacity.needs_builder(&record) {
            return self.write(record.into()).await;
        }
        let keyspace = target.writes.store.client.keyspace_name();
        let new = || Builder::new(record.key.clone(), keyspace, target.capacity);
        let mut builder = current.builder.unwrap_or_else(new);
        if !builder.add(&record.values[0]).await {
            self.current = Some(Current { builder: Some(builder), ..current });
            return Ok(());
        }
        match builder.finish(&record.values[0]) {
            Ok(write) => self.write(write).await?,
            Err(reason) => self.skip(&record.key, &SkipReason::Rejected(reason)),
        }
        Ok(())
    }

    async fn write(&mut self, write: Write) -> Result<(), RdbImportError> {
        if Batches::can_hold(&write)
            && let Some(batches) = self.batches()
        {
            let results = batches.add(write.record).await;
            return results.into_iter().try_for_each(|done| self.settle(done));
        }
        while let Some(target) = &mut self.target {
            if target.writes.can_start(&write) {
                target.writes.start((), write, unix_ms());
                break;
            }
            self.settle_one().await?;
        }
        Ok(())
    }

    fn batches(&mut self) -> Option<&mut Batches> {
        self.target.as_mut()?.batches.as_mut()
    }

    async fn settle_all(&mut self) -> Result<(), RdbImportError> {
        while let Some(batches) = self.batches()
            && let Some(results) = batches.next().await
        {
            results.into_iter().try_for_each(|done| self.settle(done))?;
        }
        while self.settle_one().await? {}
        Ok(())
    }

    /// Waits for one write. Returns false if none is in flight.
    async fn settle_one(&mut self) -> Result<bool, RdbImportError> {
        let Some(target) = &mut self.target else { return Ok(false) };
        let Some(done) = target.writes.next().await else { return Ok(false) };
        self.settle(done)?;
        Ok(true)
    }

    fn settle(&mut self, Done { key, size, result, .. }: Done<()>) -> Result<(), RdbImportError> {
        match result {
            Ok(Effect::Kept) => self.summary.existing += 1,
            Ok(Effect::Stored) => {
                self.summary.totals.count(size);
                (self.on_event)(RdbEvent::Stored(self.summary.totals));
            }
            Err(Error::Invalid { message, .. } | Error::Precondition { message, .. }) => {
                self.skip(&key, &SkipReason::Rejected(message));
            }
            Err(error) => return Err(RdbImportError::Write { key, source: Box::new(error) }),
        }
        Ok(())
    }

    fn skip(&mut self, key: &[u8], reason: &SkipReason) {
        self.summary.skipped += 1;
        let database = self.database.unwrap_or_default();
        (self.on_event)(RdbEvent::Skipped { database, key, reason });
    }
}

fn check_keyspace(found: Option<Keyspace>, options: &RdbOptions) -> Result<Keyspace, &'static str> {
    let Some(keyspace) = found else {
        return Err("does not exist; create it with --mode strong, or choose one of db0 to db15");
    };
    if keyspace.mode == "causal" {
        // Each import would add a sibling to every key that has changed or has a TTL.
        Err("is causal; choose a strong one")
    } else if is_database(&keyspace.name) && !keyspace.is_strong() {
        Err("is not strong, so the Redis port cannot serve it; drop it, or choose another")
    } else if keyspace.is_strong() && options.import.level.is_some() {
        Err("is strong, and always uses a quorum; name no consistency level")
    } else {
        Ok(keyspace)
    }
}

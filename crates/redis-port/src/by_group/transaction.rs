//! `WATCH`, and the part of a transaction that runs in one group.

use std::collections::BTreeMap;

use bytes::Bytes;
use kvorum_redis::{Error, Reason, Reply};

use super::call::{Mode, Stamp};
use super::{Step, request};
use crate::api::database::Database;
use crate::frontend::redis::memory::Reservation;
use crate::frontend::redis::store::db::{Db, check_key};
use crate::frontend::redis::store::fault::Fault;
use crate::frontend::redis::store::lock;
use crate::frontend::redis::store::program::malformed;

/// What the keys that a connection watches may take, at [`STAMP_BYTES`] more than their length.
const MAX_WATCHED_BYTES: usize = 4 << 20;
const STAMP_BYTES: usize = 128;
const ONE_GROUP: &str = "WATCH covers one database, and its transaction must be atomic as a whole; \
    do not select, copy to or flush a database in it";

/// The watched keys of a connection.
pub(in crate::frontend::redis::store) struct Watched {
    pub(in crate::frontend::redis::store) database: Database,
    stamps: BTreeMap<Bytes, Stamp>,
    /// Why the transaction must fail: its client may not have waited for the reply to a `WATCH`.
    /// Repeating that with the same keys helps.
    failure: Option<(Error, Vec<Bytes>)>,
    memory: Reservation,
}

pub(in crate::frontend::redis::store) fn not_one_group() -> Fault {
    Fault::limit(Reason::MultiKeyWatch, ONE_GROUP)
}

pub(in crate::frontend::redis::store) async fn watch(
    db: Db<'_>,
    keys: &[Bytes],
) -> Result<Reply, Fault> {
    let earlier = lock(&db.link.watched).take();
    let mut watched = earlier.unwrap_or_else(|| Watched {
        database: db.database,
        stamps: BTreeMap::new(),
        failure: None,
        memory: db.link.account.hold(0),
    });
    let result = watched.add(db, keys).await;
    watched.failure.take_if(|(_, failed)| failed == keys);
    if let Err(fault) = &result {
        let error = Error::new(format!("ERR a WATCH before it has failed: {}", fault.why()))
            .with_reason(fault.reason());
        let keys = if watched.failure.is_none() { keys } else { &[] };
        watched.failure = Some((error, keys.to_vec()));
    }
    *lock(&db.link.watched) = Some(watched);
    result.map(|()| Reply::OK)
}

impl Watched {
    async fn add(&mut self, db: Db<'_>, keys: &[Bytes]) -> Result<(), Fault> {
        if db.database != self.database {
            return Err(not_one_group());
        }
        let new =
            keys.iter().filter(|key| check_key(key).is_ok() && !self.stamps.contains_key(*key));
        let bytes: usize = new.clone().map(|key| key.len() + STAMP_BYTES).sum();
        if self.memory.bytes() + bytes > MAX_WATCHED_BYTES {
            return Err(Fault::limit(
                Reason::TransactionSize,
                "the watched keys would exceed 4 MiB; watch fewer",
            ));
        }
        let mut stamps = new.map(|key| Stamp { key: key.clone(), ..Stamp::default() }).collect();
        request::run(db, &mut [], Mode::Watch, &mut stamps).await?;
        self.memory.add(bytes);
        for stamp in stamps {
            let key = Bytes::copy_from_slice(&stamp.key);
            self.stamps.insert(key.clone(), Stamp { key, ..stamp });
        }
        Ok(())
    }

    /// The start of the transaction that depends on these keys.
    pub(in crate::frontend::redis::store) fn into_stage(self) -> Result<Stage, Error> {
        if let Some((error, _)) = self.failure {
            return Err(error);
        }
        Ok(Stage { watched: self.stamps.into_values().collect(), ..Stage::new(self.database) })
    }
}

/// Consecutive commands of a transaction in one database.
pub(in crate::frontend::redis::store) struct Stage {
    pub(in crate::frontend::redis::store) database: Database,
    steps: Vec<Step>,
    /// For each command, its reply if it needs no step.
    known: Vec<Option<Reply>>,
    watched: Vec<Stamp>,
}

impl Stage {
    pub(in crate::frontend::redis::store) fn new(database: Database) -> Self {
        Self { database, steps: Vec::new(), known: Vec::new(), watched: Vec::new() }
    }

    pub(in crate::frontend::redis::store) fn push(&mut self, step: Step) {
        self.steps.push(step);
        self.known.push(None);
    }

    pub(in crate::frontend::redis::store) fn push_reply(&mut self, reply: Reply) {
        self.known.push(Some(reply));
    }

    pub(in crate::frontend::redis::store) fn len(&self) -> usize {
        self.known.len()
    }

    /// Returns `None` if a watched key has changed.
    pub(in crate::frontend::redis::store) async fn run(
        mut self,
        db: Db<'_>,
    ) -> Result<Option<Vec<Reply>>, Fault> {
        let Some(replies) = request::run(
            db.with(self.database),
            &mut self.steps,
            Mode::Transaction,
            &mut self.watched,
        )
        .await?
        else {
            return Ok(None);
        };
        let mut replies = replies.into_iter();
        let merged: Option<_> =
            self.known.into_iter().map(|known| known.or_else(|| replies.next())).collect();
        merged.map(Some).ok_or_else(malformed)
    }
}

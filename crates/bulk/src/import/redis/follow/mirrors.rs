//! The mirrors of one primary's databases, and which keyspaces may become one.

use std::collections::{BTreeMap, btree_map};

use futures_util::future::try_join_all;
use kvorum_client::{Bytes, Client, Error, Keyspace, Placement, ScanOptions};

use super::mirror::{Mirror, Position, StateKeys};
use super::{FollowError, Run, Session};
use crate::export::roots::next_page;
use crate::import::redis::servers::{Primary, STATE_PREFIX, Scope};
use crate::{find_keyspace, find_or_create_database, is_database};

/// By the number of the source's database. One is opened before its first key is written.
#[derive(Default)]
pub(super) struct Mirrors(BTreeMap<u32, Mirror>);

impl Mirrors {
    /// Opens the mirrors that an earlier run or session has left.
    pub(super) async fn resume(session: &Session<'_>) -> Result<Mirrors, FollowError> {
        let Run { client, options, .. } = session.run;
        let family = StateKeys::of(&session.scope).family;
        let mut mirrors = Mirrors::default();
        for database in options.databases.existing(client).await? {
            let client = options.databases.client_of(database, client);
            if !keys_with_prefix(&client, &family).await?.is_empty() {
                mirrors.open(session, database, None).await?;
            }
        }
        Ok(mirrors)
    }

    /// Returns the mirror of a database. A new one starts empty, at `start`.
    pub(super) async fn open(
        &mut self,
        session: &Session<'_>,
        database: u32,
        start: Option<&Position>,
    ) -> Result<&mut Mirror, FollowError> {
        Ok(match self.0.entry(database) {
            btree_map::Entry::Occupied(entry) => entry.into_mut(),
            btree_map::Entry::Vacant(entry) => {
                entry.insert(Box::pin(claim(session, database, start)).await?)
            }
        })
    }

    pub(super) fn get_mut(&mut self, database: u32) -> Option<&mut Mirror> {
        self.0.get_mut(&database)
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &Mirror> {
        self.0.values()
    }

    pub(super) fn iter_mut(&mut self) -> impl Iterator<Item = &mut Mirror> {
        self.0.values_mut()
    }

    /// Has every mirror store this position, after its queued calls.
    pub(super) fn push_position(&mut self, position: Option<&Position>) {
        for mirror in self.iter_mut() {
            mirror.push(Vec::new(), position);
        }
    }

    pub(super) async fn commit(&mut self, run: &Run<'_>) -> Result<(), FollowError> {
        try_join_all(self.iter_mut().map(|mirror| mirror.commit(run))).await.map(drop)
    }

    /// Refuses to go on from a source without any keys, if that would erase copied ones.
    ///
    /// The copy may be all that is left of a source that has restarted without persistence. Only a
    /// position in the source's own `history` shows that a command has deleted its keys instead. A
    /// copy that was interrupted, or that follows notifications, has no position.
    pub(super) async fn check_emptied_source(
        &self,
        session: &Session<'_>,
        history: Option<&str>,
    ) -> Result<(), FollowError> {
        let scope = &session.scope;
        for mirror in self.iter() {
            let is_same_history =
                mirror.saved.as_ref().is_some_and(|saved| Some(&*saved.history) == history);
            if !is_same_history
                && has_data(&mirror.client, &scope.prefix, |key| scope.contains(key)).await?
            {
                return Err(FollowError::SourceEmptied);
            }
        }
        Ok(())
    }

    pub(super) fn stale_count(&self) -> u64 {
        self.iter().map(|mirror| mirror.stale_count).sum()
    }
}

impl IntoIterator for Mirrors {
    type Item = Mirror;
    type IntoIter = btree_map::IntoValues<u32, Mirror>;

    fn into_iter(self) -> Self::IntoIter {
        self.0.into_values()
    }
}

async fn claim(
    session: &Session<'_>,
    database: u32,
    start: Option<&Position>,
) -> Result<Mirror, FollowError> {
    let client = session.run.options.databases.client_of(database, session.run.client);
    let name = client.keyspace_name().to_owned();
    let unfit = |why: String| FollowError::Unfit { keyspace: name.clone(), why };
    if !is_database(&name) {
        return Err(unfit(format!(
            "it is no Redis database; follow database {database} by itself, with its number in \
             the URL, and choose one of db0 to db15 with --keyspace"
        )));
    }
    let keyspace = match find_or_create_database(&client).await {
        Ok(found) => found,
        // The session of another primary may have just created it.
        Err(error) => Some(find_keyspace(&client).await?.ok_or(error)?),
    };
    let keyspace = keyspace.expect("a missing database is created");
    if let Some(why) = objection(&keyspace) {
        return Err(unfit(why));
    }
    // Following deletes the keys that the source lacks. After a cut-over, these would be the
    // application's new data. Every session writes its state before any key, so the keys are looked
    // for first.
    let keys = StateKeys::of(&session.scope);
    let has_data = has_data(&client, &session.scope.prefix, |_| true).await?;
    let states = keys_with_prefix(&client, &keys.family).await?;
    if has_data && states.is_empty() {
        return Err(unfit(format!(
            "it has keys that no unfinished import has written, and following would delete or \
             replace them; if nothing needs them, run `kvctl keyspace truncate {name}`"
        )));
    }
    let mirror = Mirror::claim(database, client, keyspace, keys, start).await?;
    // The states of primaries whose slots have changed. Their late requests must have no effect.
    let state_of = |primary: &Primary| {
        StateKeys::of(&Scope { slots: primary.slots.clone(), ..session.scope.clone() }).state
    };
    let current: Vec<_> = session.topology.primaries.iter().map(state_of).collect();
    for key in states {
        if !current.iter().any(|state| key.starts_with(state)) {
            mirror.client.delete(key).await?;
        }
    }
    Ok(mirror)
}

/// Why a database cannot hold an exact copy, and what to do.
fn objection(keyspace: &Keyspace) -> Option<String> {
    let name = &keyspace.name;
    let cache = &keyspace.cache;
    let evicts_any_key = cache.max_size_bytes.is_some_and(|size| size > 0)
        && cache.eviction.as_deref() == Some("lru");
    if !keyspace.is_strong() {
        Some("it is not a strong keyspace, so the Redis port cannot serve it; drop it".to_owned())
    } else if matches!(keyspace.placement, Placement::Key | Placement::Tag) {
        Some(format!(
            "commands cannot commit together with their position; run `kvctl keyspace convert \
             {name} --placement single`"
        ))
    } else if keyspace.ttl.is_some() {
        Some("its default TTL would apply to the copied keys; set it after the cut-over".to_owned())
    } else if evicts_any_key {
        Some("it could evict the import's state; set its size limit after the cut-over".to_owned())
    } else {
        None
    }
}

async fn has_data(
    client: &Client,
    prefix: &Bytes,
    counts: impl Fn(&[u8]) -> bool,
) -> Result<bool, Error> {
    let mut scan = client.scan(ScanOptions::new().prefix(prefix.clone()).keys_only());
    while let Some(page) = next_page(&mut scan).await? {
        let rows = page.rows.iter().filter(|typed| !typed.row.versions.is_empty());
        let mut keys = rows.map(|typed| &typed.row.key);
        if keys.any(|key| !key.starts_with(STATE_PREFIX.as_bytes()) && counts(key)) {
            return Ok(true);
        }
    }
    Ok(false)
}

async fn keys_with_prefix(client: &Client, prefix: &Bytes) -> Result<Vec<Bytes>, Error> {
    let mut scan = client.scan(ScanOptions::new().prefix(prefix.clone()).keys_only());
    let mut keys = Vec::new();
    while let Some(page) = next_page(&mut scan).await? {
        let rows = page.rows.into_iter().filter(|typed| !typed.row.versions.is_empty());
        keys.extend(rows.map(|typed| typed.row.key));
    }
    Ok(keys)
}

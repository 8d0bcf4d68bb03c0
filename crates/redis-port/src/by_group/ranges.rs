//! Chooses the journal and the length of calls in a database with placement `range`.

use bytes::Bytes;
use kvorum_cluster::SAFE_DEFAULTS_PROTOCOL;
use kvorum_frontend::lock;
use kvorum_frontend::pipeline_collector::stride::{Destination, Leg};
use kvorum_redis::Attribute;
use kvorum_redis::pipeline::MAX_BATCH_COMMANDS;
use kvorum_redis_leader::{Database, Prepared, Resolved, check_key, declared_keys};

use crate::db::Db;
use crate::shared::Shared;
use crate::shared::client::ClientState;

/// Stands for the group of a call that declares no key.
pub(super) const ANY_KEY: Bytes = Bytes::from_static(b"-");
/// The choice of a home looks at this many keys of a transaction.
const MAX_CANDIDATES: usize = 32;

/// Whether all leaders can count their keys without locks, and run a pipeline across journals.
pub(crate) fn is_upgraded(shared: &Shared) -> bool {
    shared.host.with_view(|view| view.protocol() >= SAFE_DEFAULTS_PROTOCOL)
}

/// The first of a pipeline's commands that go into its next call.
pub(crate) fn next_leg(client: &ClientState, database: Database, commands: &[Resolved]) -> Leg {
    let within = Leg { commands: commands.len().min(MAX_BATCH_COMMANDS), crosses_journals: false };
    if commands.len() == 1 {
        return within;
    }
    let Some(ranges) = client.shared.ranges(database) else { return within };
    // A node follows a tracked read only in the journal of its call, and would have to invalidate
    // the other keys at once. And a lock counts as a use of its key, despite `NO-TOUCH`.
    let may_cross =
        lock(&client.caching).mode.allows_combining(true) && is_upgraded(&client.shared);
    let destinations = commands.iter().map(|Resolved { command, args }| {
        let mut keys = command.keys(args);
        let first = keys.next();
        let is_plain = !command.has(Attribute::Script)
            && first.is_some_and(|key| check_key(key).is_ok())
            && keys.next().is_none();
        let journal = first.map_or_else(|| ranges.owner(&ANY_KEY), |key| ranges.owner(key));
        Destination { journal, may_cross: may_cross && is_plain }
    });
    client.stride.next_leg(destinations, MAX_BATCH_COMMANDS)
}

/// A [hot key](crate::shared::hot_keys) among those of a command or a transaction, if they are in
/// several journals. Its journal should run the call instead of that of the first key.
pub(super) fn hot_home(db: Db<'_>, unit: &[Prepared]) -> Option<Bytes> {
    declared_keys(unit).nth(1)?;
    // Both kinds of clients expect the journal of the first key, whose feed their node follows.
    if db.is_blocking || lock(&db.client.caching).mode.tracks_reads {
        return None;
    }
    let ranges = db.shared().ranges(db.database)?;
    let mut keys: Vec<_> = declared_keys(unit).take(MAX_CANDIDATES).collect();
    let first = ranges.owner(keys.first()?);
    if keys.iter().all(|key| ranges.owner(key) == first) {
        return None;
    }
    keys.sort_unstable();
    keys.dedup();
    lock(db.client.hot_keys()).choose(&keys).cloned()
}

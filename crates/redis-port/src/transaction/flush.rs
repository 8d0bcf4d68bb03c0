//! A flush within a transaction. A truncation cannot be atomic with other commands, so the leader
//! deletes each key instead.

use bytes::Bytes;
use kvorum_cluster::SAFE_DEFAULTS_PROTOCOL;
use kvorum_redis::{Attribute, Command, Error};
use kvorum_redis_leader::{Database, Resolved};

use crate::by_group;
use crate::db::Db;
use crate::fault::Fault;
use crate::keyless::keyspace::{check_unprotected, is_flush_mode};
use crate::settings::is_one_group;
use crate::shared::client::ClientState;
use crate::task::Task;

/// The flush for a leader of 0.3.0, which cannot run `FLUSHDB`. Unlike that command,
/// it causes a notification for each key.
const SCRIPT: &str = "for _, key in ipairs(redis.call('KEYS', '*')) do redis.call('DEL', key) end \
                      return redis.status_reply('OK')";

/// The database whose leader runs the flushes of a transaction. `None` if there are none, or they
/// are truncations.
pub(super) fn atomic_in(
    client: &ClientState,
    commands: &[(u8, Resolved)],
    is_watched: bool,
) -> Option<Database> {
    let (number, _) = commands.iter().find(|(_, queued)| queued.command.has(Attribute::Flushes))?;
    let database = Database::new(*number);
    // A truncation has no limit on the number of keys, and is atomic if it is all that happens.
    let has_company = commands.len() > 1 && client.shared.settings.has_single_key_transactions;
    let can_be_atomic = commands.iter().all(|(other, _)| other == number)
        && is_one_group(client.shared.placement(database));
    if can_be_atomic && (has_company || is_watched) { Some(database) } else { None }
}

/// The step that empties the transaction's own database, for `FLUSHDB` or `FLUSHALL`.
pub(super) async fn prepare(db: Db<'_>, options: &[Bytes]) -> Result<Task, Fault> {
    if !is_flush_mode(options) {
        return Ok(Task::Done(Error::SYNTAX.into()));
    }
    check_unprotected(db)?;
    let args: Vec<Bytes> = if db.with_view(|view| view.protocol() >= SAFE_DEFAULTS_PROTOCOL) {
        vec!["flushdb".into()]
    } else {
        vec!["eval".into(), SCRIPT.into(), "0".into()]
    };
    let mut resolved = Resolved { command: Command::resolve(&args)?, args };
    Ok(Task::InGroup(db.database, by_group::prepare(db, &mut resolved).await?))
}

/// Whether a transaction also empties the other databases.
pub(super) fn includes_others(commands: &[(u8, Resolved)]) -> bool {
    commands.iter().any(|(_, Resolved { command, args })| {
        command.name() == "flushall" && is_flush_mode(&args[1..])
    })
}

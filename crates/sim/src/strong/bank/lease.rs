//! Checks the expiry events of a feed. Some transfers increment a counter with a short TTL, which
//! so starts again at 1 exactly after each such event.

use core::time::Duration;

use kvorum_journal::Event;

use super::ledger::number;
use crate::environment::clock::exact_unix_ms;

pub(super) const KEY: &[u8] = b"{bank}lease";
pub(super) const TTL_MS: u64 = 150;

/// Checks two consecutive events of the counter. No clock is past `latest`.
pub(super) fn check_step(last: &Event, next: &Event, latest: Duration) -> Result<(), String> {
    let before = last.row.as_ref();
    let expiry = before.and_then(|row| row.expires_at_ms);
    let follows = match &next.row {
        Some(row) => !next.is_expiry && number(row) == before.map_or(0, number) + 1,
        None if next.is_eviction => expiry.is_some(),
        None => next.is_expiry && expiry.is_some_and(|at_ms| at_ms <= exact_unix_ms(latest)),
    };
    if !follows || next.version <= last.version {
        return Err(format!("a feed has {next:?} after {last:?}"));
    }
    Ok(())
}

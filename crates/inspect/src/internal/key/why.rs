//! The text of `kvctl why`.

mod strong;

use std::fmt::Write as _;
use std::time::{Duration, UNIX_EPOCH};

use kvorum_cli::internal::{Align, Cell, Table, age, quoted};
use kvorum_cli::one_line;
use kvorum_client::{Agreement, GcWait, Timestamp, Why, WhyEntry, WhyHint, WhyReplica, WhyVersion};

/// What each replica holds at the time `unix_ms`, and what keeps a record from being purged.
pub fn screen(why: &Why, unix_ms: u64) -> String {
    let waits: String = why.purge_waits_for.iter().map(|wait| purge_wait(wait, unix_ms)).collect();
    let is_strong = why.mode == "strong";
    let text = if is_strong { strong::text(why, unix_ms) } else { text(why, unix_ms) };
    text + &waits
}

/// Formats the notes for members whose hints are missing from the table.
pub fn missing(why: &Why) -> Vec<String> {
    let names: Vec<String> = why.silent.iter().map(|name| quoted(name.as_bytes())).collect();
    let silent = format!(
        "note: no response about hints from {}: there may be more than are shown",
        names.join(", ")
    );
    let unasked =
        format!("note: {} more members were not asked for hints; see kvctl hints", why.unasked);
    let notes = [(!names.is_empty()).then_some(silent), (why.unasked > 0).then_some(unasked)];
    notes.into_iter().flatten().collect()
}

/// Formats one reason why a tombstone or an expired value is still stored.
fn purge_wait(wait: &GcWait, unix_ms: u64) -> String {
    let until = wait.until_ms.map_or_else(String::new, |until_ms| {
        let time = clock(Timestamp(until_ms.saturating_mul(1 << 16)));
        format!(", until {time} UTC (in {})", age(until_ms.saturating_sub(unix_ms)))
    });
    format!("not purged yet: {}{until}\n", one_line(&wait.message))
}

fn text(why: &Why, unix_ms: u64) -> String {
    let mut table = Table::new([
        ("REPLICA", Align::Left),
        ("CONTENT", Align::Left),
        ("BYTES", Align::Right),
        ("WRITTEN BY", Align::Left),
        ("AT (UTC)", Align::Left),
    ]);
    for replica in &why.replicas {
        let plain = |what: &str| {
            [Cell::from(&replica.name), Cell::from(what), "".into(), "".into(), "".into()]
        };
        match (&replica.error, replica.found) {
            (Some(error), _) => table.row(plain(&format!("no response: {error}"))),
            (None, false) => table.row(plain("nothing")),
            (None, true) => {}
        }
        let row = |what: String, version: &WhyVersion| {
            [
                Cell::from(&replica.name),
                Cell::from(what),
                Cell::from(version.bytes),
                Cell::from(writer(version.actor, version.node.as_deref())),
                Cell::from(clock(version.timestamp)),
            ]
        };
        for version in &replica.versions {
            table.row(row(holds(version, unix_ms), version));
        }
        for entry in covered(replica) {
            table.row([
                Cell::from(&replica.name),
                Cell::from("replaced"),
                Cell::from(""),
                Cell::from(writer(entry.actor, entry.node.as_deref())),
                Cell::from(format!("up to {}", clock(entry.timestamp))),
            ]);
        }
        for WhyHint { holder, versions, .. } in &replica.hints {
            if versions.is_empty() {
                table.row(plain(&format!("hint on {holder}: nothing")));
            }
            for version in versions {
                table.row(row(format!("hint on {holder}: {}", holds(version, unix_ms)), version));
            }
        }
    }
    format!(
        "{}\n{}{}",
        heading(why),
        table.render(false),
        why.agreements.iter().map(agreement).collect::<String>()
    )
}

fn heading(why: &Why) -> String {
    let partition =
        why.place.as_ref().map_or_else(|| "?".to_owned(), |place| place.partition.to_string());
    one_line(&format!("mode {}, partition {partition}", why.mode))
}

/// Formats the anti-entropy state of the key's partition relative to another replica.
fn agreement(it: &Agreement) -> String {
    let ms = |time: Duration| age(u64::try_from(time.as_millis()).unwrap_or(u64::MAX));
    let standing = match (it.in_step_for, it.compared_ago) {
        (Some(since), _) => format!("in sync for {}", ms(since)),
        (None, Some(ago)) => format!("differed {} ago", ms(ago)),
        (None, None) => "not compared yet".to_owned(),
    };
    format!("partition on {}: {standing}\n", one_line(&it.node))
}

/// Returns the causal context entries that match none of the record's versions.
fn covered(replica: &WhyReplica) -> impl Iterator<Item = &WhyEntry> {
    let stands = |entry: &WhyEntry| {
        replica
            .versions
            .iter()
            .any(|version| (version.actor, version.timestamp) == (entry.actor, entry.timestamp))
    };
    replica.context.iter().filter(move |entry| !stands(entry))
}

fn holds(version: &WhyVersion, unix_ms: u64) -> String {
    match (version.tombstone, version.expired, version.expires_at_ms) {
        (_, true, _) => "expired value".to_owned(),
        (true, ..) => "tombstone".to_owned(),
        (_, _, Some(at)) => format!("value, expires in {}", age(at.saturating_sub(unix_ms))),
        _ => "value".to_owned(),
    }
}

/// Formats a timestamp as `2026-12-18 04:30:12.345`, followed by the logical counter if it is not
/// zero.
fn clock(timestamp: Timestamp) -> String {
    let time = UNIX_EPOCH + Duration::from_millis(timestamp.millis());
    let mut text = String::new();
    // humantime cannot format five-digit years, and a node may send any timestamp.
    if write!(text, "{}", humantime::format_rfc3339_millis(time)).is_err() {
        return timestamp.to_string();
    }
    let (text, counter) = (text.replace('T', " ").replace('Z', ""), timestamp.counter());
    if counter == 0 { text } else { format!("{text} +{counter}") }
}

fn writer(actor_id: u64, node: Option<&str>) -> String {
    match node {
        Some(node) => format!("{node} ({})", actor(actor_id)),
        None => actor(actor_id),
    }
}

/// An actor id, in the same form as in JSON.
fn actor(actor: u64) -> String {
    format!("{actor:016x}")
}

#[cfg(test)]
mod tests;

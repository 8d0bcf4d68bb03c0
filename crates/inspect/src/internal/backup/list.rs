//! The output of `kvctl backup list`.

use std::collections::BTreeSet;

use kvorum_backup::{BackupId, Listing};
use kvorum_cli::internal::{Align, Table, age, size};
use kvorum_cli::one_line;
use serde_json::{Value, json};

use super::describe;
use super::time::utc;

/// A warning for each backup that cannot be read.
pub fn warnings(listing: &Listing) -> Vec<String> {
    let warning =
        |id: &BackupId| format!("backup {id} cannot be read; `kvctl backup verify` shows why");
    listing.unreadable.iter().map(warning).collect()
}

/// The backups, as JSON.
pub fn as_json(listing: &Listing) -> Value {
    let unfinished = listing.unfinished.iter();
    let unfinished =
        unfinished.map(|it| json!({ "id": it.id, "last_active_at": it.last_active_ms }));
    json!({
        "backups": listing.backups.iter().map(describe::as_json).collect::<Vec<_>>(),
        "unfinished": unfinished.collect::<Vec<_>>(),
        "unreadable": listing.unreadable,
    })
}

/// A table of the complete backups, and a line for each unfinished one.
pub fn as_text(listing: &Listing, now_ms: u64) -> String {
    let mut table = Table::new([
        ("ID", Align::Left),
        ("ENDED (UTC)", Align::Left),
        ("KEYSPACES", Align::Right),
        ("KEYS", Align::Right),
        ("DATA", Align::Right),
        ("WRITTEN", Align::Right),
    ]);
    for info in &listing.backups {
        table.row([
            info.id.into(),
            utc(info.ended_ms).into(),
            info.keyspaces.len().into(),
            info.keys.into(),
            size(info.bytes).into(),
            size(info.written_bytes).into(),
        ]);
    }
    let clusters = BTreeSet::from_iter(listing.backups.iter().map(|info| one_line(&info.cluster)));
    let mut text = if clusters.is_empty() {
        "no complete backups\n".to_owned()
    } else {
        let clusters = Vec::from_iter(clusters).join(", ");
        format!("backups of cluster {clusters}\n{}", table.render(false))
    };
    for unfinished in &listing.unfinished {
        let idle = age(now_ms.saturating_sub(unfinished.last_active_ms));
        text += &format!("{} is unfinished, and was last active {idle} ago\n", unfinished.id);
    }
    text
}

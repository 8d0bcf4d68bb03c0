//! `kvctl backup list`.

use std::collections::BTreeSet;

use kvorum_backup::Listing;
use kvorum_cli::{Failure, one_line};
use serde_json::{Value, json};

use super::args::LocationArgs;
use super::time::utc;
use super::{describe, failure, warn};
use crate::output::{Align, Table, age, print, print_json, size, unix_ms};

pub(super) async fn run(args: &LocationArgs, json: bool) -> Result<(), Failure> {
    let listing = args.open_existing().await?.list().await.map_err(failure::of)?;
    for id in &listing.unreadable {
        warn(&[format!("backup {id} cannot be read; `kvctl backup verify` shows why")]);
    }
    if json { print_json(&as_json(&listing)) } else { print(as_text(&listing)) }
}

fn as_json(listing: &Listing) -> Value {
    let unfinished = listing.unfinished.iter();
    let unfinished =
        unfinished.map(|it| json!({ "id": it.id, "last_active_at": it.last_active_ms }));
    json!({
        "backups": listing.backups.iter().map(describe::as_json).collect::<Vec<_>>(),
        "unfinished": unfinished.collect::<Vec<_>>(),
        "unreadable": listing.unreadable,
    })
}

fn as_text(listing: &Listing) -> String {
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
        let idle = age(unix_ms().saturating_sub(unfinished.last_active_ms));
        text += &format!("{} is unfinished, and was last active {idle} ago\n", unfinished.id);
    }
    text
}

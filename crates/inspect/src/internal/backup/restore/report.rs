//! What a restore would do, or has done, in text and in JSON.

use kvorum_backup::{
    BackupInfo, KeyChange, KeyspaceAction, KeyspaceRestore, Restore, RestoreCounts, Restored,
};
use kvorum_cli::internal::{Align, Table, quoted, size};
use kvorum_cli::{Exit, Failure, one_line};
use kvorum_client::ImportedUsers;
use serde_json::{Value, json};

use crate::internal::backup::describe;
use crate::internal::wording::number_of_keys;

/// The text of a dry run lists this many keys.
const SHOWN_CHANGES: usize = 100;

/// The plan of a restore, or its result once it is complete.
#[derive(Debug)]
pub struct Report {
    keyspaces: Vec<KeyspaceRestore>,
    users: Option<ImportedUsers>,
    changes: Vec<KeyChange>,
    warnings: Vec<String>,
    is_done: bool,
}

impl Report {
    /// Describes a restore that has not run yet.
    pub fn of_plan(plan: &Restore) -> Report {
        Report {
            keyspaces: plan.keyspaces().to_vec(),
            users: plan.users().cloned(),
            changes: plan.changes().to_vec(),
            warnings: plan.warnings().to_vec(),
            is_done: false,
        }
    }

    /// Replaces the plan with what was done.
    pub fn complete(&mut self, restored: Restored) {
        self.keyspaces = restored.keyspaces;
        self.users = restored.users;
        self.warnings.extend(restored.warnings);
        self.is_done = true;
    }

    fn counts(&self) -> RestoreCounts {
        let mut sum = RestoreCounts::default();
        self.keyspaces.iter().for_each(|keyspace| sum += keyspace.counts);
        sum
    }

    /// The first keys that a dry run would change.
    fn listed_changes(&self) -> String {
        let shown = &self.changes[..self.changes.len().min(SHOWN_CHANGES)];
        let mut text = String::new();
        for KeyChange { keyspace, key, action, .. } in shown {
            text += &format!("would {action} {} in {}\n", quoted(key), quoted(keyspace.as_bytes()));
        }
        let counts = self.counts();
        if self.changes.len() > shown.len() {
            let more = counts.written + counts.deleted - shown.len() as u64;
            text += &format!("and {more} more; -o json lists {}\n", self.changes.len());
        }
        text
    }

    /// The keys of a dry run, a table of the keyspaces, their changed settings and the users.
    pub fn details(&self) -> String {
        let columns = ["ADDED", "OVERWRITTEN", "DELETED", "UNCHANGED", "EXPIRED"];
        let columns =
            [("KEYSPACE", Align::Left)].into_iter().chain(columns.map(|it| (it, Align::Right)));
        let mut table = Table::new(Vec::from_iter(columns));
        let mut notes = String::new();
        for keyspace in &self.keyspaces {
            let counts = keyspace.counts;
            table.row([
                label(keyspace).into(),
                counts.written.saturating_sub(counts.overwritten).into(),
                counts.overwritten.into(),
                counts.deleted.into(),
                (counts.unchanged + counts.kept).into(),
                counts.expired.into(),
            ]);
            for setting in &keyspace.settings {
                let (current, backup) = (&setting.current, &setting.backup);
                let change = match keyspace.action {
                    KeyspaceAction::Alter => format!("changes from {current} to {backup}"),
                    _ => format!("stays {current}; the backup has {backup}"),
                };
                let name = quoted(keyspace.target.as_bytes());
                notes += &one_line(&format!("{name}: --{} {change}", setting.name));
                notes.push('\n');
            }
        }
        if let revived @ 1.. = self.counts().revived {
            notes += &format!("revived with a new TTL: {}\n", number_of_keys(revived));
        }
        if let Some(users) = &self.users {
            notes += &format!("users: {}\n", one_line(&user_changes(users)));
        }
        self.listed_changes() + &table.render(false) + &notes
    }

    /// The last line.
    pub fn summary(&self, seconds: f64) -> String {
        let counts = self.counts();
        let written = format!("{} ({})", number_of_keys(counts.written), size(counts.bytes));
        let deleted = |verb| match counts.deleted {
            0 => String::new(),
            deleted => format!(" and {verb} {deleted}"),
        };
        if self.is_done {
            format!("restored {written}{} in {seconds:.1} s\n", deleted("deleted"))
        } else {
            format!("dry run: would restore {written}{}; nothing was changed\n", deleted("delete"))
        }
    }

    /// Asks whether to carry out the plan, below its details.
    pub fn question(&self) -> String {
        let counts = self.counts();
        format!(
            "overwrite {} and delete {}, with all changes above?",
            number_of_keys(counts.overwritten),
            counts.deleted,
        )
    }

    /// A line for each key that is skipped for its siblings.
    pub fn skipped_keys(&self) -> Vec<String> {
        let verb = self.skip_verb();
        let mut lines = Vec::new();
        for keyspace in &self.keyspaces {
            let name = quoted(keyspace.source.as_bytes());
            for key in &keyspace.skipped_keys {
                lines.push(format!("{verb} {} in keyspace {name}", quoted(key)));
            }
        }
        lines
    }

    fn skip_verb(&self) -> &'static str {
        if self.is_done { "skipped" } else { "would skip" }
    }

    /// Fails if any key is skipped for its siblings.
    pub fn require_nothing_skipped(&self) -> Result<(), Failure> {
        let skipped = self.counts().skipped;
        if skipped == 0 {
            return Ok(());
        }
        let verb = self.skip_verb();
        let message = format!(
            "{verb} {} with more siblings than can be written; merge those from `kvctl backup \
             export`, or add --accept-loss to restore the newest",
            number_of_keys(skipped)
        );
        Err(Failure::new(Exit::Refused, message))
    }

    /// The whole report, as JSON.
    pub fn as_json(&self, backup: &BackupInfo, seconds: f64) -> Value {
        let keyspace = |keyspace: &KeyspaceRestore| {
            let settings = keyspace.settings.iter();
            let settings = settings
                .map(|it| json!({ "name": it.name, "current": it.current, "backup": it.backup }));
            let mut json = counts_as_json(keyspace.counts);
            json["name"] = json!(keyspace.source);
            json["into"] = json!(keyspace.target);
            json["created"] = json!(keyspace.action == KeyspaceAction::Create);
            json["altered"] = json!(keyspace.action == KeyspaceAction::Alter);
            json["settings"] = settings.collect();
            let skipped = keyspace.skipped_keys.iter().map(|key| kvorum_client::json::key(key));
            json["skipped_keys"] = json!(skipped.collect::<Vec<_>>());
            json
        };
        let mut json = counts_as_json(self.counts());
        json["backup"] = describe::as_json(backup);
        json["dry_run"] = json!(!self.is_done);
        if !self.is_done {
            json["changes"] = self.changes.iter().map(change_as_json).collect();
        }
        json["keyspaces"] = self.keyspaces.iter().map(keyspace).collect();
        json["users"] = json!(self.users.is_some());
        json["user_changes"] = json!(self.users);
        json["seconds"] = json!(seconds);
        json["warnings"] = json!(self.warnings);
        json
    }
}

fn label(keyspace: &KeyspaceRestore) -> String {
    let KeyspaceRestore { source, target, action, .. } = keyspace;
    let name = if source == target { source.clone() } else { format!("{source} -> {target}") };
    if *action == KeyspaceAction::Create { format!("{name} (new)") } else { name }
}

fn user_changes(users: &ImportedUsers) -> String {
    let groups = [("added", &users.added), ("replaced", &users.replaced), ("kept", &users.kept)];
    let groups = groups.into_iter().filter(|(_, names)| !names.is_empty());
    let mut parts: Vec<_> =
        groups.map(|(verb, names)| format!("{verb} {}", names.join(", "))).collect();
    if users.restores_anonymous {
        parts.push("clients without a token get the rights in the backup".to_owned());
    }
    if users.requires_tls {
        parts.push("clients need TLS".to_owned());
    }
    if parts.is_empty() { "no change".to_owned() } else { parts.join("; ") }
}

fn change_as_json(change: &KeyChange) -> Value {
    let mut json = json!(kvorum_client::json::key(&change.key));
    json["keyspace"] = json!(&*change.keyspace);
    json["action"] = json!(change.action);
    json
}

fn counts_as_json(counts: RestoreCounts) -> Value {
    json!({
        "written": counts.written,
        "overwritten": counts.overwritten,
        "revived": counts.revived,
        "unchanged": counts.unchanged + counts.kept,
        "kept": counts.kept,
        "deleted": counts.deleted,
        "expired": counts.expired,
        "skipped": counts.skipped,
        "bytes": counts.bytes,
    })
}

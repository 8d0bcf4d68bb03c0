//! `kvctl history`.

use std::path::{Path, PathBuf};

use kvorum_bulk::{Destination, DumpWriter, export_copies};
use kvorum_cli::{Exit, Failure};
use kvorum_client::{Error, JournalCopies, JournalCopy, Unanswered};
use kvorum_inspect::internal::cluster::history::{
    as_json, export_failure, export_warnings, format_id, require_live, table,
};
use kvorum_inspect::internal::wording::number_of_keys;
use serde_json::json;

use crate::KVCTL;
use crate::backup::export::check_file;
use crate::output::private::stdout_for_export;
use crate::output::{ask, print, print_json, quoted};
use crate::target::Target;
use crate::transfer::progress::print_summary;

#[derive(Debug, clap::Subcommand)]
pub(crate) enum HistoryCommand {
    /// List the copies that are disputed or set aside
    #[command(after_help = "Examples:
  kvctl history list

split, torn  the journal rejects requests; see kvctl history keep --help
incomplete   so does this one; see kvctl cluster accept-data-loss --help
diverged     replicas differ in old values, and none has a majority
foreign      it is being set aside, or waits for disk space
abandoned    it is set aside, and may have writes that no other node has
adopted      it is set aside, and its keys were brought back

Exits with 3 if a node that is up did not respond.")]
    List,
    /// Write the keys of copies that are set aside, as JSON Lines
    #[command(after_help = "Examples:
  kvctl history export 5f0c9a7be1d24c68 --file old.jsonl
  kvctl -k db0 history export --node n3 | grep order:

Copies of the same partition are merged, if they are of one history. An import
overwrites newer values, so choose its lines first.")]
    Export {
        #[command(flatten)]
        selection: Selection,
        /// The file to write [default: standard output]
        #[arg(long, value_name = "FILE")]
        file: Option<PathBuf>,
    },
    /// Go on with one node's history, where none has a majority
    #[command(after_help = "Examples:
  kvctl history keep n2 --force
  kvctl history keep n2 db0 --force

First start all nodes that are down, which usually settles it. Copies that
disagree with NODE's are set aside. A torn journal goes on without the writes
that it lacks, and may then have parts of transactions.")]
    Keep {
        /// The node whose copies stay
        node: String,
        /// Decide only this keyspace [default: all]
        #[arg(value_name = "KEYSPACE")]
        only: Option<String>,
        /// Confirm that acknowledged writes may be given up
        #[arg(long, required = true)]
        force: bool,
    },
    /// Delete copies that are set aside
    #[command(after_help = "Examples:
  kvctl history drop 5f0c9a7be1d24c68
  kvctl -k db0 history drop --node n3 --yes

A copy that is being brought back stops at the keys that have arrived. With
--yes, that works even if its node is gone.")]
    Drop {
        #[command(flatten)]
        selection: Selection,
        /// Do not ask for confirmation
        #[arg(short, long)]
        yes: bool,
    },
}

#[derive(Debug, clap::Args)]
#[group(required = true, multiple = false)]
pub(crate) struct Selection {
    /// The ids of the copies, from `kvctl history list`
    #[arg(value_name = "ID", value_parser = parse_id)]
    ids: Vec<u64>,
    /// All copies of the keyspace (-k) on this node; can be repeated
    #[arg(long = "node", value_name = "NODE")]
    nodes: Vec<String>,
}

fn parse_id(text: &str) -> Result<u64, &'static str> {
    let id = u64::from_str_radix(text, 16).ok().filter(|_| text.len() == 16);
    id.ok_or("an id has 16 hexadecimal digits; see `kvctl history list`")
}

impl Selection {
    /// Fails if an id or a node matches nothing.
    fn among(&self, keyspace: &str, listed: &[JournalCopy]) -> Result<Vec<JournalCopy>, Failure> {
        let nothing = |why| Failure::new(Exit::Nothing, format!("{why}; see `kvctl history list`"));
        let mut selected = Vec::new();
        for id in &self.ids {
            let copy = listed.iter().find(|copy| copy.id == Some(*id));
            let why = || format!("no node that has responded has a copy {}", format_id(*id));
            selected.push(copy.cloned().ok_or_else(|| nothing(why()))?);
        }
        for node in &self.nodes {
            let before = selected.len();
            let own = listed.iter().filter(|copy| copy.node == *node && copy.keyspace == keyspace);
            selected.extend(own.filter(|copy| copy.id.is_some()).cloned());
            if selected.len() == before {
                let node = quoted(node.as_bytes());
                let keyspace = quoted(keyspace.as_bytes());
                return Err(nothing(format!(
                    "{node} has set aside no copy of keyspace {keyspace}"
                )));
            }
        }
        Ok(selected)
    }
}

pub(crate) async fn run(target: &Target, command: HistoryCommand) -> Result<(), Failure> {
    let listed = target.client.admin().journal_copies().await;
    let listed = listed.map_err(|error| Failure::of("list the copies of journals", &error))?;
    for Unanswered { name, state, error } in &listed.unanswered {
        let name = quoted(name.as_bytes());
        KVCTL.complain(&format!("note: {name}, which is {state}, is left out: {error}"));
    }
    match command {
        HistoryCommand::List => list(target, &listed),
        HistoryCommand::Export { selection, file } => {
            export(target, &selection.among(&target.keyspace, &listed.copies)?, file).await
        }
        HistoryCommand::Keep { node, only, .. } => {
            keep(target, &listed.copies, &node, only.as_deref()).await
        }
        HistoryCommand::Drop { selection, yes } => {
            require_live(&listed.unanswered)?;
            drop_copies(target, &selection, &listed.copies, yes).await
        }
    }
}

fn list(target: &Target, listed: &JournalCopies) -> Result<(), Failure> {
    if target.wants_json() {
        let copies: Vec<_> = listed.copies.iter().map(as_json).collect();
        let unanswered: Vec<_> = listed.unanswered.iter().map(|member| &member.name).collect();
        print_json(&json!({ "copies": copies, "unanswered": unanswered }))?;
    } else if listed.copies.is_empty() {
        print("no copy of a journal is disputed or set aside\n")?;
    } else {
        print(table(&listed.copies))?;
    }
    require_live(&listed.unanswered)
}

async fn export(
    target: &Target,
    copies: &[JournalCopy],
    file: Option<PathBuf>,
) -> Result<(), Failure> {
    let file = file.filter(|file| file != Path::new("-"));
    let name = file.as_ref().map_or("standard output".into(), |file| file.display().to_string());
    let is_file = file.is_some();
    let destination = match file {
        Some(path) => {
            check_file(&path)?;
            Destination::File { path, resume: false }
        }
        None => stdout_for_export()?,
    };
    let writer = DumpWriter::open(destination).map_err(|error| Failure::writing(&name, &error))?;
    let done = export_copies(&target.client, copies, writer)
        .await
        .map_err(|error| export_failure(&name, error))?;
    for warning in export_warnings(&done) {
        KVCTL.complain(&warning);
    }
    let summary =
        json!({ "exported": done.keys, "incomplete": done.incomplete.len(), "file": name });
    let text = format!("exported {}", number_of_keys(done.keys));
    print_summary(&text, target.wants_json().then_some(&summary), is_file)
}

async fn keep(
    target: &Target,
    copies: &[JournalCopy],
    node: &str,
    only: Option<&str>,
) -> Result<(), Failure> {
    let name = quoted(node.as_bytes());
    let own = copies.iter().filter(|copy| copy.id.is_none() && copy.node == node);
    let own = own.filter(|copy| copy.state != "incomplete");
    let count = own.filter(|copy| only.is_none_or(|only| only == copy.keyspace)).count();
    if count == 0 {
        let message = format!("{name} has no such copy in dispute; see `kvctl history list`");
        return Err(Failure::new(Exit::Nothing, message));
    }
    require_taken("keep that history", target.client.admin().keep_history(node, only).await)?;
    if target.wants_json() {
        return print_json(&json!({ "kept": count }));
    }
    print(format!(
        "keeping the copies on {name}; `kvctl health` passes once the others have them\n"
    ))
}

async fn drop_copies(
    target: &Target,
    selection: &Selection,
    listed: &[JournalCopy],
    yes: bool,
) -> Result<(), Failure> {
    let admin = target.client.admin();
    let selected = selection.among(&target.keyspace, listed);
    // Its node may be gone, while a journal waits for the rest of it.
    if let (Err(_), [id]) = (&selected, &selection.ids[..])
        && yes
    {
        require_taken("end the adoption", admin.drop_copy(*id).await)?;
        KVCTL.complain("note: if that copy was being brought back, this has ended it");
    }
    let selected = selected?;
    let keys = number_of_keys(selected.iter().map(|copy| copy.keys).sum());
    let question = format!("permanently delete {keys}, of which this may be the only copy?");
    ask::require(target, yes, question, "nothing was dropped").await?;
    let mut dropped = Vec::new();
    for id in selected.iter().filter_map(|copy| copy.id) {
        require_taken("drop the copy", admin.drop_copy(id).await)?;
        dropped.push(format_id(id));
    }
    if target.wants_json() {
        return print_json(&json!({ "dropped": dropped }));
    }
    print(format!("dropped {}\n", dropped.join(", ")))
}

fn require_taken(action: &str, result: Result<Vec<Unanswered>, Error>) -> Result<(), Failure> {
    require_live(&result.map_err(|error| Failure::of(action, &error))?)
}

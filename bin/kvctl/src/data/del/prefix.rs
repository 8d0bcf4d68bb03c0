//! `kvctl del --prefix`: all keys that begin the same, as a scan finds them. It is no snapshot, and
//! no transaction.

use std::fmt;

use kvorum_cli::{Exit, Failure};
use kvorum_client::{Bytes, Client, DeleteOptions, Error, Level, ScanOptions};
use serde::Serialize;
use tokio::task::JoinSet;

use crate::data::count;
use crate::output::ask;
use crate::output::{number_of_keys, print, print_json, quoted};
use crate::target::{Target, doing};

/// So many are deleted at a time.
const AT_ONCE: usize = 64;

#[derive(Debug, Serialize)]
struct JsonDeleted {
    deleted: u64,
}

/// What has become of the keys.
#[derive(Debug, Default, PartialEq)]
struct Tally {
    deleted: u64,
    /// Whether they are deleted is not known.
    unsure: u64,
}

impl fmt::Display for Tally {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Tally { deleted, unsure: 0 } => write!(f, "{} were deleted", number_of_keys(*deleted)),
            Tally { deleted, unsure } => {
                write!(f, "{} were deleted and {unsure} may be", number_of_keys(*deleted))
            }
        }
    }
}

type Deletions = JoinSet<(Bytes, Result<(), Error>)>;

/// The keys are found at the level at which they are deleted: who lowers it for want of nodes needs
/// both.
pub(super) async fn run(
    target: &Target,
    prefix: Bytes,
    (options, level): (DeleteOptions, Option<Level>),
    yes: bool,
) -> Result<(), Failure> {
    let scan = ScanOptions::new().prefix(prefix.clone()).level(level);
    if !yes && ask::is_possible() {
        let there = count::keys(target, scan.clone(), "-w").await?;
        let which = match (there, prefix.is_empty()) {
            (0, _) => return say(target, 0),
            (_, true) => format!("all {} there are", number_of_keys(there)),
            (_, false) => format!("{} that begin with {}", number_of_keys(there), quoted(&prefix)),
        };
        if !ask::confirmed(format!("delete {which} in keyspace `{}`?", target.keyspace)).await? {
            return Err(Failure::new(Exit::Refused, "nothing was deleted"));
        }
    } else if !yes && prefix.is_empty() {
        // As a script has it whose variable is not set.
        let message =
            "cannot delete by an empty prefix: every key begins so; say --yes if you mean all";
        return Err(Failure::new(Exit::Usage, message));
    }
    let mut tally = Tally::default();
    match delete(target, scan, &options, &mut tally).await {
        Ok(()) => say(target, tally.deleted),
        Err(Failure::Said(exit, message)) if tally != Tally::default() => {
            Err(Failure::new(exit, format!("{message}; {tally}, the same command goes on")))
        }
        Err(failure) => Err(failure),
    }
}

async fn delete(
    target: &Target,
    scan: ScanOptions,
    options: &DeleteOptions,
    tally: &mut Tally,
) -> Result<(), Failure> {
    let mut under_way = Deletions::new();
    let begun = begin_all(target, scan, options, &mut under_way, tally).await;
    // What is under way may take effect, whatever has failed: it is waited for, and told.
    let mut ended = Ok(());
    while !under_way.is_empty() {
        ended = ended.and(finish_one(&mut under_way, tally).await);
    }
    begun.and(ended)
}

async fn begin_all(
    target: &Target,
    scan: ScanOptions,
    options: &DeleteOptions,
    under_way: &mut Deletions,
    tally: &mut Tally,
) -> Result<(), Failure> {
    let mut scan = target.client.scan(scan.keys_only());
    loop {
        let page = scan
            .next_page()
            .await
            .map_err(|error| Failure::of("find the keys to delete", &error).offering("-w"))?;
        let Some(page) = page else { return Ok(()) };
        for row in page.rows.into_iter().filter(|row| !row.versions.is_empty()) {
            if under_way.len() >= AT_ONCE {
                finish_one(under_way, tally).await?;
            }
            under_way.spawn(one(target.client.clone(), row.key, options.clone()));
        }
    }
}

async fn one(client: Client, key: Bytes, options: DeleteOptions) -> (Bytes, Result<(), Error>) {
    let result = client.delete_with(key.clone(), &options).await;
    (key, result.map(drop))
}

async fn finish_one(under_way: &mut Deletions, tally: &mut Tally) -> Result<(), Failure> {
    match under_way.join_next().await {
        Some(Ok((_, Ok(())))) => tally.deleted += 1,
        Some(Ok((key, Err(error)))) => {
            tally.unsure += u64::from(matches!(error, Error::Indeterminate { .. }));
            return Err(Failure::of(&doing("delete", &key), &error).offering("-w"));
        }
        Some(Err(panicked)) => std::panic::resume_unwind(panicked.into_panic()),
        None => {}
    }
    Ok(())
}

fn say(target: &Target, deleted: u64) -> Result<(), Failure> {
    if target.wants_json() {
        print_json(&JsonDeleted { deleted })
    } else {
        print(format!("deleted {}\n", number_of_keys(deleted)).as_bytes())
    }
}

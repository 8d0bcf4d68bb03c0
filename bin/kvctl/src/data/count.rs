//! `kvctl count`: counts all keys, or those with a prefix, by scanning them without their values.

use kvorum_cli::Failure;
use kvorum_client::ScanOptions;

use crate::args::{self, CountArgs};
use crate::output::{print, print_json};
use crate::target::Target;

pub(crate) async fn run(target: &Target, args: CountArgs) -> Result<(), Failure> {
    let prefix = args.prefix.map_or_default(args::bytes);
    let count = keys(target, ScanOptions::new().prefix(prefix).level(args.read), "-r").await?;
    if count == 0 {
        target.note_nothing_found();
    }
    if target.wants_json() {
        print_json(&serde_json::json!({ "count": count }))
    } else {
        print(format!("{count}\n").as_bytes())
    }
}

/// Counts the keys of a scan. Errors suggest `flag` for lowering the consistency level.
pub(crate) async fn keys(
    target: &Target,
    options: ScanOptions,
    flag: &str,
) -> Result<u64, Failure> {
    let count = kvorum_bulk::count_keys(&target.client, options).await;
    count.map_err(|error| Failure::offering(flag, "count the keys", &error))
}

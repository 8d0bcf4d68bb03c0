//! `kvctl count`: how many keys there are, or that begin so. It reads them all, without their
//! values.

use kvorum_cli::Failure;
use kvorum_client::ScanOptions;
use serde::Serialize;

use crate::args::{self, CountArgs};
use crate::output::{print, print_json};
use crate::target::Target;

#[derive(Debug, Serialize)]
struct JsonCount {
    count: u64,
}

pub(crate) async fn run(target: &Target, args: CountArgs) -> Result<(), Failure> {
    let prefix = args.prefix.map(args::bytes).unwrap_or_default();
    let count = keys(target, ScanOptions::new().prefix(prefix).level(args.read), "-r").await?;
    if target.wants_json() {
        print_json(&JsonCount { count })
    } else {
        print(format!("{count}\n").as_bytes())
    }
}

/// How many keys a scan finds; `flag` sets its level.
pub(crate) async fn keys(
    target: &Target,
    options: ScanOptions,
    flag: &str,
) -> Result<u64, Failure> {
    let mut scan = target.client.scan(options.keys_only());
    let mut count = 0;
    loop {
        match scan.next_page().await {
            Ok(Some(page)) => {
                count += page.rows.iter().filter(|row| !row.versions.is_empty()).count() as u64;
            }
            Ok(None) => return Ok(count),
            Err(error) => return Err(Failure::of("count the keys", &error).offering(flag)),
        }
    }
}

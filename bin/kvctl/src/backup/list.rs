//! `kvctl backup list`.

use kvorum_cli::Failure;
use kvorum_inspect::internal::backup::failure;
use kvorum_inspect::internal::backup::list::{as_json, as_text, warnings};

use super::args::LocationArgs;
use super::warn;
use crate::output::{print, print_json, unix_ms};

pub(super) async fn run(args: &LocationArgs, json: bool) -> Result<(), Failure> {
    let listing = args.open_existing().await?.list().await.map_err(failure::of)?;
    warn(&warnings(&listing));
    if json { print_json(&as_json(&listing)) } else { print(as_text(&listing, unix_ms())) }
}

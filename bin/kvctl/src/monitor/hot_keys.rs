//! `kvctl hotkeys`.

use kvorum_cli::Failure;
use kvorum_inspect::internal::hot_keys::{notes, text};

use crate::KVCTL;
use crate::monitor::args::HotkeysArgs;
use crate::output::{print, print_json};
use crate::target::Target;

pub(crate) async fn run(target: &Target, args: HotkeysArgs) -> Result<(), Failure> {
    const ACTION: &str = "get the hot keys";
    let mut hot = target.client.hot_keys().await.map_err(|error| Failure::of(ACTION, &error))?;
    if args.is_filtered {
        hot.keys.retain(|key| key.keyspace == target.keyspace);
        if hot.keys.is_empty() {
            // A misspelt keyspace must not look like even load.
            target.keyspace(ACTION).await?;
        }
    }
    for note in notes(&hot) {
        KVCTL.complain(&note);
    }
    if target.wants_json() { print_json(&hot) } else { print(text(&hot)) }
}

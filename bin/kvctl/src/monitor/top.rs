//! `kvctl top`.

use kvorum_cli::Failure;
use kvorum_inspect::Watcher;
use kvorum_inspect::internal::top;

use crate::monitor::args::TopArgs;
use crate::output::{print, print_json};
use crate::target::Target;

pub(crate) async fn run(target: &Target, args: TopArgs) -> Result<(), Failure> {
    let mut watcher =
        Watcher::new(&target.client, &target.credentials, target.endpoints.split(','));
    let snapshot = watcher.poll().await.map_err(|error| Failure::of(top::ACTION, &error))?;
    if target.wants_json() {
        return print_json(&snapshot);
    }
    if top::can_redraw() && !args.once {
        return top::watch(watcher, snapshot, args.interval).await;
    }
    print(top::text(&snapshot))
}

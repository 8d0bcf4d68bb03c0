//! `kvctl events`.

use std::time::Duration;

use kvorum_cli::Failure;
use kvorum_inspect::internal::status::events::table;

use crate::output::{print, print_json};
use crate::target::Target;

pub(crate) async fn run(target: &Target) -> Result<(), Failure> {
    let stats = target.client.stats(Duration::ZERO).await;
    let stats = stats.map_err(|error| Failure::of("list the events", &error))?;
    if target.wants_json() {
        print_json(&serde_json::json!({ "events": stats.events, "seen_by": stats.answered_by }))
    } else {
        print(table(&stats.events, &stats.answered_by))
    }
}

//! Warns before a run if it would not measure what its user probably expects.

use std::time::Duration;

use kvorum_client::{Client, Config, Retry, Route};
use tokio::task::JoinSet;

use crate::Observer;
use crate::driver::RunOptions;
use crate::target::{Backend, Target};

/// A node that hangs delays the run by no more than this.
const STATUS_TIMEOUT: Duration = Duration::from_secs(5);

pub(super) async fn warn(options: &RunOptions, observer: &dyn Observer) {
    if options.target.backend != Backend::Kvorum {
        return;
    }
    let names = unoptimised_nodes(&options.target).await;
    if !names.is_empty() {
        observer.warn(&format!(
            "note: an unoptimised build runs on {}, and is about ten times slower; to measure \
             speed, build kvnode with --release",
            names.join(", ")
        ));
    }
}

/// Asks each endpoint. One that is down, or hides its status from this user, is left out.
async fn unoptimised_nodes(target: &Target) -> Vec<String> {
    let mut asked = JoinSet::new();
    for endpoint in &target.endpoints {
        let config = Config::new([endpoint]).route(Route::Endpoints).retry(Retry::OnceAround);
        let config = config.timeout(target.timeout.min(STATUS_TIMEOUT));
        let config = config.credentials(target.credentials.clone());
        asked.spawn(async move { Client::lazy(config)?.admin().status().await });
    }
    let mut names = Vec::new();
    for report in asked.join_all().await.into_iter().flatten() {
        if report.is_unoptimised {
            names.push(report.status.answered_by);
        }
    }
    names.sort();
    names
}

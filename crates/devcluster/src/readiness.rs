//! Asks a node whether it is ready to serve.

use std::time::Duration;

use kvorum_client::{Client, Route};

/// The pause between two checks.
pub(crate) const POLL: Duration = Duration::from_millis(50);

/// Returns the reason if the node at `endpoint` is not ready, or sees fewer than `nodes` nodes up.
pub(crate) async fn not_ready(endpoint: &str, nodes: usize) -> Option<String> {
    let config = kvorum_client::Config::new([endpoint])
        .route(Route::Endpoints)
        .timeout(Duration::from_secs(2));
    let status = match Client::connect(config).await {
        Ok(client) => client.status().await,
        Err(error) => Err(error),
    };
    match status {
        Err(error) => Some(error.to_string()),
        Ok(status) if status.partitions == 0 => Some(
            status.warnings.into_iter().next().unwrap_or_else(|| "there is no layout".to_owned()),
        ),
        Ok(status) => {
            let up = status.members.iter().filter(|member| member.state == "up").count();
            let starting = || format!("{} is not serving yet", status.answered_by);
            if up < nodes {
                Some(format!("{up} of {nodes} nodes are up"))
            } else {
                (!status.ready).then(starting)
            }
        }
    }
}

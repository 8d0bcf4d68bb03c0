//! Checks that endpoints such as `4f2a@db1:7400` lead to the cluster that they name.

use std::collections::BTreeMap;
use std::time::Duration;

use kvorum_client::{Client, Config, Credentials, Error, Route};
use tokio::task::JoinSet;

use crate::endpoint::split_cluster_id;
use crate::{Exit, Failure};

/// How long to wait for the remaining nodes once one has confirmed the cluster id.
const CLUSTER_CHECK_GRACE: Duration = Duration::from_millis(300);

/// Removes the cluster id from `endpoints`, once they have confirmed it. Endpoints without an id
/// are returned at once.
///
/// # Errors
/// If the id is malformed, and those of [`endpoints_in_cluster`].
pub async fn confirm(
    endpoints: Vec<String>,
    credentials: &Credentials,
    timeout: Duration,
) -> Result<Vec<String>, Failure> {
    let (cluster, addresses) =
        split_cluster_id(endpoints).map_err(|message| Failure::new(Exit::Usage, message))?;
    let Some(expected) = cluster else { return Ok(addresses) };
    let client = |endpoints: &[String]| {
        let config = Config::new(endpoints).route(Route::Endpoints).timeout(timeout);
        Client::lazy(config.credentials(credentials.clone()))
            .map_err(|error| Failure::of("check the cluster id", &error))
    };
    endpoints_in_cluster(&expected, addresses, client).await
}

/// Returns the endpoints that confirm membership of the cluster `expected`. Unresponsive ones are
/// dropped, because a later request to them could reach another cluster. `client` creates a
/// client of the given endpoints.
///
/// # Errors
/// If an endpoint belongs to another cluster, or none responds.
pub async fn endpoints_in_cluster(
    expected: &str,
    endpoints: Vec<String>,
    client: impl Fn(&[String]) -> Result<Client, Failure>,
) -> Result<Vec<String>, Failure> {
    let mut asked = JoinSet::new();
    for (index, endpoint) in endpoints.into_iter().enumerate() {
        let node = client(std::slice::from_ref(&endpoint))?;
        asked.spawn(async move { (index, endpoint, node.outline().await, node) });
    }
    let (mut confirmed, mut failures) = (BTreeMap::new(), Vec::new());
    loop {
        // By the time one node responds, the others have had about as long.
        let wait = if confirmed.is_empty() { Duration::MAX } else { CLUSTER_CHECK_GRACE };
        let Ok(Some(joined)) = tokio::time::timeout(wait, asked.join_next()).await else { break };
        let (index, endpoint, outline, node) =
            joined.unwrap_or_else(|ended| std::panic::resume_unwind(ended.into_panic()));
        match outline {
            Ok(outline) if outline.cluster.starts_with(expected) => {
                confirmed.insert(index, endpoint);
            }
            Ok(outline) => {
                let other = match &*outline.cluster {
                    "" => "no cluster yet".to_owned(),
                    cluster => format!("cluster {cluster}"),
                };
                // The user may lack the right to see the node's name.
                let report = node.admin().status().await;
                let name = report.map_or(endpoint, |report| report.status.answered_by);
                let message = format!("{name} belongs to {other}, not to {expected}");
                return Err(Failure::new(Exit::Refused, message));
            }
            Err(error) => failures.push(error),
        }
    }
    match failures.into_iter().reduce(merge_errors) {
        Some(error) if confirmed.is_empty() => Err(Failure::of("check the cluster id", &error)),
        _ => Ok(confirmed.into_values().collect()),
    }
}

/// Merges two errors, so that the result lists all unreachable nodes.
fn merge_errors(first: Error, second: Error) -> Error {
    match (first, second) {
        (Error::Connect { mut attempts, source }, Error::Connect { attempts: more, .. }) => {
            attempts.extend(more);
            Error::Connect { attempts, source }
        }
        (_, second) if second.is_denied() => second,
        (first, _) => first,
    }
}

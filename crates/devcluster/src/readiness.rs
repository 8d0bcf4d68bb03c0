//! Asks a node whether it is ready to serve.

use std::time::Duration;

use kvorum_client::{Client, Config, Credentials, Route};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use crate::{Error, Node};

/// The pause between two checks.
pub(crate) const POLL: Duration = Duration::from_millis(50);
/// How long a node may take to respond to one check.
const CHECK_TIMEOUT: Duration = Duration::from_secs(2);

/// Returns the reason if `node` is not ready, or sees fewer than `nodes` nodes up.
pub(crate) async fn not_ready(
    node: &Node,
    credentials: &Credentials,
    nodes: usize,
) -> Option<String> {
    let status =
        match Client::connect(config(&node.client, credentials).timeout(CHECK_TIMEOUT)).await {
            Ok(client) => client.admin().status().await.map(|report| report.status),
            Err(error) => Err(error),
        };
    let starting = || format!("{} is not serving yet", node.name);
    match status {
        Err(error) if is_refusal(&error) => (!passes_probe(node).await).then(starting),
        Err(error) => Some(error.to_string()),
        Ok(status) if status.partitions == 0 => Some(
            status.warnings.into_iter().next().unwrap_or_else(|| "there is no layout".to_owned()),
        ),
        Ok(status) => {
            let up = status.members.iter().filter(|member| member.state == "up").count();
            if up < nodes {
                Some(format!("{up} of {nodes} nodes are up"))
            } else {
                (!status.ready).then(starting)
            }
        }
    }
}

/// Whether `node` reports a health problem that follows a start and passes by itself: the nodes of
/// a new cluster agree on their peer protocol, and nodes that may have lost writes resync.
pub(crate) async fn is_settling(node: &Node, credentials: &Credentials) -> bool {
    let report =
        match Client::connect(config(&node.client, credentials).timeout(CHECK_TIMEOUT)).await {
            Ok(client) => client.admin().health().await,
            Err(error) => Err(error),
        };
    match report {
        Ok(report) => {
            let mut kinds = report.problems.iter().map(|problem| problem.kind.as_str());
            kinds.any(|kind| matches!(kind, "not_ready" | "recovering"))
        }
        Err(error) => !is_refusal(&error),
    }
}

/// A client that talks only to the node at `endpoint`.
pub(crate) fn client(endpoint: &str, credentials: &Credentials) -> Result<Client, Error> {
    Client::lazy(config(endpoint, credentials)).map_err(|error| Error::Invalid(error.to_string()))
}

/// Whether the cluster needs credentials that the supervisor lacks, because its user secured it by
/// hand.
pub(crate) fn is_refusal(error: &kvorum_client::Error) -> bool {
    use kvorum_client::Error::{PermissionDenied, Unauthenticated};
    matches!(error, Unauthenticated { .. } | PermissionDenied { .. })
}

fn config(endpoint: &str, credentials: &Credentials) -> Config {
    Config::new([endpoint]).route(Route::Endpoints).credentials(credentials.clone())
}

/// `/readyz` needs neither TLS nor a token.
async fn passes_probe(node: &Node) -> bool {
    const OK: &[u8] = b"HTTP/1.1 200";
    let probe = async {
        let mut stream = tokio::net::TcpStream::connect(&node.http).await?;
        let request = format!("GET /readyz HTTP/1.1\r\nHost: {}\r\n\r\n", node.http);
        stream.write_all(request.as_bytes()).await?;
        let mut start = [0; OK.len()];
        stream.read_exact(&mut start).await.map(|_| start == OK)
    };
    matches!(tokio::time::timeout(CHECK_TIMEOUT, probe).await, Ok(Ok(true)))
}

//! The context that every command runs in: the client, the endpoints and the output format.

use std::collections::BTreeMap;
use std::io::{self, IsTerminal};
use std::time::Duration;

use kvorum_cli::{Exit, Failure, one_line};
use kvorum_client::{Client, Config, Credentials, Error, Keyspace, Retry, Route};
use tokio::task::JoinSet;

use crate::KVCTL;
use crate::args::{Global, Output};
use crate::output::quoted;

/// How long to wait for the remaining nodes once one has confirmed the cluster id.
const CLUSTER_CHECK_GRACE: Duration = Duration::from_millis(300);

/// The client, and the global flags that it was built from.
#[derive(Debug)]
pub(crate) struct Target {
    pub(crate) client: Client,
    pub(crate) credentials: Credentials,
    pub(crate) endpoints: String,
    pub(crate) keyspace: String,
    pub(crate) output: Output,
    pub(crate) timeout: Duration,
}

impl Target {
    /// Builds a client that uses only the given endpoints, so that results come from the nodes the
    /// user named. If a cluster id was given, first checks that they belong to that cluster.
    ///
    /// # Errors
    /// If an endpoint belongs to another cluster, or none responds.
    pub(crate) async fn new(
        global: Global,
        retry: Retry,
        retry_indeterminate: bool,
    ) -> Result<Target, Failure> {
        let adjust = |config: Config| config.retry(retry).retry_indeterminate(retry_indeterminate);
        Target::build(global, &adjust).await
    }

    /// Like [`Target::new`], but the client uses the other members when the endpoints fail.
    pub(crate) async fn with_failover(global: Global) -> Result<Target, Failure> {
        Target::build(global, &|config| config.retry(Retry::OnceAround).member_failover(true)).await
    }

    async fn build(global: Global, adjust: &dyn Fn(Config) -> Config) -> Result<Target, Failure> {
        let Global { endpoints, keyspace, output, timeout, credentials } = global;
        let credentials = credentials.load()?;
        let (cluster, mut endpoints) = split_cluster_id(endpoints)?;
        let client = |endpoints: &[String], cluster: Option<&str>| {
            let mut config = Config::new(endpoints).route(Route::Endpoints);
            if let Some(cluster) = cluster {
                config = config.cluster(cluster);
            }
            let config = config.timeout(timeout).keyspace(keyspace.clone());
            let config = config.credentials(credentials.clone());
            Client::lazy(adjust(config)).map_err(|error| {
                Failure::of(&format!("use endpoint `{}`", endpoints.join(",")), &error)
            })
        };
        if let Some(expected) = &cluster {
            endpoints =
                endpoints_in_cluster(expected, endpoints, |endpoints| client(endpoints, None))
                    .await?;
        }
        let client = client(&endpoints, cluster.as_deref())?;
        let endpoints = endpoints.join(",");
        Ok(Target { client, credentials, endpoints, keyspace, output, timeout })
    }

    /// Fetches the settings of the selected keyspace, retrying transient failures until the
    /// timeout.
    ///
    /// # Errors
    /// If no node responds, or the keyspace does not exist. `what` names the action for the
    /// message, such as "import a.tsv".
    pub(crate) async fn keyspace(&self, what: &str) -> Result<Keyspace, Failure> {
        let found = kvorum_bulk::find_keyspace(&self.client).await;
        let name = &self.keyspace;
        found.map_err(|error| Failure::of(what, &error))?.ok_or_else(|| {
            Failure::new(
                Exit::Refused,
                format!("cannot {what}: there is no keyspace `{name}`; see kvctl keyspace list"),
            )
        })
    }

    /// Names the selected keyspace for a message: "keyspace `default`".
    pub(crate) fn keyspace_phrase(&self) -> String {
        format!("keyspace {}", quoted(self.keyspace.as_bytes()))
    }

    /// Adds the keyspace to a line of results on a terminal. Pipes and files get the line
    /// unchanged, because scripts compare it.
    pub(crate) fn with_keyspace(&self, line: &str) -> String {
        if io::stdout().is_terminal() {
            format!("{line}, in {}", one_line(&self.keyspace_phrase()))
        } else {
            line.to_owned()
        }
    }

    /// Says where a command found no key, if the user may have forgotten to select a keyspace.
    pub(crate) fn note_nothing_found(&self) {
        if self.keyspace == "default" && !self.wants_json() {
            KVCTL.complain("note: nothing was found in keyspace `default`; -k selects another");
        }
    }

    pub(crate) fn wants_json(&self) -> bool {
        self.output == Output::Json
    }
}

/// Returns the endpoints that confirm membership of the cluster `expected`. Unresponsive ones are
/// dropped, because a later request to them could reach another cluster.
async fn endpoints_in_cluster(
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

/// Splits the cluster id off endpoints such as `4f2a@10.0.0.1:7400`.
fn split_cluster_id(endpoints: Vec<String>) -> Result<(Option<String>, Vec<String>), Failure> {
    let mut named: Option<String> = None;
    let mut addresses = Vec::new();
    for endpoint in endpoints {
        let Some((cluster, address)) = endpoint.split_once('@') else {
            addresses.push(endpoint);
            continue;
        };
        let is_id = cluster.len() >= 4 && cluster.chars().all(|digit| digit.is_ascii_hexdigit());
        let cluster = cluster.to_ascii_lowercase();
        if !is_id || named.as_ref().is_some_and(|named| *named != cluster) {
            let what =
                "expected a single cluster's id, or at least its first four digits, before the @";
            return Err(Failure::new(Exit::Usage, format!("endpoint `{endpoint}`: {what}")));
        }
        named = Some(cluster);
        addresses.push(address.to_owned());
    }
    Ok((named, addresses))
}

/// Describes an action on a key for error messages: "read `key`".
pub(crate) fn key_action(verb: &str, key: &[u8]) -> String {
    format!("{verb} {}", quoted(key))
}

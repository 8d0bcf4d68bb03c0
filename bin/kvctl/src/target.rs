//! Owns what every command works on: the client, and how the nodes and the output were named.

use std::collections::BTreeMap;
use std::time::Duration;

use kvorum_cli::{Exit, Failure};
use kvorum_client::{Client, Config, Error, Keyspace, Retry, Route};
use tokio::task::JoinSet;

use crate::args::{Global, Output};
use crate::output::quoted;

/// How long nodes are waited for when another one has told which cluster it belongs to.
const PATIENCE: Duration = Duration::from_millis(300);

/// The cluster, and how to speak of it.
#[derive(Debug)]
pub(crate) struct Target {
    pub(crate) client: Client,
    pub(crate) endpoints: String,
    pub(crate) keyspace: String,
    pub(crate) output: Output,
    pub(crate) timeout: Duration,
}

impl Target {
    /// Only the named nodes are used, so that what is said to come from a node does. If a cluster
    /// was named, they are asked whether they belong to it.
    ///
    /// # Errors
    /// If one belongs to another cluster, or none tells.
    pub(crate) async fn new(
        global: Global,
        retry: Retry,
        retry_indeterminate: bool,
    ) -> Result<Target, Failure> {
        let Global { endpoints, keyspace, output, timeout } = global;
        let (cluster, mut endpoints) = named_cluster(endpoints)?;
        let client = |endpoints: &[String], cluster: Option<&str>| {
            let mut config = Config::new(endpoints).route(Route::Endpoints).retry(retry);
            if let Some(cluster) = cluster {
                config = config.cluster(cluster);
            }
            let config = config.timeout(timeout).keyspace(keyspace.clone());
            Client::lazy(config.retry_indeterminate(retry_indeterminate)).map_err(|error| {
                Failure::of(&format!("use endpoint `{}`", endpoints.join(",")), &error)
            })
        };
        if let Some(meant) = &cluster {
            endpoints = belonging(meant, endpoints, |endpoints| client(endpoints, None)).await?;
        }
        let client = client(&endpoints, cluster.as_deref())?;
        Ok(Target { client, endpoints: endpoints.join(","), keyspace, output, timeout })
    }

    /// The keyspace that is worked on. Asks for it as long as a request may take: a bulk command
    /// rides over a disturbance.
    ///
    /// # Errors
    /// When no node tells, or there is none of that name; `what` was to be done: "import a.tsv".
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

    pub(crate) fn wants_json(&self) -> bool {
        self.output == Output::Json
    }
}

/// The nodes that say that they belong to this cluster. One that says nothing is left out, since
/// nobody knows where a request would come to that it takes later.
async fn belonging(
    meant: &str,
    endpoints: Vec<String>,
    client: impl Fn(&[String]) -> Result<Client, Failure>,
) -> Result<Vec<String>, Failure> {
    let mut asked = JoinSet::new();
    for (place, endpoint) in endpoints.into_iter().enumerate() {
        let node = client(std::slice::from_ref(&endpoint))?;
        asked.spawn(async move { (place, endpoint, node.status().await) });
    }
    let (mut there, mut silent) = (BTreeMap::new(), Vec::new());
    loop {
        // When one has answered, the others have had about as long.
        let patience = if there.is_empty() { Duration::MAX } else { PATIENCE };
        let Ok(Some(told)) = tokio::time::timeout(patience, asked.join_next()).await else { break };
        let (place, endpoint, status) =
            told.unwrap_or_else(|ended| std::panic::resume_unwind(ended.into_panic()));
        match status {
            Ok(status) if status.cluster.starts_with(meant) => {
                there.insert(place, endpoint);
            }
            Ok(status) => {
                let other = match &*status.cluster {
                    "" => "no cluster yet".to_owned(),
                    cluster => format!("cluster {cluster}"),
                };
                let message = format!("{} belongs to {other}, not to {meant}", status.answered_by);
                return Err(Failure::new(Exit::Refused, message));
            }
            Err(error) => silent.push(error),
        }
    }
    match silent.into_iter().reduce(both) {
        Some(error) if there.is_empty() => Err(Failure::of("look which cluster it is", &error)),
        _ => Ok(there.into_values().collect()),
    }
}

/// Two failures as one, which names all nodes that cannot be reached.
fn both(first: Error, second: Error) -> Error {
    match (first, second) {
        (Error::Connect { mut attempts, source }, Error::Connect { attempts: more, .. }) => {
            attempts.extend(more);
            Error::Connect { attempts, source }
        }
        (first, _) => first,
    }
}

/// Takes the cluster off endpoints such as `4f2a@10.0.0.1:7400`.
fn named_cluster(endpoints: Vec<String>) -> Result<(Option<String>, Vec<String>), Failure> {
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
            let what = "before the @ stands one cluster's id, or at least four digits of it";
            return Err(Failure::new(Exit::Usage, format!("endpoint `{endpoint}`: {what}")));
        }
        named = Some(cluster);
        addresses.push(address.to_owned());
    }
    Ok((named, addresses))
}

/// "read `key`", for errors.
pub(crate) fn doing(verb: &str, key: &[u8]) -> String {
    format!("{verb} {}", quoted(key))
}

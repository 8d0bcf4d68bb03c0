//! What every command works with: the client, the endpoints and the output format.

use std::io::{self, IsTerminal};
use std::time::Duration;

use kvorum_cli::cluster_id::endpoints_in_cluster;
use kvorum_cli::endpoint::split_cluster_id;
use kvorum_cli::{Exit, Failure, one_line};
use kvorum_client::{Client, Config, Credentials, Keyspace, Retry, Route};
use kvorum_inspect::internal::wording::amended;

use crate::KVCTL;
use crate::args::{Global, Output};
use crate::output::quoted;

/// The client, and the global flags that it was built from.
#[derive(Debug)]
pub(crate) struct Target {
    pub(crate) client: Client,
    /// The name of the context whose endpoints these are.
    context: Option<String>,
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

    async fn build(
        mut global: Global,
        adjust: &dyn Fn(Config) -> Config,
    ) -> Result<Target, Failure> {
        let context = global.apply_context()?;
        let Global { endpoints, keyspace, output, timeout, credentials, .. } = global;
        let credentials = credentials.load().map_err(|failure| match &context {
            Some(name) => amended(failure, |message| format!("{message}; the context is `{name}`")),
            None => failure,
        })?;
        let (cluster, mut endpoints) =
            split_cluster_id(endpoints).map_err(|message| Failure::new(Exit::Usage, message))?;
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
        Ok(Target { client, context, credentials, endpoints, keyspace, output, timeout })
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

    /// Names the cluster for a question: "cluster 4f2a (context `prod`, at db1:7400)". The client
    /// is pinned to that id afterwards, so the answer applies to no other cluster.
    pub(crate) async fn cluster_phrase(&self) -> Result<String, Failure> {
        let outline = self.client.outline().await;
        let id = outline.map_err(|error| Failure::of("read the cluster's id", &error))?.cluster;
        let context = self.context.as_ref().map_or_default(|name| format!("context `{name}`, "));
        Ok(format!("cluster {id} ({context}at {})", self.endpoints))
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

/// Describes an action on a key for error messages: "read `key`".
pub(crate) fn key_action(verb: &str, key: &[u8]) -> String {
    format!("{verb} {}", quoted(key))
}

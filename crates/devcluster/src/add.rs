//! Adds a node to a cluster that another process supervises. That process starts the node when it
//! finds a start request next to the node's settings file.

use std::time::Duration;

use kvorum_client::Client;
use tokio::time::{Instant, sleep};

use crate::directory::{PORT_STEP, ports};
use crate::node::start_request;
use crate::readiness::{POLL, client, is_refusal, not_ready};
use crate::{Directory, Error, Node, shell_command};

/// How long the supervisor may take to accept a start request.
const ACCEPT_TIMEOUT: Duration = Duration::from_secs(5);
/// How long the node may take to join.
const JOIN_TIMEOUT: Duration = Duration::from_secs(60);

impl Directory {
    /// Assigns a name and addresses to one more node. Writes nothing.
    ///
    /// # Errors
    /// There is no cluster, its settings are unreadable, or there are not enough ports.
    pub fn next_node(&self) -> Result<Node, Error> {
        let count = self.node_count();
        if count == 0 {
            return Err(self.not_running("start one"));
        }
        let client_port = |number| {
            let client = Node::read(&self.settings_file(number))?.client;
            let port = client.rsplit(':').next().and_then(|port| port.parse::<u16>().ok());
            port.ok_or_else(|| Error::Invalid(format!("{client} has no port")))
        };
        let base = client_port(1)?;
        // A cluster that was started on free ports grows on free ports.
        let is_regular = count == 1 || client_port(2)? == base.saturating_add(PORT_STEP);
        self.node(count + 1, ports(if is_regular { base } else { 0 }, count + 1)?)
    }

    /// Writes the settings of the [next node](Directory::next_node), has the supervisor start it,
    /// and waits up to a minute until it is ready, and in the layout if it [joins by
    /// itself](joins_by_itself). Returns the first node, whose address clients usually use.
    ///
    /// # Errors
    /// A file cannot be written, no process supervises the cluster, or the node is not ready in
    /// time.
    pub async fn add(&self, node: &Node, toml: &str) -> Result<Node, Error> {
        let first = Node::read(&self.settings_file(1))?;
        let credentials = self.credentials()?;
        node.write_settings(toml)?;
        let request = start_request(&node.settings_file);
        std::fs::write(&request, "")
            .map_err(Error::io(format!("cannot write {}", request.display())))?;

        let start = Instant::now();
        while request.exists() {
            if start.elapsed() > ACCEPT_TIMEOUT {
                let _ = std::fs::remove_file(&request)
                    .and_then(|()| std::fs::remove_file(&node.settings_file));
                return Err(self.not_running("start it"));
            }
            sleep(POLL).await;
        }
        while let Some(reason) = not_ready(node, &credentials, 1).await {
            if start.elapsed() > JOIN_TIMEOUT {
                return Err(Error::State(format!(
                    "{} is not up yet: {reason}; see {}",
                    node.name,
                    node.log_file().display()
                )));
            }
            sleep(POLL).await;
        }
        let client = client(&first.client, &credentials)?;
        let gets_data = joins_by_itself(toml);
        while start.elapsed() < JOIN_TIMEOUT {
            match has_joined(&client, node, gets_data).await {
                Ok(true) => break,
                Err(error) if is_refusal(&error) => break,
                _ => sleep(POLL).await,
            }
        }
        // If the new node lost its port to another cluster, that one has answered for it above.
        if let Ok(report) = client.admin().status().await
            && report.status.members.iter().all(|member| member.name != node.name)
        {
            let log = node.log_file();
            return Err(Error::State(format!(
                "{} has not joined; see {}",
                node.name,
                log.display()
            )));
        }
        Ok(first)
    }

    fn not_running(&self, advice: &str) -> Error {
        let kvnode = shell_command("kvnode");
        Error::State(format!(
            "no cluster is running in {}: {advice} with {kvnode} dev",
            self.path.display()
        ))
    }
}

/// Whether a node with this settings file enters the layout without an operator.
#[must_use]
pub fn joins_by_itself(settings: &str) -> bool {
    let settings = settings.parse::<toml::Table>().unwrap_or_default();
    settings.get("join").and_then(toml::Value::as_str) != Some("manual")
}

/// Whether the client's node sees `node` in the layout, or up if it is to get no data.
async fn has_joined(
    client: &Client,
    node: &Node,
    gets_data: bool,
) -> Result<bool, kvorum_client::Error> {
    if gets_data {
        return Ok(client.layout().await?.nodes.iter().any(|listed| listed.name == node.name));
    }
    let members = client.admin().status().await?.status.members;
    Ok(members.iter().any(|member| member.name == node.name && member.state == "up"))
}

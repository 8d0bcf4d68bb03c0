//! The text of `kvctl security status`: how far the cluster is secured, and the next step.

use std::time::Duration;

use kvorum_cli::internal::{Align, Cell, Table, age, quoted};
use kvorum_cli::{Exit, Failure};
use kvorum_client::{NodeSecurity, SecurityPolicy, SecurityStatus};

use super::fields;
use crate::internal::advice;
use crate::internal::wording::date;

/// How long after its last request a client makes the nodes reject `security require`. They list
/// it for much longer.
const ACTIVE_TIME: Duration = Duration::from_secs(30);

/// The policy, the nodes, the insecure clients, and the next step.
pub fn text(status: &SecurityStatus) -> String {
    let required = |is_required| if is_required { "required" } else { "not required" }.to_owned();
    let summary = fields(&[
        ("TLS between nodes", required(status.policy.peers_need_tls)),
        ("TLS for clients", required(status.policy.clients_need_tls)),
        ("rights without a token", status.anonymous_rights.to_string()),
        ("users", status.users.to_string()),
        ("audited keyspaces", audited(&status.policy)),
    ]);
    let next = next_step(status).map_or_default(|step| format!("\nnext: {step}\n"));
    format!("{summary}\n{}\n{}{next}", nodes(&status.nodes), clients(&status.nodes))
}

/// Lists the audited keyspaces.
pub fn audited(policy: &SecurityPolicy) -> String {
    let mut keyspaces = policy.audited_keyspaces.clone();
    keyspaces.extend(policy.audited_writes.iter().map(|name| format!("{name} (writes with keys)")));
    if keyspaces.is_empty() { "none".into() } else { keyspaces.join(", ") }
}

/// Fails if a member that is up has not responded.
pub fn require_live(status: &SecurityStatus) -> Result<(), Failure> {
    let up = status.unanswered.iter().filter(|member| member.is_live());
    let names: Vec<String> = up.map(|member| quoted(member.name.as_bytes())).collect();
    if names.is_empty() {
        return Ok(());
    }
    let advice = advice::for_unanswered(&status.unanswered);
    let message = format!("cannot get the security status of {}; {advice}", names.join(", "));
    Err(Failure::new(Exit::Unavailable, message))
}

fn nodes(nodes: &[NodeSecurity]) -> String {
    let columns = ["NODE", "CLUSTER KEY", "PEER TLS", "CLIENT TLS", "CERTIFICATE EXPIRES"];
    let mut table = Table::new(columns.map(|name| (name, Align::Left)));
    for node in nodes {
        table.row([
            Cell::from(&node.name),
            yes_or_no(node.has_cluster_key),
            yes_or_no(node.peer_tls),
            yes_or_no(node.client_tls),
            node.certificate_expires_ms.map_or_else(|| "-".into(), date).into(),
        ]);
    }
    table.render(false)
}

fn clients(nodes: &[NodeSecurity]) -> String {
    if nodes.iter().all(|node| node.clients.is_empty()) {
        return "no recent client is anonymous or unencrypted\n".into();
    }
    let columns = ["CLIENT", "USER", "PROBLEM", "NODE", "LAST SEEN"];
    let mut table = Table::new(columns.map(|name| (name, Align::Left)));
    for node in nodes {
        for client in &node.clients {
            let problem = match (client.anonymous, client.unencrypted) {
                (true, true) => "anonymous, unencrypted",
                (true, false) => "anonymous",
                (false, _) => "unencrypted",
            };
            let idle = age(u64::try_from(client.idle.as_millis()).unwrap_or(u64::MAX));
            let cells = [&*client.address, &client.user, problem, &node.name, &(idle + " ago")];
            table.row(cells.map(Cell::from));
        }
    }
    match nodes.iter().map(|node| node.clients_omitted).sum::<u64>() {
        0 => table.render(false),
        omitted => format!("{}and {omitted} more\n", table.render(false)),
    }
}

fn yes_or_no(is_so: bool) -> Cell {
    Cell::from(if is_so { "yes" } else { "no" })
}

/// The first step of the migration that is still to do.
fn next_step(status: &SecurityStatus) -> Option<&'static str> {
    let any = |test: fn(&NodeSecurity) -> bool| status.nodes.iter().any(test);
    Some(if status.policy.clients_need_tls {
        return None;
    } else if any(|node| !node.peer_tls || !node.client_tls) {
        "restart each node with --tls-dir and --cluster-key-file; see kvctl cert create --help"
    } else if !status.supported || !status.policy.peers_need_tls {
        "upgrade and start all nodes; they then agree to require TLS of each other"
    } else if !status.has_admin {
        "kvctl user create NAME --admin"
    } else if any(|node| node.clients.iter().any(|client| client.idle < ACTIVE_TIME)) {
        "give these clients TLS and a token; when none has been seen for 30 s, run kvctl security \
         require"
    } else {
        "kvctl security require"
    })
}

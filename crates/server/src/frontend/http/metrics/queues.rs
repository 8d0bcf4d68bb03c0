//! The lengths of the queues that a scrape names, as in `/metrics?queue=db0/queue:mail`. No other
//! metric names a key, so only this needs the right `read`.
//!
//! The scrape supplies the keys, but the names of a stream's groups are data. They follow the rule
//! of the console, and where that hides them, the groups are numbered.

use std::collections::BTreeSet;
use std::fmt::Write;
use std::sync::Arc;

use axum::http::header::HOST;
use axum::http::{HeaderMap, StatusCode};
use bytes::Bytes;
use futures_util::future::try_join_all;
use kvorum_config::ConsoleMode;
use kvorum_monitor::StreamGroup;
use percent_encoding::percent_decode_str;
use tokio::runtime::Handle;

use crate::api::admin::{Admin, AdminError, NodeHandle, Queue, Viewer};
use crate::api::{Method, Principal};
use crate::frontend::http::console::Hosts;

const MAX_QUEUES: usize = 100;

#[derive(Clone)]
pub(crate) struct QueueReader {
    pub(crate) node: Arc<NodeHandle>,
    pub(crate) shard: Handle,
    pub(crate) mode: ConsoleMode,
    pub(crate) hosts: Arc<Hosts>,
}

#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct QueueName {
    keyspace: String,
    key: Bytes,
}

/// A queue with its labels.
type Labelled = (String, Queue);

impl QueueReader {
    /// Gauges, which are the same in both exposition formats. A queue that cannot be read has none.
    pub(crate) async fn text(
        &self,
        principal: Principal,
        headers: &HeaderMap,
        query: &str,
    ) -> Result<String, (StatusCode, String)> {
        let names = parse(query).map_err(|why| (StatusCode::BAD_REQUEST, why + "\n"))?;
        if names.is_empty() {
            return Ok(String::new());
        }
        // A web site can point its own name at a node, but has no token.
        let may_be_a_site = principal.method() == Method::Anonymous
            && !headers.get_all(HOST).iter().all(|host| self.hosts.accepts(host));
        let viewer = Viewer::new(Arc::clone(&self.node), principal, self.mode);
        let shows_groups = !may_be_a_site && names.iter().all(|it| viewer.may_read(&it.keyspace));
        match self.shard.spawn(read(viewer.admin().clone(), names, shows_groups)).await {
            Ok(Ok(queues)) => Ok(encode(&queues)),
            Ok(Err(AdminError::Refused(refusal))) => {
                Err((StatusCode::FORBIDDEN, refusal.message + "\n"))
            }
            _ => Ok(String::new()),
        }
    }
}

fn parse(query: &str) -> Result<BTreeSet<QueueName>, String> {
    let mut names = BTreeSet::new();
    for value in query.split('&').filter_map(|pair| pair.strip_prefix("queue=")) {
        let value: Bytes = percent_decode_str(&value.replace('+', " ")).collect();
        let slash = value.iter().position(|byte| *byte == b'/');
        let Some(slash) = slash.filter(|slash| (1..value.len() - 1).contains(slash)) else {
            return Err("the parameter `queue` must be KEYSPACE/KEY, such as db0/queue:mail".into());
        };
        let keyspace = String::from_utf8_lossy(&value[..slash]).into_owned();
        names.insert(QueueName { keyspace, key: value.slice(slash + 1..) });
    }
    if names.len() > MAX_QUEUES {
        return Err(format!("a scrape can name at most {MAX_QUEUES} queues; use a second job"));
    }
    Ok(names)
}

async fn read(
    admin: Admin,
    names: BTreeSet<QueueName>,
    shows_groups: bool,
) -> Result<Vec<Labelled>, AdminError> {
    let lookups: Vec<_> =
        names.iter().map(|name| admin.queue(&name.keyspace, name.key.clone())).collect();
    let mut queues = try_join_all(lookups).await?;
    if !shows_groups {
        for groups in queues.iter_mut().flatten().filter_map(|queue| queue.groups.as_mut()) {
            groups.sort_by(|one, other| one.name.cmp(&other.name));
            for (number, group) in (1..).zip(groups) {
                group.name = format!("#{number}").into();
            }
        }
    }
    let labelled = names.iter().zip(queues).filter_map(|(name, queue)| {
        Some((format!(r#"keyspace="{}",key="{}""#, name.keyspace, escaped(&name.key)), queue?))
    });
    Ok(labelled.collect())
}

fn encode(queues: &[Labelled]) -> String {
    let by_group = |figure: fn(&StreamGroup) -> Option<u64>| {
        let mut series = Vec::new();
        for (labels, queue) in queues {
            for group in queue.groups.iter().flatten() {
                let labels = format!(r#"{labels},group="{}""#, escaped(&group.name));
                series.extend(figure(group).map(|value| (labels, value)));
            }
        }
        series
    };
    let lengths = queues.iter().map(|(labels, queue)| (labels.clone(), queue.length)).collect();
    let families = [
        ("kvorum_queue_length", "Number of elements in a collection", lengths),
        (
            "kvorum_queue_pending",
            "Entries of a stream that a group has not acknowledged",
            by_group(|group| Some(group.pending)),
        ),
        (
            "kvorum_queue_lag",
            "Entries of a stream that a group has yet to read",
            by_group(|group| group.lag),
        ),
    ];
    let mut text = String::new();
    for (name, help, series) in families {
        let _ = writeln!(text, "# HELP {name} {help}\n# TYPE {name} gauge");
        for (labels, value) in series {
            let _ = writeln!(text, "{name}{{{labels}}} {value}");
        }
    }
    text
}

/// The value of a label. The encoder of the other metrics does not escape.
fn escaped(name: &[u8]) -> String {
    let text = match str::from_utf8(name) {
        Ok(text) if !text.contains(char::is_control) => text.to_owned(),
        _ => name.escape_ascii().to_string(),
    };
    text.replace('\\', r"\\").replace('"', r#"\""#)
}

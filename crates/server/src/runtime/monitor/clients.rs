//! Lists this node's connections: their traffic from the meters, and what they are doing from the
//! shards and the protocols.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use bytes::Bytes;
use kvorum_frontend::{Activity, Wait};
use kvorum_monitor::ClientConnection;
use tokio::sync::oneshot;
use tokio::time::{Instant, timeout_at};

use super::Sources;
use crate::net::meter::{ClosedTraffic, ConnectionTraffic, Sender};
use crate::report::{ClientsReport, KEY_LABEL_BYTES, MAX_CONNECTIONS_OF_MEMBER};
use crate::runtime::mailbox::Mail;

const RATE_WINDOW: Duration = Duration::from_secs(5);
/// The list matters most when a shard is slow, so it does not depend on one.
const SHARD_TIMEOUT: Duration = Duration::from_millis(400);

pub(super) async fn keep_marking(sources: &Sources) {
    loop {
        tokio::time::sleep(RATE_WINDOW).await;
        for (_, meter) in sources.usage.client_meters() {
            meter.mark();
        }
    }
}

pub(super) async fn report(sources: &Sources, limit: usize) -> ClientsReport {
    let mut activities = activities(sources).await;
    let mut report = ClientsReport::default();
    let mut closed = BTreeMap::new();
    for (port, meter) in sources.usage.client_meters() {
        for (sender, traffic) in meter.closed_traffic() {
            traffic.add_to(&mut closed, (port, sender));
        }
        for traffic in meter.traffic() {
            let activity = traffic.remote.address().and_then(|address| activities.remove(&address));
            let described = describe(&sources.name, port, &traffic, activity.unwrap_or_default());
            report.connections.push(described);
        }
    }
    report.total = report.connections.len() as u64;
    for ((port, sender), traffic) in closed {
        report.connections.push(describe_closed(&sources.name, port, &sender, &traffic));
    }
    report.slow_commands = sources.usage.slow_commands.latest();
    for slow in &mut report.slow_commands {
        slow.words.clear();
    }
    ClientsReport::merge([report], limit.min(MAX_CONNECTIONS_OF_MEMBER))
}

async fn activities(sources: &Sources) -> BTreeMap<SocketAddr, Activity> {
    let mut responses = Vec::new();
    for mailbox in &*sources.mailboxes {
        let (reply, response) = oneshot::channel();
        mailbox.post([Mail::Activities(reply)]);
        responses.push(response);
    }
    let deadline = Instant::now() + SHARD_TIMEOUT;
    let mut activities = BTreeMap::new();
    for response in responses {
        if let Ok(Ok(of_shard)) = timeout_at(deadline, response).await {
            activities.extend(of_shard);
        }
    }
    // A protocol knows more about its connections than their sessions do.
    activities.extend(sources.services.iter().flat_map(|service| service.activities()));
    activities
}

fn describe(
    node: &str,
    port: &str,
    traffic: &ConnectionTraffic,
    activity: Activity,
) -> ClientConnection {
    let labels = traffic.remote.labels().clone();
    let waits_for = if traffic.blocked_bytes > 0 { Wait::Reader } else { activity.waits_for };
    let key = match &waits_for {
        Wait::Element(key) => Some(Bytes::copy_from_slice(&key[..key.len().min(KEY_LABEL_BYTES)])),
        _ => None,
    };
    let mut connection = ClientConnection::default();
    connection.node = node.to_owned();
    connection.port = port.to_owned();
    connection.address = traffic.remote.address().map_or_default(|address| address.to_string());
    connection.user = labels.user.as_deref().unwrap_or_default().to_owned();
    // The keyspace decides who may see a name. A client that has just come or gone has none.
    connection.name = Some(if activity.keyspace.is_some() { labels.name } else { String::new() });
    connection.keyspace = activity.keyspace.unwrap_or_default().to_owned();
    connection.command = activity.command.unwrap_or_default().to_uppercase().replace('|', " ");
    connection.age = traffic.age;
    connection.requests_per_second = traffic.requests_per_second;
    connection.bytes_in_per_second = traffic.bytes_in_per_second;
    connection.bytes_out_per_second = traffic.bytes_out_per_second;
    let unread_bytes = activity.unread_bytes.max(traffic.remote.unread_bytes());
    connection.unread_bytes = traffic.blocked_bytes.max(unread_bytes as u64);
    connection.waits_for = waits_for.name().to_owned();
    connection.key = key;
    connection.waited = activity.waited;
    connection
}

fn describe_closed(
    node: &str,
    port: &str,
    sender: &Sender,
    traffic: &ClosedTraffic,
) -> ClientConnection {
    let age = traffic.since.elapsed();
    let rate = |count: u64| count as f64 / age.as_secs_f64().max(1.0);
    let mut connection = ClientConnection::default();
    connection.node = node.to_owned();
    connection.port = port.to_owned();
    connection.address = sender.host.map_or_default(|host| host.to_string());
    connection.user = sender.user.as_deref().unwrap_or_default().to_owned();
    connection.name = Some(String::new());
    connection.age = age;
    connection.requests_per_second = rate(traffic.requests);
    connection.bytes_in_per_second = rate(traffic.received_bytes);
    connection.bytes_out_per_second = rate(traffic.sent_bytes);
    connection.waits_for = Wait::default().name().to_owned();
    connection.closed = traffic.connections;
    connection
}

//! Databases with a journal, and publish/subscribe. Their replies are compared with those of Redis
//! in [`super::differential`].

#[cfg(feature = "slow")]
mod acceptance;
mod blocking;
#[cfg(feature = "slow")]
mod collections;
mod commands;
mod messages;
#[cfg(feature = "slow")]
mod moves;
#[cfg(feature = "slow")]
mod watch;

use super::harness::{Raw, Value, words};
use super::server::fields;
use crate::harness::{Cluster, Node, REDIS, SharedCluster, wait_for};

const SINGLE: [&str; 2] = ["--redis-placement", "single"];

/// Its nodes have one, two and three shards. Each test has a database and channels of its own.
static SHARED: SharedCluster = SharedCluster::new(|| {
    let flags = |shards| [REDIS, SINGLE, ["--shards", shards], ["--memory", "1GiB"]].concat();
    Cluster::of(&[&flags("1"), &flags("2"), &flags("3")], &["--partitions", "8"], None)
});

fn connect(node: &Node, database: u8) -> Raw {
    let mut client = Raw::connect(&node.redis);
    assert_eq!(client.run(&format!("SELECT {database}")), Value::ok());
    client
}

/// A new client that waits in `command`, and its id.
fn block(node: &Node, database: u8, command: &str) -> (Raw, i64) {
    let mut client = connect(node, database);
    let id = client.run("CLIENT ID").integer();
    client.send(&words(command));
    wait_for("the client is blocked", || {
        client_flags(node, id).filter(|flags| flags.contains('b'))
    });
    (client, id)
}

fn client_flags(node: &Node, id: i64) -> Option<String> {
    fields(&connect(node, 0).run(&format!("CLIENT LIST ID {id}")), '=').remove("flags")
}

fn subscribe(node: &Node, channel: &str) -> Raw {
    let mut client = Raw::connect(&node.redis);
    assert_eq!(client.call(&["SUBSCRIBE", channel]).items()[2], Value::Integer(1));
    client
}

/// An array of the words of `text`.
fn array(text: &str) -> Value {
    Value::bulks(&words(text))
}

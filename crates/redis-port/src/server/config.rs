//! `CONFIG GET`: the parameters that clients and tools ask for, with the values that describe this
//! node.

use bytes::Bytes;
use kvorum_frontend::{Durability, SlowCommands};
use kvorum_redis::{Budget, Error, Reply, glob};
use kvorum_redis_leader::DATABASES;

use super::{Client, MAX_CONNECTIONS};
use crate::keyless::config::policy_name;
use crate::settings::RedisPort;

pub(super) fn get(client: &Client, patterns: &[Bytes]) -> Result<Reply, Error> {
    let mut left = parameters(client);
    let mut found = Vec::new();
    let mut budget = Budget::SHARD;
    for pattern in patterns {
        budget.spend_bytes(pattern.len())?;
        let lower_case = pattern.to_ascii_lowercase();
        let mut unmatched = Vec::new();
        for (name, value) in left {
            if lower_case == name.as_bytes() {
                // Redis repeats a plain name as the client spelt it.
                found.push((Reply::bulk(pattern.clone()), Reply::bulk(value)));
            } else if glob::matches_within(&lower_case, name.as_bytes(), &mut budget)? {
                found.push((Reply::bulk(name), Reply::bulk(value)));
            } else {
                unmatched.push((name, value));
            }
        }
        left = unmatched;
    }
    Ok(Reply::Map(found))
}

fn parameters(client: &Client) -> Vec<(&'static str, String)> {
    let server = client.server();
    let database = client.database();
    let durability = server.host.facts().durability;
    let notifications = server.host.with_view(|view| database.notifications(view)).to_string();
    let cache = server.shared.cache(database);
    let sync = match durability {
        Some(Durability::Always) => "always",
        Some(Durability::Interval) => "everysec",
        Some(Durability::Never) | None => "no",
    };
    let texts = [
        ("appendonly", if durability.is_some() { "yes" } else { "no" }),
        ("appendfsync", sync),
        ("save", ""),
        ("maxmemory-policy", policy_name(cache)),
        ("timeout", "0"),
        ("notify-keyspace-events", &notifications),
        ("cluster-enabled", if client.port == RedisPort::Cluster { "yes" } else { "no" }),
        ("replica-read-only", "yes"),
        ("slave-read-only", "yes"),
        ("latency-monitor-threshold", "0"),
        ("latency-tracking", "no"),
    ];
    let numbers = [
        ("databases", DATABASES.to_string()),
        ("maxmemory", cache.limit_bytes().unwrap_or(0).to_string()),
        ("slowlog-log-slower-than", SlowCommands::THRESHOLD.as_micros().to_string()),
        ("slowlog-max-len", SlowCommands::KEPT.to_string()),
        ("maxclients", MAX_CONNECTIONS.to_string()),
        ("port", server.shared.usage.address().port().to_string()),
    ];
    numbers.into_iter().chain(texts.map(|(name, value)| (name, value.to_owned()))).collect()
}

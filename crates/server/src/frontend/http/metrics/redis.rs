//! The metrics of the Redis port.

use crate::api::RedisUsage;
use crate::engine::Figure;

pub(super) fn figures(usage: &RedisUsage) -> Vec<Figure> {
    let series = |counts: Vec<(&str, u64)>| -> Vec<_> {
        counts.into_iter().map(|(name, count)| (name.to_owned(), count)).collect()
    };
    let kinds = usage.incompatibilities().map(|(found, count)| (found.kind, count));
    vec![
        Figure::gauge(
            "kvorum_redis_connections",
            "Number of open connections to the Redis port",
            usage.open_connections(),
        ),
        Figure::counter("kvorum_redis_commands", "Redis commands received", 0)
            .with_label("command", series(usage.commands())),
        Figure::counter(
            "kvorum_redis_unsupported_commands",
            "Redis commands that were refused because they are unknown or not supported",
            0,
        )
        .with_label("command", series(usage.unsupported())),
        Figure::counter(
            "kvorum_redis_incompatibilities",
            "Redis requests that were refused or not atomic; kvctl status shows the remedies",
            0,
        )
        .with_label("kind", series(kinds.collect())),
    ]
}

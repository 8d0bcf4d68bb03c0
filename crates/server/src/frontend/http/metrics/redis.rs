//! The metrics of the Redis port.

use crate::api::RedisUsage;
use crate::engine::Figure;

pub(super) fn figures(usage: &RedisUsage) -> Vec<Figure> {
    let series = |counts: Vec<(&str, u64)>| -> Vec<_> {
        counts.into_iter().map(|(name, count)| (name.to_owned(), count)).collect()
    };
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
    ]
}

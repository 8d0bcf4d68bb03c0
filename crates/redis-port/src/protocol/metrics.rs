//! The metrics of the Redis port.

use kvorum_frontend::Figure;

use crate::server::Server;

pub(crate) fn figures(server: &Server) -> Vec<Figure> {
    let usage = &server.shared.usage;
    let pubsub = server.pubsub();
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
        Figure::gauge(
            "kvorum_redis_blocked_clients",
            "Number of Redis clients that wait in a blocking command",
            server.blocked_clients() as u64,
        ),
        Figure::gauge(
            "kvorum_redis_subscribers",
            "Number of Redis clients with a subscription",
            pubsub.subscribers as u64,
        ),
        Figure::counter(
            "kvorum_redis_dropped_subscribers",
            "Subscribers that were disconnected because they were slow or may have lost a message",
            0,
        )
        .with_label(
            "reason",
            series(vec![("slow", pubsub.dropped_slow), ("loss", pubsub.dropped_after_loss)]),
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

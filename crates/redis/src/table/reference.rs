//! Generates `docs/reference/redis-commands.md` from the table, and checks that it is current.

use std::collections::BTreeMap;
use std::path::Path;

use super::command::Order;
use super::{Action, Command, Group};

const INTRODUCTION: &str = "\
# Redis commands

<!-- Generated from the command table: UPDATE_DOCS=1 cargo test -p kvorum-redis reference -->

Every command of Redis 7.2 is listed here. A supported command takes the same options and gives the
same replies as in Redis 7.2, except for the difference beside it. [Redis](../applications/redis.md)
describes what applies to all commands: the limits on keys and values, the order within a pipeline,
and failures.

With placement `single` or `range`, commands, transactions and scripts are atomic over any keys.
With `tag`, their keys must share a slot; only `MGET`, `MSET`, `DEL` and the like are split by slot.
With all three, a collection can have any size. Streams need one of them.
[Redis with placement `tag` or `key`](redis-placements.md) lists how those two differ.

With placement `key` and `--redis-ordered false`, a command marked † can run concurrently with the
connection's commands on other keys, if it names one key. With ‡, it can unless an option makes it
conditional or returns the old value, as `NX`, `XX` and `GET` do for `SET`. Other commands keep
[their order](redis-placements.md#pipelines).
";

const ONE_KEY_ONLY: &str = "With placement `key`, all keys must be the same.";
const BLOCKING: &str =
    "Waiting clients are served in order on each node. Refused with placement `key`.";
const GATHERED_READ: &str = "With placement `key`, each key is read separately.";
const GATHERED_WRITE: &str =
    "With placement `key`, each source is read separately, and the result is stored afterwards.";

fn heading(group: Group) -> &'static str {
    match group {
        Group::String => "Strings and counters",
        Group::Bitmap => "Bitmaps",
        Group::Generic => "Keys and expiry",
        Group::Hash => "Hashes",
        Group::List => "Lists",
        Group::Set => "Sets",
        Group::SortedSet => "Sorted sets",
        Group::Transactions => "Transactions",
        Group::Scripting => "Scripts",
        Group::Connection => "Connection",
        Group::Server => "Server",
        Group::PubSub => "Channels",
        Group::Stream => "Streams",
        Group::HyperLogLog => "HyperLogLog",
        Group::Geo => "Geospatial indexes",
        Group::Cluster => {
            panic!("{group:?} has no supported command")
        }
    }
}

fn row(command: &Command) -> String {
    let mark = match command.order {
        Order::Concurrent => " †",
        Order::ConcurrentIf(_) => " ‡",
        Order::Barrier => "",
    };
    let difference = command.difference.or(match command.action {
        Action::Blocking(_) => Some(BLOCKING),
        Action::OneKeyOnly(_) => Some(ONE_KEY_ONLY),
        Action::Gathered(_) if command.is_write() => Some(GATHERED_WRITE),
        Action::Gathered(_) => Some(GATHERED_READ),
        _ => None,
    });
    let difference = difference.map_or_default(|text| format!("{text} "));
    format!("| `{}`{mark} | {} | {difference}|\n", command.title(), command.summary)
}

fn page() -> String {
    let mut commands: Vec<_> = Command::all().iter().collect();
    commands.sort_by_key(|command| command.name);
    let mut groups = BTreeMap::<_, String>::new();
    let mut reasons = BTreeMap::<_, Vec<_>>::new();
    for command in commands {
        match command.action {
            Action::Unsupported(reason) => {
                reasons.entry(reason).or_default().push(format!("`{}`", command.title()));
            }
            // A container such as `CLIENT` does nothing by itself.
            _ if command.has_subcommands && !command.accepts(1) => {}
            _ => *groups.entry(command.group).or_default() += &row(command),
        }
    }
    let mut page = INTRODUCTION.to_owned();
    for (group, rows) in groups {
        page += &format!("\n## {}\n\n", heading(group));
        page += &format!("| command | purpose | difference from Redis |\n|---|---|---|\n{rows}");
    }
    page += "\n## Not supported\n\n\
             These fail at once, with an error that gives the reason, and are counted in\n\
             `kvorum_redis_unsupported_commands_total`. `CLUSTER` and `ASKING` get the error of a \
             standalone\nRedis, which clients look for. They and `SENTINEL` work on the\n\
        [discovery ports](../applications/redis.md#discovery).\n\n\
        | commands | reason |\n|---|---|\n";
    let mut rows: Vec<_> =
        reasons.iter().map(|(why, names)| format!("| {} | {why} |\n", names.join(", "))).collect();
    rows.sort();
    page + &rows.concat()
}

#[test]
#[expect(clippy::disallowed_methods, reason = "the test maintains a file")]
fn the_manual_lists_the_table() {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs/reference/redis-commands.md");
    if std::env::var_os("UPDATE_DOCS").is_some() {
        std::fs::write(&path, page()).unwrap();
    }
    assert!(
        std::fs::read_to_string(&path).unwrap() == page(),
        "docs/reference/redis-commands.md is out of date; run this test with UPDATE_DOCS=1"
    );
}

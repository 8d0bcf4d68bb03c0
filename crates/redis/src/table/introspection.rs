//! `COMMAND` and its subcommands, which describe the supported part of the table.

use bytes::Bytes;

use super::front_end::help;
use super::{Action, Command, Group, Keys};
use crate::{Budget, Error, Reason, Reply, glob};

pub(super) const COMMANDS: &[Command] = &[
    Command::new("command", -1, Action::Constant(info), "Describes all commands.")
        .differs("Lists supported commands only, with the basic flags and no tips."),
    Command::new("command|count", 2, Action::Constant(count), "Counts the commands."),
    Command::new("command|info", -2, Action::Constant(info), "Describes the given commands."),
    Command::new("command|docs", -2, Action::Constant(docs), "Returns summaries of commands.")
        .differs("No descriptions of arguments, so `redis-cli` shows no hints for them."),
    Command::new("command|list", -2, Action::Constant(list), "Returns the names of commands."),
    Command::new("command|getkeys", -3, Action::Constant(keys), "Returns a command's keys."),
    Command::new(
        "command|getkeysandflags",
        -3,
        Action::Constant(keys_and_flags),
        "Returns a command's keys, and how it accesses them.",
    )
    .differs("The flags are those of the whole command: `RO access`, or `RW access update`."),
    help("command|help"),
];

/// A description is far larger than the name that asks for it.
const MAX_NAMES: usize = 1024;

fn supported() -> impl Iterator<Item = &'static Command> {
    Command::all().iter().filter(|command| command.is_supported())
}

fn top_level() -> impl Iterator<Item = &'static Command> {
    supported().filter(|command| !command.is_subcommand)
}

fn children(parent: &Command) -> impl Iterator<Item = &'static Command> {
    let subcommands = parent.has_subcommands.then(|| parent.subcommands());
    subcommands.into_iter().flatten().filter(|command| command.is_supported())
}

/// The commands that follow the subcommand, or else all.
fn chosen(args: &[Bytes]) -> Result<Vec<Option<&'static Command>>, Error> {
    let find = |name: &Bytes| Command::find(name).filter(|command| command.is_supported());
    match args.get(2..).unwrap_or_default() {
        [] => Ok(top_level().map(Some).collect()),
        names if names.len() <= MAX_NAMES => Ok(names.iter().map(find).collect()),
        _ => Err(Error::new(format!("ERR ask for at most {MAX_NAMES} commands at a time"))
            .with_reason(Reason::RequestSize)),
    }
}

fn count(_: &[Bytes]) -> Result<Reply, Error> {
    Ok(Reply::count(top_level().count()))
}

fn info(args: &[Bytes]) -> Result<Reply, Error> {
    Ok(Reply::Array(chosen(args)?.into_iter().map(|it| it.map_or(Reply::Null, info_of)).collect()))
}

fn info_of(command: &Command) -> Reply {
    let keys = command.key_positions;
    // Redis does not know in advance whether a script writes, and so gives it neither flag.
    // Nor does it count a message as a write.
    let is_plain = !matches!(command.group, Group::Scripting | Group::PubSub);
    let flags = [
        ("write", is_plain && command.is_write()),
        ("readonly", is_plain && command.is_read() && command.name != "watch"),
        ("denyoom", is_plain && command.needs_space()),
        ("pubsub", command.group == Group::PubSub && !command.has_subcommands),
        ("noscript", !command.is_allowed_in_script()),
        ("blocking", matches!(command.action, Action::Blocking(_))),
        ("fast", command.is_fast),
        ("no_auth", command.is_allowed_before_auth()),
        ("movablekeys", keys.is_movable()),
    ];
    let subcommands: Vec<_> = children(command).map(info_of).collect();
    Reply::Array(vec![
        Reply::bulk(command.name),
        Reply::Integer(command.arity.into()),
        statuses(flags.into_iter().filter_map(|(flag, is_set)| is_set.then_some(flag))),
        Reply::Integer(keys.first.into()),
        Reply::Integer(keys.last.into()),
        Reply::Integer(keys.step.into()),
        statuses(categories(command)),
        Reply::Set(Vec::new()),
        Reply::Set(key_specifications(command)),
        if subcommands.is_empty() { Reply::Set(subcommands) } else { Reply::Array(subcommands) },
    ])
}

fn categories(command: &Command) -> impl Iterator<Item = &'static str> {
    let family = match command.group {
        Group::String => Some("@string"),
        Group::Bitmap => Some("@bitmap"),
        Group::Generic => Some("@keyspace"),
        Group::Hash => Some("@hash"),
        Group::List => Some("@list"),
        Group::Set => Some("@set"),
        Group::SortedSet => Some("@sortedset"),
        Group::Transactions => Some("@transaction"),
        Group::Scripting => Some("@scripting"),
        Group::Connection => Some("@connection"),
        Group::PubSub => Some("@pubsub"),
        Group::Stream => Some("@stream"),
        Group::HyperLogLog => Some("@hyperloglog"),
        Group::Geo => Some("@geo"),
        Group::Server | Group::Cluster => None,
    };
    let access = command.is_write().then_some("@write").or(command.is_read().then_some("@read"));
    let speed = if command.is_fast { "@fast" } else { "@slow" };
    access.into_iter().chain(family).chain([speed])
}

fn key_specifications(command: &Command) -> Vec<Reply> {
    let Keys { first, last, step, count_at, .. } = command.key_positions;
    let search = |kind, numbers: &[(&'static str, i64)]| {
        let numbers = numbers.iter().map(|&(name, number)| (name, Reply::Integer(number)));
        map([("type", Reply::bulk(kind)), ("spec", map(numbers))])
    };
    let specification = |index: u8, find_keys| {
        let begin = search("index", &[("index", index.into())]);
        map([("flags", key_flags(command)), ("begin_search", begin), ("find_keys", find_keys)])
    };
    let fixed = (first > 0).then(|| {
        let last = i64::from(last) - if last > 0 { first.into() } else { 0 };
        let range = [("lastkey", last), ("keystep", step.into()), ("limit", 0)];
        specification(first, search("range", &range))
    });
    let counted = count_at.map(|index| {
        specification(index, search("keynum", &[("keynumidx", 0), ("firstkey", 1), ("keystep", 1)]))
    });
    let after_keyword = |keyword: &'static str, start: i64, find_keys| {
        let spec = map([("keyword", Reply::bulk(keyword)), ("startfrom", Reply::Integer(start))]);
        let begin = map([("type", Reply::bulk("keyword")), ("spec", spec)]);
        map([("flags", key_flags(command)), ("begin_search", begin), ("find_keys", find_keys)])
    };
    let mut specifications: Vec<_> = fixed.into_iter().chain(counted).collect();
    if command.key_positions.has_streams {
        let start = if command.is_write() { 4 } else { 1 };
        let half = search("range", &[("lastkey", -1), ("keystep", 1), ("limit", 2)]);
        specifications.push(after_keyword("STREAMS", start, half));
    }
    if let Some(start) = command.key_positions.geo_options_at {
        for keyword in ["STORE", "STOREDIST"] {
            let next = search("range", &[("lastkey", 0), ("keystep", 1), ("limit", 0)]);
            specifications.push(after_keyword(keyword, start.into(), next));
        }
    }
    specifications
}

fn key_flags(command: &Command) -> Reply {
    match command.is_write() {
        true => statuses(["RW", "access", "update"]),
        false => statuses(["RO", "access"]),
    }
}

fn docs(args: &[Bytes]) -> Result<Reply, Error> {
    Ok(docs_of(chosen(args)?.into_iter().flatten()))
}

/// `redis-cli` aborts unless each of these fields has the type that Redis gives it.
fn docs_of(commands: impl Iterator<Item = &'static Command>) -> Reply {
    map(commands.map(|command| {
        let texts = [("summary", command.summary), ("group", group_name(command.group))];
        let texts = texts.map(|(name, text)| (name, Reply::bulk(text)));
        let subcommands = command.has_subcommands.then(|| docs_of(children(command)));
        (command.name, map(texts.into_iter().chain(subcommands.map(|it| ("subcommands", it)))))
    }))
}

fn group_name(group: Group) -> &'static str {
    match group {
        Group::String => "string",
        Group::Bitmap => "bitmap",
        Group::Generic => "generic",
        Group::Hash => "hash",
        Group::List => "list",
        Group::Set => "set",
        Group::SortedSet => "sorted-set",
        Group::Transactions => "transactions",
        Group::Scripting => "scripting",
        Group::Connection => "connection",
        Group::Server => "server",
        Group::PubSub => "pubsub",
        Group::Stream => "stream",
        Group::Geo => "geo",
        Group::HyperLogLog => "hyperloglog",
        Group::Cluster => "cluster",
    }
}

fn list(args: &[Bytes]) -> Result<Reply, Error> {
    let (filter, wanted) = match &args[2..] {
        [] => (b"pattern".to_vec(), b"*".to_vec()),
        [keyword, filter, wanted] if keyword.eq_ignore_ascii_case(b"filterby") => {
            (filter.to_ascii_lowercase(), wanted.to_ascii_lowercase())
        }
        _ => return Err(Error::SYNTAX),
    };
    let mut budget = Budget::SHARD;
    let mut names = Vec::new();
    for command in supported() {
        let is_wanted = match &filter[..] {
            b"pattern" => glob::matches_within(&wanted, command.name.as_bytes(), &mut budget)?,
            b"aclcat" => categories(command).any(|it| it.as_bytes()[1..] == wanted),
            b"module" => false,
            _ => return Err(Error::SYNTAX),
        };
        names.extend(is_wanted.then(|| Reply::bulk(command.name)));
    }
    Ok(Reply::Array(names))
}

fn keys(args: &[Bytes]) -> Result<Reply, Error> {
    describe_keys(&args[2..], |_, key| key)
}

fn keys_and_flags(args: &[Bytes]) -> Result<Reply, Error> {
    describe_keys(&args[2..], |command, key| Reply::Array(vec![key, key_flags(command)]))
}

fn describe_keys(args: &[Bytes], describe: fn(&Command, Reply) -> Reply) -> Result<Reply, Error> {
    let command = Command::identify(args).ok().filter(|command| command.is_supported());
    let command = command.ok_or(Error::fixed("ERR Invalid command specified"))?;
    if command.key_positions == Keys::NONE {
        return Err(Error::fixed("ERR The command has no key arguments"));
    }
    if !command.accepts(args.len()) {
        return Err(Error::fixed("ERR Invalid number of arguments specified for command"));
    }
    let keys = command.keys(args).map(|key| describe(command, Reply::Bulk(key.clone())));
    let keys: Vec<_> = keys.collect();
    if keys.is_empty() && command.group != Group::Scripting {
        return Err(Error::fixed("ERR Invalid arguments specified for command"));
    }
    Ok(Reply::Array(keys))
}

fn statuses(names: impl IntoIterator<Item = &'static str>) -> Reply {
    Reply::Set(names.into_iter().map(|name| Reply::Status(name.into())).collect())
}

pub(crate) fn map(fields: impl IntoIterator<Item = (&'static str, Reply)>) -> Reply {
    Reply::Map(fields.into_iter().map(|(name, value)| (Reply::bulk(name), value)).collect())
}

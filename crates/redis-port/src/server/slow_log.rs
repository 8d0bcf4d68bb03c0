//! `SLOWLOG`. A command is timed on its leader, which may be any node, so all nodes are asked.

use bytes::Bytes;
use kvorum_frontend::{Principal, Rights, SlowCommand};
use kvorum_redis::number::parse_integer;
use kvorum_redis::{Command, Error, Reply};
use kvorum_redis_leader::Database;

use super::Server;
use crate::fault::refusal_error;

const DEFAULT_COUNT: usize = 10;

#[derive(Clone, Copy)]
enum Request {
    Get { count: usize },
    Length,
    Reset,
}

pub(crate) fn run(
    server: &Server,
    principal: &dyn Principal,
    command: &Command,
    args: &[Bytes],
) -> Result<impl Future<Output = Reply> + use<>, Error> {
    let access = principal.rights().map_err(|refusal| refusal_error(&refusal))?;
    let request = Request::parse(command, args)?;
    let gathered = server.host.slow_commands(request.forgotten(&*access));
    Ok(async move { request.reply(gathered.await, &*access) })
}

/// Covers only the databases that this node leads, because `EXEC` cannot wait for other nodes.
pub(super) fn run_here(
    server: &Server,
    access: &dyn Rights,
    command: &Command,
    args: &[Bytes],
) -> Result<Reply, Error> {
    let request = Request::parse(command, args)?;
    let own = &server.host.facts().slow_commands;
    own.forget(&request.forgotten(access));
    Ok(request.reply(own.latest(), access))
}

impl Request {
    fn parse(command: &Command, args: &[Bytes]) -> Result<Self, Error> {
        match (command.name(), &args[2..]) {
            ("slowlog|len", _) => Ok(Self::Length),
            ("slowlog|reset", _) => Ok(Self::Reset),
            (_, []) => Ok(Self::Get { count: DEFAULT_COUNT }),
            (_, [count]) => match parse_integer(count) {
                Ok(-1) => Ok(Self::Get { count: usize::MAX }),
                Ok(count @ 0..) => Ok(Self::Get { count: count as usize }),
                _ => Err(Error::fixed("ERR count should be greater than or equal to -1")),
            },
            _ => Err(Error::new(format!(
                "ERR unknown subcommand or wrong number of arguments for '{}'. Try SLOWLOG HELP.",
                args[1].escape_ascii()
            ))),
        }
    }

    /// A reset removes other users' entries too, so it needs the right to see those.
    fn forgotten(self, access: &dyn Rights) -> Vec<String> {
        if !matches!(self, Self::Reset) || !access.may_monitor() {
            return Vec::new();
        }
        let keyspaces = Database::all().map(Database::keyspace);
        keyspaces.filter(|keyspace| access.may_write(keyspace)).map(str::to_owned).collect()
    }

    fn reply(self, commands: Vec<SlowCommand>, access: &dyn Rights) -> Reply {
        let visible = commands.into_iter().filter(|slow| {
            access.may_read(&slow.keyspace)
                && (access.may_monitor() || access.controls(Some(&slow.user)))
        });
        match self {
            Self::Get { count } => Reply::Array(visible.take(count).map(entry).collect()),
            Self::Length => Reply::count(visible.count()),
            Self::Reset => Reply::OK,
        }
    }
}

fn entry(slow: SlowCommand) -> Reply {
    Reply::Array(vec![
        // As an id, the time is the same on all nodes, and keeps rising when one restarts.
        Reply::Integer(slow.at_us.cast_signed()),
        Reply::Integer((slow.at_us / 1_000_000).cast_signed()),
        Reply::Integer(slow.duration_us.cast_signed()),
        Reply::Array(slow.words.into_iter().map(Reply::Bulk).collect()),
        Reply::bulk(slow.address),
        Reply::bulk(slow.name.unwrap_or_default()),
    ])
}

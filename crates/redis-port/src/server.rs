//! The node as a Redis client sees it: one standalone primary. This holds the state that
//! connections share, and runs the commands that touch no data.

mod client;
mod config;
pub(super) mod info;
mod registry;
mod replication;

use std::sync::Arc;

use bytes::Bytes;
use kvorum_node::{NodeId, Now};
use kvorum_redis::number::parse_integer;
use kvorum_redis::resp::Protocol;
use kvorum_redis::{Command, Error, Reply};

use super::channels::Figures;
use super::discovery::{Discovery, sentinel};
use super::memory::lock;
use super::store;
use crate::api::admin::NodeHandle;
use crate::api::{Principal, RedisCounters, RedisUsage, ServerAccess};
use crate::config::{Config, RedisPort, RedisSettings};
use crate::engine::{Durability, EngineKind};
use crate::net::accept::Rejections;
use crate::net::remote::Remote;
pub(super) use registry::Client;
use registry::Registry;

/// The version of Redis whose behaviour is implemented. Libraries choose commands by it.
const VERSION: &str = "7.0.15";
/// The limit on connections, which is the default of Redis.
pub(crate) const MAX_CONNECTIONS: usize = 10_000;

/// The Redis port of a node. Each shard thread has its own value, and they share its parts.
#[derive(Clone)]
pub(crate) struct Server {
    pub(super) node: Arc<NodeHandle>,
    pub(super) settings: RedisSettings,
    pub(super) store: Arc<store::Shared>,
    pub(crate) usage: Arc<RedisUsage>,
    pub(super) discovery: Arc<Discovery>,
    clients: Arc<Registry>,
    rejections: Arc<Rejections>,
    id: NodeId,
    started: Now,
    /// `None` if the engine keeps nothing on disk.
    durability: Option<Durability>,
    shard: usize,
}

impl Server {
    /// Returns `None` if the node has no Redis port.
    pub(crate) fn new(
        node: &Arc<NodeHandle>,
        id: NodeId,
        config: &Config,
        settings: RedisSettings,
        runtime: Arc<store::Runtime>,
    ) -> Option<Self> {
        Some(Self {
            usage: node.redis.clone()?,
            node: Arc::clone(node),
            settings,
            store: store::Shared::new(Arc::clone(node), runtime, config.memory, settings),
            discovery: Discovery::new(id),
            clients: Arc::default(),
            rejections: Arc::new(Rejections::redis()),
            id,
            started: node.clock.now(),
            durability: (config.engine != EngineKind::Memory).then_some(config.durability),
            shard: 0,
        })
    }

    pub(crate) fn on_shard(self, shard: usize) -> Self {
        Self { shard, ..self }
    }

    pub(crate) fn rejections(&self) -> &Arc<Rejections> {
        &self.rejections
    }

    pub(crate) fn blocked_clients(&self) -> usize {
        lock(&self.store.waiters).blocked()
    }

    pub(crate) fn pubsub(&self) -> Figures {
        self.store.runtime.channels.figures()
    }

    pub(super) fn counters(&self) -> &RedisCounters {
        self.usage.of_shard(self.shard)
    }

    /// Registers a connection until the result is dropped.
    pub(super) fn connect(self: &Arc<Self>, remote: &Remote, port: RedisPort) -> Client {
        Client::register(Arc::clone(self), remote.clone(), port)
    }

    pub(super) fn close_connections(&self) {
        self.clients.all().iter().for_each(|peer| peer.remote.close());
    }
}

/// Runs a command that concerns the server or the connection. Its arity has been checked.
pub(super) fn run(
    client: &Client,
    principal: &Principal,
    command: &'static Command,
    args: &[Bytes],
) -> Reply {
    let access = ServerAccess::of(principal).map_err(|refusal| store::refusal_error(&refusal));
    access.and_then(|access| run_authorized(client, &access, command, args)).into()
}

fn run_authorized(
    client: &Client,
    access: &ServerAccess,
    command: &'static Command,
    args: &[Bytes],
) -> Result<Reply, Error> {
    let server = client.server();
    let unix_ms = server.node.clock.now().unix_ms;
    Ok(match command.name() {
        "client|id" => Reply::Integer(client.id().cast_signed()),
        "client|getname" => client::get_name(client),
        "client|setname" => client.set_name(&args[2]).map(|()| Reply::OK)?,
        "client|setinfo" => client::set_info(client, &args[2], &args[3])?,
        "client|no-evict" => client::no_evict(&args[2])?,
        // Tracking is never on.
        "client|getredir" => Reply::Integer(-1),
        "client|info" => client::info(client),
        "client|list" => client::list(client, access, &args[2..])?,
        "client|kill" => client::kill(client, access, &args[2..])?,
        "client|unblock" => client::unblock(client, access, &args[2..])?,
        "acl|whoami" => client::who_am_i(client),
        "info" => info::info(server, client.port, access, &args[1..]),
        "config|get" => config::get(client, &args[2..])?,
        "time" => {
            let parts = [unix_ms / 1000, unix_ms % 1000 * 1000];
            Reply::Array(parts.map(|part| Reply::bulk(part.to_string())).into())
        }
        // There are no snapshots: a write is saved when it is acknowledged.
        "lastsave" => Reply::Integer((unix_ms / 1000).cast_signed()),
        "wait" => replication::wait(server, &args[1], &args[2])?,
        "role" if client.port == RedisPort::Sentinel => sentinel::role(),
        "role" => replication::role(),
        "readonly" | "readwrite" => Reply::OK,
        // These reply as Redis does with the slow log and latency monitoring turned off.
        "slowlog|get" => slow_log(args)?,
        "slowlog|len" | "latency|reset" => Reply::Integer(0),
        "slowlog|reset" => Reply::OK,
        "latency|latest" | "latency|history" | "module|list" => Reply::Array(Vec::new()),
        "latency|histogram" => Reply::Map(Vec::new()),
        "latency|doctor" => Reply::Text(Bytes::from_static(
            b"Latency monitoring is disabled. See the metric kvorum_phase_seconds instead.\n",
        )),
        _ => return Err(command.refusal("this node has no handler for it")),
    })
}

/// The reply to `HELLO`.
pub(super) fn hello(client: &Client, protocol: Protocol) -> Reply {
    let fields = [
        ("server", Reply::bulk("redis")),
        ("version", Reply::bulk(VERSION)),
        ("proto", Reply::Integer(protocol_version(protocol).into())),
        ("id", Reply::Integer(client.id().cast_signed())),
        ("mode", Reply::bulk(client.port.mode())),
        ("role", Reply::bulk("master")),
        ("modules", Reply::Array(Vec::new())),
    ];
    Reply::Map(fields.map(|(name, value)| (Reply::bulk(name), value)).into())
}

fn protocol_version(protocol: Protocol) -> u8 {
    if protocol == Protocol::Resp3 { 3 } else { 2 }
}

fn slow_log(args: &[Bytes]) -> Result<Reply, Error> {
    match args {
        [_, _, count] if !parse_integer(count).is_ok_and(|count| count >= -1) => {
            Err(Error::fixed("ERR count should be greater than or equal to -1"))
        }
        [_, subcommand, _, _, ..] => Err(Error::new(format!(
            "ERR unknown subcommand or wrong number of arguments for '{}'. Try SLOWLOG HELP.",
            subcommand.escape_ascii()
        ))),
        _ => Ok(Reply::Array(Vec::new())),
    }
}

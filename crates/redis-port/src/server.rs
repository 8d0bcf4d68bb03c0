//! The node as a Redis client sees it: one standalone primary. This holds the state that
//! connections share, and runs the commands that touch no data.

mod client;
mod config;
pub(crate) mod info;
pub(crate) mod invalidations;
mod listing;
mod registry;
mod replication;
pub(crate) mod slow_log;

use std::net::SocketAddr;
use std::sync::Arc;

use bytes::Bytes;
use kvorum_cluster::Now;
use kvorum_frontend::remote::Remote;
use kvorum_frontend::{Activity, Host, Principal, Rights, lock};
use kvorum_redis::resp::Protocol;
use kvorum_redis::{Command, Error, Reply};

use crate::channels::Figures;
use crate::discovery::{Discovery, sentinel};
use crate::fault::refusal_error;
use crate::settings::RedisPort;
use crate::shared::Shared;
use crate::usage::RedisCounters;
use registry::Registry;

pub(crate) use registry::{Buffers, Client};

/// The version of Redis whose behaviour is implemented. Libraries choose commands by it.
const VERSION: &str = "7.2.11";
/// What `HELLO 3` says instead. redis-py refuses client-side caching with a lower version there,
/// although it needs nothing that 7.2 lacks. Applications check `INFO`.
const RESP3_HELLO_VERSION: &str = "7.4.0";
/// The limit on connections, which is the default of Redis.
pub(crate) const MAX_CONNECTIONS: usize = 10_000;

/// The Redis port of a node. Each shard thread has its own value, and they share its parts.
#[derive(Clone)]
pub(crate) struct Server {
    pub(crate) host: Arc<dyn Host>,
    pub(crate) shared: Arc<Shared>,
    pub(crate) discovery: Arc<Discovery>,
    pub(crate) shard: usize,
    clients: Arc<Registry>,
    survey: Arc<info::CachedSurvey>,
    started: Now,
}

impl Server {
    /// One for each shard.
    pub(crate) fn for_shards(shared: Arc<Shared>) -> Vec<Arc<Self>> {
        let host = Arc::clone(&shared.host);
        let first = Self {
            discovery: Discovery::new(host.facts().id, &shared.settings.master_names),
            started: host.now(),
            host,
            shared,
            shard: 0,
            clients: Arc::default(),
            survey: Arc::default(),
        };
        (0..first.host.facts().shards)
            .map(|shard| Arc::new(Self { shard, ..first.clone() }))
            .collect()
    }

    pub(crate) fn blocked_clients(&self) -> usize {
        lock(&self.shared.waiters).blocked()
    }

    pub(crate) fn pubsub(&self) -> Figures {
        self.shared.leading.channels.figures()
    }

    pub(crate) fn counters(&self) -> &RedisCounters {
        self.shared.usage.of_shard(self.shard)
    }

    /// Registers a connection until the result is dropped.
    pub(crate) fn connect(self: &Arc<Self>, remote: &Remote, port: RedisPort) -> Client {
        Client::register(Arc::clone(self), remote.clone(), port)
    }

    pub(crate) fn close_connections(&self) {
        for peer in self.clients.all() {
            peer.remote.disconnect("this node is cut off from the majority");
        }
    }

    pub(crate) fn activities(&self) -> Vec<(SocketAddr, Activity)> {
        let peers = self.clients.all().into_iter();
        peers
            .filter_map(|peer| Some((peer.remote.address()?, listing::activity(self, &peer))))
            .collect()
    }
}

/// Runs a command that concerns the server or the connection. Its arity has been checked.
pub(crate) fn run(
    client: &Client,
    principal: &dyn Principal,
    command: &'static Command,
    args: &[Bytes],
) -> Reply {
    let access = principal.rights().map_err(|refusal| refusal_error(&refusal));
    access.and_then(|access| run_authorized(client, &*access, command, args)).into()
}

fn run_authorized(
    client: &Client,
    access: &dyn Rights,
    command: &'static Command,
    args: &[Bytes],
) -> Result<Reply, Error> {
    let server = client.server();
    let unix_ms = server.host.now().unix_ms;
    Ok(match command.name() {
        "client|id" => Reply::Integer(client.id().cast_signed()),
        "client|getname" => client::get_name(client),
        "client|setname" => client.set_name(&args[2]).map(|()| Reply::OK)?,
        "client|setinfo" => client::set_info(client, &args[2], &args[3])?,
        "client|no-evict" => client::no_evict(&args[2])?,
        "client|getredir" => Reply::Integer(client.peer().redirect()),
        "client|info" => client::info(client),
        "client|list" => client::list(client, access, &args[2..])?,
        "client|kill" => client::kill(client, access, &args[2..])?,
        "client|unblock" => client::unblock(client, access, &args[2..])?,
        "acl|whoami" => client::who_am_i(client),
        "info" => info::info(client, access, &args[1..]),
        "config|get" => config::get(client, &args[2..])?,
        "time" => {
            let parts = [unix_ms / 1000, unix_ms % 1000 * 1000];
            Reply::Array(parts.map(|part| Reply::bulk(part.to_string())).into())
        }
        // There are no snapshots: a write is saved when it is acknowledged.
        "lastsave" => Reply::Integer((unix_ms / 1000).cast_signed()),
        "wait" => replication::wait(server, &args[1], &args[2])?,
        "waitaof" => replication::wait_for_disks(server, &args[1..])?,
        "role" if client.port == RedisPort::Sentinel => {
            sentinel::role(&server.discovery.directory())
        }
        "role" => replication::role(&server.discovery.directory(), client.port),
        "readonly" | "readwrite" => Reply::OK,
        "slowlog|get" | "slowlog|len" | "slowlog|reset" => {
            slow_log::run_here(server, access, command, args)?
        }
        // These reply as Redis does with latency monitoring turned off.
        "latency|reset" => Reply::Integer(0),
        "latency|latest" | "latency|history" | "module|list" => Reply::Array(Vec::new()),
        "latency|histogram" => Reply::Map(Vec::new()),
        "latency|doctor" => Reply::Text(Bytes::from_static(
            b"Latency monitoring is disabled. See the metric kvorum_phase_seconds instead.\n",
        )),
        _ => return Err(command.refusal("this node has no handler for it")),
    })
}

/// The reply to `HELLO`.
pub(crate) fn hello(client: &Client, protocol: Protocol) -> Reply {
    let is_master = client.server().discovery.directory().upstream(client.port).is_none();
    let version = if protocol == Protocol::Resp3 { RESP3_HELLO_VERSION } else { VERSION };
    let mut fields = vec![
        ("server", Reply::bulk("redis")),
        ("version", Reply::bulk(version)),
        ("proto", Reply::Integer(protocol_version(protocol).into())),
        ("id", Reply::Integer(client.id().cast_signed())),
        ("mode", Reply::bulk(client.port.mode())),
        ("role", Reply::bulk(if is_master { "master" } else { "replica" })),
        ("modules", Reply::Array(Vec::new())),
    ];
    if client.port == RedisPort::Sentinel {
        fields.retain(|(name, _)| *name != "role");
    }
    Reply::Map(fields.into_iter().map(|(name, value)| (Reply::bulk(name), value)).collect())
}

fn protocol_version(protocol: Protocol) -> u8 {
    if protocol == Protocol::Resp3 { 3 } else { 2 }
}

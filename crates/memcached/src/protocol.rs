//! memcached as a [`Protocol`] of a node.

use std::net::SocketAddr;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;

use futures_util::future::BoxFuture;
use kvorum_frontend::{
    Accepted, Host, Listen, PortSettings, Protocol, Service, ShardAccess, memory,
};
use kvorum_node::ShardConfig;

use crate::client::Port;
use crate::command::{INTERPRETER, WHOLE_READ_INTERPRETER};
use crate::connection;
use crate::flush::FLUSH_INTERPRETER;
use crate::leader::{MemcachedInterpreter, Work};
use crate::stats::{MAX_CONNECTIONS, PORT_NAME};

pub const LISTEN_KEY: &str = "memcached-listen";
pub const DEFAULT_KEYSPACE: &str = "memcached";

pub struct Memcached {
    listen: Option<SocketAddr>,
    keyspace: &'static str,
}

impl Memcached {
    /// The name is never freed, because the keyspaces of protocols have static names.
    pub fn new(listen: Option<SocketAddr>, keyspace: Option<String>) -> Self {
        Self { listen, keyspace: keyspace.map_or(DEFAULT_KEYSPACE, |name| name.leak()) }
    }
}

impl Protocol for Memcached {
    fn ports(&self) -> PortSettings {
        let listen =
            |address| Listen { name: PORT_NAME, flag: LISTEN_KEY, address, advertised: None };
        PortSettings {
            listens: self.listen.into_iter().map(listen).collect(),
            max_connections: MAX_CONNECTIONS,
            rejection: b"ERROR Too many open connections\r\n",
            ..PortSettings::new(PORT_NAME)
        }
    }

    fn reserved_memory(&self, budget: u64) -> u64 {
        self.listen.map_or(0, |_| memory::reserved_bytes(budget))
    }

    fn uses_journals(&self) -> bool {
        self.listen.is_some()
    }

    fn start(&self, host: Arc<dyn Host>, _: &[SocketAddr]) -> Arc<dyn Service> {
        Arc::new(MemcachedService(Arc::new(Port::new(host, self.keyspace))))
    }
}

struct MemcachedService(Arc<Port>);

impl Service for MemcachedService {
    fn serve(&self, accepted: Accepted) -> BoxFuture<'static, ()> {
        Box::pin(connection::serve(Arc::clone(&self.0), accepted))
    }

    fn equip(&self, options: &mut ShardConfig, shard: Arc<dyn ShardAccess>) {
        for (id, work) in [
            (INTERPRETER, Work::Commands),
            (WHOLE_READ_INTERPRETER, Work::WholeReads),
            (FLUSH_INTERPRETER, Work::Flushes(self.0.process)),
        ] {
            let shard = AssertUnwindSafe(Arc::clone(&shard));
            options.interpreters.insert(id, Arc::new(MemcachedInterpreter { shard, work }));
        }
    }
}

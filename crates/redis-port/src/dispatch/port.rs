//! What the Sentinel and Cluster ports do differently from the standalone port.

use bytes::Bytes;
use kvorum_redis::{Attribute, Command, Error, Reply};

use super::subscription::is_subscription;
use super::{Dispatcher, Step};
use crate::db::parse_database;
use crate::discovery::{cluster, sentinel};
use crate::settings::RedisPort;

const NOT_FOR_DATA: Error = Error::fixed(
    "ERR this is the Sentinel port; use a client in Sentinel mode, or the port of --redis-listen",
);
const STALE_SLOTS: Error = Error::fixed(
    "CLUSTERDOWN slots have changed owners; read CLUSTER SLOTS, and start again on all masters",
);

impl Dispatcher {
    /// Runs a command that only this connection's port has.
    pub(super) fn discover(&mut self, args: &mut [Bytes]) -> Option<Step> {
        let is = |name: &str| args[0].eq_ignore_ascii_case(name.as_bytes());
        let run = match self.client.port {
            RedisPort::Sentinel if is("sentinel") && !self.is_subscriber() => sentinel::run,
            RedisPort::Cluster if is("cluster") && !self.is_subscriber() => cluster::run,
            RedisPort::Cluster if is("asking") => |_: &_, _: &_| Ok(Reply::OK),
            // Its clients know of no other database.
            RedisPort::Cluster if is("flushall") => {
                args[0] = Bytes::from_static(b"flushdb");
                return None;
            }
            _ => return None,
        };
        if let Err(error) = self.require_login() {
            return Some(self.reject(error));
        }
        if self.queueing.is_some() {
            return Some(self.reject(Error::fixed("ERR Command not allowed inside a transaction")));
        }
        let result = run(&self.server.discovery.directory(), args);
        if self.client.port == RedisPort::Sentinel {
            self.server.discovery.on_sentinel_command(args);
            if let Err(error) = &result
                && sentinel::hangs_up(args, error)
            {
                self.hang_up = Some(error.clone());
            }
        }
        Some(Step::reply(result))
    }

    /// Refuses a command that belongs on another port or node.
    pub(super) fn check_port(&mut self, command: &Command, args: &[Bytes]) -> Result<(), Error> {
        match self.client.port {
            RedisPort::Standalone => Ok(()),
            RedisPort::Sentinel
                if command.has(Attribute::AllowedOnSentinel) || is_subscription(command) =>
            {
                Ok(())
            }
            RedisPort::Sentinel => Err(NOT_FOR_DATA),
            RedisPort::Cluster => self.check_slots(command, args),
        }
    }

    fn check_slots(&mut self, command: &Command, args: &[Bytes]) -> Result<(), Error> {
        let directory = self.server.discovery.directory();
        let now = self.server.host.elapsed();
        match command.name() {
            "select" if parse_database(&args[1]) != Ok(0) => {
                return Err(Error::fixed("ERR SELECT is not allowed in cluster mode"));
            }
            "move" => return Err(Error::fixed("ERR MOVE is not allowed in cluster mode")),
            "readonly" => self.reads_anywhere = true,
            "readwrite" | "reset" => self.reads_anywhere = false,
            // A client that does not know of a new owner would silently miss its keys.
            "scan" | "keys" | "dbsize" if self.slots_known_at < directory.shares_since => {
                self.slots_known_at = now;
                return Err(STALE_SLOTS);
            }
            _ if self.reads_anywhere && !command.is_write() => {}
            _ => {
                return cluster::redirection(&directory, command.keys(args), now)
                    .map_or(Ok(()), Err);
            }
        }
        Ok(())
    }
}

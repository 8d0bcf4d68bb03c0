//! The identity, start time and addresses of the process that runs the node, and the control plane
//! and shard configurations that derive from them.

use kvorum_cluster::ClusterVersion;
use kvorum_config::Config;
use kvorum_control::{Load, MemberMeta};
use kvorum_gossip::MAX_ADDRESS_BYTES;
use kvorum_node::{Limits, ShardConfig};
use kvorum_record::{ActorId, DirectoryId, ShardIndex};
use kvorum_vclock::Timestamp;

use crate::host::clock::Clock;
use crate::storage::data_dir::{DataDir, Identity};
use crate::wiring::identity::{self, random};
use crate::wiring::ports::{Port, Ports};
use crate::wiring::server::ServerError;

pub(crate) struct Process {
    pub(crate) identity: Identity,
    pub(crate) actor: ActorId,
    pub(crate) clock: Clock,
    /// The clock high-water mark saved by the previous process.
    pub(crate) clock_floor: Timestamp,
    pub(crate) peer: String,
    pub(crate) client: String,
}

impl Process {
    pub(crate) fn new(
        config: &Config,
        ports: &Ports,
        data_dir: &DataDir,
        has_layout: bool,
    ) -> Result<Self, ServerError> {
        // Read the clock before any disk I/O, so that the first of two processes counts as the
        // older.
        let clock = Clock::start();
        let address = |advertised: &Option<String>, port: &Port| {
            advertised.clone().unwrap_or_else(|| port.address.to_string())
        };
        let peer = address(&config.peer_advertise, &ports.peer);
        if peer.len() > MAX_ADDRESS_BYTES {
            return Err(ServerError::AddressTooLong { address: peer });
        }
        Ok(Self {
            client: address(&config.advertise, &ports.client),
            peer,
            identity: identity::take(data_dir, config, has_layout)?,
            clock_floor: data_dir.ceiling()?,
            clock,
            actor: ActorId(random()?),
        })
    }

    pub(crate) fn member_meta(&self, config: &Config) -> MemberMeta {
        let now = self.clock.now();
        let elapsed_ms = u64::try_from(now.elapsed.as_millis()).unwrap_or(u64::MAX);
        let began_ms = now.unix_ms.saturating_sub(elapsed_ms);
        MemberMeta {
            name: config.name.as_str().into(),
            client: self.client.as_str().into(),
            dc: config.dc.as_str().into(),
            rack: config.rack.as_str().into(),
            weight: config.weight,
            joins: config.joins,
            actor: self.actor,
            // A copy of a running node must not look older just because its machine's clock is
            // behind.
            since_ms: began_ms.max(self.clock_floor.millis()),
            began_ms,
            version: ClusterVersion::default(),
            directory: DirectoryId(0),
            protocol: 0,
            pulled: 0,
            to_pull: 0,
            bytes: 0,
            disk_low: false,
            store_failed: false,
            clock_wrong: false,
            owes_hints: false,
            load: Load::default(),
            ceiling: self.clock_floor,
            in_doubt: None,
        }
    }

    pub(crate) fn shard_config(
        &self,
        index: ShardIndex,
        shards: usize,
        limits: Limits,
    ) -> Result<ShardConfig, ServerError> {
        let clock_floor = ShardConfig::floor(self.clock_floor, self.identity.boot);
        Ok(ShardConfig {
            index,
            shards,
            clock_floor,
            limits,
            ..ShardConfig::new(self.actor, random()?)
        })
    }
}

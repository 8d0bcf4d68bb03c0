//! The control plane, and the tasks that resolve its seeds.

use std::net::Ipv4Addr;
use std::sync::{Arc, Mutex};

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use kvorum_cluster::Address;
use kvorum_config::Config;
use kvorum_control::{Control, ControlConfig};

use super::{ControlEnds, Parts};
use crate::codec::control::gossip_config;
use crate::peer::control_lane::SeedWatch;
use crate::peer::seeds::Seeds;
use crate::runtime::control_loop::{ControlLoop, HoldSaver};
use crate::runtime::load::LoadMeter;
use crate::runtime::tickets::Tickets;
use crate::runtime::transfer_rate::TransferLimit;
use crate::runtime::verify_rate::VerifyRate;
use crate::runtime::{duplicate, seed_names};
use crate::storage::dropped_data::DroppedData;
use crate::storage::scrub::Verifier;
use crate::wiring::identity::{self, random};
use crate::wiring::monitor_thread::reachable_address;
use crate::wiring::protection;
use crate::wiring::server::ServerError;

/// Returns the tasks, which must not run before the shards do.
pub(crate) fn prepare(
    parts: &Parts<'_>,
    ends: ControlEnds,
) -> Result<Vec<BoxFuture<'static, ()>>, ServerError> {
    let config = parts.settings;
    let Config { gc_grace, security, may_bootstrap_alone, .. } = config;
    let ControlEnds { saved, inbox, snapshot, last_event, took_over } = ends;
    let clock = parts.process.clock;
    let seeds: Vec<Address> = config.seeds.iter().map(|seed| seed.as_str().into()).collect();
    let (unreached, notice) = Seeds::new(seeds.iter().cloned(), &parts.process.peer);
    if let Some(notice) = notice {
        notice.log();
    }
    let names: Vec<Address> =
        seeds.iter().filter(|seed| seed_names::is_name(seed)).cloned().collect();
    let is_new = saved.cluster.is_none();
    let duplicate_of = parts.lasting.data_dir.duplicate_of()?;
    let control_config = ControlConfig {
        me: parts.process.identity.node(),
        boot: parts.process.identity.boot,
        shards: config.shards,
        gossip: gossip_config(parts.process.peer.len()),
        peer: parts.process.peer.as_str().into(),
        meta: parts.process.member_meta(config),
        in_doubt: parts.process.identity.in_doubt.as_deref().map(Into::into),
        is_blank: parts.process.identity.is_blank,
        seeds,
        saved,
        directory: parts.process.identity.directory(),
        protocols: config.peer_protocols.clone(),
        clock_floor: parts.process.clock_floor,
        peer_ceilings: parts.lasting.data_dir.peer_ceilings()?,
        founding: Some(identity::founding(config)?),
        seed: random()?,
        gc_grace: Some(*gc_grace),
        upgrade_hold: parts.lasting.data_dir.upgrade_hold()?,
        duplicate_of,
        seed_names: names.clone(),
        offers_peer_tls: parts.credentials().offers_tls(),
        bootstraps_closed: protection::founds_closed(config, security),
        may_bootstrap_alone: *may_bootstrap_alone,
        redis_placement: config.database_placement(),
        journal_bytes: Some(super::shards::journal_bytes(config, &parts.lasting.protocols)),
        labels: port_labels(parts),
    };
    let mut first_effects = Vec::new();
    let corruption = (&parts.process.identity.lost_keys).into();
    let control =
        Control::with_corruption(control_config, corruption, clock.now(), &mut first_effects);
    let control_loop = ControlLoop {
        me: parts.process.identity.node(),
        clock,
        disk: Arc::clone(&parts.store.disks.progress),
        saves: parts.saves.clone(),
        hold: HoldSaver::start(parts.saves.clone(), control.upgrade_hold()),
        engine: Arc::clone(&parts.store.engine),
        mailboxes: Arc::clone(&parts.mailboxes),
        inbox,
        own: parts.to_control.local.clone(),
        protocols: config.peer_protocols.clone(),
        snapshot,
        last_event,
        credentials: parts.credentials(),
        traffic: Arc::clone(&parts.traffic),
        seeds: SeedWatch {
            process: parts.process.actor,
            clock,
            seeds: Arc::new(Mutex::new(unreached)),
        },
        took_over,
        changes: Tickets::new(random()?),
        dropped_data: DroppedData::new(Arc::clone(&parts.store.engine)),
        verified_clock: Arc::clone(&parts.store.verified_clock),
        repair: (0, config.repair_rate),
        transfer: TransferLimit::new(config.transfer_rate),
        verify_rate: VerifyRate::new(parts.settings.verify.bytes_per_second, config.shards),
        admission_logged: None,
        verifier: Verifier::new(
            Arc::clone(&parts.store.engine),
            Arc::clone(&parts.store.corrupt_tables),
        ),
        load: LoadMeter::new(
            Arc::clone(&parts.disk_space),
            config.memory,
            Arc::clone(&parts.shard_stats),
        ),
        save_failure_logged: None,
    };

    let mut tasks = vec![control_loop.run(control, first_effects).boxed()];
    tasks.push(Box::pin(duplicate::record(
        parts.snapshots.clone(),
        parts.saves.clone(),
        duplicate_of,
    )));
    for name in names.iter().cloned() {
        tasks.push(Box::pin(seed_names::resolve(
            name,
            parts.to_control.operators.clone(),
            parts.snapshots.clone(),
        )));
    }
    if is_new && !(config.seeds.is_empty() && *may_bootstrap_alone) {
        let report = seed_names::report_bootstrap(
            names,
            parts.process.peer.clone(),
            parts.snapshots.clone(),
        );
        tasks.push(Box::pin(report));
    }
    Ok(tasks)
}

/// The addresses at which clients reach the ports of the protocols, by the names of the ports.
fn port_labels(parts: &Parts<'_>) -> Vec<(&'static str, String)> {
    let config = parts.settings;
    let mut labels = Vec::new();
    for listen in parts.lasting.ports.iter().flat_map(|settings| &settings.listens) {
        let mut bound = listen.address;
        if config.advertise.is_some() {
            bound.set_ip(Ipv4Addr::UNSPECIFIED.into());
        }
        let default = reachable_address(bound, &parts.process.client);
        labels.push((listen.name, listen.advertised.clone().unwrap_or(default)));
    }
    labels
}

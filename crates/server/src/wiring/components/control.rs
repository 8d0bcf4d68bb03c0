//! The control plane, and the tasks that resolve its seeds.

use std::net::Ipv4Addr;
use std::sync::{Arc, Mutex};

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use kvorum_node::{Address, Control};

use super::{ControlEnds, Parts};
use crate::config::Validated;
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
use crate::wiring::identity::random;
use crate::wiring::monitor_thread::reachable_address;
use crate::wiring::protection;
use crate::wiring::server::ServerError;

/// Returns the tasks, which must not run before the shards do.
pub(crate) fn prepare(
    parts: &Parts<'_>,
    ends: ControlEnds,
) -> Result<Vec<BoxFuture<'static, ()>>, ServerError> {
    let Validated { config, tuning, gc_grace, security, may_bootstrap_alone, .. } = parts.settings;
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
    let control_config = parts.process.control_config(config, tuning, seeds, saved)?;
    let mut first_effects = Vec::new();
    let mut control =
        Control::with_gc_grace(control_config, *gc_grace, clock.now(), &mut first_effects);
    announce(parts, &mut control);
    if protection::founds_closed(config, security) {
        control.bootstrap_closed();
    }
    if !may_bootstrap_alone {
        control.forbid_lone_bootstrap();
    }
    let duplicate_of = parts.lasting.data_dir.duplicate_of()?;
    if let Some(member) = duplicate_of {
        control.restore_duplicate_of(member);
    }
    control.restore_upgrade_hold(parts.lasting.data_dir.upgrade_hold()?);
    for name in &names {
        control.expect_seed_addresses(Address::clone(name));
    }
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
        protocols: tuning.peer_protocols.clone(),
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
        repair: (0, tuning.repair_rate),
        transfer: TransferLimit::new(tuning.transfer_rate),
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

/// Sets what the node gossips about its settings.
fn announce(parts: &Parts<'_>, control: &mut Control) {
    let config = &parts.settings.config;
    control.announce_shards(config.shards);
    control.announce_journal_memory(super::shards::journal_bytes(config, &parts.lasting.protocols));
    for protocol in &parts.lasting.protocols {
        protocol.announce(control);
    }
    for listen in parts.lasting.ports.iter().flat_map(|settings| &settings.listens) {
        let mut bound = listen.address;
        if config.advertise.is_some() {
            bound.set_ip(Ipv4Addr::UNSPECIFIED.into());
        }
        let default = reachable_address(bound, &parts.process.client);
        control.announce_label(listen.name, listen.advertised.as_ref().unwrap_or(&default));
    }
    if parts.credentials().offers_tls() {
        control.offer_peer_tls();
    }
}

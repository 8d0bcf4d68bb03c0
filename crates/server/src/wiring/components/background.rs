//! The tasks that run beside the control loop.

use std::sync::Arc;

use tokio::task::JoinHandle;

use super::Parts;
use crate::runtime::disk_usage::DiskSurvey;
use crate::runtime::disk_watch::DiskWatch;
use crate::runtime::savepoints::Saver;
use crate::runtime::{big_keys, keyspace_sizes};
use crate::wiring::audit;
use crate::wiring::shard_thread::Services;
use kvorum_engine::EngineKind;

pub(crate) fn start(parts: &Parts<'_>, services: &Services) -> Vec<JoinHandle<()>> {
    let config = parts.settings;
    let mut tasks = vec![tokio::spawn(Arc::clone(&services.node).keep_announcing_clients())];
    for protocol in &services.protocols {
        tasks.push(tokio::spawn(protocol.service.background()));
    }
    let engine = Arc::downgrade(&parts.store.engine);
    let sizes = keyspace_sizes::measure(
        engine,
        parts.snapshots.clone(),
        Arc::clone(&parts.usage),
        parts.to_control.operators.clone(),
    );
    tasks.push(tokio::spawn(sizes));
    let data_dir = &parts.lasting.data_dir;
    let survey = DiskSurvey {
        usage: Arc::clone(&parts.disk_usage),
        node: config.name.clone(),
        data_dir: data_dir.path().to_owned(),
        engine: Arc::downgrade(&parts.store.engine),
        disk_space: Arc::clone(&parts.disk_space),
        snapshot: parts.snapshots.clone(),
        clock: parts.process.clock,
    };
    tasks.push(tokio::spawn(survey.run()));
    let upkeep = big_keys::Upkeep {
        keys: Arc::clone(&parts.big_keys),
        engine: Arc::downgrade(&parts.store.engine),
        data_dir: if config.engine == EngineKind::Memory {
            None
        } else {
            Some(data_dir.path().to_owned())
        },
        snapshot: parts.snapshots.clone(),
        clock: parts.process.clock,
    };
    tasks.push(tokio::spawn(upkeep.run()));
    if let Some(openings) = parts.store.openings.clone() {
        let saver = Saver {
            engine: Arc::downgrade(&parts.store.engine),
            openings,
            savepoints: Arc::clone(&parts.store.savepoints),
            mailboxes: Arc::clone(&parts.mailboxes),
            disk_space: Arc::clone(&parts.disk_space),
            rebuild_rate: match parts.settings.verify.bytes_per_second {
                0 => parts.store.memory.limits(config.shards).pull_bytes_per_second,
                rate => rate,
            },
        };
        tasks.push(tokio::spawn(saver.run()));
    }
    tasks.push(tokio::spawn(audit::warn_if_exposed(
        Arc::clone(&services.node.gate),
        parts.snapshots.clone(),
    )));
    tasks.extend(parts.audit_log.clone().map(audit::reopen_on_hangup).map(tokio::spawn));
    if config.engine != EngineKind::Memory {
        let watch = DiskWatch {
            disk_space: Arc::clone(&parts.disk_space),
            directory: parts.lasting.data_dir.path().join(config.engine.to_string()),
            engine: Arc::clone(&parts.store.engine),
            mailboxes: Arc::clone(&parts.mailboxes),
            control: parts.to_control.local.clone(),
        };
        tasks.push(tokio::spawn(watch.run()));
    }
    tasks
}

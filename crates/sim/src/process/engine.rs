//! Simulates the storage engine's threads: the WAL writer and the background worker.

use kvorum_cluster::{Fitness, StoreError};
use kvorum_node::ShardInput;

use super::Process;
use crate::disk::Disk;
use crate::environment::Environment;
use crate::environment::event::Local;

impl Process {
    /// Completes the current group commit, successfully or not.
    pub(super) fn log_flushed(&mut self, disk: &mut Disk, env: &mut Environment) {
        self.set_expiry_clock(disk, env);
        self.flushing_since = None;
        match disk.end_flush(env.now) {
            Ok(durable) => {
                for (shard, seq) in durable {
                    self.turn(shard, ShardInput::Durable(seq), disk, env);
                }
                self.save_if_due(disk, env);
                self.schedule_engine_work(disk, env);
            }
            Err(error) => self.fail(&error, disk, env),
        }
    }

    /// Runs one step of background work, and schedules the next.
    pub(super) fn engine_works(&mut self, disk: &mut Disk, env: &mut Environment) {
        self.engine_is_due = false;
        self.set_expiry_clock(disk, env);
        match disk.work() {
            Ok(true) => self.schedule_engine_work(disk, env),
            Ok(false) => {}
            Err(error) => self.fail(&error, disk, env),
        }
    }

    /// As on a real node, expiry follows the wall clock only while that agrees with the peers.
    pub(super) fn verify_clock(&mut self, fitness: Fitness) {
        if fitness.clock.is_none() && fitness.is_clock_judged {
            self.verified_epoch_ms = fitness.wall_at_zero_ms.or(self.verified_epoch_ms);
        }
    }

    fn set_expiry_clock(&self, disk: &Disk, env: &Environment) {
        let elapsed_ms = self.now(env).elapsed.as_millis() as u64;
        let unix_ms = self.verified_epoch_ms.map(|epoch| elapsed_ms.saturating_add_signed(epoch));
        disk.store.clock.set(unix_ms.unwrap_or(0));
    }

    /// Reports an engine failure to all shards, which share its WAL.
    fn fail(&mut self, error: &StoreError, disk: &mut Disk, env: &mut Environment) {
        env.stats.failed_logs += 1;
        self.log_failed = true;
        for shard in 0..self.shards.len() {
            self.turn(shard, ShardInput::LogFailed(error.clone()), disk, env);
        }
    }

    pub(super) fn schedule_engine_work(&mut self, disk: &Disk, env: &mut Environment) {
        if !self.engine_is_due {
            self.engine_is_due = true;
            let delay = env.until_engine_works(disk.is_slow());
            env.local(self.host, delay, Local::EngineWorks);
        }
    }
}

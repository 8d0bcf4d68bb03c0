//! Collects this node's latencies and waits once a second, and keeps their history.

use std::sync::Mutex;
use std::time::Duration;

use kvorum_engine::Number;
use kvorum_frontend::lock;
use kvorum_stats::History;
use tokio::sync::oneshot;
use tokio::time::{Instant, MissedTickBehavior, timeout_at};

use super::Sources;
use crate::report::{
    HISTORY_SECONDS, Holdup, LatencyReport, LatencySample, MAX_STEPS, Selection, Series,
};
use crate::runtime::mailbox::Mail;
use crate::runtime::shard_loop::ShardWaits;

const RECENT_SECONDS: u64 = 10;
/// Beyond the range of the shortest step, one sample covers this many seconds. All longer steps are
/// multiples of it.
const COARSE_SECONDS: u64 = 5;
/// A shard that is busy for longer reports in a later sample.
const SHARD_TIMEOUT: Duration = Duration::from_millis(200);
/// The engine's metrics for the bytes that flushes and compactions have written.
const COMPACTED_METRICS: [&str; 2] = ["kvorum_lsm_level_written", "kvorum_lsm_value_written"];
/// Compactions have no slots, so their bytes are converted as those of other work are.
const SLOT_BYTES: u64 = 4 << 10;

pub(super) struct LatencyHistory {
    fine: History<LatencySample>,
    coarse: History<LatencySample>,
    /// The coarse sample that is being filled, and its tick.
    open: (u64, LatencySample),
}

impl Default for LatencyHistory {
    fn default() -> Self {
        Self {
            fine: History::new(MAX_STEPS as u64),
            coarse: History::new(u64::from(HISTORY_SECONDS) / COARSE_SECONDS),
            open: Default::default(),
        }
    }
}

impl LatencyHistory {
    /// `second` must be later than that of the previous sample.
    fn push(&mut self, second: u64, sample: LatencySample) {
        let tick = second / COARSE_SECONDS;
        if tick != self.open.0 {
            let (ended, full) = std::mem::replace(&mut self.open, (tick, LatencySample::default()));
            if full.duration_ms > 0 {
                self.coarse.push(ended, full.bounded());
            }
        }
        self.open.1.extend(&sample);
        self.fine.push(second, sample.bounded());
    }

    /// `step` is 0 for no history.
    pub(super) fn report(&self, node: &str, step: u32, selection: &Selection) -> LatencyReport {
        let recent = self.fine.downsample(RECENT_SECONDS, 1, LatencySample::extend).pop().flatten();
        let history = match u64::from(step) {
            0 => Vec::new(),
            step @ ..COARSE_SECONDS => self.fine.downsample(step, MAX_STEPS, LatencySample::extend),
            step => self.coarse.downsample(step / COARSE_SECONDS, MAX_STEPS, LatencySample::extend),
        };
        let narrow = |sample: Option<LatencySample>| Some(sample?.narrowed(selection));
        LatencyReport {
            node: node.to_owned(),
            recent: recent.map(LatencySample::bounded),
            history: history.into_iter().map(narrow).collect(),
        }
    }
}

/// What the next sample starts from.
struct Collector<'a> {
    sources: &'a Sources,
    /// For each shard, the question that it has not answered yet.
    asked: Vec<Option<oneshot::Receiver<ShardWaits>>>,
    /// The end of the latest slow command that is in a sample.
    slow_command_at_us: u64,
    compacted_slots: u64,
}

/// Runs until it is dropped.
pub(super) async fn keep_sampling(sources: &Sources, history: &Mutex<LatencyHistory>) {
    let asked = sources.mailboxes.iter().map(|_| None).collect();
    let compacted_slots = compacted_slots(sources);
    let mut collector = Collector { sources, asked, slow_command_at_us: 0, compacted_slots };
    let began = Instant::now();
    let mut seconds = tokio::time::interval_at(began, Duration::from_secs(1));
    seconds.set_missed_tick_behavior(MissedTickBehavior::Skip);
    let mut last = Duration::ZERO;
    loop {
        seconds.tick().await;
        let now = began.elapsed();
        if now.as_secs() > last.as_secs() {
            let sample = collector.sample(now - last).await;
            lock(history).push(now.as_secs(), sample);
            last = now;
        }
    }
}

impl Collector<'_> {
    async fn sample(&mut self, duration: Duration) -> LatencySample {
        let duration_ms = (duration.as_millis() as u64).max(1);
        let mut sample = LatencySample { duration_ms, ..LatencySample::default() };
        self.add_shards(&mut sample).await;
        for ((keyspace, operation), latency) in self.sources.usage.take_latencies() {
            let series = Series { keyspace, operation: operation.name().to_owned() };
            sample.requests.insert(series, latency);
        }
        self.add_slow_commands(&mut sample);
        let earlier = std::mem::replace(&mut self.compacted_slots, compacted_slots(self.sources));
        sample.background.insert("compaction".into(), self.compacted_slots.saturating_sub(earlier));
        sample.background.retain(|_, slots| *slots > 0);
        sample
    }

    async fn add_shards(&mut self, sample: &mut LatencySample) {
        for (mailbox, asked) in self.sources.mailboxes.iter().zip(&mut self.asked) {
            if asked.is_none() {
                let (reply, response) = oneshot::channel();
                mailbox.post([Mail::Waits(reply)]);
                *asked = Some(response);
            }
        }
        let view = std::sync::Arc::clone(&self.sources.snapshot.borrow().view);
        let deadline = Instant::now() + SHARD_TIMEOUT;
        for asked in &mut self.asked {
            let Some(response) = asked else { continue };
            let Ok(answer) = timeout_at(deadline, response).await else { continue };
            *asked = None;
            let Ok(waits) = answer else { continue };
            sample.queue.merge(&waits.queue);
            sample.sync.merge(&waits.sync);
            sample.longest_turn = sample.longest_turn.max(waits.longest_turn);
            for (peer, times) in waits.peers {
                sample.peers.entry(view.name_of(peer)).or_default().merge(&times);
            }
            for (work, slots) in waits.background {
                *sample.background.entry(work.name().to_owned()).or_default() += slots;
            }
        }
    }

    fn add_slow_commands(&mut self, sample: &mut LatencySample) {
        let latest = self.sources.usage.slow_commands.latest();
        let Some(newest_at_us) = latest.first().map(|slow| slow.at_us) else { return };
        let known_at_us = std::mem::replace(&mut self.slow_command_at_us, newest_at_us);
        for slow in latest.into_iter().take_while(|slow| slow.at_us > known_at_us) {
            let duration = Duration::from_micros(slow.duration_us);
            let holdup = Holdup { command: slow.command, longest: duration, total: duration };
            sample.holdups.entry(slow.keyspace).or_default().extend(&holdup);
        }
    }
}

fn compacted_slots(sources: &Sources) -> u64 {
    let figures = sources.engine.figures().into_iter();
    let levels = figures.filter(|figure| COMPACTED_METRICS.contains(&figure.name));
    let bytes = levels.flat_map(|figure| figure.numbers).map(|(_, number)| match number {
        Number::Whole(bytes) => bytes,
        Number::Real(bytes) => bytes as u64,
    });
    bytes.sum::<u64>() / SLOT_BYTES
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stall_stays_in_the_history_of_an_hour_after_it_has_left_the_recent_figures() {
        let mut history = LatencyHistory::default();
        for second in 1..=1000 {
            let longest_turn = Duration::from_secs(if second == 100 { 3 } else { 0 });
            let sample = LatencySample { duration_ms: 1000, longest_turn, ..Default::default() };
            history.push(second, sample);
        }
        let LatencyReport { recent, history, .. } = history.report("n1", 30, &Selection::default());
        let recent = recent.unwrap();
        assert_eq!((recent.duration_ms, recent.longest_turn), (10_000, Duration::ZERO));
        let is_stall = |sample: &LatencySample| !sample.longest_turn.is_zero();
        assert_eq!(history.iter().flatten().position(is_stall), Some(29));
    }
}

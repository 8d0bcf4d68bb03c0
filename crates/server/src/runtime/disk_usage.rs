//! Measures the parts of the data directory at intervals, and keeps their history.

use std::cmp::Reverse;
use std::collections::{BTreeMap, VecDeque};
use std::path::PathBuf;
use std::sync::{Arc, Mutex, Weak};
use std::time::{Duration, Instant};

use kvorum_frontend::lock;
use kvorum_monitor::{DiskParts, NodeDisk};
use tokio::sync::watch;
use tokio::task::spawn_blocking;

use super::control_loop::Snapshot;
use crate::host::clock::Clock;
use crate::report::{DISK_STEP_MS, DiskReport, MAX_STEPS, disk_point};
use crate::storage::disk_parts::{Contents, Files, divide};
use crate::storage::disk_space::DiskSpace;
use kvorum_engine::Engine;

const INTERVAL: Duration = Duration::from_millis(DISK_STEP_MS);
/// The pause after a measurement is this many times as long, within these bounds.
const PAUSE_FACTOR: u32 = 100;
const LONGEST_INTERVAL: Duration = Duration::from_secs(30);
/// A full history doubles its step this often, and then covers 21 hours.
const MAX_DOUBLINGS: u32 = 7;
const KEYSPACES_WITH_HISTORY: usize = 16;

#[derive(Default)]
pub(crate) struct DiskUsage(Mutex<State>);

#[derive(Default)]
struct State {
    current: Option<NodeDisk>,
    /// The oldest first.
    points: VecDeque<Point>,
    doublings: u32,
}

struct Point {
    at: Duration,
    parts: DiskParts,
    keyspaces: BTreeMap<String, DiskParts>,
    /// Whether a keyspace that is not listed was empty.
    is_complete: bool,
}

pub(crate) struct DiskSurvey {
    pub(crate) usage: Arc<DiskUsage>,
    pub(crate) node: String,
    pub(crate) data_dir: PathBuf,
    pub(crate) engine: Weak<dyn Engine>,
    pub(crate) disk_space: Arc<DiskSpace>,
    pub(crate) snapshot: watch::Receiver<Snapshot>,
    pub(crate) clock: Clock,
}

impl DiskUsage {
    pub(crate) fn current(&self) -> Option<NodeDisk> {
        lock(&self.0).current.clone()
    }

    pub(crate) fn report(&self, keyspace: Option<&str>, now: Duration) -> DiskReport {
        let state = lock(&self.0);
        let Some(current) = state.current.clone() else { return DiskReport::default() };
        let latest = Point {
            at: now,
            parts: current.parts,
            keyspaces: current.keyspaces.clone(),
            is_complete: true,
        };
        let known = state.points.iter().chain([&latest]).rev().map_while(|point| {
            Some(disk_point(now.saturating_sub(point.at), point.parts_of(keyspace)?))
        });
        let mut history: Vec<_> = known.collect();
        history.reverse();
        DiskReport { current: Some(current), history }
    }

    fn push(&self, disk: NodeDisk, now: Duration) {
        let state = &mut *lock(&self.0);
        let step = INTERVAL * (1 << state.doublings);
        if state.points.back().is_none_or(|last| now >= last.at + step) {
            state.points.push_back(Point::of(&disk, now));
        }
        if state.points.len() > MAX_STEPS && state.doublings < MAX_DOUBLINGS {
            state.points = state.points.drain(..).step_by(2).collect();
            state.doublings += 1;
        } else if state.points.len() > MAX_STEPS {
            state.points.pop_front();
        }
        state.current = Some(disk);
    }
}

impl Point {
    fn of(disk: &NodeDisk, at: Duration) -> Self {
        let mut used: Vec<_> = disk.keyspaces.iter().filter(|(_, own)| own.total() > 0).collect();
        used.sort_by_key(|(_, own)| Reverse(own.total()));
        let largest = used.iter().take(KEYSPACES_WITH_HISTORY);
        let keyspaces = largest.map(|&(name, own)| (name.clone(), *own)).collect();
        Self { at, parts: disk.parts, keyspaces, is_complete: used.len() <= KEYSPACES_WITH_HISTORY }
    }

    fn parts_of(&self, keyspace: Option<&str>) -> Option<DiskParts> {
        let Some(name) = keyspace else { return Some(self.parts) };
        match self.keyspaces.get(name) {
            None if self.is_complete => Some(DiskParts::default()),
            listed => listed.copied(),
        }
    }
}

impl DiskSurvey {
    /// Runs until the task is aborted.
    pub(crate) async fn run(mut self) {
        // Without the keyspaces, all data would look like garbage.
        let _ = self.snapshot.wait_for(|snapshot| snapshot.view.layout.is_some()).await;
        let mut contents = None;
        let mut measured_for = None;
        while let Some(engine) = self.engine.upgrade() {
            let began = Instant::now();
            let Snapshot { view, figures, .. } = self.snapshot.borrow().clone();
            let value_table_bytes = engine.value_table_bytes();
            let write_amplification = engine.write_amplification();
            // An idle node reads nothing from its tables.
            let state = (engine.sequence(), engine.size_bytes(), view.catalog.version());
            if measured_for.replace(state) == Some(state) {
                drop(engine);
            } else {
                contents =
                    spawn_blocking(move || Contents::of(&*engine, &view)).await.ok().flatten();
            }
            let data_dir = self.data_dir.clone();
            let Ok(files) = spawn_blocking(move || Files::of(&data_dir)).await else { return };

            let mut disk = divide(files, contents.as_ref(), figures.hint_bytes);
            disk.node.clone_from(&self.node);
            disk.value_table_bytes = value_table_bytes;
            disk.write_amplification = write_amplification;
            (disk.free_bytes, disk.kept_free_bytes) = self.disk_space.free_and_reserved().unzip();
            self.usage.push(disk, self.clock.elapsed());
            let pause = began.elapsed() * PAUSE_FACTOR;
            tokio::time::sleep(pause.clamp(INTERVAL, LONGEST_INTERVAL)).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_history_thins_out_until_it_covers_most_of_a_day() {
        let usage = DiskUsage::default();
        let mut now = Duration::ZERO;
        for (hours, covered_hours) in [(1, 1), (10, 10), (48, 21)] {
            while now <= Duration::from_secs(hours * 3600) {
                usage.push(NodeDisk::default(), now);
                now += INTERVAL;
            }
            let history = usage.report(None, now).history;
            assert!((MAX_STEPS / 2..=MAX_STEPS + 1).contains(&history.len()));
            assert_eq!(history[0].age.as_secs() / 3600, covered_hours);
        }
    }
}

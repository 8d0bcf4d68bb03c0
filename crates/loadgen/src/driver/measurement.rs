//! Drives one run through warm-up, measurement and shutdown, and reports progress on each tick.

use std::ops::Range;
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

use tokio::task::JoinSet;
use tokio::time::{MissedTickBehavior, interval, sleep, timeout};

use crate::driver::RunOptions;
use crate::driver::chaos::Chaos;
use crate::driver::results::Measured;
use crate::{Error, Observer};

use crate::driver::members::Members;
use crate::driver::signals::Signals;
use crate::driver::workers::Job;
use crate::driver::{cpu, lateness};
use crate::report::format::{grouped, latency};
use crate::report::hdr_log::{HdrLog, Slice};
use crate::report::schema::{Interval, Repeat, Report, State};
use crate::report::writer::ReportWriter;
use crate::stats::outage::Period;
use crate::stats::per_second;
use crate::stats::recorder::Recorder;
use crate::stats::rounded;
use crate::target::Backend;

/// The length of an interval, and the refresh period of the status line.
const TICK: Duration = Duration::from_secs(1);
/// How long after the end of an open loop the operations that were due may still start.
const BACKLOG_GRACE: Duration = Duration::from_secs(1);

/// The state of one run.
pub(crate) struct Measurement {
    options: Arc<RunOptions>,

    job: Arc<Job>,
    members: Arc<Members>,
    /// Faults to inject during the run.
    pub(crate) chaos: Option<Chaos>,
    /// Receives the histograms of each interval.
    pub(crate) hdr_log: Option<HdrLog>,
    progress: Arc<dyn Observer>,
    /// Everything recorded up to the last tick.
    pub(crate) total: Recorder,
    last_tick: Instant,
    /// CPU time of the process when measurement started.
    cpu_before: Duration,
    measured: Measured,
    pub(crate) intervals: Vec<Interval>,
    /// Number of `intervals` already passed to the report file.
    kept: usize,
    file: Option<ReportWriter>,
}

impl Measurement {
    pub(crate) fn new(
        options: RunOptions,

        job: Arc<Job>,
        progress: Arc<dyn Observer>,
        file: Option<ReportWriter>,
        repeats: Vec<Repeat>,
    ) -> Measurement {
        let begin = Instant::now();
        let measured = Measured {
            state: State::Running,
            begin,
            date: SystemTime::now(),
            time: Duration::ZERO,
            cpu: Duration::ZERO,
            stragglers: 0,
            outage: Period { from: begin, length: Duration::ZERO },
            backlog: 0,
            not_begun: 0,
            changes: Vec::new(),
            repeats,
        };
        Measurement {
            options: Arc::new(options),

            job,
            members: Arc::default(),
            chaos: None,
            hdr_log: None,
            progress,
            total: Recorder::new(),
            last_tick: begin,
            cpu_before: Duration::ZERO,
            measured,
            intervals: Vec::new(),
            kept: 0,
            file,
        }
    }

    /// Runs from the warm-up until the last operation completes. The first signal ends the
    /// measurement early. A second one abandons the operations in flight, which count as failed.
    pub(crate) async fn measure(
        &mut self,
        mut clients: JoinSet<()>,
        signals: &mut Signals,
    ) -> Report {
        let mut background = self.watch();
        let mut is_interrupted = false;
        // Even a sleep of no time would let each client send an operation that is not counted.
        if !self.options.warm_up.is_zero() {
            self.progress.status("warming up");
            is_interrupted = tokio::select! {
                () = sleep(self.options.warm_up) => false,
                () = signals.next() => true,
            };
        }
        self.begin();
        if let Some(chaos) = self.chaos.clone().filter(|_| !is_interrupted) {
            let (members, progress) = (Arc::clone(&self.members), self.progress.clone());
            background.spawn(async move { chaos.execute(&members, &*progress).await });
        }
        if !is_interrupted {
            let duration = self.options.duration;
            is_interrupted = tokio::select! {
                () = self.tick() => unreachable!("the tick loop never ends"),
                () = length(duration, &mut clients) => false,
                () = signals.next() => true,
            };
        }
        let backlog = self.end();
        self.progress.status("waiting for the last operations");
        tokio::select! {
            () = finish_backlog(&self.job, &mut clients) => {}
            () = signals.next() => clients.shutdown().await,
        }
        self.measured.not_begun = self.job.fail_unstarted(backlog.end);
        // Log the operations that completed after the run, without extending its duration.
        self.job.run_state.recorded(|late| self.log(late, self.measured.time, Duration::ZERO));
        let in_time = self.total.ops();
        self.absorb();
        self.measured.stragglers = self.total.ops() - in_time;
        self.measured.state = if is_interrupted { State::Interrupted } else { State::Done };
        self.progress.finish();
        self.report()
    }

    /// Spawns the background tasks: lag sampling, pacing and membership polling. Dropping the
    /// result aborts them.
    fn watch(&self) -> JoinSet<()> {
        const TIMER: &str = "waiting on an existing timer does not fail";
        let mut watching = JoinSet::new();
        let job = Arc::clone(&self.job);
        watching.spawn(async move { lateness::watch(&job.run_state).await.expect(TIMER) });
        let job = Arc::clone(&self.job);
        watching.spawn(async move {
            if let Some(pacer) = &job.pacer {
                pacer.watch().await.expect(TIMER);
            }
        });
        if self.options.target.backend == Backend::Kvorum {
            let (members, progress) = (Arc::clone(&self.members), self.progress.clone());
            let target = self.options.target.clone();
            watching.spawn(async move { members.watch(&target, &*progress).await });
        }
        watching
    }

    fn begin(&mut self) {
        let begin = Instant::now();
        (self.measured.begin, self.last_tick, self.cpu_before) = (begin, begin, cpu::used());
        self.measured.date = SystemTime::now();
        self.job.run_state.start_counting(begin);
        if let Some(pacer) = &self.job.pacer {
            // A backlog from the warm-up would delay the measured operations.
            pacer.drop_backlog(begin);
        }
    }

    async fn tick(&mut self) {
        let mut ticks = interval(TICK);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        ticks.tick().await;
        loop {
            ticks.tick().await;
            self.end_interval();
            if let Some(file) = &self.file
                && file.offer(&self.intervals[self.kept..], self.report())
            {
                self.kept = self.intervals.len();
            }
        }
    }

    /// Ends the measured period. Returns the numbers of the operations that are due, and have not
    /// started. A closed loop has none, and neither has a run that has reached its operation limit.
    fn end(&mut self) -> Range<u64> {
        let backlog = match &self.job.pacer {
            Some(pacer) if !self.job.run_state.is_stopped() => pacer.end_at(Instant::now()),
            _ => {
                self.job.run_state.stop();
                0..0
            }
        };
        self.measured.backlog = backlog.end.saturating_sub(backlog.start);
        self.end_interval();
        backlog
    }

    /// Adds the current interval to the totals, and updates the status line.
    fn end_interval(&mut self) {
        let now = Instant::now();
        let length = now - self.last_tick;
        let offered = self.job.pacer.as_ref().map(|pacer| {
            let due = pacer.schedule.due(now) - pacer.schedule.due(self.last_tick);
            rounded(per_second(due, length), 1)
        });
        self.last_tick = now;
        self.measured.time = now - self.measured.begin;
        self.measured.cpu = cpu::used().saturating_sub(self.cpu_before);
        self.measured.outage = self.job.run_state.outage(now).unwrap_or(self.measured.outage);
        let (all, late) = self.job.run_state.recorded(|it| {
            self.log(it, self.measured.time - length, length);
            (it.all(), it.lateness.quantile(1.0))
        });
        self.absorb();
        let (p50, p99) = (all.quantile(0.5), all.quantile(0.99));
        let throughput = per_second(all.count(), length);
        self.progress.status(&format!(
            "{:.0} s  {} ops/s  p50 {}  p99 {}  {} failed",
            self.measured.time.as_secs_f64(),
            grouped(throughput.round() as u64),
            latency(p50),
            latency(p99),
            grouped(self.total.errors())
        ));
        if length >= TICK / 10 {
            self.intervals.push(Interval {
                at: rounded(self.measured.time.as_secs_f64(), 3),
                throughput: rounded(throughput, 1),
                offered,
                errors: all.failed(),
                p50,
                p99,
                max: all.quantile(1.0),
                late_max: late,
            });
        }
    }

    /// Adds an interval to the histogram log.
    fn log(&self, interval: &Recorder, start: Duration, length: Duration) {
        let Some(log) = &self.hdr_log else { return };
        let kinds: Vec<_> = interval.kinds().map(|(kind, it)| (kind.name(), it.clone())).collect();
        // An empty interval is an outage, unless it is only the remainder at the end of the run.
        if !kinds.is_empty() || length >= TICK / 2 {
            log.add(Slice { start, length, kinds });
        }
    }

    /// Drains the shared recorder into the totals, and shows new error messages.
    fn absorb(&mut self) {
        let shown = self.job.run_state.recorded(|interval| {
            self.total.absorb(interval);
            interval.shown[self.total.shown.len()..].to_vec()
        });
        shown.iter().for_each(|message| self.progress.warn(message));
        self.total.shown.extend(shown);
        self.measured.changes = self.members.changes();
    }

    fn report(&self) -> Report {
        Report::new(&self.options, &self.total, &self.measured)
    }

    /// Finishes the report file and the histogram log, if enabled.
    pub(crate) fn complete(&mut self, report: &Report) -> Result<(), Error> {
        let new = &self.intervals[self.kept..];
        let written = self.file.take().map_or(Ok(()), |file| file.finish(new, report.clone()));
        written.and(self.hdr_log.take().map_or(Ok(()), HdrLog::finish))
    }
}

/// Waits for `duration` or, in a run with an operation limit, until the last operation completes.
async fn length(duration: Option<Duration>, clients: &mut JoinSet<()>) {
    match duration {
        Some(duration) => sleep(duration).await,
        None => all_ended(clients).await,
    }
}

/// Waits for the clients, which may start the backlog of an open loop for a short time.
async fn finish_backlog(job: &Job, clients: &mut JoinSet<()>) {
    if timeout(BACKLOG_GRACE, all_ended(clients)).await.is_err() {
        job.run_state.stop();
        if let Some(pacer) = &job.pacer {
            pacer.close();
        }
        all_ended(clients).await;
    }
}

async fn all_ended(clients: &mut JoinSet<()>) {
    while let Some(ended) = clients.join_next().await {
        ended.expect("a client does not panic");
    }
}

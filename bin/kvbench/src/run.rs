//! `kvbench run`: sets up what is measured, and judges what came of it. The course of the
//! measurement is in `course.rs`, what a client does meanwhile in `workers.rs`.

use std::io;
use std::num::NonZeroU64;
use std::sync::Arc;
use std::time::Instant;

use kvorum_cli::{Exit, Failure, ProgressLine};
use kvorum_client::{Client, Consistency, DeleteOptions, GetOptions, PutOptions, ScanOptions};
use tokio::task::JoinSet;

use crate::args::{LoadArgs, RunArgs, Target};
use crate::caller::Caller;
use crate::chaos::Chaos;
use crate::condition::Condition;
use crate::connections::{Sharing, open_stores};
use crate::course::Course;
use crate::figures::{counted, grouped, percent, share};
use crate::hdr_log::HdrLog;
use crate::history_file::{Events, HistoryFile};
use crate::live::Live;
use crate::load::load;
use crate::random::Random;
use crate::records::Records;
use crate::report::{Repeat, Report, State};
use crate::report_file::ReportFile;
use crate::report_writer::ReportWriter;
use crate::saved::Saved;
use crate::schedule::{Rate, Schedule};
use crate::signals::Signals;
use crate::store::{Kind, Manner, Store};
use crate::turnstile::Turnstile;
use crate::values::Values;
use crate::workers::{Job, work};
use crate::workload::Operation;
use crate::{KVBENCH, compare, find_rate, plot, repeats, summary, tell};

pub(crate) async fn run(args: RunArgs) -> Result<(), Failure> {
    if args.load {
        let target = Target { value_size: args.value_size(), ..args.target.clone() };
        load(LoadArgs { target, clients: args.clients }).await?;
    }
    if let Some(condition) = args.find_rate.clone() {
        return find_rate::find(args, condition).await;
    }
    if args.record.is_some() && args.workload.ttl.is_some() {
        let message = "cannot record a history of values that expire; leave --record or ttl away";
        return Err(Failure::new(Exit::Usage, message));
    }
    let file = args.report.as_deref().map(ReportFile::open).transpose()?;
    let history = args.record.as_deref().map(HistoryFile::create).transpose()?;
    let earlier = args.against.as_deref().map(Saved::read).transpose()?;
    let mut bench = Bench::open(args.clone()).await?;
    bench.history = history.as_ref().map(|file| file.events.clone());
    bench.hdr_log = args.hdr_log.as_deref().map(HdrLog::create).transpose()?;
    let (run, written) = match args.repeat.get() {
        1 => {
            let mut run = bench.measure(args.rate, file, Vec::new()).await?;
            // What is kept must not depend on who reads along.
            let told = tell(&run.text());
            let written = run.complete();
            (run, told.and(written))
        }
        times => repeat(&mut bench, &args, times, file).await?,
    };
    let recorded = history.map_or(Ok(()), HistoryFile::finish);
    let name = format!("workload {}", run.report.workload);
    let drawn = args.html.map_or(Ok(()), |page| plot::write(&page, &[(name, run.saved())]));
    let compared = earlier.map_or(Ok(()), |earlier| {
        let names = ["before".into(), "now".into()];
        tell(&("\n".to_owned() + &compare::text(&names, &earlier, &run.saved())))
    });
    let verdict = run.verdict().and(run.meets(&args.assert));
    written.and(drawn).and(recorded).and(compared).and(verdict)
}

/// Several runs, each with its table; then the one with the median throughput, which knows all of
/// them.
async fn repeat(
    bench: &mut Bench,
    args: &RunArgs,
    times: usize,
    mut file: Option<ReportFile>,
) -> Result<(Run, Result<(), Failure>), Failure> {
    let mut runs: Vec<Run> = Vec::new();
    let mut repeats: Vec<Repeat> = Vec::new();
    while runs.len() < times && runs.last().is_none_or(|run| run.report.state == State::Done) {
        let mut run = bench.measure(args.rate, file.take(), repeats.clone()).await?;
        let told = tell(&format!("run {} of {times}\n{}", runs.len() + 1, run.text()));
        run.complete().and(told)?;
        repeats.push(Repeat::from(&run.report));
        runs.push(run);
        file = args.report.as_deref().map(ReportFile::open).transpose()?;
    }
    runs.sort_by(|one, other| one.report.throughput.total_cmp(&other.report.throughput));
    let mut median = runs.swap_remove(runs.len() / 2);
    median.report.repeats = repeats;
    let written = file.map_or(Ok(()), |file| median.write(file));
    let told = tell(&repeats::summary(&median.saved()));
    Ok((median, written.and(told)))
}

/// What several runs have in common.
pub(crate) struct Bench {
    args: RunArgs,
    sharing: Sharing,
    stores: Vec<Store>,
    partitions: u32,
    chaos: Option<Chaos>,
    history: Option<Events>,
    hdr_log: Option<HdrLog>,
    /// Absent before the first run: until then a signal ends this program at once.
    signals: Option<Signals>,
}

impl Bench {
    /// Connects.
    pub(crate) async fn open(args: RunArgs) -> Result<Bench, Failure> {
        let sharing = match args.connections {
            _ if args.own_connections => Sharing::Own,
            Some(number) => Sharing::Number(number.get()),
            None => Sharing::PerNode,
        };
        let stores =
            open_stores(&args.target, sharing, args.clients.get(), !args.no_retries).await?;
        let (mut partitions, mut chaos) = (0, None);
        match stores[0].kvorum() {
            Some(client) => {
                if args.workload.has(Operation::Scan) {
                    partitions = count_partitions(client).await?;
                }
                if let Some(plan) = &args.chaos {
                    chaos = Some(Chaos::prepare(plan, client, args.duration).await?);
                }
            }
            None => check_other(&args)?,
        }
        Ok(Bench {
            args,
            sharing,
            stores,
            partitions,
            chaos,
            history: None,
            hdr_log: None,
            signals: None,
        })
    }

    /// One run, at this rate or in a closed loop, after these. The file is kept up to date.
    pub(crate) async fn measure(
        &mut self,
        rate: Option<Rate>,
        file: Option<ReportFile>,
        repeats: Vec<Repeat>,
    ) -> Result<Run, Failure> {
        let unusual = |error: io::Error| Failure::other(format!("cannot prepare the run: {error}"));
        let args = RunArgs { rate, ..self.args.clone() };
        let job = Arc::new(job(&args, self.partitions, self.history.clone()).map_err(unusual)?);
        let callers = (0..).zip(&self.stores).map(|(number, store)| {
            let (job, store) = (Arc::clone(&job), store.clone());
            Caller { job, store, number }
        });
        let callers = if self.history.is_some() {
            record_what_is_there(callers, &args).await?
        } else {
            callers.collect()
        };
        let signals = match &mut self.signals {
            Some(signals) => signals,
            none => none.insert(Signals::new().map_err(unusual)?),
        };
        let mut tasks = JoinSet::new();
        for caller in callers {
            let random = Random::new(args.target.seed, caller.number as u64);
            tasks.spawn(work(caller, random));
        }
        let progress = ProgressLine::new(KVBENCH, None);
        let file = file.map(|file| ReportWriter::start(file, progress.clone()));
        let mut course = Course::new(args, self.sharing, job, progress, file, repeats);
        course.chaos.clone_from(&self.chaos);
        course.hdr_log = self.hdr_log.take();
        let report = course.measure(tasks, signals).await;
        Ok(Run { report, course, sharing: self.sharing })
    }
}

/// A run that is over.
pub(crate) struct Run {
    pub(crate) report: Report,
    course: Course,
    sharing: Sharing,
}

impl Run {
    /// As it would be read from its report.
    pub(crate) fn saved(&self) -> Saved {
        Saved::of(&self.report, &self.course.intervals)
    }

    /// As people read it.
    pub(crate) fn text(&self) -> String {
        summary::text(&self.report, &self.course.total, self.sharing)
    }

    /// Whether anything was measured that deserves the name.
    pub(crate) fn verdict(&self) -> Result<(), Failure> {
        let is_read = |kind| matches!(kind, Operation::Read | Operation::Modify);
        let kinds = self.course.total.kinds().filter(|(kind, _)| is_read(*kind));
        let reads = kinds.map(|(_, latencies)| latencies.count()).sum();
        let Report { ops, errors, misses, .. } = self.report;
        verdict(ops, errors, misses, reads)
    }

    /// Whether it was as it had to be.
    fn meets(&self, conditions: &[Condition]) -> Result<(), Failure> {
        let run = self.saved();
        let broken = |condition: &&Condition| !condition.holds(&run);
        let say = |condition: &Condition| {
            format!("{condition} does not hold: {}", condition.measured(&run))
        };
        let broken: Vec<String> = conditions.iter().filter(broken).map(say).collect();
        if broken.is_empty() { Ok(()) } else { Err(Failure::new(Exit::Nothing, broken.join("; "))) }
    }

    /// Has the files completed that were kept up to date, if there are any.
    fn complete(&mut self) -> Result<(), Failure> {
        self.course.complete(&self.report)
    }

    /// Writes the report, whole.
    pub(crate) fn write(&self, mut file: ReportFile) -> Result<(), Failure> {
        file.update(&self.course.intervals, &self.report).and_then(|()| file.finish())
    }
}

/// A history needs to know what the first reads may find.
async fn record_what_is_there(
    callers: impl Iterator<Item = Caller>,
    args: &RunArgs,
) -> Result<Vec<Caller>, Failure> {
    let (records, clients) = (args.target.records, args.clients.get());
    let mut reading = JoinSet::new();
    for caller in callers {
        reading.spawn(async move {
            let read = caller.record_what_is_there(records, clients).await;
            read.map(|()| caller).map_err(|error| Failure::of("read the records", &error))
        });
    }
    let mut callers: Vec<Caller> =
        reading.join_all().await.into_iter().collect::<Result<_, _>>()?;
    callers.sort_by_key(|caller| caller.number);
    Ok(callers)
}

fn job(args: &RunArgs, partitions: u32, history: Option<Events>) -> io::Result<Job> {
    let consistency = args.target.strict.then_some(Consistency::Strict);
    // A rate that changes does so over the duration of the run.
    let length = args.duration.unwrap_or_default();
    let schedule = args.rate.map(|rate| Schedule::ramp(Instant::now(), rate, args.warm_up, length));
    let sizes = args.value_size().expect("the command line was checked");
    let (write, ttl) = (args.target.cluster.write, args.workload.ttl);
    Ok(Job {
        workload: args.workload.clone(),
        records: Records::new(args.distribution(), args.target.records, args.clients.get()),
        values: Values::new(sizes, args.target.seed),
        manner: Manner {
            reading: GetOptions::new().level(args.read).consistency(consistency),
            writing: PutOptions::new().level(write).consistency(consistency).ttl(ttl),
            deleting: DeleteOptions::new().level(write).consistency(consistency),
            scanning: ScanOptions::new().level(args.read),
            partitions,
            ttl,
        },
        live: Live::new(args.ops.map(NonZeroU64::get)),
        turnstile: schedule.map(Turnstile::new).transpose()?,
        history,
    })
}

/// What only Kvorum has cannot be asked of another store.
fn check_other(args: &RunArgs) -> Result<(), Failure> {
    let cluster = &args.target.cluster;
    let is_levelled = args.read.or(cluster.write).is_some() || args.target.strict || cluster.retry;
    let is_split = args.target.kind == Kind::Redis && cluster.endpoints.len() > 1;
    if is_split && args.workload.has(Operation::Insert) {
        KVBENCH.complain("note: an insert reaches one Redis server; reads from the others miss it");
    }
    let lacks = match args.target.kind {
        _ if args.chaos.is_some() => "--chaos",
        _ if is_levelled => "levels, --strict and --retry",
        Kind::Redis if args.workload.has(Operation::Scan) => "scans in the order of keys",
        Kind::Etcd if args.workload.ttl.is_some() => "lifetimes without leases",
        _ => return Ok(()),
    };
    let message = format!("--target {} knows no {lacks}; leave them away", args.target.kind.name());
    Err(Failure::new(Exit::Usage, message))
}

/// How many partitions there are, for scans to begin in.
async fn count_partitions(client: &Client) -> Result<u32, Failure> {
    let status = client.status().await;
    status
        .map(|status| status.partitions)
        .map_err(|error| Failure::of("ask for the status", &error))
}

/// `ops` operations succeeded, and `reads` of them could have found something.
fn verdict(ops: u64, errors: u64, misses: u64, reads: u64) -> Result<(), Failure> {
    let message = if ops + errors == 0 {
        "nothing was measured: the run was over before any operation was".into()
    } else if ops == 0 {
        let failed = counted(errors, "operation", "operations");
        format!("all {failed} failed; see kvctl status")
    } else if errors > ops {
        format!(
            "most operations failed: {} of {} ({}); see kvctl status",
            grouped(errors),
            grouped(ops + errors),
            percent(share(errors, ops + errors))
        )
    } else if reads > 0 && misses == reads {
        "not one read found a record; load them first, with `kvbench load`".into()
    } else {
        return Ok(());
    };
    Err(Failure::new(Exit::Nothing, message))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_run_that_measured_little_has_failed() {
        for (ops, errors, misses, reads, said) in [
            (0, 0, 0, 0, "nothing was measured"),
            (0, 7, 0, 0, "all 7 operations failed"),
            (10, 30, 0, 5, "most operations failed: 30 of 40 (75 %)"),
            (10, 0, 5, 5, "not one read found a record"),
        ] {
            let Err(Failure::Said(Exit::Nothing, message)) = verdict(ops, errors, misses, reads)
            else {
                panic!("{said}");
            };
            assert!(message.starts_with(said), "{message}");
        }
        assert!(verdict(30, 30, 4, 5).is_ok());
        assert!(verdict(10, 0, 0, 0).is_ok(), "it only wrote");
    }
}

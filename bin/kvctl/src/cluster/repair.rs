//! `kvctl repair`.

use std::time::{Duration, Instant};

use kvorum_cli::{Failure, ProgressLine};
use kvorum_client::{RepairOptions, Repairs};
use kvorum_inspect::internal::cluster::repair::{failure, progress, text, unresponsive_note};

use crate::KVCTL;
use crate::args::Repair;
use crate::output::{print, print_json};
use crate::target::Target;

/// Time that nodes need to count their pending comparisons.
const COUNT_DELAY: Duration = Duration::from_millis(1100);

pub(crate) async fn run(target: &Target, args: Repair) -> Result<(), Failure> {
    let (begin, bytes_per_second) = (args.rate.is_none(), args.rate);
    let options = RepairOptions { begin, bytes_per_second, ..RepairOptions::default() };
    let mut report = fetch(target, options).await?;
    if args.watch {
        report = wait(target, report).await?;
    } else if options.begin {
        // Nodes count their pending comparisons shortly after the repair starts.
        tokio::time::sleep(COUNT_DELAY).await;
        report = fetch(target, RepairOptions::default()).await?;
    }
    for member in &report.unanswered {
        KVCTL.complain(&unresponsive_note(member));
    }
    let failure = failure(&report, args.watch);
    let printed = if target.wants_json() {
        print_json(&report)
    } else {
        print(text(&report.nodes).as_bytes())
    };
    printed.and(failure.map_or(Ok(()), Err))
}

async fn fetch(target: &Target, options: RepairOptions) -> Result<Repairs, Failure> {
    let report = target.client.repair(options).await;
    report.map_err(|error| Failure::of("repair the replicas", &error))
}

/// Waits until no comparisons are pending.
async fn wait(target: &Target, report: Repairs) -> Result<Repairs, Failure> {
    let line = ProgressLine::new(KVCTL, None);
    let (started, mut first) = (Instant::now(), None);
    let show = |report: &Repairs| {
        if report.nodes.iter().all(|node| node.counted) {
            let waiting: u64 = report.nodes.iter().map(|node| node.waiting).sum();
            let (total, since) = *first.get_or_insert((waiting, started.elapsed()));
            line.say(|| progress(&report.nodes, total, started.elapsed() - since));
        }
    };
    let report = target.client.wait_for_repair(report, show).await;
    line.clear();
    report.map_err(|error| Failure::of("repair the replicas", &error))
}

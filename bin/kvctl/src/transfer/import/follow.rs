//! `kvctl import redis:// --follow`: follows the source, shows the lag, and prints the result.

use std::cell::RefCell;

use kvorum_bulk::{FollowEvent, FollowOptions, RedisAddress, RedisDatabases, follow_redis};
use kvorum_cli::Failure;
use kvorum_inspect::internal::transfer::follow::{FollowReport, status_text};

use crate::args::ImportArgs;
use crate::target::Target;
use crate::transfer::interrupt;
use crate::transfer::progress::{Progress, print_summary};

pub(super) async fn run(
    target: &Target,
    address: &RedisAddress,
    databases: RedisDatabases,
    mut report: FollowReport<'_>,
    args: &ImportArgs,
) -> Result<(), Failure> {
    let mut options = FollowOptions::default();
    options.databases = databases;
    options.prefix = super::options(args).prefix;
    options.accept_loss = args.accept_loss;
    options.credentials = target.credentials.clone();
    options.redis_endpoint.clone_from(&args.redis_endpoint);
    let progress = Progress::new(None);
    progress.complain(report.take_notes());
    let report = RefCell::new(report);
    let on_event = |event: FollowEvent<'_>| {
        if let FollowEvent::Status(status) = event {
            progress.say(|| status_text(&status));
        }
        progress.complain(report.borrow_mut().record(event));
    };
    // A closed terminal is no cut-over. It ends the process, so that the next run can resume.
    let stop = interrupt::on_interrupts_and(None);
    let result = follow_redis(&target.client, address, &options, stop, on_event).await;
    progress.clear();
    let report = report.into_inner();
    let done = result.map_err(|error| report.failure(error))?;
    let json = target.wants_json().then(|| report.as_json(&done));
    let printed = print_summary(&report.as_text(&done), json.as_ref(), true);
    // First, because a closed pipe counts as success.
    report.require_nothing_skipped(&done)?;
    printed
}

//! `kvctl status --watch`: lists the members, then prints membership changes. It watches one node
//! and fails over to another; changes missed in between are derived from the new node's status.

use std::collections::BTreeSet;
use std::error::Error as _;
use std::io::IsTerminal;
use std::time::Duration;

use kvorum_cli::{Failure, one_line};
use kvorum_client::{
    Client, Config, MemberEvent, MemberTracker, Route, Status, StatusWatch, Watched,
};
use kvorum_inspect::internal::status;
use kvorum_inspect::internal::status::events::line;
use kvorum_inspect::internal::status::states::meaning;
use tokio::signal::unix::SignalKind;
use tokio::time::{Instant, sleep};

use crate::KVCTL;
use crate::output::{print, print_json, supports_colour, unix_ms};
use crate::target::Target;

/// Delay before retrying when no node can be watched.
const RECONNECT_DELAY: Duration = Duration::from_secs(1);

/// Output format of the events.
#[derive(Clone, Copy, PartialEq)]
enum Style {
    /// A table, then lines.
    Terminal,
    Lines,
    Json,
}

/// The last known state of the members.
#[derive(Default)]
struct Known {
    members: MemberTracker,
    /// States whose explanation has already been printed.
    explained: BTreeSet<String>,
}

pub(crate) async fn run(target: &Target, interval: Option<Duration>) -> Result<(), Failure> {
    let style = match (target.wants_json(), std::io::stdout().is_terminal()) {
        (true, _) => Style::Json,
        (false, true) => Style::Terminal,
        (false, false) => Style::Lines,
    };
    let mut interrupts = kvorum_cli::signals::listen(SignalKind::interrupt())
        .map_err(|error| Failure::other(format!("cannot listen for Ctrl-C: {error}")))?;
    tokio::select! {
        ended = watch(target, interval, style) => ended,
        // Ctrl-C is the normal way to exit.
        _ = interrupts.recv() => Ok(()),
    }
}

async fn watch(target: &Target, interval: Option<Duration>, style: Style) -> Result<(), Failure> {
    let mut known = Known::default();
    let first = target.client.watch_status().await;
    let mut watched = first.map_err(|error| Failure::of("watch the cluster", &error))?;
    loop {
        let lost = follow(target, &mut watched, interval, style, &mut known).await?;
        KVCTL.complain(&format!("{lost}; watching through another node"));
        watched = reconnect(target, &known).await?;
        KVCTL.complain(&format!("watching through {}", watched.endpoint()));
    }
}

/// Prints one node's events until its stream fails, and returns a description of the failure.
async fn follow(
    target: &Target,
    watched: &mut StatusWatch,
    interval: Option<Duration>,
    style: Style,
    known: &mut Known,
) -> Result<String, Failure> {
    let mut shown = Instant::now();
    loop {
        let next = async {
            match interval {
                Some(interval) => tokio::time::sleep_until(shown + interval).await,
                None => std::future::pending().await,
            }
        };
        let update = tokio::select! {
            update = watched.next() => update,
            () = next => {
                shown = Instant::now();
                match reprint_status(target, watched.endpoint(), style).await {
                    Ok(shown) => { shown?; continue }
                    Err(error) => Err(error),
                }
            }
        };
        match update {
            Ok(Watched::Present { status, missed }) => {
                if missed > 0 {
                    KVCTL.complain(&format!("missed {missed} changes; their net effect follows"));
                }
                on_status(style, known, &status)?;
            }
            Ok(Watched::Event(event)) => on_event(style, known, event)?,
            Ok(_) => {}
            Err(error) => {
                let why = error.source().map_or_else(|| error.to_string(), ToString::to_string);
                return Ok(format!("lost the connection to {} ({why})", watched.endpoint()));
            }
        }
    }
}

/// Prints the full status of the watched node.
async fn reprint_status(
    target: &Target,
    endpoint: &str,
    style: Style,
) -> Result<Result<(), Failure>, kvorum_client::Error> {
    let config = Config::new([endpoint]).route(Route::Endpoints);
    let client = Client::lazy(config.credentials(target.credentials.clone()))?;
    let status = client.admin().status().await?.status;
    Ok(if style == Style::Terminal {
        table(&status)
    } else {
        lines(style, &status.presence_events(unix_ms()))
    })
}

/// Opens a watch on any endpoint or known member, retrying until one responds or refuses the user.
async fn reconnect(target: &Target, known: &Known) -> Result<StatusWatch, Failure> {
    loop {
        let named = target.endpoints.split(',').map(ToOwned::to_owned);
        let all: Vec<String> = named.chain(known.members.endpoints().iter().cloned()).collect();
        let config = Config::new(all).route(Route::Endpoints).timeout(target.timeout);
        // The members may be unusable with these credentials, unlike the endpoints.
        let client = Client::lazy(config.credentials(target.credentials.clone()));
        match client.as_ref().unwrap_or(&target.client).watch_status().await {
            Ok(watched) => return Ok(watched),
            Err(error) if error.is_denied() => {
                return Err(Failure::of("watch the cluster", &error));
            }
            Err(_) => sleep(RECONNECT_DELAY).await,
        }
    }
}

/// Handles a status snapshot: prints the first one in full, and only the differences afterwards.
fn on_status(style: Style, known: &mut Known, status: &Status) -> Result<(), Failure> {
    let is_first = known.members.is_empty();
    let events = known.members.update(status, unix_ms());
    if is_first && style == Style::Terminal {
        return table(status);
    }
    lines(style, &if is_first { status.presence_events(unix_ms()) } else { events })
}

fn on_event(style: Style, known: &mut Known, event: MemberEvent) -> Result<(), Failure> {
    known.members.apply(&event);
    let state = event.to.clone().unwrap_or_default();
    lines(style, &[event])?;
    // Explain each state the first time it appears.
    match meaning(&state) {
        Some(meaning) if style == Style::Terminal && known.explained.insert(state.clone()) => {
            print(format!("         {state}: {meaning}\n").as_bytes())
        }
        _ => Ok(()),
    }
}

fn table(status: &Status) -> Result<(), Failure> {
    print(status::text(status, status::WIDTH, supports_colour()).as_bytes())
}

fn lines(style: Style, events: &[MemberEvent]) -> Result<(), Failure> {
    for event in events {
        if style == Style::Json {
            print_json(event)?;
        } else {
            print(format!("{}\n", one_line(&line(event))).as_bytes())?;
        }
    }
    Ok(())
}

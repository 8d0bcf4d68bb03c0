//! `kvctl top`: polls, and redraws until the user quits. `top/frame.rs` lays the figures out,
//! and `top/screen.rs` owns the terminal.

mod frame;
mod notice;
mod screen;
mod tables;

use std::io::{self, IsTerminal};
use std::pin::pin;
use std::time::{Duration, Instant};

use kvorum_cli::Failure;
use kvorum_inspect::{Snapshot, Watcher};
use tokio::sync::mpsc;
use tokio::time::sleep;

use self::frame::Window;
use self::notice::Freshness;
use self::screen::{Event, Events, Screen};
use crate::monitor::args::TopArgs;
use crate::output::{print, print_json, supports_colour};
use crate::target::Target;

const ACTION: &str = "get the statistics";
/// Keeps the age in a notice current while no figures arrive.
const REDRAW_INTERVAL: Duration = Duration::from_secs(1);

pub(crate) async fn run(target: &Target, args: TopArgs) -> Result<(), Failure> {
    let mut watcher =
        Watcher::new(&target.client, &target.credentials, target.endpoints.split(','));
    let snapshot = watcher.poll().await.map_err(|error| Failure::of(ACTION, &error))?;
    if target.wants_json() {
        return print_json(&snapshot);
    }
    let is_terminal = io::stdout().is_terminal();
    let is_dumb = std::env::var_os("TERM").is_some_and(|term| term == "dumb");
    if is_terminal && !is_dumb && !args.once {
        return watch(watcher, snapshot, args.interval).await;
    }
    let width = if is_terminal { screen::size().0 } else { usize::MAX };
    let window = Window { width, height: usize::MAX, in_colour: supports_colour() };
    print(frame::lines(&snapshot, None, window).join("\n") + "\n")
}

async fn watch(
    mut watcher: Watcher,
    mut snapshot: Snapshot,
    interval: Duration,
) -> Result<(), Failure> {
    let broken = |error: io::Error| Failure::other(format!("cannot use the terminal: {error}"));
    // Signals must be caught before the terminal is changed.
    let mut events = Events::listen().map_err(broken)?;
    let mut screen = Screen::enter().map_err(broken)?;
    let (results, mut polled) = mpsc::channel(1);
    // A poll outlives the redraws that happen while it waits.
    let mut polling = pin!(async {
        sleep(interval).await;
        while results.send(watcher.poll().await).await.is_ok() {
            sleep(interval).await;
        }
    });
    let mut freshness = Freshness::new(&snapshot.stats.answered_by, interval, Instant::now());
    loop {
        let (width, height) = screen::size();
        let window = Window { width, height, in_colour: supports_colour() };
        let notice = freshness.notice(Instant::now());
        screen.draw(&frame::lines(&snapshot, notice.as_deref(), window), height).map_err(broken)?;
        tokio::select! {
            () = &mut polling => unreachable!("the receiver outlives the polling"),
            Some(result) = polled.recv() => match result {
                Ok(next) => {
                    freshness.responded(&next.stats.answered_by, Instant::now());
                    snapshot = next;
                }
                Err(error) if error.is_denied() => return Err(Failure::of(ACTION, &error)),
                Err(error) => freshness.failed(error.to_string()),
            },
            event = events.next(screen.has_keyboard()) => match event {
                Event::Quit => return Ok(()),
                Event::Suspend => screen = screen.suspend().map_err(broken)?,
                Event::Resize => {}
            },
            () = sleep(REDRAW_INTERVAL) => {}
        }
    }
}

#[cfg(test)]
mod tests;

//! `kvctl top`: polls, and redraws until the user quits. `top/frame.rs` lays the figures out,
//! and `top/screen.rs` owns the terminal.

mod frame;
mod latency;
mod notice;
mod screen;
mod tables;

use std::io::{self, IsTerminal};
use std::pin::pin;
use std::time::{Duration, Instant};

use kvorum_cli::Failure;
use kvorum_cli::internal::supports_colour;
use tokio::sync::mpsc;
use tokio::time::sleep;

use self::frame::Window;
use self::notice::Freshness;
use self::screen::{Event, Events, Screen};
use crate::{Snapshot, Watcher};

/// Names a poll in the message of its failure.
pub const ACTION: &str = "get the statistics";
/// Keeps the age in a notice current while no figures arrive.
const REDRAW_INTERVAL: Duration = Duration::from_secs(1);

/// Whether standard output is a terminal that [`watch`] can draw on.
pub fn can_redraw() -> bool {
    let is_dumb = std::env::var_os("TERM").is_some_and(|term| term == "dumb");
    io::stdout().is_terminal() && !is_dumb
}

/// All rows of a snapshot, in the columns that fit standard output.
pub fn text(snapshot: &Snapshot) -> String {
    let width = if io::stdout().is_terminal() { screen::size().0 } else { usize::MAX };
    let window = Window { width, height: usize::MAX, in_colour: supports_colour() };
    frame::lines(snapshot, None, window).join("\n") + "\n"
}

/// Draws `snapshot` and then a new one every `interval`, until the user quits.
///
/// # Errors
/// The terminal cannot be used, or a node refuses the user.
pub async fn watch(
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

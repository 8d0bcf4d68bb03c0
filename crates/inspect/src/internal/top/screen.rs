//! The terminal while `top` runs: its alternate screen, its keyboard and its signals.

use std::io::{self, IsTerminal};

use console::Term;
use kvorum_cli::signals::listen;
use rustix::process::{Signal, getpgrp, getpid, kill_process};
use rustix::termios::{self, LocalModes, OptionalActions, SpecialCodeIndex, Termios};
use tokio::io::{AsyncReadExt, Stdin};
use tokio::signal::unix::{self, SignalKind};

/// Switches to the alternate screen and turns line wrapping off, in case the terminal thinks a
/// character wider than we do. `console` has no call for either.
const ENTER: &str = "\u{1b}[?1049h\u{1b}[?7l";
const LEAVE: &str = "\u{1b}[?7h\u{1b}[?1049l";

/// The whole window. Dropping it restores the terminal.
#[derive(Debug)]
pub(super) struct Screen {
    terminal: Term,
    /// The modes of standard input before they were changed.
    keyboard: Option<Termios>,
}

/// The window's width and height.
pub(super) fn size() -> (usize, usize) {
    let (height, width) = Term::stdout().size();
    (width.into(), height.into())
}

impl Screen {
    pub(super) fn enter() -> io::Result<Screen> {
        let screen = Screen { terminal: Term::buffered_stdout(), keyboard: take_keyboard() };
        screen.terminal.write_str(ENTER)?;
        screen.terminal.hide_cursor()?;
        screen.terminal.flush()?;
        Ok(screen)
    }

    pub(super) fn has_keyboard(&self) -> bool {
        self.keyboard.is_some()
    }

    /// Replaces the contents line by line in one write, which does not flicker.
    pub(super) fn draw(&self, lines: &[String], height: usize) -> io::Result<()> {
        for (row, line) in lines.iter().enumerate() {
            self.terminal.move_cursor_to(0, row)?;
            self.terminal.clear_line()?;
            self.terminal.write_str(line)?;
        }
        if lines.len() < height {
            self.terminal.move_cursor_to(0, lines.len())?;
            self.terminal.clear_to_end_of_screen()?;
        }
        self.terminal.flush()
    }

    /// Hands the terminal back to the shell, and stops the process until it is continued.
    pub(super) fn suspend(self) -> io::Result<Screen> {
        drop(self);
        kill_process(getpid(), Signal::STOP)?;
        Screen::enter()
    }
}

impl Drop for Screen {
    fn drop(&mut self) {
        // These fail only if the terminal is gone.
        let _ = self.terminal.show_cursor();
        let _ = self.terminal.write_str(LEAVE);
        let _ = self.terminal.flush();
        if let Some(modes) = &self.keyboard {
            let _ = termios::tcsetattr(io::stdin(), OptionalActions::Now, modes);
        }
    }
}

/// Makes keys arrive at once and without echo, and returns the previous modes. A background job,
/// such as one under `timeout`, would be stopped for trying, so it does without the keyboard.
fn take_keyboard() -> Option<Termios> {
    let stdin = io::stdin();
    if !stdin.is_terminal() || termios::tcgetpgrp(&stdin).is_ok_and(|group| group != getpgrp()) {
        return None;
    }
    let previous = termios::tcgetattr(&stdin).ok()?;
    let mut modes = previous.clone();
    modes.local_modes -= LocalModes::ICANON | LocalModes::ECHO;
    modes.special_codes[SpecialCodeIndex::VMIN] = 1;
    modes.special_codes[SpecialCodeIndex::VTIME] = 0;
    termios::tcsetattr(&stdin, OptionalActions::Now, &modes).ok()?;
    Some(previous)
}

/// A request from the user or the terminal.
#[derive(Debug, Clone, Copy)]
pub(super) enum Event {
    Quit,
    Suspend,
    Resize,
}

/// The signals and keys that `top` reacts to.
#[derive(Debug)]
pub(super) struct Events {
    signals: Vec<(unix::Signal, Event)>,
    /// `None` once the input has ended.
    keys: Option<Stdin>,
}

impl Events {
    pub(super) fn listen() -> io::Result<Events> {
        let kinds = [
            (SignalKind::interrupt(), Event::Quit),
            (SignalKind::terminate(), Event::Quit),
            (SignalKind::hangup(), Event::Quit),
            (SignalKind::quit(), Event::Quit),
            (SignalKind::from_raw(Signal::TSTP.as_raw()), Event::Suspend),
            (SignalKind::window_change(), Event::Resize),
        ];
        let signals = kinds.into_iter().map(|(kind, event)| Ok((listen(kind)?, event)));
        Ok(Events { signals: signals.collect::<io::Result<_>>()?, keys: Some(tokio::io::stdin()) })
    }

    /// Waits for the next event. Cancelling this loses none.
    pub(super) async fn next(&mut self, has_keyboard: bool) -> Event {
        let Events { signals, keys } = self;
        let signalled = std::future::poll_fn(|context| {
            let ready = signals
                .iter_mut()
                .find_map(|(signal, event)| signal.poll_recv(context).is_ready().then_some(*event));
            ready.map_or(std::task::Poll::Pending, std::task::Poll::Ready)
        });
        let quit_key = async {
            while let Some(stdin) = keys {
                match stdin.read_u8().await {
                    Ok(b'q' | b'Q') => return,
                    Ok(_) => {}
                    Err(_) => *keys = None,
                }
            }
            std::future::pending::<()>().await;
        };
        tokio::select! {
            event = signalled => event,
            () = quit_key, if has_keyboard => Event::Quit,
        }
    }
}

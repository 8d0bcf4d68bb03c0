//! A progress line, shown only on a terminal.

use std::time::Duration;

use indicatif::{ProgressBar, ProgressStyle};

use crate::Program;

/// A progress line on standard error, hidden if that is not a terminal. Clones share the line.
#[derive(Clone, Debug)]
pub struct ProgressLine {
    program: Program,
    bar: ProgressBar,
}

impl ProgressLine {
    /// Creates a progress bar if the total `length` is known, and a spinner otherwise.
    #[must_use]
    pub fn new(program: Program, length: Option<u64>) -> Self {
        let template = match length {
            Some(_) => "{bar:30} {percent:>3}%  {msg}  {eta} left",
            None => "{spinner} {msg}  {elapsed}",
        };
        let style = ProgressStyle::with_template(template).expect("the templates are well-formed");
        let bar = length.map_or_else(ProgressBar::new_spinner, ProgressBar::new).with_style(style);
        if length.is_none() {
            bar.enable_steady_tick(Duration::from_millis(120));
        }
        Self { program, bar }
    }

    /// Sets the total amount of work done. Has no effect if the length is unknown.
    pub fn reached(&self, position: u64) {
        if self.bar.length().is_some() {
            self.bar.set_position(position);
        }
    }

    /// Sets the text next to the bar. `message` is called only if the line is visible.
    pub fn say(&self, message: impl FnOnce() -> String) {
        if !self.bar.is_hidden() {
            self.bar.set_message(message());
        }
    }

    /// Prints a diagnostic above the line, even if the line is hidden.
    pub fn complain(&self, message: &str) {
        self.bar.suspend(|| self.program.complain(message));
    }

    /// Removes the line.
    pub fn clear(&self) {
        self.bar.finish_and_clear();
    }
}

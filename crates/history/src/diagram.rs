//! Draws a violation of [linearizability](crate::linearizability) as a timeline on an HTML page.
//!
//! The page shows the call that cannot be linearized, the last 16 steps of a valid order before its
//! return, and the last 8 other calls that may still take effect. For each step it gives the state,
//! and why the call cannot come next. It has no scripts or external resources. All text is escaped
//! and shortened, so the page stays below 256 KiB.
//!
//! The order is replayed on the model, so the time is that of one [`Model::step`] for each call.

mod explanation;
mod page;
mod svg;

use core::fmt::Debug;

use crate::linearizability::{Call, Stuck};
use crate::model::Model;
use explanation::Explanation;

/// Returns the page for `stuck`, a violation that was found in `calls`. Operations and states are
/// shown in their `Debug` form.
///
/// # Panics
/// If `stuck` does not belong to `calls`.
#[must_use]
pub fn html<M: Model<State: Debug, Input: Debug, Output: Debug>>(
    model: &M,
    calls: &[Call<M::Input, M::Output>],
    stuck: &Stuck,
) -> String {
    let describe = |index: usize| {
        let Call { input, invoked, returned, .. } = &calls[index];
        let end = returned.as_ref().map_or(String::new(), |(at, _)| format!(" to {}", at.0));
        Description {
            input: format!("{input:?}"),
            output: returned.as_ref().map_or(String::new(), |(_, output)| format!("{output:?}")),
            place: format!("call {index}, time {}{end}", invoked.0),
        }
    };
    draw("The history", model, calls, stuck, describe, |state| format!("{state:?}"))
}

/// A call as plain text.
pub(crate) struct Description {
    pub(crate) input: String,
    pub(crate) output: String,
    /// Where to find the call in the history.
    pub(crate) place: String,
}

/// Like [`html`], with the caller's names for the object, its calls and its states.
pub(crate) fn draw<M: Model>(
    subject: &str,
    model: &M,
    calls: &[Call<M::Input, M::Output>],
    stuck: &Stuck,
    describe: impl Fn(usize) -> Description,
    show_state: impl Fn(&M::State) -> String,
) -> String {
    page::page(subject, &Explanation::new(model, calls, stuck, describe, show_state))
}

/// Elides the middle of a text that is longer than `max_chars`.
fn shortened(text: &str, max_chars: usize) -> String {
    let count = text.chars().count();
    if count <= max_chars {
        return text.into();
    }
    let kept = (max_chars - 1) / 2;
    text.chars().take(kept).chain(['…']).chain(text.chars().skip(count - kept)).collect()
}

/// Shortens a text, and escapes it for HTML and SVG.
fn escaped(text: &str, max_chars: usize) -> String {
    let mut html = String::new();
    for character in shortened(text, max_chars).chars() {
        match character {
            '&' => html.push_str("&amp;"),
            '<' => html.push_str("&lt;"),
            '>' => html.push_str("&gt;"),
            '"' => html.push_str("&quot;"),
            _ if character.is_control() => html.extend(character.escape_default()),
            _ => html.push(character),
        }
    }
    html
}

#[cfg(test)]
mod tests;

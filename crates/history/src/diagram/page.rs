//! The HTML around the timeline: the verdict, and the table of steps.

use super::explanation::{Explanation, Obstacle, Position, Shown};
use super::{escaped, svg};

const STYLE: &str = include_str!("style.css");

/// Enough for an input and an output that are already shortened.
const MAX_CHARS: usize = 256;

const COLUMNS: &str = "<tr><th>step</th><th>process</th><th>operation</th><th>state after it</th>\
                       <th>can the red operation come next?</th></tr>\n";

pub(super) fn page(subject: &str, explanation: &Explanation) -> String {
    let Explanation { stuck, omitted_steps, start, omitted_pending, .. } = explanation;
    let title = format!("{} is not linearizable", escaped(subject, 80));
    let caveat = if explanation.is_shortest {
        "The history is linearizable until that operation returns."
    } else {
        "An earlier violation could not be ruled out, so the order below is incomplete."
    };
    let before = match omitted_steps {
        0 => "initial state".into(),
        count => format!("steps 1 to {count} are not shown"),
    };
    let mut rows = format!("<tr><td></td><td></td><td>{before}</td>{}</tr>\n", cells(start));
    for (step, (call, position)) in (omitted_steps + 1..).zip(&explanation.steps) {
        rows += &row(&step.to_string(), call, position);
    }
    if !explanation.pending.is_empty() {
        rows += "<tr><th colspan=\"5\">Operations that may still take effect, each tried after \
                 the last step</th></tr>\n";
        rows.extend(explanation.pending.iter().map(|(call, position)| row("", call, position)));
    }
    if *omitted_pending > 0 {
        rows += &format!("<tr><td colspan=\"5\">and {omitted_pending} earlier ones</td></tr>\n");
    }
    format!(
        "<!DOCTYPE html>\n<html lang=\"en\">\n<meta charset=\"utf-8\">\n\
         <meta name=\"viewport\" content=\"width=device-width\">\n\
         <title>{title}</title>\n<style>\n{STYLE}</style>\n<h1>{title}</h1>\n\
         <p>No order allows <code class=\"stuck\">{text}</code> by process {process} ({place}). \
         {caveat}</p>\n{timeline}\
         <p class=\"note\">Events run from left to right, evenly spaced. Dots mark one valid order \
         up to the red line. Dashed operations have not returned by then.</p>\n\
         <h2>Why it fits nowhere</h2>\n\
         <p>The table follows that order. The checker has ruled out all other orders too.</p>\n\
         <table>\n{COLUMNS}{rows}</table>\n</html>\n",
        text = escaped(&stuck.text, MAX_CHARS),
        process = stuck.process,
        place = escaped(&stuck.place, MAX_CHARS),
        timeline = svg::timeline(explanation),
    )
}

fn row(step: &str, call: &Shown, position: &Position) -> String {
    format!(
        "<tr><td>{step}</td><td>{}</td><td><code>{}</code> <small>{}</small></td>{}</tr>\n",
        call.process,
        escaped(&call.text, MAX_CHARS),
        escaped(&call.place, MAX_CHARS),
        cells(position),
    )
}

fn cells(Position { state, obstacle }: &Position) -> String {
    let (class, reason) = match obstacle {
        Obstacle::Precedes(step) => ("note", format!("no: it began after step {step} returned")),
        Obstacle::Result => ("stuck", "no: its result is impossible in this state".into()),
        Obstacle::Breaks(step) => ("stuck", format!("no: step {step} would then be impossible")),
        Obstacle::Placed(step) => ("note", format!("no: this order has it as step {step}")),
        Obstacle::Unreachable => ("note", "no: this operation is itself impossible here".into()),
        Obstacle::Unknown => ("note", "not with the operations that are missing here".into()),
    };
    format!(
        "<td><code>{}</code></td><td class=\"{class}\">{reason}</td>",
        escaped(state, MAX_CHARS)
    )
}

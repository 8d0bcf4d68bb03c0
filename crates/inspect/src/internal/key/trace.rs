//! The text of `kvctl trace`.

use std::time::Duration;

use kvorum_cli::internal::{Align, Cell, Table};
use kvorum_cli::one_line;
use kvorum_client::{Trace, TraceEvent, TraceStep};

/// A row for each step, with its time and that since the step before.
pub fn text(trace: &Trace) -> String {
    let mut table = Table::new([("AT", Align::Right), ("DELTA", Align::Right), ("", Align::Left)]);
    let is_write = trace.steps.iter().any(|step| step.event == TraceEvent::Sent);
    let mut before = Duration::ZERO;
    for step in &trace.steps {
        let after = step.at.saturating_sub(before);
        before = step.at;
        let what = describe(step, is_write);
        table.row([Cell::from(ms(step.at)), Cell::from(ms(after)), Cell::from(one_line(&what))]);
    }
    table.render(false)
}

/// Returns the node that the request was forwarded to. The trace does not include its steps.
pub fn forwarded_to(trace: &Trace) -> Option<&str> {
    let forwarded = trace.steps.iter().find(|step| step.event == TraceEvent::HandedOn);
    forwarded.map(|step| step.node.as_str())
}

fn describe(TraceStep { event, node, .. }: &TraceStep, is_write: bool) -> String {
    match event {
        TraceEvent::Begun => format!("{node} received the request"),
        TraceEvent::HandedOn => format!("forwarded to replica {node}"),
        TraceEvent::Read => format!("{node} read its local record"),
        TraceEvent::Sent => "sent to all replicas".to_owned(),
        TraceEvent::Answered if is_write => format!("{node} stored the write"),
        TraceEvent::Answered => format!("{node} responded"),
        TraceEvent::Done => "consistency level reached".to_owned(),
        _ => format!("unknown event at {node}"),
    }
}

fn ms(time: Duration) -> String {
    format!("{:.2} ms", time.as_secs_f64() * 1e3)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_step_shows_its_time_and_delta() {
        let step = |us, event, node: &str| TraceStep {
            at: Duration::from_micros(us),
            event,
            node: node.to_owned(),
        };
        let steps = vec![
            step(0, TraceEvent::Begun, "n1"),
            step(10, TraceEvent::Sent, "n1"),
            step(810, TraceEvent::Answered, "n2"),
            step(1210, TraceEvent::Done, "n1"),
        ];
        let trace = Trace { node: "n1".to_owned(), steps, error: None };
        let text = text(&trace);
        let lines: Vec<&str> = text.lines().map(str::trim).collect();
        assert_eq!(
            lines,
            [
                "AT    DELTA",
                "0.00 ms  0.00 ms  n1 received the request",
                "0.01 ms  0.01 ms  sent to all replicas",
                "0.81 ms  0.80 ms  n2 stored the write",
                "1.21 ms  0.40 ms  consistency level reached",
            ]
        );
    }
}

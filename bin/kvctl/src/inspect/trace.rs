//! `kvctl trace`.

use std::ffi::OsString;
use std::time::Duration;

use kvorum_cli::{Failure, one_line};
use kvorum_client::{Trace, TraceEvent, TraceStep, json};

use crate::output::{Align, Cell, Table, print, print_json};
use crate::target::{Target, key_action};
use crate::{KVCTL, args};

pub(crate) async fn run(
    target: &Target,
    key: OsString,
    value: Option<OsString>,
) -> Result<(), Failure> {
    let (key, value) = (args::bytes(key), value.map(args::bytes));
    let result = target.client.trace(key.clone(), value).await;
    let trace = result.map_err(|error| Failure::of(&key_action("trace", &key), &error))?;
    if target.wants_json() {
        print_json(&json::trace(&key, &trace))?;
    } else {
        print(text(&trace).as_bytes())?;
        if let Some(node) = forwarded_to(&trace) {
            KVCTL.complain(&format!(
                "note: {node} coordinated the request; to see its steps, pass its address with -e \
                 (see `kvctl status`)"
            ));
        }
    }
    let Some(error) = trace.error else { return Ok(()) };
    Err(Failure::of(&key_action("trace", &key), &error))
}

/// Returns the node that the request was forwarded to. The trace does not include its steps.
fn forwarded_to(trace: &Trace) -> Option<&str> {
    let forwarded = trace.steps.iter().find(|step| step.event == TraceEvent::HandedOn);
    forwarded.map(|step| step.node.as_str())
}

fn text(trace: &Trace) -> String {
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

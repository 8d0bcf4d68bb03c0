//! The timeline: one row for each call, with a bar from its invocation to its return.

use super::escaped;
use super::explanation::{Explanation, Shown};
use crate::Moment;

const WIDTH: f64 = 1100.0;
/// The width of the labels, to the left of the bars.
const LEFT: f64 = 460.0;
const ROW: f64 = 24.0;
const LABEL_CHARS: usize = 54;

/// The distance between consecutive linearization points, in events. All points together must fit
/// between two events.
const NUDGE: f64 = 0.04;

pub(super) fn timeline(explanation: &Explanation) -> String {
    let Explanation { stuck, steps, pending, omitted_steps, .. } = explanation;
    let others = steps.iter().chain(pending).map(|(call, _)| call);
    let mut calls: Vec<_> = others.filter(|call| call.index != stuck.index).collect();
    calls.push(stuck);
    calls.sort_by_key(|call| (call.invoked, call.index));
    let axis = Axis::new(&calls);
    let top = |row: usize| row as f64 * ROW;

    let height = top(calls.len());
    let mut svg =
        format!("<svg viewBox=\"0 0 {WIDTH} {height}\" role=\"img\" aria-label=\"Timeline\">\n");
    for (row, call) in calls.iter().enumerate() {
        let class = match call.returned {
            _ if call.index == stuck.index => "stuck",
            Some(_) => "returned",
            None => "open",
        };
        let from = axis.x(axis.rank(call.invoked, false));
        let to = call.returned.map_or(WIDTH - 1.0, |at| axis.x(axis.rank(at, true)));
        let step = steps.iter().position(|(step, _)| step.index == call.index);
        let step = step.map_or(String::new(), |before| (omitted_steps + before + 1).to_string());
        svg += &format!(
            "<g class=\"{class}\" transform=\"translate(0 {y})\"><title>{place}</title>\
             <path class=\"guide\" d=\"M0 {ROW}H{WIDTH}\"/>\
             <text x=\"48\" y=\"16\" text-anchor=\"end\">{step}</text>\
             <text x=\"60\" y=\"16\">{label}</text>\
             <rect x=\"{from:.1}\" y=\"4\" width=\"{width:.1}\" height=\"16\" rx=\"3\"/></g>\n",
            y = top(row),
            place = escaped(&call.place, 80),
            label = escaped(&format!("p{} {}", call.process, call.text), LABEL_CHARS),
            width = to - from,
        );
    }

    // Each call takes effect as early as its invocation and the previous step allow.
    let (mut rank, mut points) = (0.0_f64, Vec::new());
    for (step, _) in steps {
        rank = (rank + NUDGE).max(axis.rank(step.invoked, false) + 0.3);
        let row = calls.iter().position(|call| call.index == step.index);
        let (x, y) = (axis.x(rank), top(row.expect("every step has a row")) + ROW / 2.0);
        svg += &format!("<circle cx=\"{x:.1}\" cy=\"{y}\" r=\"3\"/>\n");
        points.push(format!("{x:.1},{y}"));
    }
    let end = axis.x(axis.events.len() as f64 - 1.0);
    svg + &format!(
        "<polyline points=\"{}\"/>\n<path class=\"end\" d=\"M{end:.1} 0V{height}\"/>\n</svg>\n",
        points.join(" ")
    )
}

/// Spaces events evenly, because only their order matters.
struct Axis {
    /// The time of each event and whether it is a return, sorted.
    events: Vec<(Moment, bool)>,
}

impl Axis {
    fn new(calls: &[&Shown]) -> Self {
        let returns = calls.iter().filter_map(|call| call.returned).map(|at| (at, true));
        let mut events: Vec<_> = calls.iter().map(|call| (call.invoked, false)).collect();
        events.extend(returns);
        events.sort_unstable();
        events.dedup();
        Self { events }
    }

    fn rank(&self, at: Moment, is_return: bool) -> f64 {
        self.events.partition_point(|event| *event < (at, is_return)) as f64
    }

    fn x(&self, rank: f64) -> f64 {
        LEFT + rank * (WIDTH - LEFT) / self.events.len() as f64
    }
}

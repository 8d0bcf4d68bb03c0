//! Renders one line chart as SVG.

use std::fmt::Write;

use super::axis::Axis;
use crate::report::faults::Fault;

const WIDTH: f64 = 960.0;
const HEIGHT: f64 = 200.0;
const LEFT: f64 = 72.0;
const RIGHT: f64 = 28.0;
const TOP: f64 = 14.0;
const BOTTOM: f64 = 22.0;
/// The approximate width of a character.
const LETTER: f64 = 6.5;

/// The contents of a chart.
pub(crate) struct Chart<'a> {
    pub(crate) title: &'a str,
    pub(crate) horizontal: Axis,
    /// Formats the labels of the horizontal axis.
    pub(crate) label: fn(f64) -> String,
    pub(crate) values: Axis,
    /// Formats the labels of the value axis.
    pub(crate) show: fn(f64) -> String,
    pub(crate) lines: Vec<Line>,
    /// Ordered by start time.
    pub(crate) faults: &'a [Fault],
}

/// One series. Missing values leave a gap.
pub(crate) struct Line {
    /// The CSS class.
    pub(crate) class: String,
    pub(crate) points: Vec<(f64, Option<f64>)>,
}

impl Chart<'_> {
    pub(crate) fn svg(&self) -> String {
        let title = escaped(self.title);
        let mut svg = format!(
            "<h2>{title}</h2>\n<svg viewBox=\"0 0 {WIDTH} {HEIGHT}\" role=\"img\" \
             aria-label=\"{title}\">\n"
        );
        let end = WIDTH - RIGHT;
        for value in self.values.ticks() {
            let (y, label) = (self.y(value), (self.show)(value));
            put(
                &mut svg,
                format_args!(
                    "<line class=\"grid\" x1=\"{LEFT}\" x2=\"{end}\" y1=\"{y:.1}\" y2=\"{y:.1}\"/>\
                     <text class=\"value\" x=\"{:.1}\" y=\"{:.1}\">{label}</text>\n",
                    LEFT - 6.0,
                    y + 4.0
                ),
            );
        }
        for tick in self.horizontal.ticks() {
            let (x, label) = (self.x(tick), (self.label)(tick));
            put(
                &mut svg,
                format_args!(
                    "<text class=\"time\" x=\"{x:.1}\" y=\"{:.1}\">{label}</text>\n",
                    HEIGHT - 5.0
                ),
            );
        }
        svg += &self.shades();
        self.lines.iter().for_each(|line| svg += &self.path(line));
        svg + "</svg>\n"
    }

    /// Draws each fault as a labelled band. Where labels would overlap, only the first is drawn.
    fn shades(&self) -> String {
        let (mut shades, mut free) = (String::new(), 0.0);
        for Fault { node, state, from, to } in self.faults {
            let (x, end) = (self.x(*from), to.map_or(WIDTH - RIGHT, |to| self.x(to)));
            let (name, height) = (escaped(&format!("{node} {state}")), HEIGHT - TOP - BOTTOM);
            put(
                &mut shades,
                format_args!(
                    "<rect x=\"{x:.1}\" y=\"{TOP}\" width=\"{:.1}\" height=\"{height}\">\
                     <title>{name}</title></rect>\n",
                    (end - x).max(1.0)
                ),
            );
            if x >= free {
                put(
                    &mut shades,
                    format_args!(
                        "<text class=\"fault\" x=\"{x:.1}\" y=\"{:.1}\">{name}</text>\n",
                        TOP - 3.0
                    ),
                );
                free = x + name.len() as f64 * LETTER;
            }
        }
        shades
    }

    fn path(&self, line: &Line) -> String {
        let mut path = String::new();
        let mut is_drawing = false;
        for (at, value) in &line.points {
            if let Some(value) = value {
                let (command, x, y) =
                    (if is_drawing { 'L' } else { 'M' }, self.x(*at), self.y(*value));
                put(&mut path, format_args!("{command}{x:.1} {y:.1}"));
                if !is_drawing {
                    // Makes an isolated point visible.
                    path.push_str("h0.1");
                }
            }
            is_drawing = value.is_some();
        }
        format!("<path class=\"{}\" d=\"{path}\"/>\n", line.class)
    }

    fn x(&self, at: f64) -> f64 {
        LEFT + self.horizontal.position(at) * (WIDTH - LEFT - RIGHT)
    }

    fn y(&self, value: f64) -> f64 {
        HEIGHT - BOTTOM - self.values.position(value) * (HEIGHT - TOP - BOTTOM)
    }
}

/// Escapes text for HTML.
pub(crate) fn escaped(text: &str) -> String {
    text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;").replace('"', "&quot;")
}

fn put(text: &mut String, arguments: std::fmt::Arguments<'_>) {
    text.write_fmt(arguments).expect("writing to a String cannot fail");
}

#[cfg(test)]
mod tests {
    use super::*;

    fn fault(node: &str, from: f64) -> Fault {
        Fault { node: node.into(), state: "down".into(), from, to: None }
    }

    #[test]
    fn a_line_goes_through_its_points_and_has_gaps() {
        let line = Line {
            class: "a".into(),
            points: vec![(0.0, Some(0.0)), (5.0, Some(10.0)), (7.0, None), (10.0, Some(5.0))],
        };
        let chart = Chart {
            title: "a < b",
            horizontal: Axis::Linear { end: 10.0 },
            label: |value| value.to_string(),
            values: Axis::Linear { end: 10.0 },
            show: |value| value.to_string(),
            lines: vec![line],
            faults: &[fault("n2", 5.0), fault("n3", 5.1)],
        };
        let svg = chart.svg();
        assert!(svg.contains("d=\"M72.0 178.0h0.1L502.0 14.0M932.0 96.0h0.1\""), "{svg}");
        assert!(svg.contains("a &lt; b") && svg.contains(">n2 down</text>"), "{svg}");
        assert!(svg.contains(">n3 down</title>") && !svg.contains(">n3 down</text>"), "{svg}");
    }
}

//! Draws the ratios as an SVG bar chart. It has a background of its own, because an image cannot
//! know the colours of the page around it.

use super::table::Outcome;

const WIDTH: f64 = 760.0;
/// Where the bars begin.
const LEFT: f64 = 335.0;
/// The length of a bar for a ratio of 1.
const UNIT: f64 = 145.0;
/// Longer bars are cut off, so that one large ratio does not squeeze the others.
const MAX_RATIO: f64 = 2.5;
const LINE: f64 = 22.0;

const STYLE: &str = "<style>
text { font: 12px system-ui, sans-serif; fill: #1f2328; dominant-baseline: central }
.page { fill: #fff } .met { fill: #3987d8 } .missed { fill: #e8963a } .before { fill: #8c959f }
.grid { stroke: #8c959f; stroke-opacity: 0.35 } .target { stroke: #1f2328; stroke-width: 2 }
@media (prefers-color-scheme: dark) {
  text { fill: #e6edf3 } .page { fill: #0d1117 } .target { stroke: #e6edf3 }
}
</style>";

pub(super) fn svg(rows: &[Outcome]) -> String {
    let (mut marks, mut y) = (legend(rows.iter().any(|row| row.before.is_some())), 50.0);
    for group in rows.chunk_by(|one, next| one.group == next.group) {
        for row in group {
            marks += &bars(row, y);
            y += LINE;
        }
        y += LINE / 2.0;
    }
    let (bottom, height) = (y - LINE + 4.0, y + 8.0);
    let grid = [0.0, 0.5, 1.0, 1.5, 2.0].map(|ratio| {
        let x = LEFT + length(ratio);
        format!("<path class='grid' d='M{x} 36V{bottom}'/>\n")
            + &text(x, bottom + 12.0, "middle", &format!("{ratio}"))
    });
    format!(
        "<svg xmlns='http://www.w3.org/2000/svg' width='{WIDTH}' height='{height}' \
         viewBox='0 0 {WIDTH} {height}' role='img'>\n\
         <title>Throughput as a ratio to each row's reference</title>\n{STYLE}\n\
         <rect class='page' width='100%' height='100%' rx='6'/>\n{}{marks}</svg>\n",
        grid.concat()
    )
}

fn legend(has_before: bool) -> String {
    let entry = |number: f64, name: &str| {
        let x = LEFT + 85.0 * number;
        let sign = match name {
            "target" => target(x + 10.0, 18.0),
            "before" => bar(name, x, 16.5, 14.0, 3.0),
            _ => bar(name, x, 12.0, 14.0, 12.0),
        };
        sign + &text(x + 20.0, 18.0, "start", name)
    };
    let before = if has_before { entry(3.0, "before") } else { String::new() };
    let title = text(LEFT - 10.0, 18.0, "end", "Throughput ratio; higher is better");
    [title, entry(0.0, "met"), entry(1.0, "missed"), entry(2.0, "target"), before].concat()
}

/// One row, centred on `y`.
fn bars(row: &Outcome, y: f64) -> String {
    let (ratio, class) = (row.current.ratio, if row.met { "met" } else { "missed" });
    let before = row.before.as_ref().map(|it| bar("before", LEFT, y + 7.0, length(it.ratio), 3.0));
    let more = if ratio > MAX_RATIO { "» " } else { "" };
    [
        text(LEFT - 10.0, y, "end", row.label),
        bar(class, LEFT, y - 6.0, length(ratio), 12.0),
        before.unwrap_or_default(),
        target(LEFT + length(row.target), y),
        text(WIDTH - 14.0, y, "end", &format!("{more}{ratio:.2}")),
    ]
    .concat()
}

fn length(ratio: f64) -> f64 {
    (ratio.min(MAX_RATIO) * UNIT).round()
}

fn bar(class: &str, x: f64, y: f64, width: f64, height: f64) -> String {
    format!("<rect class='{class}' x='{x}' y='{y}' width='{width}' height='{height}'/>\n")
}

fn target(x: f64, y: f64) -> String {
    format!("<path class='target' d='M{x} {}v18'/>\n", y - 9.0)
}

fn text(x: f64, y: f64, anchor: &str, words: &str) -> String {
    let words = words.replace('&', "&amp;").replace('<', "&lt;");
    format!("<text x='{x}' y='{y}' text-anchor='{anchor}'>{words}</text>\n")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::targets::table::tests::outcome;

    #[test]
    fn bars_are_proportional_up_to_the_edge_of_the_chart() {
        let missed = bars(&outcome("get", &[&[4.0], &[5.0]]), 6.0);
        assert!(missed.contains("class='missed' x='335' y='0' width='116'"), "{missed}");
        assert!(missed.contains("class='target' d='M466 "), "{missed}");
        let large = bars(&outcome("cas-etcd", &[&[83.0], &[10.0]]), 6.0);
        assert!(large.contains("class='met' x='335' y='0' width='363'"), "{large}");
        assert!(large.contains("» 8.30"), "{large}");
    }
}

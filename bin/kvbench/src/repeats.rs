//! The summary of `kvbench run --repeat`: how much each figure varied between the runs.

use crate::compare::median;
use crate::figure::Figure;
use crate::figures::counted;
use crate::saved::Saved;

pub(crate) fn summary(report: &Saved) -> String {
    let row = |name: &str, [min, median, max]: [String; 3]| {
        format!("{name:<10}  {min:>16}  {median:>16}  {max:>16}\n")
    };
    let mut text = format!("summary of {}\n", counted(report.runs().len() as u64, "run", "runs"));
    text += &row("", ["min", "median", "max"].map(str::to_owned));
    for figure in Figure::ALL {
        let values: Vec<f64> = report.runs().iter().map(|run| figure.of(run)).collect();
        let min = values.iter().copied().fold(f64::MAX, f64::min);
        let max = values.iter().copied().fold(0.0, f64::max);
        text += &row(figure.name(), [min, median(values), max].map(|value| figure.show(value)));
    }
    text
}

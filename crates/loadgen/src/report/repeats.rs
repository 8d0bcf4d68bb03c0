//! The summary of `kvbench run --repeat`: how much each metric varied between the runs.

use crate::report::format::counted;
use crate::report::metric::Metric;
use crate::report::saved::SavedReport;
use crate::stats::median;

impl SavedReport {
    /// A table with the minimum, median and maximum of each metric over the repeated runs.
    pub fn repeat_summary(&self) -> String {
        let row = |name: &str, [min, median, max]: [String; 3]| {
            format!("{name:<10}  {min:>16}  {median:>16}  {max:>16}\n")
        };
        let mut text = format!("summary of {}\n", counted(self.runs().len() as u64, "run", "runs"));
        text += &row("", ["min", "median", "max"].map(str::to_owned));
        for metric in Metric::ALL {
            let values: Vec<f64> = self.runs().iter().map(|run| metric.of(run)).collect();
            let min = values.iter().copied().fold(f64::MAX, f64::min);
            let max = values.iter().copied().fold(0.0, f64::max);
            text += &row(metric.name(), [min, median(values), max].map(|value| metric.show(value)));
        }
        text
    }
}

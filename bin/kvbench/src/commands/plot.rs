//! `kvbench plot`: writes an HTML page that shows one or two runs over time.

use kvorum_loadgen::report::{self, SavedReport};

use crate::Error;
use crate::args::PlotArgs;
use crate::terminal::print;

pub(crate) fn plot(args: &PlotArgs) -> Result<(), Error> {
    let mut runs = Vec::new();
    for path in std::iter::once(&args.report).chain(&args.other) {
        runs.push((path.display().to_string(), SavedReport::read(path)?));
    }
    let page = args.html.clone().unwrap_or_else(|| args.report.with_extension("html"));
    report::plot(&page, &runs)?;
    print(format_args!("open {} in a browser\n", page.display()))
}

//! `kvbench compare`: shows two reports side by side.

use kvorum_loadgen::report::{Comparison, SavedReport};

use crate::Error;
use crate::args::{CompareArgs, Output};
use crate::terminal::print;

pub(crate) fn compare(args: &CompareArgs) -> Result<(), Error> {
    let first = SavedReport::read(&args.first)?;
    let second = SavedReport::read(&args.second)?;
    let names = [&args.first, &args.second]
        .map(|path| path.file_stem().unwrap_or(path.as_os_str()).to_string_lossy().into_owned());
    let comparison = Comparison::new(names, &first, &second);
    match args.output {
        Output::Text => print(comparison)?,
        Output::Json => print(comparison.to_json())?,
    }
    if let Some(limit) = &args.max_regression {
        limit.check(&first, &second)?;
    }
    Ok(())
}

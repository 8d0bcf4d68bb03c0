//! Warnings about input that is valid, but probably not what the user meant. It keeps its meaning,
//! because scripts may rely on it.

use std::collections::BTreeSet;
use std::time::Duration;

use clap::ArgMatches;
use kvorum_wire::internal::variables::{self, Unknown};

use crate::{Program, duration};

impl Program {
    /// Warns of `KVORUM_*` environment variables that no program reads, and of
    /// [durations in months](duration::month_warning). It checks the arguments that were parsed
    /// into a [`Duration`], and those whose ids are in `with_durations`.
    pub fn warn_of_slips(self, matches: &ArgMatches, with_durations: &[&str]) {
        let mut warnings = month_warnings(matches, with_durations);
        for variable in variables::unknown(std::env::vars_os()) {
            warnings.insert(variable.warning(&self.advice(&variable)));
        }
        for warning in warnings {
            self.complain(&format!("warning: {warning}"));
        }
    }

    fn advice(self, variable: &Unknown) -> String {
        match variable.suffix.as_str() {
            // Users guess these from the other common flags, which do have a variable.
            "KEYSPACE" | "OUTPUT" | "TIMEOUT" => {
                format!("use --{}", variable.suffix.to_lowercase())
            }
            _ => variable.suggestion().unwrap_or_else(|| format!("see {} --help", self.0)),
        }
    }
}

/// Returns a set, because a global argument appears again in each subcommand.
fn month_warnings(matches: &ArgMatches, with_durations: &[&str]) -> BTreeSet<String> {
    let mut warnings = BTreeSet::new();
    for id in matches.ids().map(clap::Id::as_str) {
        if matches.try_get_one::<Duration>(id).is_ok() || with_durations.contains(&id) {
            for value in matches.get_raw(id).into_iter().flatten() {
                warnings.extend(duration::month_warning(&value.to_string_lossy()));
            }
        }
    }
    if let Some((_, subcommand)) = matches.subcommand() {
        warnings.extend(month_warnings(subcommand, with_durations));
    }
    warnings
}

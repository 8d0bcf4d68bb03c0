//! One command-line flag for each entry in the server's settings table.

use std::ffi::OsString;

use clap::error::ErrorKind;
use clap::{Arg, ArgAction, ArgMatches, Command, FromArgMatches};
use kvorum_config::{Setting, Settings};

/// The settings given as flags.
#[derive(Debug, Default, PartialEq)]
pub(crate) struct Flags(pub(crate) Settings);

impl clap::Args for Flags {
    fn augment_args(command: Command) -> Command {
        command.args(Setting::all().iter().map(flag))
    }

    fn augment_args_for_update(command: Command) -> Command {
        Self::augment_args(command)
    }
}

impl FromArgMatches for Flags {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let mut flags = Self::default();
        flags.update_from_arg_matches(matches)?;
        Ok(flags)
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        for setting in Setting::all() {
            let Some(values) = matches.get_many::<OsString>(setting.key()) else { continue };
            let set = self.0.set_flag(setting, values);
            set.map_err(|error| clap::Error::raw(ErrorKind::InvalidUtf8, error))?;
        }
        Ok(())
    }
}

fn flag(setting: &'static Setting) -> Arg {
    let flag = Arg::new(setting.key())
        .long(setting.key())
        .help(setting.help())
        .value_name(setting.placeholder())
        .value_parser(clap::value_parser!(OsString))
        .action(if setting.is_list() { ArgAction::Append } else { ArgAction::Set })
        .allow_negative_numbers(true);
    match setting.is_switch() {
        true => flag.num_args(0..=1).default_missing_value("true"),
        false => flag,
    }
}

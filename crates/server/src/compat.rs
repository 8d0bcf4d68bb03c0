//! The released predecessors of [`serve`].

#![allow(deprecated)]

use crate::config::{Config, Tuning, Validated};
use crate::wiring::bootstrap_settings::BootstrapSetting;
use crate::wiring::server::{Ready, ServerError, serve};

/// Runs a node until `stop` completes. Calls `ready` once, when the node starts serving.
///
/// If the variable `NOTIFY_SOCKET` is set, the node reports its state to systemd.
///
/// # Errors
/// The node cannot start, or its store cannot be closed.
#[deprecated(note = "use `serve`")]
pub fn run(
    config: Config,
    ready: impl FnOnce(&Ready),
    stop: impl Future<Output = ()>,
) -> Result<(), ServerError> {
    run_tuned(config, &Tuning::default(), ready, stop)
}

/// Like [`run`], with non-default [`Tuning`].
///
/// # Errors
/// The node cannot start, or its store cannot be closed.
#[deprecated(note = "use `serve`")]
pub fn run_tuned(
    config: Config,
    tuning: &Tuning,
    ready: impl FnOnce(&Ready),
    stop: impl Future<Output = ()>,
) -> Result<(), ServerError> {
    run_checked(config, tuning, &[], ready, stop)
}

/// Like [`run_tuned`], and logs a warning for each of the `explicit` settings whose value in
/// [`Config::founding`] differs from the cluster's.
///
/// # Errors
/// The node cannot start, or its store cannot be closed.
#[deprecated(note = "use `serve`")]
pub fn run_checked(
    config: Config,
    tuning: &Tuning,
    explicit: &[BootstrapSetting],
    ready: impl FnOnce(&Ready),
    stop: impl Future<Output = ()>,
) -> Result<(), ServerError> {
    let settings = Validated { tuning: tuning.clone(), ..Validated::from(config) };
    run_validated(settings, explicit, ready, stop)
}

/// Like [`run_checked`], with all settings, including those that [`Config`] and [`Tuning`] do not
/// have. The other functions use their defaults. The caller sets up logging.
///
/// # Errors
/// The node cannot start, or its store cannot be closed.
#[deprecated(note = "use `serve`")]
pub fn run_validated(
    settings: Validated,
    explicit: &[BootstrapSetting],
    ready: impl FnOnce(&Ready),
    stop: impl Future<Output = ()>,
) -> Result<(), ServerError> {
    serve(settings, explicit, |serving| ready(&serving.ready), stop)
}

//! `kvnode config`: prints the effective configuration as a TOML file.

use std::io::Write;

use crate::args::LayerArgs;
use crate::{Failure, KVNODE, check_environment};

pub(crate) fn config(args: &LayerArgs) -> Result<(), Failure> {
    check_environment()?;
    let mut settings = args.load().map_err(Failure::usage)?;
    let detected = settings.detect_addresses();
    settings.validate().map_err(Failure::usage)?;
    if let Err(error) = detected {
        KVNODE.complain(&format!("warning: {error}"));
    }
    let mut out = std::io::stdout();
    match out.write_all(settings.to_annotated_toml().as_bytes()).and_then(|()| out.flush()) {
        // A reader that exits early, such as `head`, is not an error.
        Err(error) if error.kind() == std::io::ErrorKind::BrokenPipe => Ok(()),
        written => Ok(written?),
    }
}

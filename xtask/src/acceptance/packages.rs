//! The Debian package, the image and the Compose file, used as an operator would use them. Neither
//! systemd nor Docker runs: their commands are started as plain processes, in a `Sandbox`.

mod compose;
mod debian;
mod image;
mod sandbox;

use anyhow::{Result, ensure};

use self::sandbox::Sandbox;
use super::Context;

pub(super) fn run(context: &Context<'_>) -> Result<()> {
    let sandbox = Sandbox::new(&context.directory)?;
    let programs = context.new_programs()?;
    debian::check(context, &sandbox, &programs)?;
    let image = image::check(context, &sandbox, &programs)?;
    compose::check(context, &sandbox, &image)
}

/// Looks for the copyright holders of a crate, and of each bundled C library.
fn check_notices(notices: &str) -> Result<()> {
    for holder in ["Tokio Contributors", "PUC-Rio", "Daan Leijen", "Meta Platforms", "OpenSSL"] {
        ensure!(notices.contains(holder), "the licence notices do not name {holder}");
    }
    Ok(())
}

//! Random numbers from the operating system.

use kvorum_node::Secret;

/// A new cluster secret.
pub(crate) fn secret() -> Result<Secret, getrandom::Error> {
    let mut secret = [0; 32];
    getrandom::fill(&mut secret)?;
    Ok(Secret(secret))
}

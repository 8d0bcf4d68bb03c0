//! Random numbers from the operating system.

use kvorum_auth::Token;
use kvorum_record::Secret;

/// A new cluster secret.
pub(crate) fn secret() -> Result<Secret, getrandom::Error> {
    let mut secret = [0; 32];
    getrandom::fill(&mut secret)?;
    Ok(Secret(secret))
}

/// A new token for a user.
pub(crate) fn token() -> Result<Token, getrandom::Error> {
    Ok(Token::from_random(secret()?.0))
}

//! Asks whoever sits at the terminal before something is lost.

use std::io::{IsTerminal, Write as _};

use kvorum_cli::{Failure, one_line};

/// Whether somebody can be asked.
pub(crate) fn is_possible() -> bool {
    std::io::stdin().is_terminal()
}

/// Whether the answer is yes; anything else is no.
pub(crate) async fn confirmed(question: String) -> Result<bool, Failure> {
    let asked = tokio::task::spawn_blocking(move || {
        let mut stderr = std::io::stderr();
        write!(stderr, "{} [y/N] ", one_line(&question))?;
        stderr.flush()?;
        let mut answer = String::new();
        std::io::stdin().read_line(&mut answer)?;
        Ok(matches!(answer.trim().to_lowercase().as_str(), "y" | "yes"))
    });
    match asked.await {
        Ok(answer) => answer.map_err(|error: std::io::Error| {
            Failure::other(format!("cannot ask: {error}; use --yes"))
        }),
        Err(panicked) => std::panic::resume_unwind(panicked.into_panic()),
    }
}

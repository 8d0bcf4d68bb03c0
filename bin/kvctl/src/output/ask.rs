//! Confirmation prompts for destructive commands.

use std::io::{IsTerminal, Write as _};

use kvorum_cli::{Exit, Failure, one_line};

/// Whether standard input is a terminal.
pub(crate) fn is_possible() -> bool {
    std::io::stdin().is_terminal()
}

/// On a terminal, and without `--yes`, fails with `unchanged` unless the user confirms.
pub(crate) async fn require(yes: bool, question: String, unchanged: &str) -> Result<(), Failure> {
    if !yes && is_possible() && !confirmed(question).await? {
        return Err(Failure::new(Exit::Refused, unchanged));
    }
    Ok(())
}

/// Asks a yes/no question. Any answer other than yes counts as no.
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
            Failure::other(format!("cannot ask for confirmation: {error}; use --yes"))
        }),
        Err(panicked) => std::panic::resume_unwind(panicked.into_panic()),
    }
}

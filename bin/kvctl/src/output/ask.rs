//! Confirmation prompts for destructive commands.

use std::io::{IsTerminal, Write as _};

use kvorum_cli::{Exit, Failure, one_line};

use crate::target::Target;

/// Fails unless standard input is a terminal. Piped input is no answer: it may be meant for
/// something else, as in a `while read` loop. `unchanged` says what has not happened.
pub(crate) fn require_terminal(unchanged: &str) -> Result<(), Failure> {
    if std::io::stdin().is_terminal() {
        return Ok(());
    }
    let message =
        format!("{unchanged}: there is no terminal to ask for confirmation; add --yes to go ahead");
    Err(Failure::new(Exit::Usage, message))
}

/// Fails with `unchanged` unless the user has passed `--yes`, or confirms on a terminal.
pub(crate) async fn require(
    target: &Target,
    yes: bool,
    question: String,
    unchanged: &str,
) -> Result<(), Failure> {
    if yes {
        return Ok(());
    }
    require_terminal(&format!("{unchanged} ({question})"))?;
    confirm(target, question, unchanged).await
}

/// Names the cluster, and fails with `unchanged` unless the user confirms. Call
/// [`require_terminal`] first.
pub(crate) async fn confirm(
    target: &Target,
    question: String,
    unchanged: &str,
) -> Result<(), Failure> {
    confirm_in(&target.cluster_phrase().await?, &question, unchanged).await
}

/// Like [`confirm`], for a change to `place`.
pub(crate) async fn confirm_in(
    place: &str,
    question: &str,
    unchanged: &str,
) -> Result<(), Failure> {
    if confirmed(format!("in {place}: {question}")).await? {
        Ok(())
    } else {
        Err(Failure::new(Exit::Refused, unchanged))
    }
}

/// Asks a yes/no question. Any answer other than yes counts as no.
async fn confirmed(question: String) -> Result<bool, Failure> {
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

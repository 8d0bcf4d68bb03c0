//! Exit codes, and single-line error messages.

use std::io::{self, Write};
use std::process::ExitCode;

use kvorum_client::{Attempt, Error};

/// Advice for an endpoint that is not a Kvorum node, or not its client port.
const WRONG_ENDPOINT_ADVICE: &str = "specify the right endpoint with -e or KVORUM_ENDPOINT";

/// The exit code of a failed command. Success is 0.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Exit {
    /// The requested item does not exist, or a load test completed no operation.
    Nothing = 1,
    /// An invalid command line, or a file that cannot be read.
    Usage = 2,
    /// Unavailable, timed out, indeterminate or unreachable.
    Unavailable = 3,
    /// Rejected: limits, permissions, or bad lines in an import.
    Refused = 4,
    /// Any other failure.
    Other = 5,
}

/// The name of a program, used as the prefix of its diagnostics.
#[derive(Debug, Clone, Copy)]
pub struct Program(pub &'static str);

impl Program {
    /// Prints the failure, if any, and returns the exit code.
    pub fn end(self, result: Result<(), Failure>) -> ExitCode {
        match result {
            Ok(()) | Err(Failure::BrokenPipe) => ExitCode::SUCCESS,
            Err(Failure::Said(exit, message)) => {
                self.complain(&message);
                ExitCode::from(exit as u8)
            }
        }
    }

    /// Prints a message to standard error as a single line, with control characters escaped.
    pub fn complain(self, message: &str) {
        // There is nowhere to report a failure to write to standard error.
        let _ = writeln!(io::stderr(), "{}: {}", self.0, one_line(message));
    }
}

/// Escapes control characters, which would break the line or affect the terminal.
#[must_use]
pub fn one_line(text: &str) -> String {
    crate::internal::escaped(text)
}

/// Writes all of `text` to standard output, and flushes it.
///
/// # Errors
/// If the write fails, or the reader has closed the pipe.
pub fn print(text: impl AsRef<[u8]>) -> Result<(), Failure> {
    let mut stdout = io::stdout().lock();
    let written = stdout.write_all(text.as_ref()).and_then(|()| stdout.flush());
    written.map_err(|error| Failure::writing("standard output", &error))
}

/// The reason why a command failed.
#[derive(Debug)]
pub enum Failure {
    /// An exit code, and a message that states what failed, on what, and how to fix it.
    Said(Exit, String),
    /// The reader closed the pipe, as `head` does. This is not treated as an error.
    BrokenPipe,
}

impl Failure {
    /// Creates a failure. The message should state what failed, on what, and how to fix it.
    pub fn new(exit: Exit, message: impl Into<String>) -> Failure {
        Failure::Said(exit, message.into())
    }

    /// Creates a failure with the exit code [`Exit::Other`].
    pub fn other(message: impl Into<String>) -> Failure {
        Failure::new(Exit::Other, message)
    }

    /// Describes a client error. `what` names the action, such as "write `key`". Advice is added
    /// only where the node's message does not usually include it.
    pub fn of(what: &str, error: &Error) -> Failure {
        Failure::describe(what, error, None)
    }

    /// Like [`Failure::of`], for a command whose `flag` sets the consistency level. If a lower
    /// level would help, the message suggests it.
    pub fn offering(flag: &str, what: &str, error: &Error) -> Failure {
        Failure::describe(what, error, Some(flag))
    }

    fn describe(what: &str, error: &Error, level_flag: Option<&str>) -> Failure {
        let (exit, advice) = verdict(error);
        let reason = |message: &str| match (error.lower_level(), level_flag) {
            (Some((level, reason)), Some(flag)) => format!("{reason}, or use `{flag} {level}`"),
            (Some((_, reason)), None) => reason.to_owned(),
            (None, _) => message.to_owned(),
        };
        let message = match error {
            Error::Connect { attempts, .. } => match &attempts[..] {
                [attempt] => format!("cannot {what} at {}: {}", attempt.endpoint, attempt.reason()),
                _ => format!("cannot {what}: {error}"),
            },
            Error::Protocol { endpoint, message }
            | Error::Unsupported { endpoint, message, .. } => {
                format!("cannot {what} at {endpoint}: {message}")
            }
            Error::Indeterminate { message, .. } => {
                format!("the attempt to {what} may or may not take effect: {}", reason(message))
            }
            Error::Invalid { message, .. }
            | Error::Precondition { message, .. }
            | Error::NotFound { message, .. }
            | Error::Rejected { message, .. }
            | Error::Overloaded { message, .. }
            | Error::Unauthenticated { message, .. }
            | Error::PermissionDenied { message, .. }
            | Error::RateLimited { message, .. }
            | Error::TimedOut { message, .. } => format!("cannot {what}: {}", reason(message)),
            _ => format!("cannot {what}: {error}"),
        };
        let separator = if advice.is_empty() { "" } else { "; " };
        Failure::new(exit, format!("{message}{separator}{advice}"))
    }

    /// Describes a failed write to standard output or to an output file.
    pub fn writing(what: &str, error: &io::Error) -> Failure {
        if error.kind() == io::ErrorKind::BrokenPipe {
            Failure::BrokenPipe
        } else {
            Failure::other(format!(
                "cannot write {what}: {error}; check free space and permissions"
            ))
        }
    }
}

/// Returns the exit code for an error, and advice if the error's message has none.
pub fn verdict(error: &Error) -> (Exit, &'static str) {
    match error {
        Error::Config(_) => (Exit::Usage, "see --help"),
        Error::NotFound { .. } => (Exit::Nothing, ""),
        Error::Invalid { .. }
        | Error::WrongType { .. }
        | Error::Unauthenticated { .. }
        | Error::PermissionDenied { .. }
        | Error::Siblings { .. }
        | Error::Unsupported { .. } => (Exit::Refused, ""),
        Error::Precondition { needs_context: false, .. } => (Exit::Refused, ""),
        Error::Precondition { .. } => (Exit::Refused, "see kvctl get --show-context"),
        Error::Rejected { .. }
        | Error::Overloaded { .. }
        | Error::RateLimited { .. }
        | Error::Contended { .. }
        | Error::Indeterminate { .. }
        | Error::TimedOut { .. } => (Exit::Unavailable, ""),
        Error::Connect { .. } if error.is_tls_failure() => (Exit::Unavailable, ""),
        Error::Connect { attempts, .. } if attempts.iter().all(Attempt::is_wrong_port) => {
            (Exit::Unavailable, WRONG_ENDPOINT_ADVICE)
        }
        Error::Connect { .. } => (
            Exit::Unavailable,
            "is the node running? Use -e or KVORUM_ENDPOINT to specify another one",
        ),
        Error::DataLoss { .. } => (Exit::Other, "check the nodes' logs"),
        Error::Protocol { .. } => (Exit::Other, WRONG_ENDPOINT_ADVICE),
        _ => (Exit::Other, "see kvctl status"),
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use kvorum_client::{Cause, Outcome};

    use super::*;

    #[test]
    fn every_error_has_its_exit_code() {
        let (endpoint, message) = (String::from("a:1"), String::from("m"));
        let cause: Cause = Arc::new(io::Error::other("refused"));
        let attempt = Attempt { endpoint: endpoint.clone(), cause: cause.clone() };
        let both = || (endpoint.clone(), message.clone());
        let cases = [
            (Error::Config(both().1), Exit::Usage),
            (Error::Invalid { endpoint: both().0, message: both().1 }, Exit::Refused),
            (Error::NotFound { endpoint: both().0, message: both().1 }, Exit::Nothing),
            (Error::Rejected { endpoint: both().0, message: both().1 }, Exit::Unavailable),
            (Error::Overloaded { endpoint: both().0, message: both().1 }, Exit::Unavailable),
            (Error::Indeterminate { endpoint: both().0, message: both().1 }, Exit::Unavailable),
            (Error::TimedOut { endpoint: both().0, message: both().1 }, Exit::Unavailable),
            (Error::Connect { attempts: vec![attempt], source: cause }, Exit::Unavailable),
            (Error::Protocol { endpoint: both().0, message: both().1 }, Exit::Other),
            (
                Error::DataLoss {
                    endpoint: both().0,
                    message: both().1,
                    outcome: Outcome::NotApplied,
                },
                Exit::Other,
            ),
        ];
        for (error, exit) in cases {
            let Failure::Said(got, line) = Failure::of("get `k`", &error) else {
                panic!("{error}");
            };
            assert_eq!(got, exit, "{error}");
            let begin = if matches!(error, Error::Indeterminate { .. }) {
                "the attempt to"
            } else {
                "cannot"
            };
            assert!(
                line.starts_with(&format!("{begin} get `k`")) && !line.ends_with("; "),
                "{line}"
            );
        }
    }

    #[test]
    fn too_few_replicas_suggests_the_level_flag() {
        let message =
            "needs 2 of 3 replicas; n2 and n3 are down. Start one, or use level `one`".to_owned();
        let error = Error::Rejected { endpoint: "a:1".into(), message };
        let Failure::Said(_, line) = Failure::offering("-w", "write `x`", &error) else {
            panic!("{error}")
        };
        assert_eq!(
            line,
            "cannot write `x`: needs 2 of 3 replicas; n2 and n3 are down. Start one, or use `-w \
             one`"
        );
    }

    #[test]
    fn exit_codes_are_stable() {
        let codes = [Exit::Nothing, Exit::Usage, Exit::Unavailable, Exit::Refused, Exit::Other];
        assert_eq!(codes.map(|exit| exit as u8), [1, 2, 3, 4, 5]);
    }

    #[test]
    fn a_message_is_one_line_without_control_characters() {
        assert_eq!(one_line("a\nb\u{1b}[31m\tc`ü`"), "a\\nb\\u{1b}[31m\\tc`ü`");
    }
}

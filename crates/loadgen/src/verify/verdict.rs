//! The result of a verification, as text, as JSON, and as pass or fail.

use std::fmt;
use std::time::Duration;

use serde::Serialize;

use super::ledger::Counts;
use super::{Mode, VerifyOptions};
use crate::Error;
use crate::report::format::{counted, paragraph};
use crate::report::history_file::HistoryFile;

/// What the clients of a verification found.
#[derive(Debug)]
pub(super) struct Findings {
    /// Whether the histories of shared keys were checked for linearizability.
    pub(super) is_strong: bool,
    pub(super) keys: usize,
    pub(super) counts: Counts,
    /// Descriptions of the first violations.
    pub(super) violations: Vec<String>,
}

/// The result of a verification. `Display` gives a summary with the first violations.
// The field names are a public contract.
#[must_use = "`finish` reports violations"]
#[derive(Debug, Serialize)]
pub struct Verdict {
    mode: Mode,
    /// Whether the verification completed and found no violation.
    clean: bool,
    clients: usize,
    keys: usize,
    seconds: f64,
    #[serde(flatten)]
    counts: Counts,
    /// The number of keys that could not be read at the end; `None` if the final reads were
    /// interrupted.
    unread: Option<usize>,
    /// Descriptions of the first violations.
    violations: Vec<String>,
    #[serde(skip)]
    is_strong: bool,
    #[serde(skip)]
    history: Option<HistoryFile>,
}

impl Verdict {
    pub(super) fn new(
        options: &VerifyOptions,
        findings: Findings,
        time: Duration,
        unread: Option<usize>,
        history: Option<HistoryFile>,
    ) -> Verdict {
        let Findings { is_strong, keys, counts, violations } = findings;
        let is_checked = unread == Some(0) && counts.writes > 0 && counts.reads > 0;
        Verdict {
            mode: options.mode,
            clean: counts.violations() == 0 && counts.undecided == 0 && is_checked,
            clients: options.clients.get(),
            keys,
            seconds: crate::stats::rounded(time.as_secs_f64(), 3),
            counts,
            unread,
            violations,
            is_strong,
            history,
        }
    }

    fn text(&self) -> String {
        let Counts { writes, reads, in_doubt, failed, stale_reads, lost_writes, invented, .. } =
            self.counts;
        let mut text = paragraph(&format!(
            "{}: {} to {} and {} by {} in {:.1} s; {in_doubt} indeterminate, {failed} failed",
            self.mode.name(),
            counted(writes, "write", "writes"),
            counted(self.keys as u64, "key", "keys"),
            counted(reads, "read", "reads"),
            counted(self.clients as u64, "client", "clients"),
            self.seconds,
        ));
        let [guarantee, clean] = self.mode.guarantee();
        if self.is_strong && self.counts.violations() > 0 {
            let violations = counted(self.counts.violations(), "violation", "violations");
            text += &format!("not clean: {violations} of {guarantee}\n");
        } else if self.counts.violations() > 0 {
            text += &paragraph(&format!(
                "not clean: {}, {}, {}",
                counted(stale_reads, "stale read", "stale reads"),
                counted(lost_writes, "lost write", "lost writes"),
                counted(invented, "impossible read", "impossible reads"),
            ));
        } else if self.clean && self.is_strong {
            text += &format!("clean: {clean}\n");
        } else if self.clean {
            text += "clean: no lost writes and no stale reads\n";
        }
        self.violations.iter().for_each(|violation| text += &paragraph(violation));
        text
    }

    /// The result as a JSON object, followed by a newline.
    pub fn to_json(&self) -> String {
        let mut json = serde_json::to_string_pretty(self).expect("a verdict has plain keys");
        json.push('\n');
        json
    }

    /// Completes the history file, and returns whether the cluster passed.
    ///
    /// # Errors
    /// [`Error::Failed`] for a violation, [`Error::Unavailable`] if the verification is
    /// incomplete, or the history cannot be written.
    pub fn finish(mut self) -> Result<(), Error> {
        let recorded = self.history.take().map_or(Ok(()), HistoryFile::finish);
        self.check().and(recorded)
    }

    fn check(&self) -> Result<(), Error> {
        if self.counts.violations() > 0 {
            let violations = counted(self.counts.violations(), "violation", "violations");
            return Err(Error::Failed(format!("verification failed: {violations}")));
        }
        let message = match self.unread {
            _ if self.clean => return Ok(()),
            None => {
                "the final reads were interrupted, so lost writes may have gone undetected".into()
            }
            Some(0) if self.counts.undecided > 0 => format!(
                "{} too concurrent to decide; repeat the verification",
                counted(self.counts.undecided, "history was", "histories were")
            ),
            Some(0) => {
                "nothing was verified: no write or no read succeeded; see kvctl status".into()
            }
            Some(unread) => format!(
                "{} could not be read at the end; see kvctl status",
                counted(unread as u64, "key", "keys")
            ),
        };
        Err(Error::Unavailable(message))
    }
}

impl fmt::Display for Verdict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text())
    }
}

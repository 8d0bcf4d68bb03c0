//! Durations in workload files, conditions and chaos plans. The syntax is that of the command
//! line; `kvorum-cli` is not used for it because it depends on clap.

use std::time::Duration;

pub(crate) fn parse(text: &str) -> Result<Duration, String> {
    let duration = humantime::parse_duration(text)
        .map_err(|_| "expected a duration such as 500ms, 30s, 5m or 2h")?;
    if text.contains('M') {
        return Err("M is ambiguous; write m for minutes, or months".into());
    }
    let is_whole = duration.subsec_nanos().is_multiple_of(1_000_000);
    if is_whole { Ok(duration) } else { Err("1ms is the smallest unit".into()) }
}

pub(crate) fn parse_positive(text: &str) -> Result<Duration, String> {
    let duration = parse(text)?;
    if duration.is_zero() {
        Err("the duration must be greater than zero".into())
    } else {
        Ok(duration)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn results_and_messages_match_the_command_line() {
        for text in ["0s", "500ms", "1m 30s", "5M", "", "5", "-5s", "5us", "99999999999999999999s"]
        {
            assert_eq!(parse(text), kvorum_cli::duration::parse(text));
            assert_eq!(parse_positive(text), kvorum_cli::duration::parse_positive(text));
        }
    }
}

//! Durations on the command line: `500ms`, `30s`, `5m`, `2h`, and any other humantime syntax.

use std::time::Duration;

/// Parses a duration of whole milliseconds.
///
/// # Errors
/// Returns a message that describes the expected format.
pub fn parse(text: &str) -> Result<Duration, String> {
    let duration = humantime::parse_duration(text)
        .map_err(|_| "expected a duration such as 500ms, 30s, 5m or 2h")?;
    // Timeouts and TTLs are sent as whole milliseconds.
    let is_whole = duration.subsec_nanos().is_multiple_of(1_000_000);
    if is_whole { Ok(duration) } else { Err("1ms is the smallest unit".into()) }
}

/// Parses a duration that is greater than zero.
///
/// # Errors
/// Returns a message that describes the expected format.
pub fn parse_positive(text: &str) -> Result<Duration, String> {
    let duration = parse(text)?;
    if duration.is_zero() {
        Err("the duration must be greater than zero".into())
    } else {
        Ok(duration)
    }
}

/// A warning if `text` has a duration with the unit `M`, which means months and is easily taken for
/// minutes.
#[must_use]
pub fn month_warning(text: &str) -> Option<String> {
    let is_unit = |at: usize| {
        text[..at].trim_end().ends_with(|before: char| before.is_ascii_digit())
            && !text[at + 1..].starts_with(char::is_alphabetic)
    };
    if !text.match_indices('M').any(|(at, _)| is_unit(at)) {
        return None;
    }
    Some(format!(
        "the M in `{text}` means months; write m for minutes, or months to avoid this warning"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_capital_m_as_a_unit_causes_a_warning() {
        for text in ["5M", "5 M", "1h30M", "1M2d", "2M ago", "p99<1M"] {
            assert!(month_warning(text).is_some(), "{text}");
        }
        for text in ["5m", "5months", "5ms", "5MiB", "M", "2026-03-01 14:30"] {
            assert_eq!(month_warning(text), None, "{text}");
        }
    }

    #[test]
    fn durations_have_a_unit_and_are_whole_milliseconds() {
        let cases =
            [("0ms", 0), ("500ms", 500), ("30s", 30_000), ("5m", 300_000), ("2h", 7_200_000)];
        for (text, milliseconds) in cases {
            assert_eq!(parse(text), Ok(Duration::from_millis(milliseconds)), "{text}");
        }
        for text in ["", "5", "s", "-5s", "5us", "99999999999999999999s"] {
            assert!(parse(text).is_err(), "{text}");
        }
        assert!(parse_positive("0s").is_err());
        assert!(parse_positive("1ms").is_ok());
    }
}

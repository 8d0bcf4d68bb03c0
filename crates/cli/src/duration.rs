//! Durations on the command line: `500ms`, `30s`, `5m`, `2h`, and any other humantime syntax
//! except the unit `M`.

use std::time::Duration;

/// Parses a duration of whole milliseconds.
///
/// # Errors
/// Returns a message that describes the expected format.
pub fn parse(text: &str) -> Result<Duration, String> {
    let duration = humantime::parse_duration(text)
        .map_err(|_| "expected a duration such as 500ms, 30s, 5m or 2h")?;
    // humantime reads `M` as months, which is 43,834 times the minutes that a user may mean.
    if text.contains('M') {
        return Err("M is ambiguous; write m for minutes, or months".into());
    }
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_capital_m_is_refused() {
        for text in ["5M", "5 M", "1h30M", "1M2d"] {
            assert!(parse(text).unwrap_err().contains("m for minutes, or months"), "{text}");
        }
        assert_eq!(parse("5months").unwrap().as_secs() / 86_400, 152);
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

//! The times of `--at` and of the output, in milliseconds since the Unix epoch. A time without an
//! offset is UTC, as everywhere in `kvctl`.

use chrono::DateTime;
use kvorum_cli::duration;

/// The last millisecond of the year 9999, which is the latest time that can be formatted.
const LATEST_MS: u64 = 253_402_300_799_999;

/// Parses a time. A relative one, such as `2h ago`, counts back from `now_ms`.
pub fn parse(text: &str, now_ms: u64) -> Result<u64, String> {
    const EXPECTED: &str = "expected a time such as '2h ago', 2026-03-01, '2026-03-01 14:30' (UTC) \
                            or 2026-03-01T14:30:00+01:00";
    parse_at(text, now_ms).ok_or_else(|| {
        let age = text.trim().strip_suffix("ago").map(|age| duration::parse(age.trim_end()));
        match age {
            Some(Err(message)) => message,
            _ => EXPECTED.to_owned(),
        }
    })
}

/// Formats a time: `2026-03-01 14:30:00`.
pub(super) fn utc(ms: u64) -> String {
    let time = DateTime::from_timestamp_millis(ms.min(LATEST_MS) as i64);
    time.expect("chrono covers the year 9999").format("%F %T").to_string()
}

fn parse_at(text: &str, now_ms: u64) -> Option<u64> {
    let text = text.trim();
    if text == "now" {
        return Some(now_ms);
    }
    if let Some(age) = text.strip_suffix("ago") {
        let age = duration::parse(age.trim_end()).ok()?;
        return now_ms.checked_sub(age.as_millis().try_into().ok()?);
    }
    let text = text.to_ascii_uppercase();
    let text = text.trim_end_matches("UTC").trim_end().trim_end_matches('Z').trim_end();
    let (date, time) = text.split_once(['T', ' ']).unwrap_or((text, "00:00"));
    let (time, offset) = time.split_at(time.find(['+', '-']).unwrap_or(time.len()));
    // chrono would take an offset that is cut off after its colon.
    if offset.ends_with(':') {
        return None;
    }
    let offset = if offset.is_empty() { "Z" } else { offset };
    let time = time.trim_end().trim_end_matches(['.', 'Z']);
    let format = if time.len() == "00:00".len() { "%F %R %#z" } else { "%F %T%.f %#z" };
    let parsed = DateTime::parse_from_str(&format!("{date} {time} {offset}"), format).ok()?;
    parsed.timestamp_millis().try_into().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// 2026-03-01 14:30:00 UTC.
    const NOW: u64 = 1_772_375_400_000;
    const MINUTE: u64 = 60_000;

    #[test]
    fn times_are_relative_or_utc_unless_they_have_an_offset() {
        for (text, expected) in [
            ("now", NOW),
            ("2h ago", NOW - 120 * MINUTE),
            ("1 day ago", NOW - 1440 * MINUTE),
            ("2026-03-01", NOW - 870 * MINUTE),
            ("2026-03-01 14:30", NOW),
            ("2026-03-01T14:30", NOW),
            ("2026-03-01 14:30:00 UTC", NOW),
            ("2026-03-01t14:30:00.250z", NOW + 250),
            ("2026-03-01T15:30:00+01:00", NOW),
            ("2026-03-01 09:00 -0530", NOW),
            ("2026-03-01 16:30+02", NOW),
            ("2026-03-01Z", NOW - 870 * MINUTE),
            ("2026-03-01 utc", NOW - 870 * MINUTE),
            ("2026-03-01 14:30 Z", NOW),
            ("2026-03-01 14:30:00.", NOW),
            ("2026-03-01 15:30:00.123456789012 +0100 UTC", NOW + 123),
            ("9999-12-31 23:59:59.999", LATEST_MS),
        ] {
            assert_eq!(parse_at(text, NOW), Some(expected), "{text}");
        }
    }

    #[test]
    fn ambiguous_and_impossible_times_are_rejected() {
        for text in [
            "",
            "2h",
            "ago",
            "100 years ago",
            "14:30",
            "01/03/2026",
            "26-03-01",
            "01-03-2026",
            "2026-02-30",
            "2026-03-01 14:3",
            "2026-03-01 25:00",
            "2026-03-01 14:30 CET",
            "2026-03-01 14:30+1",
            "2026-03-01 14:30+01:",
            "2026-03-01 14:30+24:00",
            "2026-03-01 14:30+-1:00",
            "2026-03-01 14:30+ü1",
        ] {
            assert_eq!(parse_at(text, NOW), None, "{text}");
        }
    }

    #[test]
    fn any_time_can_be_printed() {
        assert_eq!(utc(NOW + 999), "2026-03-01 14:30:00");
        assert_eq!(utc(u64::MAX), "9999-12-31 23:59:59");
    }
}

//! Parses expiry times in the formats that people and spreadsheets use, and detects seconds given
//! instead of milliseconds.

use std::time::{Duration, UNIX_EPOCH};

use crate::{BadLine, Expiry};

/// March 1973. No real expiry is earlier, so a smaller number is assumed to be in seconds.
const MIN_EXPIRY_MS: u64 = 100_000_000_000;

const MONTHS: [&str; 12] = [
    "January",
    "February",
    "March",
    "April",
    "May",
    "June",
    "July",
    "August",
    "September",
    "October",
    "November",
    "December",
];

/// Validates an expiry in milliseconds since 1970.
pub(crate) fn checked(unix_ms: u64) -> Result<Expiry, BadLine> {
    if unix_ms >= MIN_EXPIRY_MS {
        return Ok(Expiry::At(unix_ms));
    }
    let date =
        humantime::format_rfc3339_seconds(UNIX_EPOCH + Duration::from_millis(unix_ms)).to_string();
    let (year, month) =
        (&date[..4], date[5..7].parse::<usize>().map_or("", |month| MONTHS[month - 1]));
    let never = if unix_ms == 0 { "; null means that it never expires" } else { "" };
    Err(BadLine(format!("expires_at is in milliseconds; {unix_ms} is in {month} {year}{never}")))
}

/// Parses milliseconds, as an integer or in a spreadsheet's float notation, or an RFC 3339 time.
pub(crate) fn parse(text: &str) -> Result<Expiry, BadLine> {
    let text = text.trim();
    if let Ok(unix_ms) = text.parse::<u64>() {
        return checked(unix_ms);
    }
    // Above this limit, a float cannot represent every integer.
    let whole = text
        .parse::<f64>()
        .ok()
        .filter(|number| number.fract() == 0.0 && (0.0..9e15).contains(number));
    if let Some(number) = whole {
        return checked(number as u64);
    }
    // A date cannot be mistaken for seconds, so an early one has simply expired.
    rfc3339(text).map(|unix_ms| Expiry::At(unix_ms.max(MIN_EXPIRY_MS))).ok_or_else(|| {
        BadLine(format!(
            "expires_at is `{text}`; write milliseconds since 1970, such as 4102444800000, or \
             2100-01-01T00:00:00Z"
        ))
    })
}

/// Returns milliseconds since 1970, or 0 for earlier times. Applies the offset itself, because
/// `humantime` parses only UTC.
fn rfc3339(text: &str) -> Option<u64> {
    if !text.is_ascii() || !matches!(text.get(10..11)?, "T" | "t" | " ") {
        return None;
    }
    let number = |digits: &str, max: i64| {
        let is_digits = digits.bytes().all(|byte| byte.is_ascii_digit());
        digits.parse::<i64>().ok().filter(|number| is_digits && *number <= max)
    };
    let (local, minutes_ahead) = if let Some(local) = text.strip_suffix(['Z', 'z']) {
        (local, 0)
    } else {
        let (local, offset) = text.split_at(text.rfind(['+', '-'])?);
        let (hours, minutes) = offset[1..].split_once(':')?;
        let minutes = number(hours, 23)? * 60 + number(minutes, 59)?;
        (local, if offset.starts_with('-') { -minutes } else { minutes })
    };
    // Validate the rest of a pre-1970 date against a leap year.
    let is_early = number(local.get(..4)?, 9999)? < 1970;
    let year = if is_early { "1972" } else { &local[..4] };
    let utc = format!("{year}{}T{}Z", local.get(4..10)?, local.get(11..)?);
    let time = humantime::parse_rfc3339(&utc).ok()?.duration_since(UNIX_EPOCH).ok()?;
    let unix_ms = u64::try_from(time.as_millis()).ok()?;
    Some(if is_early { 0 } else { unix_ms.saturating_add_signed(-minutes_ahead * 60_000) })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_spelling_of_a_time_gives_the_same_milliseconds() {
        for text in [
            "4102444800000",
            " 4102444800000 ",
            "4102444800000.0",
            "4.1024448E+12",
            "2100-01-01T00:00:00Z",
            "2100-01-01t00:00:00.000z",
            "2100-01-01 05:30:00+05:30",
            "2099-12-31T16:00:00.0000000001-08:00",
        ] {
            assert_eq!(parse(text), Ok(Expiry::At(4_102_444_800_000)), "{text}");
        }
        assert_eq!(parse("1969-07-20T20:17:00Z"), Ok(Expiry::At(MIN_EXPIRY_MS)));
        assert_eq!(parse("18446744073709551615"), Ok(Expiry::At(u64::MAX)));
    }

    #[test]
    fn seconds_are_noticed_with_the_date_that_they_would_be() {
        let BadLine(message) = checked(4_102_444_800).unwrap_err();
        assert_eq!(message, "expires_at is in milliseconds; 4102444800 is in February 1970");
        assert!(checked(0).unwrap_err().0.ends_with("null means that it never expires"));
    }

    #[test]
    fn ambiguous_dates_are_rejected() {
        for text in [
            "2100-01-01T00:00:00",
            "2100-01-01T00:00:00+24:00",
            "01/02/2100",
            "2100-01-01",
            "tomorrow",
            "-1",
            "1.5",
            "1,000",
        ] {
            assert!(parse(text).unwrap_err().0.contains("such as 4102444800000"), "{text}");
        }
    }
}

//! Parses expiry times in the formats that people and spreadsheets use, and detects seconds given
//! instead of milliseconds.

use chrono::{DateTime, FixedOffset};

use crate::{BadLine, Expiry};

/// March 1973. No real expiry is earlier, so a smaller number is assumed to be in seconds.
const MIN_EXPIRY_MS: u64 = 100_000_000_000;

/// The number of digits of a time down to its seconds.
const SECOND_DIGITS: usize = 10;

/// Validates an expiry in milliseconds since 1970.
pub(crate) fn checked(unix_ms: u64) -> Result<Expiry, BadLine> {
    if unix_ms >= MIN_EXPIRY_MS {
        return Ok(Expiry::At(unix_ms));
    }
    let month = DateTime::from_timestamp_millis(unix_ms as i64).unwrap_or_default().format("%B %Y");
    let never = if unix_ms == 0 { "; null means that it never expires" } else { "" };
    Err(BadLine(format!("expires_at is in milliseconds; {unix_ms} is in {month}{never}")))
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
        // A spreadsheet saves a long number as it shows it, and `4.10244E+12` is hours off.
        if let Some((mantissa, _)) = text.split_once(['e', 'E'])
            && mantissa.bytes().filter(u8::is_ascii_digit).count() < SECOND_DIGITS
        {
            return Err(BadLine(format!(
                "expires_at is `{text}`, which a spreadsheet may have rounded; format the column \
                 as a number with all its digits, and save it again"
            )));
        }
        return checked(number as u64);
    }
    // A date cannot be mistaken for seconds, so an early one has simply expired.
    let unix_ms = parse_time(text).map(|time| u64::try_from(time.timestamp_millis()).unwrap_or(0));
    unix_ms.map(|unix_ms| Expiry::At(unix_ms.max(MIN_EXPIRY_MS))).ok_or_else(|| {
        BadLine(format!(
            "expires_at is `{text}`; write milliseconds since 1970, such as 4102444800000, or \
             2100-01-01T00:00:00Z"
        ))
    })
}

/// Parses a date, a time and an offset such as `Z`, `UTC`, `+01`, `+0100` or `+01:00`.
fn parse_time(text: &str) -> Option<DateTime<FixedOffset>> {
    // `chrono` would read `30-01-01` as a day in the year 30, which has expired.
    if text.find('-') != Some(4) {
        return None;
    }
    let text = text.to_ascii_uppercase().replace("UTC", "Z").replacen('T', " ", 1);
    let formats = ["%Y-%m-%d %H:%M:%S%.f%#z", "%Y-%m-%d %H:%M%#z"];
    formats.iter().find_map(|format| DateTime::parse_from_str(&text, format).ok())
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
            "4.102444800E+12",
            "2100-01-01T01:00:00+0100",
            "2100-01-01 00:00:00+00",
            "2100-01-01 00:00:00.000000+0000",
            "2100-01-01 00:00 UTC",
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
    fn a_rounded_number_is_rejected() {
        for text in ["4.10244E+12", "4.1024448e12", "4E+12"] {
            assert!(parse(text).unwrap_err().0.contains("rounded"), "{text}");
        }
    }

    #[test]
    fn ambiguous_dates_are_rejected() {
        for text in [
            "2100-01-01T00:00:00",
            "2100-01-01T00:00:00+24:00",
            "01/02/2100",
            "30-01-01T00:00:00Z",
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

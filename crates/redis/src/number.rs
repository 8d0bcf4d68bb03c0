//! Numbers as Redis reads and writes them.

pub(crate) mod decimal;
mod double;

use bytes::Bytes;

#[doc(hidden)]
pub use self::double::format_double;
use crate::Error;

/// Parses a 64-bit integer in its only decimal form: no plus sign, spaces or leading zeros.
///
/// # Errors
/// [`Error::NOT_AN_INTEGER`].
pub fn parse_integer(text: &[u8]) -> Result<i64, Error> {
    let is_canonical = matches!(text, b"0" | [b'1'..=b'9', ..] | [b'-', b'1'..=b'9', ..]);
    let number = str::from_utf8(text).ok().filter(|_| is_canonical).and_then(|it| it.parse().ok());
    number.ok_or(Error::NOT_AN_INTEGER)
}

/// The decimal form of an integer.
#[must_use]
pub fn format_integer(number: i64) -> Bytes {
    Bytes::copy_from_slice(itoa::Buffer::new().format(number).as_bytes())
}

/// Parses a decimal floating-point number, or an infinity.
///
/// # Errors
/// [`Error::NOT_A_FLOAT`], also for NaN, and for a number that overflows or underflows.
pub fn parse_float(text: &[u8]) -> Result<f64, Error> {
    let number = str::from_utf8(text).ok().and_then(|it| it.parse::<f64>().ok());
    let mut mantissa = text.iter().take_while(|byte| !byte.eq_ignore_ascii_case(&b'e'));
    let mut is_out_of_range = |number: f64| {
        (number == 0.0 || number.is_infinite()) && mantissa.any(|it| matches!(it, b'1'..=b'9'))
    };
    number.filter(|it| !it.is_nan() && !is_out_of_range(*it)).ok_or(Error::NOT_A_FLOAT)
}

/// Formats a number as C's `%.17g` does, which is how Redis 7.0 writes scores.
#[must_use]
pub fn format_float(number: f64) -> String {
    format_general(number, 17)
}

/// Formats a [`Reply::Coordinate`](crate::Reply::Coordinate): 17 decimals, less trailing zeros.
#[doc(hidden)]
#[must_use]
pub fn format_coordinate(degrees: f64) -> String {
    format!("{degrees:.17}").trim_end_matches('0').trim_end_matches('.').to_owned()
}

/// Formats a number as C's `%g` does, with this many significant digits.
#[must_use]
pub fn format_general(number: f64, digits: usize) -> String {
    if !number.is_finite() {
        return number.to_string().to_lowercase();
    }
    let decimals = digits.saturating_sub(1);
    let trim = |text: &str| match text.contains('.') {
        true => text.trim_end_matches('0').trim_end_matches('.').to_owned(),
        false => text.to_owned(),
    };
    let scientific = format!("{number:.decimals$e}");
    let (mantissa, exponent) = scientific.split_once('e').expect("the format has an exponent");
    let exponent: isize = exponent.parse().expect("the exponent is an integer");
    match decimals.checked_add_signed(-exponent).filter(|_| exponent >= -4) {
        Some(decimals) => trim(&format!("{number:.decimals$}")),
        None => format!("{}e{exponent:+03}", trim(mantissa)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_integer_has_one_form() {
        for number in [0, -1, 10, i64::MIN, i64::MAX] {
            assert_eq!(parse_integer(&format_integer(number)), Ok(number));
        }
        for text in ["", "-", "-0", "+1", "01", " 1", "1 ", "1.0", "9223372036854775808"] {
            assert_eq!(parse_integer(text.as_bytes()), Err(Error::NOT_AN_INTEGER), "{text}");
        }
    }

    #[test]
    fn a_float_is_in_range_or_an_explicit_infinity() {
        for (text, number) in [("+.5", 0.5), ("-inf", f64::NEG_INFINITY), ("0e999", 0.0)] {
            assert_eq!(parse_float(text.as_bytes()), Ok(number));
        }
        for text in ["", " 1", "1x", "nan", "1e999", "1e-999"] {
            assert_eq!(parse_float(text.as_bytes()), Err(Error::NOT_A_FLOAT), "{text}");
        }
    }

    #[test]
    fn floats_are_formatted_as_in_c() {
        for (number, text) in [
            (0.0, "0"),
            (100.0, "100"),
            (0.1, "0.10000000000000001"),
            (1e16, "10000000000000000"),
            (1e17, "1e+17"),
            (-0.0001, "-0.0001"),
            (1e-5, "1.0000000000000001e-05"),
            (f64::NEG_INFINITY, "-inf"),
        ] {
            assert_eq!(format_float(number), text);
        }
    }
}

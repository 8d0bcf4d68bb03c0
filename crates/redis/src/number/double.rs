//! The form in which Redis 7.2 writes scores and other doubles.

/// Whole numbers up to this one, 2^62, are written with all their digits.
const MAX_INTEGER: f64 = (1_u64 << 62) as f64;

/// Formats a number with the fewest digits that parse back to it.
///
/// Redis approximates those digits, and for a few numbers writes others with the same value.
#[must_use]
pub fn format_double(number: f64) -> String {
    if number == 0.0 || !number.is_finite() {
        return number.to_string().to_lowercase();
    }
    if number.fract() == 0.0 && number.abs() <= MAX_INTEGER {
        return (number as i64).to_string();
    }
    let scientific = format!("{number:e}");
    let separator = scientific.find('e').expect("the format has an exponent");
    let mantissa = &scientific[..separator];
    let exponent: i32 = scientific[separator + 1..].parse().expect("the exponent is an integer");
    let digits = mantissa.bytes().filter(u8::is_ascii_digit).count() as i32;
    // The plain form may end in seven zeros, or have six decimals. Numbers from 0.001 to 10,000
    // always have that form.
    let last_digit_exponent = exponent + 1 - digits;
    if (-6..=7).contains(&last_digit_exponent) || exponent.abs() <= 3 {
        number.to_string()
    } else {
        format!("{mantissa}e{exponent:+}")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn doubles_are_written_as_redis_writes_them() {
        let texts = "0 -0 -inf nan 0.1 1e-7 0.000001 1.5e-6 1.234e-4 0.00123456789 1234.1234567 \
                     1.23451234567e+4 123456.123456 4611686018427387904 5e+18 \
                     1234567890123450000000 -1.23456789012345e+22";
        for text in texts.split(' ') {
            assert_eq!(format_double(text.parse().unwrap()), text);
        }
    }
}

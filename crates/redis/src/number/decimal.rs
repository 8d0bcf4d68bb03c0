//! The arithmetic of `INCRBYFLOAT` and `HINCRBYFLOAT`.
//!
//! Redis adds in C's `long double`, and prints 17 decimals, which is why 0.1 + 0.2 is 0.3 there.
//! This is that type as x86-64 has it, with a 64-bit significand, so that the digits are the same.

mod natural;
#[cfg(test)]
mod tests;

use bytes::Bytes;

use natural::Natural;

/// Redis refuses longer numbers.
const MAX_TEXT_BYTES: usize = 5 * 1024 - 1;
const DECIMALS: usize = 17;
/// Finite numbers are below 2 to this power.
const MAX_POWER: i64 = 16_384;
/// Numbers below 2 to this power round to zero.
const MIN_POWER: i64 = -16_446;

/// The number `significand` × 2^`exponent`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Decimal {
    is_negative: bool,
    /// Zero, or its top bit is set.
    significand: u64,
    exponent: i64,
}

impl Decimal {
    pub(crate) const ZERO: Self = Self { is_negative: false, significand: 0, exponent: 0 };
    const INFINITY: Self = Self { significand: 1 << 63, exponent: MAX_POWER, ..Self::ZERO };

    /// Parses as `strtold` does, but refuses spaces, NaN, overflow and underflow.
    pub(crate) fn parse(text: &[u8]) -> Option<Self> {
        if text.len() > MAX_TEXT_BYTES {
            return None;
        }
        let text = text.to_ascii_lowercase();
        let (is_negative, unsigned) = split_sign(&text);
        let magnitude = match unsigned {
            b"inf" | b"infinity" => Self::INFINITY,
            [b'0', b'x', digits @ ..] => Self::parse_finite(digits, 16, b'p')?,
            digits => Self::parse_finite(digits, 10, b'e')?,
        };
        Some(Self { is_negative, ..magnitude })
    }

    pub(crate) fn is_finite(&self) -> bool {
        self.exponent + 64 <= MAX_POWER
    }

    /// The steps to parse a text and to format a sum with it. Both are quadratic in the number of
    /// digits, including the zeros that an exponent stands for.
    pub(crate) fn steps(text: &[u8]) -> u64 {
        let text = &text[..text.len().min(MAX_TEXT_BYTES)];
        let marker = text.iter().rposition(|byte| b"eEpP".contains(byte));
        let exponent = marker.and_then(|at| parse_exponent(&text[at + 1..]));
        let zeros = exponent.unwrap_or(0).abs().min(MAX_POWER);
        ((text.len() as u64 + zeros.unsigned_abs()) / 16).pow(2)
    }

    /// The sum as text, unless it is not finite.
    pub(crate) fn add(&self, other: &Self) -> Option<Bytes> {
        let sum = (self.is_finite() && other.is_finite()).then(|| self.sum(*other))?;
        sum.is_finite().then(|| sum.format().into())
    }

    fn parse_finite(text: &[u8], radix: u32, exponent_marker: u8) -> Option<Self> {
        let (digits, exponent) = split_at(text, exponent_marker);
        let exponent = exponent.map_or(Some(0), parse_exponent)?;
        let (whole, fraction) = split_at(digits, b'.');
        let fraction = fraction.unwrap_or_default();
        if whole.is_empty() && fraction.is_empty() {
            return None;
        }
        let mut number = Natural::from_digits(whole.iter().chain(fraction), radix)?;
        if number.bits() == 0 {
            return Some(Self::ZERO);
        }
        // The value is `number` × 5^`fives` × 2^`twos`.
        let places = fraction.len() as i64;
        let (fives, mut twos) = match radix {
            10 => (exponent - places, exponent - places),
            _ => (0, exponent - 4 * places),
        };
        // The estimate of the size keeps an absurd exponent from costing time or memory.
        let bits_of_fives = fives * 2322 / 1000;
        if !(MIN_POWER - 8..MAX_POWER + 8).contains(&(number.bits() + bits_of_fives + twos)) {
            return None;
        }
        let mut is_inexact = false;
        if fives < 0 {
            let extra_bits = 72 - bits_of_fives;
            number.shift_left(extra_bits.unsigned_abs());
            twos -= extra_bits;
            is_inexact = number.divide_by_power_of_five(fives.unsigned_abs());
        } else {
            number.multiply_by_power_of_five(fives.unsigned_abs());
        }
        let (top, dropped_bits) = number.top();
        let rounded = Self::round(false, top | u128::from(is_inexact), twos + dropped_bits);
        (rounded.is_finite() && rounded.exponent + 64 > MIN_POWER).then_some(rounded)
    }

    /// The nearest number to `value` × 2^`exponent`, with ties to even.
    fn round(is_negative: bool, value: u128, exponent: i64) -> Self {
        if value == 0 {
            return Self::ZERO;
        }
        let zeros = value.leading_zeros();
        let exponent = exponent + 64 - i64::from(zeros);
        match u64::try_from(shift_right_to_even(value << zeros, 64)) {
            Ok(significand) => Self { is_negative, significand, exponent },
            Err(_) => Self { is_negative, significand: 1 << 63, exponent: exponent + 1 },
        }
    }

    fn sum(self, other: Self) -> Self {
        /// Bits below the significand, which keep the sum exact enough to round it correctly.
        const GUARD: u32 = 63;
        let size = |it: Self| (it.significand != 0, it.exponent, it.significand);
        let (large, small) = if size(self) >= size(other) { (self, other) } else { (other, self) };
        let distance = (large.exponent - small.exponent).clamp(0, 127);
        let wide = u128::from(small.significand) << GUARD;
        let aligned = (wide >> distance) | u128::from(wide >> distance << distance != wide);
        let base = u128::from(large.significand) << GUARD;
        let is_same_sign = large.is_negative == small.is_negative;
        let total = if is_same_sign { base + aligned } else { base - aligned };
        Self::round(large.is_negative, total, large.exponent - i64::from(GUARD))
    }

    /// Formats as `%.17Lf` does, without trailing zeros.
    fn format(self) -> String {
        let shift = self.exponent.unsigned_abs();
        let digits = if self.exponent >= 0 {
            let mut number = Natural::from(self.significand);
            number.shift_left(shift);
            number.into_decimal()
        } else {
            let unit = 10_u128.pow(DECIMALS as u32);
            let scaled = shift_right_to_even(u128::from(self.significand) * unit, shift.min(127));
            let text = format!("{}.{:0DECIMALS$}", scaled / unit, scaled % unit);
            text.trim_end_matches('0').trim_end_matches('.').to_owned()
        };
        if self.is_negative && digits != "0" { format!("-{digits}") } else { digits }
    }
}

/// `shift` is from 1 to 127.
fn shift_right_to_even(value: u128, shift: u64) -> u128 {
    let (kept, half) = (value >> shift, 1 << (shift - 1));
    let dropped = value - (kept << shift);
    kept + u128::from(dropped > half || (dropped == half && kept % 2 == 1))
}

fn split_sign(text: &[u8]) -> (bool, &[u8]) {
    match text {
        [b'-', rest @ ..] => (true, rest),
        [b'+', rest @ ..] | rest => (false, rest),
    }
}

fn split_at(text: &[u8], separator: u8) -> (&[u8], Option<&[u8]>) {
    let mut parts = text.splitn(2, |&byte| byte == separator);
    (parts.next().unwrap_or_default(), parts.next())
}

/// Saturates far beyond any exponent that a finite number can have.
fn parse_exponent(text: &[u8]) -> Option<i64> {
    let (is_negative, digits) = split_sign(text);
    let append = |sum: i64, &digit: &u8| {
        Some((sum * 10 + i64::from(char::from(digit).to_digit(10)?)).min(1 << 20))
    };
    let size = digits.iter().try_fold(0, append).filter(|_| !digits.is_empty())?;
    Some(if is_negative { -size } else { size })
}

//! Natural numbers of any size, with just the operations that convert between bases.

/// The largest power of five that fits a limb.
const MAX_FIVES: u64 = 27;
/// The most decimal digits that always fit a limb.
const LIMB_DIGITS: usize = 19;

/// Limbs from least to most significant. The last is not zero.
pub(super) struct Natural(Vec<u64>);

impl From<u64> for Natural {
    fn from(number: u64) -> Self {
        Self(if number == 0 { Vec::new() } else { vec![number] })
    }
}

impl Natural {
    pub(super) fn from_digits<'a>(
        digits: impl Iterator<Item = &'a u8>,
        radix: u32,
    ) -> Option<Self> {
        let mut number = Self::from(0);
        let (mut factor, mut chunk) = (1_u64, 0);
        for &digit in digits {
            if factor.checked_mul(radix.into()).is_none() {
                number.multiply_add(factor, chunk);
                (factor, chunk) = (1, 0);
            }
            factor *= u64::from(radix);
            chunk = chunk * u64::from(radix) + u64::from(char::from(digit).to_digit(radix)?);
        }
        number.multiply_add(factor, chunk);
        Some(number)
    }

    pub(super) fn into_decimal(mut self) -> String {
        let mut chunks = Vec::new();
        while !self.0.is_empty() {
            chunks.push(self.divide(10_u64.pow(LIMB_DIGITS as u32)));
        }
        let mut text = chunks.pop().unwrap_or(0).to_string();
        text.extend(chunks.iter().rev().map(|chunk| format!("{chunk:0LIMB_DIGITS$}")));
        text
    }

    pub(super) fn bits(&self) -> i64 {
        self.0.last().map_or(0, |last| self.0.len() as i64 * 64 - i64::from(last.leading_zeros()))
    }

    /// The leading 128 bits, and the power of two that they are short by. If a later bit
    /// is set, so is the lowest bit that is returned.
    pub(super) fn top(mut self) -> (u128, i64) {
        let padding = self.0.last().map_or(0, |last| last.leading_zeros());
        self.shift_left(64 + u64::from(padding));
        let (rest, top) = self.0.split_at(self.0.len().saturating_sub(2));
        let top = top.iter().rev().fold(0, |sum, &limb| (sum << 64) | u128::from(limb));
        let is_inexact = rest.iter().any(|&limb| limb != 0);
        (top | u128::from(is_inexact), rest.len() as i64 * 64 - 64 - i64::from(padding))
    }

    pub(super) fn shift_left(&mut self, bits: u64) {
        if !self.0.is_empty() {
            self.multiply_add(1 << (bits % 64), 0);
            self.0.splice(..0, std::iter::repeat_n(0, (bits / 64) as usize));
        }
    }

    pub(super) fn multiply_by_power_of_five(&mut self, power: u64) {
        for factor in factors_of_five(power) {
            self.multiply_add(factor, 0);
        }
    }

    /// Returns whether there was a remainder.
    pub(super) fn divide_by_power_of_five(&mut self, power: u64) -> bool {
        factors_of_five(power).fold(0, |rest, factor| rest | self.divide(factor)) != 0
    }

    fn multiply_add(&mut self, factor: u64, mut carry: u64) {
        for limb in &mut self.0 {
            let product = u128::from(*limb) * u128::from(factor) + u128::from(carry);
            (*limb, carry) = (product as u64, (product >> 64) as u64);
        }
        self.0.extend(Some(carry).filter(|&carry| carry != 0));
    }

    /// Returns the remainder.
    fn divide(&mut self, divisor: u64) -> u64 {
        let mut rest = 0;
        for limb in self.0.iter_mut().rev() {
            let dividend = (rest << 64) | u128::from(*limb);
            (*limb, rest) =
                ((dividend / u128::from(divisor)) as u64, dividend % u128::from(divisor));
        }
        self.0.pop_if(|last| *last == 0);
        rest as u64
    }
}

fn factors_of_five(power: u64) -> impl Iterator<Item = u64> {
    let powers = std::iter::repeat_n(MAX_FIVES, (power / MAX_FIVES) as usize);
    powers.chain([power % MAX_FIVES]).map(|power| 5_u64.pow(power as u32))
}

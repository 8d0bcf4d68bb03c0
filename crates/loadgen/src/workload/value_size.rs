//! Value sizes: fixed, or uniformly distributed over a range.

use std::str::FromStr;

use bytesize::ByteSize;

use crate::Error;
use crate::workload::random::Random;

/// Far beyond the limit of any cluster, and harmless to allocate.
const MAX_BYTES: u64 = 64 * 1024 * 1024;

/// A value size or a range of sizes, at most 64 MiB. Parse it from `100` or `100..4KiB`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ValueSize {
    pub(crate) shortest: usize,
    pub(crate) longest: usize,
}

impl ValueSize {
    pub(crate) fn draw(self, random: &mut Random) -> usize {
        let spread = (self.longest - self.shortest) as u64;
        if spread == 0 { self.longest } else { self.shortest + random.below(spread + 1) as usize }
    }

    pub(crate) fn contains(self, length: usize) -> bool {
        (self.shortest..=self.longest).contains(&length)
    }
}

impl FromStr for ValueSize {
    type Err = Error;

    fn from_str(text: &str) -> Result<ValueSize, Error> {
        ValueSize::parse(text).map_err(Error::Invalid)
    }
}

impl ValueSize {
    fn parse(text: &str) -> Result<ValueSize, String> {
        let size = |text: &str| {
            let size: Result<ByteSize, _> = text.trim().parse();
            let size = size.map_err(|_| "a size is a number and a unit, such as 100 or 64KiB")?;
            usize::try_from(size.0).ok().filter(|_| size.0 <= MAX_BYTES).ok_or("at most 64MiB")
        };
        let (shortest, longest) = text.split_once("..").unwrap_or((text, text));
        let (shortest, longest) = (size(shortest)?, size(longest)?);
        if shortest > longest {
            return Err("the shorter size comes first, such as 100..4KiB".into());
        }
        Ok(ValueSize { shortest, longest })
    }
}

impl std::fmt::Display for ValueSize {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        if self.shortest < self.longest {
            write!(f, "{} to ", self.shortest)?;
        }
        write!(f, "{} B", self.longest)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_are_one_or_a_range() {
        for (text, shown) in [("100", "100 B"), ("1KiB", "1024 B"), ("0..4KiB", "0 to 4096 B")] {
            assert_eq!(text.parse::<ValueSize>().unwrap().to_string(), shown);
        }
        for text in ["", "big", "1TiB", "5..1", "..", "1..", "-1"] {
            assert!(text.parse::<ValueSize>().is_err(), "{text}");
        }
    }

    #[test]
    fn all_lengths_of_a_range_are_drawn() {
        let (sizes, mut random) = ("3..6".parse::<ValueSize>().unwrap(), Random::new(1, 0));
        let drawn: std::collections::BTreeSet<usize> =
            (0..200).map(|_| sizes.draw(&mut random)).collect();
        assert_eq!(drawn.into_iter().collect::<Vec<_>>(), [3, 4, 5, 6]);
        assert!(sizes.contains(6) && !sizes.contains(7));
    }
}

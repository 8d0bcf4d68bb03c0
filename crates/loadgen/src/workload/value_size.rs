//! Value sizes: fixed, uniformly distributed over a range, or drawn from a weighted list.

use std::str::FromStr;

use bytesize::ByteSize;

use crate::Error;
use crate::workload::random::Random;

/// Far beyond the limit of any cluster, and harmless to allocate.
const MAX_BYTES: u64 = 64 * 1024 * 1024;

/// The longest list of weighted sizes.
const MAX_CHOICES: usize = 16;

/// The sizes of values, each at most 64 MiB. Parse it from one size, `100`; a range, `100..4KiB`;
/// or up to 16 sizes with their weights, `100:9,4KiB:1`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ValueSize {
    pub(crate) shortest: usize,
    pub(crate) longest: usize,
    /// Unused entries have the weight 0. A range uses none.
    choices: [Choice; MAX_CHOICES],
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
struct Choice {
    bytes: u32,
    weight: u32,
}

impl ValueSize {
    pub(crate) fn range(shortest: usize, longest: usize) -> ValueSize {
        ValueSize { shortest, longest, choices: [Choice::default(); MAX_CHOICES] }
    }

    pub(crate) fn draw(&self, random: &mut Random) -> usize {
        let spread = (self.longest - self.shortest) as u64;
        if spread == 0 {
            return self.longest;
        }
        if !self.is_weighted() {
            return self.shortest + random.below(spread + 1) as usize;
        }
        let mut left = random.below(self.choices().map(|choice| u64::from(choice.weight)).sum());
        for choice in self.choices() {
            match left.checked_sub(choice.weight.into()) {
                Some(rest) => left = rest,
                None => return choice.bytes as usize,
            }
        }
        unreachable!("the drawn number is below the sum of the weights")
    }

    pub(crate) fn contains(&self, length: usize) -> bool {
        if self.is_weighted() {
            return self.choices().any(|choice| choice.bytes as usize == length);
        }
        (self.shortest..=self.longest).contains(&length)
    }

    fn is_weighted(&self) -> bool {
        self.choices[0].weight > 0
    }

    fn choices(&self) -> impl Iterator<Item = &Choice> {
        self.choices.iter().take_while(|choice| choice.weight > 0)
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
        if text.contains([':', ',']) {
            return ValueSize::parse_weighted(text);
        }
        let (shortest, longest) = text.split_once("..").unwrap_or((text, text));
        let (shortest, longest) = (size(shortest)?, size(longest)?);
        if shortest > longest {
            return Err("the shorter size comes first, such as 100..4KiB".into());
        }
        Ok(ValueSize::range(shortest, longest))
    }

    fn parse_weighted(text: &str) -> Result<ValueSize, String> {
        const SHAPE: &str = "each size in a list needs a weight above 0, such as 100:9,4KiB:1";
        let mut sizes = ValueSize::range(usize::MAX, 0);
        for (index, entry) in text.split(',').enumerate() {
            if index == MAX_CHOICES {
                return Err(format!("a list has at most {MAX_CHOICES} sizes"));
            }
            let (bytes, weight) = entry.split_once(':').ok_or(SHAPE)?;
            let bytes = size(bytes)?;
            let weight = weight.trim().parse().ok().filter(|weight| *weight > 0).ok_or(SHAPE)?;
            sizes.choices[index] = Choice { bytes: bytes as u32, weight };
            sizes.shortest = sizes.shortest.min(bytes);
            sizes.longest = sizes.longest.max(bytes);
        }
        Ok(sizes)
    }
}

fn size(text: &str) -> Result<usize, &'static str> {
    let size: Result<ByteSize, _> = text.trim().parse();
    let size = size.map_err(|_| "a size is a number and a unit, such as 100 or 64KiB")?;
    usize::try_from(size.0).ok().filter(|_| size.0 <= MAX_BYTES).ok_or("at most 64MiB")
}

impl std::fmt::Display for ValueSize {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        if self.is_weighted() {
            let sizes: Vec<_> = self.choices().map(|choice| choice.bytes.to_string()).collect();
            let weights: Vec<_> = self.choices().map(|choice| choice.weight.to_string()).collect();
            return write!(f, "{} B ({})", sizes.join(" or "), weights.join(":"));
        }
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
    fn listed_sizes_are_drawn_by_their_weights() {
        let sizes: ValueSize = "4KiB:1, 100:9".parse().unwrap();
        assert_eq!(sizes.to_string(), "4096 or 100 B (1:9)");
        assert_eq!((sizes.shortest, sizes.longest), (100, 4096));
        let mut random = Random::new(1, 0);
        let drawn: Vec<usize> = (0..10_000).map(|_| sizes.draw(&mut random)).collect();
        let large = drawn.iter().filter(|length| **length == 4096).count();
        assert!((900..1100).contains(&large), "{large}");
        assert!(drawn.iter().all(|length| sizes.contains(*length)) && !sizes.contains(101));
        for text in ["100,200", "100:0", "100:1,", "1..5:2", &["1:1"; 17].join(",")] {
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

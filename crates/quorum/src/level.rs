//! [`Level`]: the consistency level as users write it.
//!
//! [`Requirement::resolve`](crate::Requirement::resolve) turns a level into a number of responses
//! for a given replica set.

use core::fmt;
use core::num::NonZeroU8;
use core::str::FromStr;

use crate::Error;

/// A consistency level: how many replicas must respond. The names are Apache Cassandra's, in lower
/// case.
///
/// Parsed from and displayed as `one two three quorum all local_quorum each_quorum` or a number
/// from 1 to 64. Parsing is case-insensitive, so Cassandra's `QUORUM` works too.
///
/// ```
/// use kvorum_quorum::Level;
///
/// assert_eq!("local_quorum".parse(), Ok(Level::LocalQuorum));
/// assert_eq!("QUORUM".parse(), Ok(Level::Quorum));
/// assert_eq!("5".parse::<Level>()?.to_string(), "5");
/// assert!("most".parse::<Level>().is_err());
/// # Ok::<(), kvorum_quorum::Error>(())
/// ```
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Level {
    /// Any one replica.
    One,
    /// Any two replicas.
    Two,
    /// Any three replicas.
    Three,
    /// A majority of all replicas.
    Quorum,
    /// Every replica.
    All,
    /// A majority of the replicas in the coordinator's own data centre.
    LocalQuorum,
    /// A majority of the replicas in every data centre that has any.
    EachQuorum,
    /// Any replicas, this many. A number above 64 can be neither parsed nor resolved.
    Number(NonZeroU8),
}

const NAMES: [(&str, Level); 7] = [
    ("one", Level::One),
    ("two", Level::Two),
    ("three", Level::Three),
    ("quorum", Level::Quorum),
    ("all", Level::All),
    ("local_quorum", Level::LocalQuorum),
    ("each_quorum", Level::EachQuorum),
];

impl FromStr for Level {
    type Err = Error;

    /// # Errors
    ///
    /// [`Error::UnknownLevel`], whose message lists the valid levels.
    fn from_str(text: &str) -> Result<Level, Error> {
        let named = NAMES.iter().find(|(name, _)| name.eq_ignore_ascii_case(text));
        match named {
            Some((_, level)) => Ok(*level),
            // The integer parser alone would also accept a sign.
            None if text.bytes().all(|byte| byte.is_ascii_digit()) => text
                .parse()
                .ok()
                .filter(|number: &NonZeroU8| number.get() <= 64)
                .map(Level::Number)
                .ok_or(Error::UnknownLevel),
            None => Err(Error::UnknownLevel),
        }
    }
}

impl fmt::Display for Level {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Level::One => "one",
            Level::Two => "two",
            Level::Three => "three",
            Level::Quorum => "quorum",
            Level::All => "all",
            Level::LocalQuorum => "local_quorum",
            Level::EachQuorum => "each_quorum",
            Level::Number(number) => return number.fmt(f),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::format;
    use std::string::ToString;

    #[test]
    fn every_name_round_trips() {
        for (name, level) in NAMES {
            assert_eq!(name.parse(), Ok(level));
            assert_eq!(level.to_string(), name);
        }
    }

    #[test]
    fn names_are_read_in_any_letter_case() {
        for (name, level) in NAMES {
            let capital = name[..1].to_uppercase() + &name[1..];
            assert_eq!(
                [name.to_uppercase().parse(), capital.parse()],
                [Ok(level), Ok(level)],
                "{name}"
            );
        }
    }

    #[test]
    fn every_number_from_1_to_64_round_trips() {
        for number in 1..=64 {
            let level = Level::Number(NonZeroU8::new(number).unwrap());
            assert_eq!(number.to_string().parse(), Ok(level));
            assert_eq!(level.to_string(), number.to_string());
        }
    }

    #[test]
    fn invalid_levels_are_rejected() {
        for text in [
            "",
            "0",
            "65",
            "255",
            "256",
            "99999999999",
            "-1",
            "+1",
            " 1",
            "1.0",
            "one ",
            "local-quorum",
        ] {
            assert_eq!(text.parse::<Level>(), Err(Error::UnknownLevel), "{text:?}");
        }
    }

    #[test]
    fn the_error_names_every_allowed_value() {
        let message = Error::UnknownLevel.to_string();
        for (name, _) in NAMES {
            assert!(message.contains(name), "{message:?} does not name {name}");
        }
        assert!(message.contains("1 to 64"), "{message:?} does not give the range");
    }

    #[test]
    fn a_level_is_padded_like_text() {
        assert_eq!(
            format!("{:>7}|{:<4}|", Level::One, Level::Number(NonZeroU8::MIN)),
            "    one|1   |"
        );
    }
}

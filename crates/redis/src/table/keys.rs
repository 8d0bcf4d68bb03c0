//! Where a command's keys are among its arguments.

use bytes::Bytes;

use crate::collections::streams::Read;
use crate::collections::{Sort, geo_destination};
use crate::number::parse_integer;

/// The positions of keys. The command's name is at 0.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Keys {
    /// The first key at a fixed position, or 0 if there is none.
    pub(crate) first: u8,
    /// The last such key. Negative positions count from the end, where -1 is the last argument.
    pub(crate) last: i8,
    pub(crate) step: u8,
    /// The position of a count, which is followed by that many more keys.
    pub(crate) count_at: Option<u8>,
    /// Whether the option `STORE` of `SORT` names one more key.
    pub(crate) has_store: bool,
    /// Whether the keys follow the option `STREAMS`.
    pub(crate) has_streams: bool,
    /// The position of the options among which `STORE` or `STOREDIST` names one more key.
    pub(crate) geo_options_at: Option<u8>,
}

impl Keys {
    pub(crate) const NONE: Self = Self::range(0, 0, 0);
    pub(crate) const ONE: Self = Self::range(1, 1, 1);
    pub(crate) const TWO: Self = Self::range(1, 2, 1);
    pub(crate) const ALL: Self = Self::range(1, -1, 1);
    pub(crate) const WITH_VALUES: Self = Self::range(1, -1, 2);
    pub(crate) const COUNTED: Self = Self { count_at: Some(1), ..Self::NONE };
    pub(crate) const DESTINATION_AND_COUNTED: Self = Self { count_at: Some(2), ..Self::ONE };
    pub(crate) const BEFORE_TIMEOUT: Self = Self::range(1, -2, 1);
    pub(crate) const AFTER_TIMEOUT: Self = Self { count_at: Some(2), ..Self::NONE };
    pub(crate) const SORT: Self = Self { has_store: true, ..Self::ONE };
    pub(crate) const STREAMS: Self = Self { has_streams: true, ..Self::NONE };
    pub(crate) const SCRIPT: Self = Self { count_at: Some(2), ..Self::NONE };

    pub(crate) const fn range(first: u8, last: i8, step: u8) -> Self {
        Self {
            first,
            last,
            step,
            count_at: None,
            has_store: false,
            has_streams: false,
            geo_options_at: None,
        }
    }

    pub(crate) const fn with_geo_options_at(position: u8) -> Self {
        Self { geo_options_at: Some(position), ..Self::ONE }
    }

    /// Whether the positions depend on the values of arguments.
    pub(crate) fn is_movable(self) -> bool {
        self.count_at.is_some()
            || self.has_store
            || self.has_streams
            || self.geo_options_at.is_some()
    }

    pub(crate) fn of(self, args: &[Bytes]) -> impl Iterator<Item = &Bytes> {
        let (fixed, movable) = self.fixed(args).zip(self.movable(args)).unwrap_or_default();
        fixed.iter().step_by(self.step.max(1).into()).chain(movable)
    }

    fn fixed(self, args: &[Bytes]) -> Option<&[Bytes]> {
        match (usize::from(self.first), usize::try_from(self.last)) {
            (0, _) => Some(&[]),
            (first, Ok(last)) => args.get(first..=last),
            (first, Err(_)) => {
                let end = args.len().checked_add_signed(isize::from(self.last) + 1)?;
                args.get(first..end).filter(|rest| rest.len().is_multiple_of(self.step.into()))
            }
        }
    }

    fn movable(self, args: &[Bytes]) -> Option<&[Bytes]> {
        if self.has_streams {
            return Read::parse(args).ok().map(|read| read.keys);
        }
        if self.has_store {
            let destination = Sort::parse(args, true).ok().and_then(|sort| sort.destination);
            return Some(destination.map_or(&[], std::slice::from_ref));
        }
        if let Some(position) = self.geo_options_at {
            let destination = geo_destination(args.get(position.into()..)?);
            return Some(destination.map_or(&[], std::slice::from_ref));
        }
        let Some(position) = self.count_at else { return Some(&[]) };
        let (count, rest) = args.get(position.into()..)?.split_first()?;
        rest.get(..usize::try_from(parse_integer(count).ok()?).ok()?)
    }
}

//! The replicas of a group, and their quorums.

use core::ops::{BitAnd, BitOr, Sub};

/// The position of a replica in its group, below 64. It holds for one epoch.
pub type Place = u8;

/// A set of places.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Places(u64);

/// The membership of a group, as one of its replicas sees it. Something else, such as a consensus
/// protocol, decides it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[non_exhaustive]
pub struct Group {
    /// Must rise whenever `old` or `new` changes, and whenever a replica may have lost data.
    pub epoch: u64,
    /// This replica; `None` if it is not a member.
    pub me: Option<Place>,
    /// The replicas before the change in progress.
    pub old: Places,
    /// The replicas after it; equal to `old` without one. Those not in `old` are *pending*.
    pub new: Places,
    /// The replicas in `old` that have lost nothing. The others are *recovering*.
    pub complete: Places,
}

impl Places {
    /// The empty set.
    pub const EMPTY: Self = Self(0);

    /// The set with one more place.
    #[must_use]
    pub const fn with(self, place: Place) -> Self {
        assert!(place < 64, "a group has at most 64 replicas");
        Self(self.0 | 1 << place)
    }

    /// Whether the set has this place.
    #[must_use]
    pub const fn contains(self, place: Place) -> bool {
        place < 64 && self.0 >> place & 1 == 1
    }

    /// The number of places.
    #[must_use]
    pub const fn len(self) -> usize {
        self.0.count_ones() as usize
    }

    /// Whether the set has no place.
    #[must_use]
    pub const fn is_empty(self) -> bool {
        self.0 == 0
    }

    /// The places in ascending order.
    pub fn iter(self) -> impl Iterator<Item = Place> {
        let end = (u64::BITS - self.0.leading_zeros()) as Place;
        (0..end).filter(move |place| self.contains(*place))
    }
}

impl FromIterator<Place> for Places {
    fn from_iter<I: IntoIterator<Item = Place>>(places: I) -> Self {
        places.into_iter().fold(Self::EMPTY, Self::with)
    }
}

impl BitOr for Places {
    type Output = Self;

    fn bitor(self, other: Self) -> Self {
        Self(self.0 | other.0)
    }
}

impl BitAnd for Places {
    type Output = Self;

    fn bitand(self, other: Self) -> Self {
        Self(self.0 & other.0)
    }
}

impl Sub for Places {
    type Output = Self;

    fn sub(self, other: Self) -> Self {
        Self(self.0 & !other.0)
    }
}

impl Group {
    /// A group of complete replicas with no change in progress.
    #[must_use]
    pub const fn new(epoch: u64, me: Option<Place>, replicas: Places) -> Self {
        Self { epoch, me, old: replicas, new: replicas, complete: replicas }
    }

    /// Whether `places` has a majority of both the old and the new replicas.
    #[must_use]
    pub fn is_quorum(&self, places: Places) -> bool {
        [self.old, self.new].into_iter().all(|set| 2 * (places & set).len() > set.len())
    }

    /// All replicas.
    #[must_use]
    pub fn all(&self) -> Places {
        self.old | self.new
    }

    /// All replicas except this one.
    #[must_use]
    pub fn others(&self) -> Places {
        self.all() - self.me.into_iter().collect()
    }

    /// The pending replicas.
    #[must_use]
    pub fn pending(&self) -> Places {
        self.new - self.old
    }

    /// Whether this replica is complete. Only such a replica leads, and is pulled from.
    #[must_use]
    pub fn is_complete(&self) -> bool {
        self.me.is_some_and(|me| self.complete.contains(me))
    }

    /// Whether this replica promises and votes. A recovering one only accepts.
    #[must_use]
    pub fn is_voter(&self) -> bool {
        self.me.is_some_and(|me| (self.complete | self.pending()).contains(me))
    }
}

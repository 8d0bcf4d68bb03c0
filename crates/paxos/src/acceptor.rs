//! The acceptor role and its messages.

/// A proposer's request to an acceptor.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum Request<B, V> {
    /// Phase 1a: promise to accept no lower ballot, and report the last accepted value.
    Prepare(B),
    /// Phase 2a: accept this value.
    Accept(B, V),
}

/// An acceptor's response. Each response carries the ballot of its request.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum Answer<B, V> {
    /// Phase 1b: the acceptor will accept no lower ballot.
    Promised {
        /// The ballot.
        ballot: B,
        /// The last accepted value, with its ballot.
        // By default, serde would read a missing field as "nothing accepted".
        #[cfg_attr(
            feature = "serde",
            serde(
                deserialize_with = "serde::Deserialize::deserialize",
                bound(deserialize = "Option<(B, V)>: serde::Deserialize<'de>")
            )
        )]
        accepted: Option<(B, V)>,
    },
    /// Phase 2b: the acceptor has accepted this ballot's value.
    Accepted(B),
    /// The acceptor has promised a higher ballot.
    Refused {
        /// The ballot of the request.
        ballot: B,
        /// The higher, promised ballot.
        promised: B,
    },
}

/// An acceptor's state: its promised ballot and accepted value.
///
/// After [`Acceptor::hear`], the state must be durable *before* the response is sent. An acceptor
/// that has lost its state must never vote in the same instance again.
///
/// With the feature `serde`, deserialising rejects a state that lacks a field, or whose promise is
/// below its accepted ballot.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
pub struct Acceptor<B, V> {
    promised: Option<B>,
    accepted: Option<(B, V)>,
}

impl<B, V> Default for Acceptor<B, V> {
    fn default() -> Self {
        Self { promised: None, accepted: None }
    }
}

impl<B: Ord + Clone, V: Clone> Acceptor<B, V> {
    /// Restores an acceptor from stored or received state.
    #[must_use]
    pub fn from_parts(promised: Option<B>, accepted: Option<(B, V)>) -> Self {
        let promised = promised.max(accepted.as_ref().map(|(ballot, _)| ballot.clone()));
        Self { promised, accepted }
    }

    /// The highest promised ballot.
    #[must_use]
    pub fn promised(&self) -> Option<&B> {
        self.promised.as_ref()
    }

    /// The last accepted value, with its ballot.
    #[must_use]
    pub fn accepted(&self) -> Option<&(B, V)> {
        self.accepted.as_ref()
    }

    /// Handles a request. Duplicate requests are idempotent.
    pub fn hear(&mut self, request: &Request<B, V>) -> Answer<B, V> {
        let (Request::Prepare(ballot) | Request::Accept(ballot, _)) = request;
        if let Some(promised) = self.promised.as_ref().filter(|promised| *promised > ballot) {
            return Answer::Refused { ballot: ballot.clone(), promised: promised.clone() };
        }
        self.promised = Some(ballot.clone());
        match request {
            Request::Prepare(ballot) => {
                Answer::Promised { ballot: ballot.clone(), accepted: self.accepted.clone() }
            }
            Request::Accept(ballot, value) => {
                self.accepted = Some((ballot.clone(), value.clone()));
                Answer::Accepted(ballot.clone())
            }
        }
    }
}

#[cfg(feature = "serde")]
impl<'de, B, V> serde::Deserialize<'de> for Acceptor<B, V>
where
    B: Ord + serde::Deserialize<'de>,
    V: serde::Deserialize<'de>,
{
    fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        // `deserialize_with` makes the fields mandatory: a missing one would be a forgotten vote.
        #[derive(serde::Deserialize)]
        #[serde(rename = "Acceptor")]
        #[serde(bound = "B: serde::Deserialize<'de>, V: serde::Deserialize<'de>")]
        struct Stored<B, V> {
            #[serde(deserialize_with = "serde::Deserialize::deserialize")]
            promised: Option<B>,
            #[serde(deserialize_with = "serde::Deserialize::deserialize")]
            accepted: Option<(B, V)>,
        }

        let Stored::<B, V> { promised, accepted } = Stored::deserialize(deserializer)?;
        if promised.as_ref() < accepted.as_ref().map(|(ballot, _)| ballot) {
            return Err(serde::de::Error::custom(
                "the acceptor's promise is below its accepted ballot; the state is damaged, so do \
                 not let this acceptor vote",
            ));
        }
        Ok(Self { promised, accepted })
    }
}

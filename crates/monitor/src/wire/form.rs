//! The forms that a field takes in a message. Each has a function for either direction.

/// A nested message that may be absent.
pub(super) mod optional {
    pub(crate) fn encode<T, M: From<T>>(value: Option<T>) -> Option<M> {
        value.map(M::from)
    }

    pub(crate) fn decode<T: From<M>, M>(message: Option<M>) -> Option<T> {
        message.map(T::from)
    }
}

/// A nested message that a node always sends.
pub(super) mod required {
    pub(crate) fn encode<T, M: From<T>>(value: T) -> Option<M> {
        Some(value.into())
    }

    pub(crate) fn decode<T: From<M>, M: Default>(message: Option<M>) -> T {
        message.unwrap_or_default().into()
    }
}

pub(super) mod list {
    pub(crate) fn encode<T, M: From<T>>(values: Vec<T>) -> Vec<M> {
        values.into_iter().map(M::from).collect()
    }

    pub(crate) fn decode<T: From<M>, M>(messages: Vec<M>) -> Vec<T> {
        messages.into_iter().map(T::from).collect()
    }
}

pub(super) mod map {
    use std::collections::{BTreeMap, HashMap};

    pub(crate) fn encode<T, M: From<T>>(values: BTreeMap<String, T>) -> HashMap<String, M> {
        values.into_iter().map(|(name, value)| (name, value.into())).collect()
    }

    pub(crate) fn decode<T: From<M>, M>(messages: HashMap<String, M>) -> BTreeMap<String, T> {
        messages.into_iter().map(|(name, message)| (name, message.into())).collect()
    }
}

/// A string that is empty if there is none.
pub(super) mod optional_text {
    pub(crate) fn encode(text: Option<String>) -> String {
        text.unwrap_or_default()
    }

    pub(crate) fn decode(text: String) -> Option<String> {
        if text.is_empty() { None } else { Some(text) }
    }
}

pub(super) mod seconds {
    use std::time::Duration;

    pub(crate) fn encode(duration: Duration) -> u64 {
        duration.as_secs()
    }

    pub(crate) fn decode(seconds: u64) -> Duration {
        Duration::from_secs(seconds)
    }
}

pub(super) mod seconds_u32 {
    use std::time::Duration;

    pub(crate) fn encode(duration: Duration) -> u32 {
        u32::try_from(duration.as_secs()).unwrap_or(u32::MAX)
    }

    pub(crate) fn decode(seconds: u32) -> Duration {
        Duration::from_secs(seconds.into())
    }
}

pub(super) mod millis {
    use std::time::Duration;

    pub(crate) fn encode(duration: Duration) -> u64 {
        crate::whole_millis(duration)
    }

    pub(crate) fn decode(millis: u64) -> Duration {
        Duration::from_millis(millis)
    }
}

pub(super) mod optional_millis {
    use std::time::Duration;

    pub(crate) fn encode(duration: Option<Duration>) -> Option<u64> {
        duration.map(crate::whole_millis)
    }

    pub(crate) fn decode(millis: Option<u64>) -> Option<Duration> {
        millis.map(Duration::from_millis)
    }
}

pub(super) mod micros {
    use std::time::Duration;

    pub(crate) fn encode(duration: Duration) -> u64 {
        crate::whole_micros(duration)
    }

    pub(crate) fn decode(micros: u64) -> Duration {
        Duration::from_micros(micros)
    }
}

pub(super) mod optional_micros {
    use std::time::Duration;

    pub(crate) fn encode(duration: Option<Duration>) -> Option<u64> {
        duration.map(crate::whole_micros)
    }

    pub(crate) fn decode(micros: Option<u64>) -> Option<Duration> {
        micros.map(Duration::from_micros)
    }
}

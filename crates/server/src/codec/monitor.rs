//! The reports of members in protobuf, and the responses that pass parts of them on. The other
//! responses of the `Monitor` service are converted by `kvorum-monitor`.

pub(crate) mod causes;
mod latency;
pub(crate) mod peer;

fn each<T, U>(items: Vec<T>, convert: impl FnMut(T) -> U) -> Vec<U> {
    items.into_iter().map(convert).collect()
}

pub(crate) fn non_empty(text: String) -> Option<String> {
    if text.is_empty() { None } else { Some(text) }
}

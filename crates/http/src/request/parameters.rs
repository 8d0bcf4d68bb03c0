//! The values of a request's parameters. An unknown or repeated one is an error, so that no typo
//! drops a TTL or a condition.

use std::fmt::Display;
use std::str::FromStr;
use std::time::Duration;

use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine as _};
use bytes::Bytes;
use http::HeaderMap;
use http::header::{CONTENT_ENCODING, IF_UNMODIFIED_SINCE, TRANSFER_ENCODING};
use http::request::Parts;
use kvorum_cluster::{Consistency, millis};
use kvorum_frontend::{DEFAULT_TIMEOUT, MAX_SCAN_BOUND};

use crate::error::{ApiError, Code};
use crate::routes::parameter::{
    CONTEXT, IF_MATCH, IF_NONE_MATCH, NO_TTL, Parameter, SLOPPY, STRICT, Syntax, TIMEOUT, TTL,
};
use crate::routes::{Route, percent_decode};

/// A shard allows no request more.
const MAX_TIMEOUT: Duration = Duration::from_secs(300);
/// A write that ignored one of these headers would do something else than its client means.
const BINDING_HEADERS: [&str; 5] =
    [IF_MATCH.name, IF_NONE_MATCH.name, CONTEXT.name, "if-unmodified-since", "content-range"];

pub(crate) struct Parameters(Vec<(&'static str, Bytes)>);

impl Parameters {
    pub(crate) fn parse(route: &Route, head: &Parts) -> Result<Self, ApiError> {
        if !head.method.is_safe() {
            check_encodings(&head.headers)?;
        }
        let mut parameters = Self(Vec::new());
        let in_query = route.parameters.iter().filter(|known| known.syntax != Syntax::Header);
        for pair in head.uri.query().unwrap_or_default().split('&').filter(|pair| !pair.is_empty())
        {
            let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
            // `kvctl` spells its options with hyphens.
            let name = name.replace('-', "_");
            let Some(known) = in_query.clone().find(|known| known.name == name) else {
                let names: Vec<_> = in_query.map(|known| known.name).collect();
                return Err(ApiError::invalid(format!(
                    "this request has no parameter `{name}`; it takes [{}]",
                    names.join(", ")
                )));
            };
            parameters.add(known, percent_decode(&value.replace('+', " "))?)?;
        }
        let in_headers = route.parameters.iter().filter(|known| known.syntax == Syntax::Header);
        for (name, value) in &head.headers {
            if let Some(known) = in_headers.clone().find(|known| known.name == name.as_str()) {
                parameters.add(known, Bytes::copy_from_slice(value.as_bytes()))?;
            } else if name == IF_UNMODIFIED_SINCE && head.headers.contains_key(IF_MATCH.name) {
                // The tag takes the place of the date (RFC 9110, section 13.1.4).
            } else if !head.method.is_safe() && BINDING_HEADERS.contains(&name.as_str()) {
                let why = format!("this request does not support the header {name}; omit it");
                return Err(ApiError::invalid(why));
            }
        }
        Ok(parameters)
    }

    fn add(&mut self, parameter: &Parameter, value: Bytes) -> Result<(), ApiError> {
        match self.0.iter_mut().find(|(name, _)| *name == parameter.name) {
            None => self.0.push((parameter.name, value)),
            // A list may be spread over several lines (RFC 9110, section 5.3).
            Some((_, list)) if [&IF_MATCH, &IF_NONE_MATCH].contains(&parameter) => {
                *list = [&list[..], b",", &value].concat().into();
            }
            Some(_) => return Err(invalid(parameter, "it is given twice")),
        }
        Ok(())
    }

    pub(crate) fn get(&self, parameter: &Parameter) -> Option<&Bytes> {
        self.0.iter().find(|(name, _)| *name == parameter.name).map(|(_, value)| value)
    }

    pub(crate) fn parse_with<T, E: Display>(
        &self,
        parameter: &Parameter,
        parse: impl FnOnce(&str) -> Result<T, E>,
    ) -> Result<Option<T>, ApiError> {
        let Some(value) = self.get(parameter) else { return Ok(None) };
        parse(&String::from_utf8_lossy(value)).map(Some).map_err(|why| invalid(parameter, why))
    }

    pub(crate) fn parsed<T: FromStr<Err: Display>>(
        &self,
        parameter: &Parameter,
    ) -> Result<Option<T>, ApiError> {
        self.parse_with(parameter, str::parse)
    }

    pub(crate) fn flag(&self, parameter: &Parameter) -> Result<bool, ApiError> {
        match self.get(parameter).map(Bytes::as_ref) {
            None | Some(b"false" | b"False" | b"0") => Ok(false),
            Some(b"" | b"true" | b"True" | b"1") => Ok(true),
            Some(_) => Err(invalid(parameter, "expected true or false")),
        }
    }

    /// A key, a prefix or a bound of a range.
    pub(crate) fn key(&self, parameter: &Parameter) -> Result<Option<Bytes>, ApiError> {
        match self.get(parameter) {
            Some(key) if key.len() > MAX_SCAN_BOUND => {
                Err(invalid(parameter, format!("it may have at most {MAX_SCAN_BOUND} bytes")))
            }
            key => Ok(key.cloned()),
        }
    }

    pub(crate) fn timeout(&self) -> Result<Duration, ApiError> {
        let timeout = self.parse_with(&TIMEOUT, parse_duration)?.unwrap_or(DEFAULT_TIMEOUT);
        if timeout > MAX_TIMEOUT {
            return Err(invalid(&TIMEOUT, "it can be 5m at most"));
        }
        Ok(timeout)
    }

    /// `None` stands for the keyspace's default, and 0 for no expiry.
    pub(crate) fn ttl_ms(&self) -> Result<Option<u64>, ApiError> {
        match (self.parse_with(&TTL, parse_ttl)?, self.flag(&NO_TTL)?) {
            (Some(_), true) => Err(exclusive(&TTL, &NO_TTL)),
            (None, true) => Ok(Some(0)),
            (ttl, false) => Ok(ttl.map(millis)),
        }
    }

    pub(crate) fn consistency(&self) -> Result<Option<Consistency>, ApiError> {
        match (self.flag(&STRICT)?, self.flag(&SLOPPY)?) {
            (true, true) => Err(exclusive(&STRICT, &SLOPPY)),
            (true, false) => Ok(Some(Consistency::Strict)),
            (false, true) => Ok(Some(Consistency::Sloppy)),
            (false, false) => Ok(None),
        }
    }

    /// The causal context, which is empty without the header.
    pub(crate) fn context(&self) -> Result<Bytes, ApiError> {
        Ok(self.parse_with(&CONTEXT, parse_context)?.unwrap_or_default())
    }
}

/// A node stores bytes as they come, so an encoded body would be stored undecoded.
fn check_encodings(headers: &HeaderMap) -> Result<(), ApiError> {
    let has_only = |name, coding: &str| {
        headers.get_all(name).iter().all(|it| it.as_bytes().eq_ignore_ascii_case(coding.as_bytes()))
    };
    if !has_only(TRANSFER_ENCODING, "chunked") {
        let why = "the only Transfer-Encoding is `chunked`; send the body uncompressed";
        return Err(ApiError::new(&Code::TRANSFER_ENCODED, why));
    }
    if !has_only(CONTENT_ENCODING, "identity") {
        let why = "a node decodes no Content-Encoding; omit the header to store the body as it is";
        return Err(ApiError::new(&Code::CONTENT_ENCODED, why));
    }
    Ok(())
}

pub(crate) fn parse_context(text: &str) -> Result<Bytes, &'static str> {
    match BASE64_URL_SAFE_NO_PAD.decode(text) {
        Ok(context) if !context.is_empty() => Ok(context.into()),
        _ => Err("pass the one that a get or a put has returned"),
    }
}

/// A bare number means seconds, as in Redis, memcached and DNS. For a timeout it could as well mean
/// milliseconds, so [`parse_duration`] refuses it.
pub(crate) fn parse_ttl(text: &str) -> Result<Duration, String> {
    match kvorum_json::parse_integer(text) {
        Ok(seconds) => parse_duration(&format!("{seconds}s")),
        Err(_) => parse_duration(text),
    }
}

/// Parses a duration of at least a millisecond.
fn parse_duration(text: &str) -> Result<Duration, String> {
    match humantime::parse_duration(text) {
        Ok(_) if text.contains('M') => Err("M is ambiguous; write m for minutes, or months".into()),
        Ok(duration) if millis(duration) > 0 => Ok(duration),
        _ => Err("expected a duration above zero, such as 500ms, 30s, 5m or 2h".into()),
    }
}

pub(crate) fn exclusive(one: &Parameter, other: &Parameter) -> ApiError {
    ApiError::invalid(format!("`{}` and `{}` exclude each other; omit one", one.name, other.name))
}

fn invalid(parameter: &Parameter, why: impl Display) -> ApiError {
    ApiError::invalid(format!("invalid `{}`: {why}", parameter.name))
}

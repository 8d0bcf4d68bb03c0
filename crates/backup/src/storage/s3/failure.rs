//! Why one request failed: whether to repeat it, and what to tell the operator. An error response
//! may quote the request's credentials, so only its code is kept, and the message of some codes.

use std::error::Error;

use http::StatusCode;
use kvorum_tls::{HandshakeError, HandshakeErrorKind as Tls};

use super::settings::{Settings, Source};
use crate::storage::{MAX_OBJECT_BYTES, StorageErrorKind as Kind};

/// Prefixes of the error codes whose message is about policies or the bucket, not authentication.
const CODES_WITH_SAFE_MESSAGE: [&str; 8] = [
    "AccessDenied",
    "AccountProblem",
    "AllAccessDisabled",
    "EntityTooLarge",
    "InvalidRequest",
    "KMS.",
    "MissingContentMD5",
    "NotImplemented",
];
/// The error codes that are repeated whatever their status, which is often 400. They are those of
/// botocore's standard mode, its `BadDigest` for S3, and two more passing failures of S3.
const TRANSIENT_CODES: [&str; 20] = [
    "BadDigest",
    "BandwidthLimitExceeded",
    "EC2ThrottledException",
    "IDPCommunicationError",
    "IncompleteBody",
    "LimitExceededException",
    "OperationAborted",
    "PriorRequestNotComplete",
    "ProvisionedThroughputExceededException",
    "RequestLimitExceeded",
    "RequestThrottled",
    "RequestThrottledException",
    "RequestTimeout",
    "RequestTimeoutException",
    "SlowDown",
    "ThrottledException",
    "Throttling",
    "ThrottlingException",
    "TooManyRequestsException",
    "TransactionInProgressException",
];
/// Enough for a denial that names a role, an action and a resource.
const MAX_MESSAGE_CHARS: usize = 600;

#[derive(Clone, Debug, thiserror::Error)]
pub(super) enum Failure {
    #[error("{status}{}", details(code, message.as_deref()))]
    Status {
        status: StatusCode,
        /// The S3 error code, such as `NoSuchKey`. Empty if the response has none.
        code: String,
        /// The server's explanation, if it is safe to print.
        message: Option<String>,
        /// The bucket's region, if the response names it.
        region: Option<String>,
    },
    #[error("{0}")]
    Connect(String),
    #[error("{0}")]
    Tls(HandshakeError),
    #[error("no response in time")]
    Timeout,
    #[error("{0}")]
    Broken(String),
    /// A successful response that is not what S3 would send.
    #[error("{0}")]
    Malformed(String),
    #[error("it exceeds {} MiB", MAX_OBJECT_BYTES >> 20)]
    TooLarge,
    #[error("the listing is incomplete")]
    IncompleteListing,
    /// The token of a role cannot be read or sent.
    #[error("{0}")]
    Token(String),
    /// Fetching instance credentials failed.
    #[error("{0}")]
    Credentials(Box<Failure>),
}

impl Failure {
    pub(super) fn from_response(head: &http::response::Parts, body: &[u8]) -> Self {
        let body = String::from_utf8_lossy(body);
        let element = |name: &str| {
            let (_, rest) = body.split_once(&format!("<{name}>"))?;
            rest.split_once('<').map(|(text, _)| text)
        };
        let header = head.headers.get("x-amz-bucket-region");
        let region = header.and_then(|value| word(value.to_str().ok()?));
        let code = element("Code").and_then(word).unwrap_or_default();
        let is_safe = CODES_WITH_SAFE_MESSAGE.iter().any(|safe| code.starts_with(safe));
        Self::Status {
            status: head.status,
            code,
            message: element("Message").filter(|text| is_safe && !text.is_empty()).map(plain_text),
            region: region.or_else(|| element("Region").and_then(word)),
        }
    }

    pub(super) fn from_transport(error: &(dyn Error + 'static)) -> Self {
        Self::find(error).unwrap_or_else(|| Self::Broken(root_cause(error)))
    }

    pub(super) fn is_transient(&self) -> bool {
        match self {
            Self::Status { status, code, .. } => {
                matches!(status.as_u16(), 408 | 429 | 500 | 502..=504 | 520..)
                    || TRANSIENT_CODES.contains(&code.as_str())
                    || self.is_404_without_code()
            }
            Self::Connect(_) | Self::Timeout | Self::Broken(_) => true,
            // A server that is shutting down closes the connection as one without TLS does.
            Self::Tls(error) => matches!(error.kind(), Tls::Io | Tls::NotTls),
            Self::Malformed(_) | Self::TooLarge | Self::IncompleteListing | Self::Token(_) => false,
            // A metadata service answers with a plain 404 if the machine has no role.
            Self::Credentials(cause) => cause.is_transient() && !cause.is_404_without_code(),
        }
    }

    /// S3 says `NoSuchKey` for a missing object. A 404 without a code comes from something else,
    /// such as a gateway that has lost its route, and says nothing about the object.
    fn is_404_without_code(&self) -> bool {
        matches!(self, Self::Status { status: StatusCode::NOT_FOUND, code, .. } if code.is_empty())
    }

    pub(super) fn is_past_the_end(&self) -> bool {
        matches!(self, Self::Status { status: StatusCode::RANGE_NOT_SATISFIABLE, .. })
    }

    /// Whether a ranged read may have failed only because it asked for a range.
    pub(super) fn may_be_due_to_range(&self) -> bool {
        match self {
            Self::Status { code, .. } if TRANSIENT_CODES.contains(&code.as_str()) => false,
            Self::Status { status, .. } => matches!(status.as_u16(), 400 | 405 | 500 | 501),
            other => matches!(other, Self::Broken(_) | Self::Malformed(_)),
        }
    }

    /// Whether an upload may have failed only because it had no checksum header.
    pub(super) fn may_need_checksum(&self) -> bool {
        let Self::Status { code, .. } = self else { return false };
        matches!(&**code, "InvalidRequest" | "InvalidArgument" | "MissingContentMD5")
    }

    /// The kind of error, and the reason with its remedy.
    pub(super) fn explain(
        &self,
        action: &str,
        bucket: &str,
        settings: &Settings,
    ) -> (Kind, String) {
        let endpoint = &settings.endpoint;
        let unavailable = |reason| (Kind::Unavailable, reason);
        match self {
            Self::Status { status, code, region, .. } => {
                let region = region.as_ref().filter(|region| **region != settings.region);
                match region {
                    Some(region) if matches!(status.as_u16(), 301 | 307 | 400) => (
                        Kind::Usage,
                        format!("the bucket is in the region {region}; give --s3-region {region}"),
                    ),
                    _ => self.explain_status(status.as_u16(), code, action, bucket, settings),
                }
            }
            Self::Connect(_) | Self::Timeout => unavailable(format!(
                "cannot reach {endpoint}: {self}; check the endpoint and the network"
            )),
            Self::Broken(_) => unavailable(format!(
                "the connection to {endpoint} broke: {self}; check the endpoint and the network"
            )),
            Self::Tls(error) => unavailable(match error.kind() {
                Tls::UnknownIssuer => format!(
                    "the certificate of {endpoint} is not from a trusted CA; give its CA with \
                     --s3-ca or AWS_CA_BUNDLE"
                ),
                Tls::NotTls => format!(
                    "{endpoint} did not answer with TLS; check the port, or write the endpoint \
                     with http://"
                ),
                _ => format!("cannot connect to {endpoint}: {error}"),
            }),
            Self::Malformed(_) => (
                Kind::Other,
                format!("the response of {endpoint} is not valid S3: {self}; check the endpoint"),
            ),
            Self::TooLarge => (Kind::TooLarge, self.to_string()),
            Self::IncompleteListing => (
                Kind::Other,
                format!("{self}, and {endpoint} does not send its next page; check the server"),
            ),
            Self::Token(reason) => (Kind::Denied, reason.clone()),
            Self::Credentials(cause) => {
                let remedy = match **cause {
                    Self::Token(_) => return cause.explain(action, bucket, settings),
                    Self::Status { .. } if self.is_transient() => "try again later",
                    _ => {
                        "check that this machine or pod has a role, or use keys without \
                         --credentials instance"
                    }
                };
                let kind = if self.is_transient() { Kind::Unavailable } else { Kind::Denied };
                (kind, format!("cannot get instance credentials: {self}; {remedy}"))
            }
        }
    }

    fn explain_status(
        &self,
        status: u16,
        code: &str,
        action: &str,
        bucket: &str,
        settings: &Settings,
    ) -> (Kind, String) {
        let endpoint = &settings.endpoint;
        let credentials = match &settings.credentials {
            Source::Keys(keys) => format!("the credentials in {}", keys.origin),
            Source::Role(_) | Source::Metadata { .. } => "the instance credentials".to_owned(),
        };
        let permission = match action {
            "list" => "s3:ListBucket",
            "write" => "s3:PutObject",
            "delete" => "s3:DeleteObject",
            _ => "s3:GetObject",
        };
        let has_message = matches!(self, Self::Status { message: Some(_), .. });
        let (kind, remedy) = match (status, code) {
            (_, "NoSuchBucket" | "InvalidBucketName") => {
                let reason = format!("the bucket {bucket} does not exist at {endpoint}");
                return (Kind::Usage, format!("{reason}; check its name, or create it"));
            }
            (404, "NoSuchKey") if matches!(action, "read" | "delete") => {
                return (Kind::NotFound, "it does not exist".to_owned());
            }
            (404, "") => (
                Kind::Unavailable,
                "that has no S3 error code, so check the endpoint and any gateway before it".into(),
            ),
            (_, "InvalidAccessKeyId" | "SignatureDoesNotMatch" | "InvalidToken") => {
                (Kind::Denied, format!("check {credentials}"))
            }
            (_, "ExpiredToken") => (Kind::Denied, format!("renew {credentials}")),
            (_, "RequestTimeTooSkewed") => (Kind::Denied, "correct this machine's clock".into()),
            (_, "InvalidObjectState") => (Kind::Other, "restore it from the archive tier".into()),
            (_, "AuthorizationHeaderMalformed") => (Kind::Usage, "check --s3-region".into()),
            (507, _) | (_, "QuotaExceeded") => (Kind::Other, "free some space there".into()),
            (401 | 403, _) if has_message => (
                Kind::Denied,
                format!("check that {credentials} allow any action named there, and {permission}"),
            ),
            (401 | 403, _) => {
                (Kind::Denied, format!("check {credentials}, and that they allow {permission}"))
            }
            _ if self.is_transient() => (Kind::Unavailable, "try again later".into()),
            (300..=399 | 404, _) | (400..=499, "") => {
                (Kind::Usage, "check the endpoint, the bucket and the region".into())
            }
            _ if has_message => (Kind::Other, "check the bucket's settings".into()),
            _ => (Kind::Other, "see the server's log".into()),
        };
        (kind, format!("{endpoint} answered {self}; {remedy}"))
    }

    fn find(error: &(dyn Error + 'static)) -> Option<Self> {
        causes(error).find_map(|cause| cause.downcast_ref().cloned())
    }
}

impl From<object_store::Error> for Failure {
    fn from(error: object_store::Error) -> Self {
        Self::find(&error).unwrap_or_else(|| Self::Malformed(root_cause(&error)))
    }
}

impl From<http::Error> for Failure {
    fn from(error: http::Error) -> Self {
        Self::Malformed(format!("cannot build the request: {error}"))
    }
}

/// The innermost message, cut to fit a line. The outer ones may hold URLs with tokens.
pub(super) fn root_cause(error: &(dyn Error + 'static)) -> String {
    causes(error).last().unwrap_or(error).to_string().chars().take(160).collect()
}

fn causes<'a>(error: &'a (dyn Error + 'static)) -> impl Iterator<Item = &'a (dyn Error + 'static)> {
    std::iter::successors(Some(error), |&error| error.source())
}

fn details(code: &str, message: Option<&str>) -> String {
    match message {
        Some(message) => format!(" ({code}: {message})"),
        None if code.is_empty() => String::new(),
        None => format!(" ({code})"),
    }
}

/// Shortens the text of an XML element, and decodes its quotes.
fn plain_text(xml: &str) -> String {
    let text: String = xml.trim().chars().take(MAX_MESSAGE_CHARS).collect();
    ["&quot;", "&#34;", "&apos;", "&#39;"].iter().fold(text, |text, quote| text.replace(quote, "'"))
}

/// `text`, if it is safe to print as a code or a region.
fn word(text: &str) -> Option<String> {
    let is_word = text.chars().all(|c| c.is_ascii_alphanumeric() || matches!(c, '-' | '.'));
    (is_word && (1..=64).contains(&text.len())).then(|| text.to_owned())
}

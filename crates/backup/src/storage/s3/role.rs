//! Fetches and renews the temporary keys of a pod's or container's role.
//!
//! The providers of `object_store` for these are not used. They take a container's token only from
//! a file, read that file only as UTF-8, and panic if it ends with a newline.

use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use chrono::{DateTime, Utc};
use http::header::{AUTHORIZATION, CONTENT_TYPE};
use http::{HeaderValue, Request};
use object_store::CredentialProvider;
use object_store::aws::AwsCredential;
use object_store::client::HttpRequestBody;
use serde::Deserialize;
use tokio::sync::Mutex;

use super::failure::Failure;
use super::transport::Transport;
use crate::unix_ms;

/// STS takes at most 20,000 characters.
const MAX_TOKEN_BYTES: u64 = 64 << 10;
/// Keys are renewed this long before they expire, so that they outlast a request.
const RENEWAL_LEAD_MS: u64 = 5 * 60_000;
/// The pause between attempts to renew keys that are still valid.
const RENEWAL_PAUSE_MS: u64 = 10_000;

/// Who issues the keys. Not `Debug`, because it may hold a token.
#[derive(Clone)]
pub(super) enum Issuer {
    /// STS, by `AssumeRoleWithWebIdentity`.
    WebIdentity { sts: String, token_file: PathBuf, role_arn: String, session_name: String },
    /// The agent of ECS or of EKS Pod Identity.
    Container { url: String, token: Option<Token> },
}

#[derive(Clone)]
pub(super) enum Token {
    /// Read for every request, because the platform replaces it.
    File(PathBuf),
    Text(String),
}

pub(super) struct Role {
    issuer: Issuer,
    transport: Transport,
    /// Held during a renewal, so that concurrent requests share it.
    lease: Mutex<Option<Lease>>,
}

struct Lease {
    credential: Arc<AwsCredential>,
    expires_at_ms: u64,
    renew_at_ms: u64,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct IssuedKeys {
    access_key_id: String,
    secret_access_key: String,
    #[serde(alias = "SessionToken")]
    token: String,
    expiration: DateTime<Utc>,
}

#[derive(Deserialize)]
struct StsResponse {
    #[serde(rename = "AssumeRoleWithWebIdentityResult")]
    result: StsResult,
}

#[derive(Deserialize)]
struct StsResult {
    #[serde(rename = "Credentials")]
    keys: IssuedKeys,
}

impl Role {
    pub(super) fn new(issuer: Issuer, transport: Transport) -> Self {
        Self { issuer, transport, lease: Mutex::default() }
    }

    async fn credential(&self) -> Result<Arc<AwsCredential>, Failure> {
        let mut lease = self.lease.lock().await;
        if let Some(current) = &*lease
            && unix_ms() < current.renew_at_ms.min(current.expires_at_ms)
        {
            return Ok(Arc::clone(&current.credential));
        }
        match self.fetch().await {
            Ok(keys) => Ok(Arc::clone(&lease.insert(Lease::new(keys, unix_ms())).credential)),
            Err(failure) => match &mut *lease {
                // An outage of the issuer does not matter until the keys expire.
                Some(current) if unix_ms() < current.expires_at_ms => {
                    current.renew_at_ms = unix_ms() + RENEWAL_PAUSE_MS;
                    Ok(Arc::clone(&current.credential))
                }
                _ => Err(failure),
            },
        }
    }

    async fn fetch(&self) -> Result<IssuedKeys, Failure> {
        // The parser's message is dropped, because it may quote a secret.
        let malformed = || Failure::Malformed("the response holds no keys".to_owned());
        match &self.issuer {
            Issuer::WebIdentity { sts, token_file, role_arn, session_name } => {
                let token = read_token(token_file).await?;
                let form = url::form_urlencoded::Serializer::new(String::new())
                    .append_pair("Action", "AssumeRoleWithWebIdentity")
                    .append_pair("Version", "2011-06-15")
                    .append_pair("RoleArn", role_arn)
                    .append_pair("RoleSessionName", session_name)
                    .append_pair("WebIdentityToken", &token)
                    .finish();
                let request = Request::post(sts)
                    .header(CONTENT_TYPE, "application/x-www-form-urlencoded")
                    .header(http::header::CONTENT_LENGTH, form.len())
                    .body(form.into())?;
                let body = self.transport.exchange(request).await?.into_body();
                let response: StsResponse =
                    quick_xml::de::from_reader(&body[..]).map_err(|_| malformed())?;
                Ok(response.result.keys)
            }
            Issuer::Container { url, token } => {
                let mut request = Request::get(url);
                if let Some(token) = token {
                    request = request.header(AUTHORIZATION, token.header().await?);
                }
                let request = request.body(HttpRequestBody::empty())?;
                let body = self.transport.exchange(request).await?.into_body();
                serde_json::from_slice(&body).map_err(|_| malformed())
            }
        }
    }
}

#[async_trait::async_trait]
impl CredentialProvider for Role {
    type Credential = AwsCredential;

    async fn get_credential(&self) -> object_store::Result<Arc<AwsCredential>> {
        let credential = self.credential().await;
        credential
            .map_err(|failure| object_store::Error::Generic { store: "S3", source: failure.into() })
    }
}

impl fmt::Debug for Role {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Role").finish_non_exhaustive()
    }
}

impl Lease {
    fn new(keys: IssuedKeys, now_ms: u64) -> Self {
        let expires_at_ms: u64 = keys.expiration.timestamp_millis().try_into().unwrap_or(0);
        // An agent may go on issuing the same keys until shortly before they expire.
        let renew_at_ms =
            expires_at_ms.saturating_sub(RENEWAL_LEAD_MS).max(now_ms + RENEWAL_PAUSE_MS);
        let credential = AwsCredential {
            key_id: keys.access_key_id,
            secret_key: keys.secret_access_key,
            token: Some(keys.token),
        };
        Self { credential: Arc::new(credential), expires_at_ms, renew_at_ms }
    }
}

impl Token {
    async fn header(&self) -> Result<HeaderValue, Failure> {
        let (text, origin) = match self {
            Token::File(file) => (read_token(file).await?, file.display().to_string()),
            Token::Text(text) => (text.clone(), "AWS_CONTAINER_AUTHORIZATION_TOKEN".to_owned()),
        };
        HeaderValue::from_str(&text).map_err(|_| {
            Failure::Token(format!(
                "the token in {origin} has a line break or a control character; copy it again"
            ))
        })
    }
}

async fn read_token(file: &Path) -> Result<String, Failure> {
    let unreadable = |error: &dyn fmt::Display| {
        Failure::Token(format!("cannot read the token file {}: {error}", file.display()))
    };
    let path = file.to_owned();
    let read = move || kvorum_textfile::read_to_string(&path, MAX_TOKEN_BYTES);
    let text = tokio::task::spawn_blocking(read).await.map_err(|error| unreadable(&error))?;
    Ok(text.map_err(|error| unreadable(&error))?.trim().to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::storage::Credentials;
    use crate::storage::s3::tests::{Mock, container_keys, response};

    #[tokio::test]
    async fn keys_are_renewed_when_due_and_outlast_a_failed_renewal_until_they_expire() {
        let mut answers = vec![container_keys("second"), container_keys("first")];
        let mock = Mock::start(move |_| answers.pop().unwrap_or(response("500 No", ""))).await;
        let issuer = Issuer::Container { url: mock.url.clone(), token: None };
        let role = Role::new(issuer, mock.bucket(Credentials::Auto).transport.clone());
        let key_id = async || role.credential().await.map(|credential| credential.key_id.clone());
        assert_eq!(key_id().await.unwrap(), "first");
        assert_eq!(key_id().await.unwrap(), "first");
        for requests in [2, 3] {
            role.lease.lock().await.as_mut().unwrap().renew_at_ms = 0;
            assert_eq!(key_id().await.unwrap(), "second");
            assert_eq!(key_id().await.unwrap(), "second");
            assert_eq!(mock.count("get "), requests);
        }
        role.lease.lock().await.as_mut().unwrap().expires_at_ms = 0;
        key_id().await.unwrap_err();
    }
}

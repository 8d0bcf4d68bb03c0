//! Chooses the endpoint, region and credentials from options, variables and the AWS profile.
//! Makes no connection.

#[cfg(test)]
mod tests;

use std::path::PathBuf;
use std::sync::Arc;

use http::Uri;
use hyper_util::client::proxy::matcher::Matcher;
use url::{Host, Url};

use super::profile::Profiles;
use super::role::{Issuer, Token};
use crate::storage::{Credentials, StorageError, StorageOptions};

/// Where the agents of ECS and of EKS Pod Identity listen.
const ECS_HOST: &str = "169.254.170.2";
const EKS_HOSTS: [&str; 2] = ["169.254.170.23", "[fd00:ec2::23]"];

/// Looks up an environment variable.
pub(super) type Variables<'a> = &'a dyn Fn(&str) -> Option<String>;

/// Not `Debug`, because it holds secrets.
pub(super) struct Settings {
    /// A URL without a password or a final slash.
    pub(super) endpoint: String,
    pub(super) region: String,
    pub(super) ca_file: Option<PathBuf>,
    pub(super) credentials: Source,
    pub(super) max_attempts: u32,
    pub(super) proxies: Arc<Matcher>,
}

pub(super) enum Source {
    Keys(Keys),
    /// The role of a pod or container.
    Role(Issuer),
    /// The role of a machine, from the instance metadata service.
    Metadata {
        endpoint: String,
    },
}

pub(super) struct Keys {
    pub(super) id: String,
    pub(super) secret: String,
    pub(super) token: Option<String>,
    /// Where they were found, for messages.
    pub(super) origin: String,
}

impl Settings {
    pub(super) fn resolve(
        options: &StorageOptions,
        variable: Variables<'_>,
    ) -> Result<Self, StorageError> {
        let variable = &|name: &str| {
            variable(name).map(|value| value.trim().to_owned()).filter(|value| !value.is_empty())
        };
        let first = |names: &[&str]| names.iter().find_map(|name| variable(name));
        let profiles = Profiles::read(variable)?;
        let region = (options.region.clone())
            .or_else(|| first(&["AWS_REGION", "AWS_DEFAULT_REGION"]))
            .or_else(|| profiles.get("region"))
            .unwrap_or_else(|| "us-east-1".to_owned());
        if region.is_empty()
            || !region.chars().all(|c| c.is_ascii_alphanumeric() || "-_.".contains(c))
        {
            return Err(StorageError::usage(format!(
                "{region:?} is not a region; give one such as eu-west-1 with --s3-region"
            )));
        }
        let credentials = match options.credentials {
            Credentials::Auto => Source::Keys(keys(variable, &profiles)?),
            Credentials::Instance => instance(variable, &profiles, &region)?,
        };
        let endpoint = match &options.endpoint {
            Some(endpoint) => url("the S3 endpoint", endpoint)?,
            None => endpoint("s3", variable, &profiles, &region)?,
        };
        let ca_file = options.ca_file.clone().or_else(|| {
            variable("AWS_CA_BUNDLE").or_else(|| profiles.get("ca_bundle")).map(PathBuf::from)
        });
        let max_attempts = variable("AWS_MAX_ATTEMPTS").or_else(|| profiles.get("max_attempts"));
        let max_attempts = max_attempts.map_or(Ok(u32::MAX), |text| {
            text.parse().ok().filter(|attempts| *attempts > 0).ok_or_else(|| {
                StorageError::usage(
                    "AWS_MAX_ATTEMPTS, or the profile's max_attempts, must be a positive number",
                )
            })
        })?;
        let proxies = Matcher::builder()
            .https(first(&["HTTPS_PROXY", "https_proxy"]).unwrap_or_default())
            .no(first(&["NO_PROXY", "no_proxy"]).unwrap_or_default())
            .build_strict()
            // The library's message could quote a password in the address.
            .map_err(|_| {
                StorageError::usage("HTTPS_PROXY must be a URL such as http://proxy.example:3128")
            })?
            .into();
        Ok(Self { endpoint, region, ca_file, credentials, max_attempts, proxies })
    }
}

fn keys(variable: Variables<'_>, profiles: &Profiles) -> Result<Keys, StorageError> {
    if let Some(keys) = keys_in(variable, "the environment".to_owned())? {
        return Ok(keys);
    }
    let name = &profiles.name;
    let unsupported = ["role_arn", "sso_session", "sso_start_url", "credential_process"];
    if let Some(setting) = unsupported.iter().find(|setting| profiles.get(setting).is_some()) {
        return Err(StorageError::denied(format!(
            "the AWS profile {name:?} uses {setting}, which is not supported; set the variables \
             that `aws configure export-credentials --format env` prints"
        )));
    }
    for (file, profile) in &profiles.found {
        let origin = format!("the profile {name:?} of {}", file.display());
        if let Some(keys) = keys_in(&|name| profile.get(&name.to_ascii_lowercase()), origin)? {
            return Ok(keys);
        }
    }
    let note = profiles.unreadable.as_ref().map_or_default(|error| format!(" ({error})"));
    Err(StorageError::denied(format!(
        "no S3 credentials found{note}; set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, add a \
         profile to ~/.aws/credentials, or use the machine's role with --credentials instance"
    )))
}

fn keys_in(setting: Variables<'_>, origin: String) -> Result<Option<Keys>, StorageError> {
    const ID: &str = "AWS_ACCESS_KEY_ID";
    const SECRET: &str = "AWS_SECRET_ACCESS_KEY";
    let half =
        |has, lacks| Err(StorageError::denied(format!("{origin} has {has}, but no {lacks}")));
    let (id, secret) = match (setting(ID), setting(SECRET)) {
        (Some(id), Some(secret)) => (id, secret),
        (Some(_), None) => return half(ID, SECRET),
        (None, Some(_)) => return half(SECRET, ID),
        (None, None) => return Ok(None),
    };
    let token = setting("AWS_SESSION_TOKEN");
    if !fit_in_headers(&id, token.as_deref()) {
        return Err(StorageError::denied(format!(
            "the access key or session token in {origin} has invalid characters; copy it again"
        )));
    }
    Ok(Some(Keys { id, secret, token, origin }))
}

/// A key's id and its session token go into headers, and `object_store` panics on an invalid one.
pub(super) fn fit_in_headers(id: &str, token: Option<&str>) -> bool {
    id.chars().chain(token.unwrap_or_default().chars()).all(|c| c.is_ascii_graphic())
}

/// Picks one source, in the order of the AWS SDKs. An incomplete one is an error, and no reason to
/// go on to the instance metadata service.
fn instance(
    variable: Variables<'_>,
    profiles: &Profiles,
    region: &str,
) -> Result<Source, StorageError> {
    if let Some(file) = variable("AWS_WEB_IDENTITY_TOKEN_FILE") {
        let role_arn = variable("AWS_ROLE_ARN").ok_or_else(|| {
            StorageError::usage("AWS_WEB_IDENTITY_TOKEN_FILE is set, but AWS_ROLE_ARN is not")
        })?;
        return Ok(Source::Role(Issuer::WebIdentity {
            sts: endpoint("sts", variable, profiles, region)?,
            token_file: file.into(),
            role_arn,
            session_name: variable("AWS_ROLE_SESSION_NAME")
                .unwrap_or_else(|| "WebIdentitySession".to_owned()),
        }));
    }
    if let Some(url) = container_url(variable)? {
        let token = match variable("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE") {
            Some(file) => Some(Token::File(file.into())),
            None => variable("AWS_CONTAINER_AUTHORIZATION_TOKEN").map(Token::Text),
        };
        return Ok(Source::Role(Issuer::Container { url, token }));
    }
    if is_true(variable("AWS_EC2_METADATA_DISABLED")) {
        return Err(StorageError::denied(
            "--credentials instance needs the instance metadata service; unset \
             AWS_EC2_METADATA_DISABLED",
        ));
    }
    let configured = variable("AWS_EC2_METADATA_SERVICE_ENDPOINT")
        .or_else(|| profiles.get("ec2_metadata_service_endpoint"));
    let mode = variable("AWS_EC2_METADATA_SERVICE_ENDPOINT_MODE")
        .or_else(|| profiles.get("ec2_metadata_service_endpoint_mode"));
    let endpoint = match (configured, mode) {
        (Some(text), _) => url("AWS_EC2_METADATA_SERVICE_ENDPOINT", &text)?,
        (None, Some(mode)) if mode.eq_ignore_ascii_case("ipv6") => "http://[fd00:ec2::254]".into(),
        (None, _) => "http://169.254.169.254".into(),
    };
    Ok(Source::Metadata { endpoint })
}

/// The URL of a container's credentials, if the platform has set one.
fn container_url(variable: Variables<'_>) -> Result<Option<String>, StorageError> {
    if let Some(path) = variable("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI") {
        if !path.starts_with('/') || path.parse::<Uri>().is_err() {
            return Err(StorageError::usage(
                "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI is not a path",
            ));
        }
        return Ok(Some(format!("http://{ECS_HOST}{path}")));
    }
    let Some(text) = variable("AWS_CONTAINER_CREDENTIALS_FULL_URI") else { return Ok(None) };
    // The token and the keys must not cross a network unencrypted.
    match Url::parse(&text) {
        Ok(url) if url.scheme() == "https" || url.scheme() == "http" && is_local(&url) => {
            Ok(Some(url.into()))
        }
        _ => Err(StorageError::usage(
            "AWS_CONTAINER_CREDENTIALS_FULL_URI must start with https://, or with http:// and a \
             loopback address or that of the ECS or EKS agent",
        )),
    }
}

fn is_local(url: &Url) -> bool {
    let is_loopback = match url.host() {
        Some(Host::Domain(name)) => name == "localhost",
        Some(Host::Ipv4(address)) => address.is_loopback(),
        Some(Host::Ipv6(address)) => address.is_loopback(),
        None => false,
    };
    is_loopback || url.host_str().is_some_and(|host| host == ECS_HOST || EKS_HOSTS.contains(&host))
}

/// The endpoint of `s3` or `sts`, in the order of the AWS SDKs: the service's own variable, the
/// general one, the profile, and Amazon's.
fn endpoint(
    service: &str,
    variable: Variables<'_>,
    profiles: &Profiles,
    region: &str,
) -> Result<String, StorageError> {
    let ignore = variable("AWS_IGNORE_CONFIGURED_ENDPOINT_URLS")
        .or_else(|| profiles.get("ignore_configured_endpoint_urls"));
    if is_true(ignore) {
        return Ok(aws_endpoint(service, region));
    }
    let name = service.to_ascii_uppercase();
    let in_variables =
        variable(&format!("AWS_ENDPOINT_URL_{name}")).or_else(|| variable("AWS_ENDPOINT_URL"));
    let configured = match in_variables {
        Some(text) => Some(text),
        None => profiles.endpoint(service)?,
    };
    match configured {
        Some(text) => url(&format!("the {name} endpoint"), &text),
        None => Ok(aws_endpoint(service, region)),
    }
}

fn is_true(setting: Option<String>) -> bool {
    setting.is_some_and(|value| value.eq_ignore_ascii_case("true"))
}

/// The default endpoint of a service. Its domain depends on the region's AWS partition.
fn aws_endpoint(service: &str, region: &str) -> String {
    let domain = match region.split_once('-') {
        Some(("cn", _)) => "amazonaws.com.cn",
        Some(("eusc", _)) => "amazonaws.eu",
        _ => "amazonaws.com",
    };
    format!("https://{service}.{region}.{domain}")
}

/// Validates a URL, on which `object_store` would panic. The error does not repeat the text,
/// which may hold a password.
fn url(what: &str, text: &str) -> Result<String, StorageError> {
    let parsed = Url::parse(text).ok().filter(|url| {
        matches!(url.scheme(), "http" | "https")
            && url.username().is_empty()
            && url.password().is_none()
            && url.query().is_none()
            && url.fragment().is_none()
            && url.as_str().parse::<Uri>().is_ok()
    });
    parsed.map(|url| url.as_str().trim_end_matches('/').to_owned()).ok_or_else(|| {
        StorageError::usage(format!(
            "{what} is not valid; write https://HOST[:PORT] or http://HOST[:PORT], without \
             credentials or parameters"
        ))
    })
}

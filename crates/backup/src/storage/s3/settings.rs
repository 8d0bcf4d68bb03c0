//! Chooses the endpoint, region and credentials from options, variables and the AWS profile.
//! Makes no connection.

#[cfg(test)]
mod tests;

use std::path::{Path, PathBuf};
use std::sync::Arc;

use http::Uri;
use hyper_util::client::proxy::matcher::Matcher;
use object_store::aws::AmazonS3ConfigKey as Config;

use super::profile::Profile;
use crate::storage::{Credentials, StorageError, StorageOptions};

/// Looks up an environment variable.
type Variables<'a> = &'a dyn Fn(&str) -> Option<String>;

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
    /// Settings with which `object_store` fetches temporary keys over the network.
    Instance(Vec<(Config, String)>),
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
            Credentials::Instance => Source::Instance(instance(variable, &region)?),
        };
        let endpoint = (options.endpoint.clone())
            .or_else(|| first(&["AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL"]))
            .or_else(|| profiles.get("s3.endpoint_url"))
            .or_else(|| profiles.get("endpoint_url"));
        if endpoint.is_none() && profiles.get("services").is_some() {
            return Err(StorageError::usage(
                "the AWS profile's setting `services` is not supported; give --s3-endpoint",
            ));
        }
        let endpoint = endpoint.unwrap_or_else(|| aws_endpoint("s3", &region));
        let ca_file = options.ca_file.clone().or_else(|| {
            variable("AWS_CA_BUNDLE").or_else(|| profiles.get("ca_bundle")).map(PathBuf::from)
        });
        let max_attempts = variable("AWS_MAX_ATTEMPTS").map_or(Ok(u32::MAX), |text| {
            let attempts = text.parse().ok().filter(|attempts| *attempts > 0);
            attempts
                .ok_or_else(|| StorageError::usage("AWS_MAX_ATTEMPTS must be a positive number"))
        })?;
        let proxies = Matcher::builder()
            .https(first(&["HTTPS_PROXY", "https_proxy"]).unwrap_or_default())
            .no(first(&["NO_PROXY", "no_proxy"]).unwrap_or_default())
            .build()
            .into();
        let endpoint = url("the S3 endpoint", &endpoint)?;
        Ok(Self { endpoint, region, ca_file, credentials, max_attempts, proxies })
    }
}

/// The selected profile in the credentials file, then in the configuration file.
struct Profiles {
    name: String,
    found: Vec<(PathBuf, Profile)>,
    /// Why a file could not be read. It matters only if keys are looked for there.
    unreadable: Option<StorageError>,
}

impl Profiles {
    fn read(variable: Variables<'_>) -> Result<Self, StorageError> {
        let chosen = variable("AWS_PROFILE").or_else(|| variable("AWS_DEFAULT_PROFILE"));
        let name = chosen.clone().unwrap_or_else(|| "default".to_owned());
        let mut profiles = Self { name, found: Vec::new(), unreadable: None };
        for (setting, file) in
            [("AWS_SHARED_CREDENTIALS_FILE", "credentials"), ("AWS_CONFIG_FILE", "config")]
        {
            let in_home = |path: &str| variable("HOME").map(|home| Path::new(&home).join(path));
            let path = variable(setting).unwrap_or_else(|| format!("~/.aws/{file}"));
            let Some(path) =
                path.strip_prefix("~/").map_or_else(|| Some(PathBuf::from(&path)), in_home)
            else {
                continue;
            };
            match Profile::read(&path, &profiles.name) {
                Ok(profile) => profiles.found.extend(profile.map(|profile| (path, profile))),
                Err(error) if chosen.is_some() || variable(setting).is_some() => return Err(error),
                // A hardened service may have no access to its home directory.
                Err(error) => profiles.unreadable = Some(error),
            }
        }
        if chosen.is_some() && profiles.found.is_empty() {
            return Err(StorageError::usage(format!(
                "the AWS profile {:?} does not exist; check AWS_PROFILE, AWS_DEFAULT_PROFILE, \
                 ~/.aws/credentials and ~/.aws/config",
                profiles.name
            )));
        }
        Ok(profiles)
    }

    fn get(&self, setting: &str) -> Option<String> {
        self.found.iter().find_map(|(_, profile)| profile.get(setting))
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
    let note = profiles.unreadable.as_ref().map(|error| format!(" ({error})")).unwrap_or_default();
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
    // These go into headers, and `object_store` panics on an invalid one.
    if !token.iter().chain([&id]).all(|text| text.chars().all(|c| c.is_ascii_graphic())) {
        return Err(StorageError::denied(format!(
            "the access key or session token in {origin} has invalid characters; copy it again"
        )));
    }
    Ok(Some(Keys { id, secret, token, origin }))
}

/// Picks one provider. An incomplete one is an error, where `object_store` would go on to the
/// instance metadata service.
fn instance(variable: Variables<'_>, region: &str) -> Result<Vec<(Config, String)>, StorageError> {
    let required = |name: &str, by: &str| {
        variable(name).ok_or_else(|| StorageError::usage(format!("{by} is set, but {name} is not")))
    };
    let url_in = |name: &str| variable(name).map(|text| url(name, &text)).transpose();
    let mut config = Vec::new();
    if let Some(file) = variable("AWS_WEB_IDENTITY_TOKEN_FILE") {
        config.push((Config::WebIdentityTokenFile, file));
        config.push((Config::RoleArn, required("AWS_ROLE_ARN", "AWS_WEB_IDENTITY_TOKEN_FILE")?));
        config
            .extend(variable("AWS_ROLE_SESSION_NAME").map(|name| (Config::RoleSessionName, name)));
        let sts = url_in("AWS_ENDPOINT_URL_STS")?.unwrap_or_else(|| aws_endpoint("sts", region));
        config.push((Config::StsEndpoint, sts));
    } else if let Some(path) = variable("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI") {
        if !path.starts_with('/') || path.parse::<Uri>().is_err() {
            return Err(StorageError::usage(
                "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI is not a path",
            ));
        }
        config.push((Config::ContainerCredentialsRelativeUri, path));
    } else if let Some(url) = url_in("AWS_CONTAINER_CREDENTIALS_FULL_URI")? {
        let file = required(
            "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE",
            "AWS_CONTAINER_CREDENTIALS_FULL_URI",
        )?;
        config.push((Config::ContainerCredentialsFullUri, url));
        config.push((Config::ContainerAuthorizationTokenFile, file));
    } else if variable("AWS_EC2_METADATA_DISABLED").is_some_and(|v| v.eq_ignore_ascii_case("true"))
    {
        return Err(StorageError::denied(
            "--credentials instance needs the instance metadata service; unset \
             AWS_EC2_METADATA_DISABLED",
        ));
    } else {
        let endpoint = url_in("AWS_EC2_METADATA_SERVICE_ENDPOINT")?;
        config.extend(endpoint.map(|url| (Config::MetadataEndpoint, url)));
    }
    Ok(config)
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
    let parsed = url::Url::parse(text).ok().filter(|url| {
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

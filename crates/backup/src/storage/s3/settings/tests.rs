use super::*;
use crate::storage::StorageErrorKind as Kind;
use crate::tests::marked_encodings;

const KEYS: &str = "AWS_ACCESS_KEY_ID=id AWS_SECRET_ACCESS_KEY=hidden";
const WEB_IDENTITY: &str = "AWS_WEB_IDENTITY_TOKEN_FILE=t AWS_ROLE_ARN=r";

/// `variables` is a list of `NAME=value`.
fn resolve(options: &StorageOptions, variables: &str) -> Result<Settings, StorageError> {
    Settings::resolve(options, &|name| {
        let mut pairs = variables.split(' ').filter_map(|pair| pair.split_once('='));
        pairs.find(|(key, _)| *key == name).map(|(_, value)| value.to_owned())
    })
}

fn auto(variables: &str) -> Result<Settings, StorageError> {
    resolve(&StorageOptions::default(), variables)
}

/// The URL that instance credentials would be requested from.
fn issuer(variables: &str) -> Result<String, StorageError> {
    let options =
        StorageOptions { credentials: Credentials::Instance, ..StorageOptions::default() };
    match resolve(&options, variables)?.credentials {
        Source::Keys(_) => panic!("keys were used"),
        Source::Metadata { endpoint: url }
        | Source::Role(Issuer::WebIdentity { sts: url, .. } | Issuer::Container { url, .. }) => {
            Ok(url)
        }
    }
}

fn home() -> (tempfile::TempDir, String) {
    let home = tempfile::tempdir().unwrap();
    let folder = home.path().join(".aws");
    std::fs::create_dir(&folder).unwrap();
    let credentials = "\u{feff}[default]\r\naws_access_key_id = file ; old\r\n# region = no\r\n\
                       AWS_SECRET_ACCESS_KEY=a#b=\r\n[half]\naws_access_key_id=half\n";
    let config = "[default]\naws_access_key_id=unused\naws_secret_access_key=unused\n\
                  [profile work] # note\ns3 =\n  endpoint_url = http://work\n  region = nested\n\
                  region = eu-west-1\nca_bundle = work.pem\naws_access_key_id = config\n\
                  aws_secret_access_key = s\naws_session_token = t\n\
                  [profile 'colon']\nregion: eu-north-1\nendpoint_url : http://colon:1\n\
                  [profile sso]\nsso_session = company\n";
    std::fs::write(folder.join("credentials"), credentials).unwrap();
    std::fs::write(folder.join("config"), config).unwrap();
    let variable = format!("HOME={}", home.path().display());
    (home, variable)
}

#[test]
fn keys_come_from_the_environment_then_from_the_profile() {
    let (_folder, home) = home();
    for (variables, expected) in [
        (format!("{home} AWS_PROFILE=work {KEYS}"), "id hidden None"),
        (format!("{home} AWS_ACCESS_KEY_ID="), "file a#b= None"),
        (format!("{home} AWS_PROFILE=work"), "config s Some(\"t\")"),
        (format!("{home} AWS_SHARED_CREDENTIALS_FILE=/dev/null"), "unused unused None"),
    ] {
        let Source::Keys(keys) = auto(&variables).unwrap().credentials else { panic!("no keys") };
        assert_eq!(format!("{} {} {:?}", keys.id, keys.secret, keys.token), expected);
    }
}

#[test]
fn options_override_variables_which_override_the_profile() {
    let (_folder, home) = home();
    let show = |settings: Result<Settings, _>| {
        let Settings { endpoint, region, ca_file, .. } = settings.unwrap();
        format!("{endpoint} {region} {}", ca_file.unwrap_or_default().display())
    };
    assert_eq!(show(auto(KEYS)), "https://s3.us-east-1.amazonaws.com us-east-1 ");
    let profile = format!("{home} AWS_PROFILE=work");
    assert_eq!(show(auto(&profile)), "http://work eu-west-1 work.pem");
    let general =
        format!("{profile} AWS_ENDPOINT_URL=http://a/ AWS_DEFAULT_REGION=a AWS_CA_BUNDLE=a");
    assert_eq!(show(auto(&general)), "http://a a a");
    let specific = format!("{general} AWS_ENDPOINT_URL_S3=https://b:9000 AWS_REGION=b");
    assert_eq!(show(auto(&specific)), "https://b:9000 b a");
    let options = StorageOptions {
        endpoint: Some("http://[::1]:1".into()),
        region: Some("c".into()),
        ca_file: Some("c".into()),
        ..StorageOptions::default()
    };
    assert_eq!(show(resolve(&options, &specific)), "http://[::1]:1 c c");
}

#[test]
fn instance_credentials_are_chosen_only_on_request() {
    for (variables, url) in [
        ("", "http://169.254.169.254"),
        ("AWS_EC2_METADATA_SERVICE_ENDPOINT_MODE=IPv6", "http://[fd00:ec2::254]"),
        ("AWS_EC2_METADATA_SERVICE_ENDPOINT=http://mock", "http://mock"),
        (WEB_IDENTITY, "https://sts.us-east-1.amazonaws.com"),
        ("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI=/c", "http://169.254.170.2/c"),
        ("AWS_CONTAINER_CREDENTIALS_FULL_URI=https://mock/c/?a=b", "https://mock/c/?a=b"),
        ("AWS_CONTAINER_CREDENTIALS_FULL_URI=http://localhost:1/c", "http://localhost:1/c"),
        ("AWS_CONTAINER_CREDENTIALS_FULL_URI=http://[fd00:ec2::23]/c", "http://[fd00:ec2::23]/c"),
    ] {
        let error = auto(variables).err().expect(variables);
        assert_eq!(error.kind(), Kind::Denied);
        assert!(error.to_string().contains("--credentials instance"), "{error}");
        assert_eq!(issuer(&format!("{variables} {KEYS}")).unwrap(), url);
    }
    for refused in [
        "AWS_WEB_IDENTITY_TOKEN_FILE=t",
        "AWS_CONTAINER_CREDENTIALS_FULL_URI=http://mock",
        "AWS_EC2_METADATA_DISABLED=true",
    ] {
        assert!(issuer(refused).is_err(), "{refused}");
    }
}

#[test]
fn wrong_settings_are_named_without_secrets() {
    let (_folder, home) = home();
    for (variables, kind, hint) in [
        ("AWS_SECRET_ACCESS_KEY=hidden".to_owned(), Kind::Denied, "no AWS_ACCESS_KEY_ID"),
        (format!("{home} AWS_PROFILE=half"), Kind::Denied, "no AWS_SECRET_ACCESS_KEY"),
        (format!("{home} AWS_PROFILE=sso"), Kind::Denied, "sso_session"),
        (format!("{home} AWS_PROFILE=typo"), Kind::Usage, "\"typo\" does not exist"),
        (format!("{KEYS} AWS_SESSION_TOKEN=hidden\nline"), Kind::Denied, "invalid characters"),
        (format!("{KEYS} AWS_REGION=a/b"), Kind::Usage, "--s3-region"),
        (format!("{KEYS} AWS_ENDPOINT_URL=host:9000"), Kind::Usage, "https://HOST"),
        (format!("{KEYS} AWS_ENDPOINT_URL=http://id:hidden@host"), Kind::Usage, "https://HOST"),
        (format!("{KEYS} AWS_MAX_ATTEMPTS=0"), Kind::Usage, "AWS_MAX_ATTEMPTS"),
        (format!("{KEYS} HTTPS_PROXY=ftp://id:hidden@host"), Kind::Usage, "HTTPS_PROXY"),
    ] {
        let error = auto(&variables).err().expect(&variables);
        assert_eq!(error.kind(), kind, "{error}");
        assert!(error.to_string().contains(hint), "{error}");
        assert!(!format!("{error:?}").contains("hidden"), "{error}");
    }
}

#[test]
fn a_profile_is_chosen_and_read_as_by_the_aws_cli() {
    let (_folder, home) = home();
    let variables = format!("{home} {KEYS} AWS_DEFAULT_PROFILE=colon");
    let settings = auto(&variables).unwrap();
    assert_eq!([settings.region, settings.endpoint], ["eu-north-1", "http://colon:1"]);
    assert_eq!(auto(&format!("{variables} AWS_PROFILE=work")).unwrap().region, "eu-west-1");
}

#[test]
fn s3_and_sts_default_to_the_domain_of_the_region() {
    let options =
        StorageOptions { credentials: Credentials::Instance, ..StorageOptions::default() };
    for (region, suffix) in
        [("eu-west-1", "com"), ("cn-north-1", "com.cn"), ("eusc-de-east-1", "eu")]
    {
        let variables = format!("AWS_WEB_IDENTITY_TOKEN_FILE=t AWS_ROLE_ARN=r AWS_REGION={region}");
        let settings = resolve(&options, &variables).unwrap();
        assert_eq!(settings.endpoint, format!("https://s3.{region}.amazonaws.{suffix}"));
        assert_eq!(issuer(&variables).unwrap(), format!("https://sts.{region}.amazonaws.{suffix}"));
    }
}

#[test]
fn s3_and_sts_take_their_endpoints_in_the_order_of_the_aws_sdks() {
    let file = tempfile::NamedTempFile::new().unwrap();
    let config = "[services local]\ns3 =\n  endpoint_url = http://s3\n\
                  sts =\n  endpoint_url = http://sts\n\
                  [services partial]\nsts =\n  endpoint_url = http://sts\n\
                  [default]\nendpoint_url = http://all\n\
                  [profile local]\nendpoint_url = http://all\nservices = local\n\
                  [profile partial]\nendpoint_url = http://all\nservices = partial\n\
                  [profile off]\nservices = local\nignore_configured_endpoint_urls = true\n\
                  [profile typo]\nservices = typo\n";
    std::fs::write(&file, config).unwrap();
    let common = format!("{KEYS} {WEB_IDENTITY} AWS_CONFIG_FILE={}", file.path().display());
    let amazon = "https://s3.us-east-1.amazonaws.com https://sts.us-east-1.amazonaws.com";
    for (variables, expected) in [
        ("", "http://all http://all"),
        ("AWS_PROFILE=local", "http://s3 http://sts"),
        ("AWS_PROFILE=partial", "http://all http://sts"),
        ("AWS_PROFILE=local AWS_ENDPOINT_URL=http://a", "http://a http://a"),
        ("AWS_ENDPOINT_URL=http://a AWS_ENDPOINT_URL_STS=http://b", "http://a http://b"),
        ("AWS_ENDPOINT_URL=http://a AWS_IGNORE_CONFIGURED_ENDPOINT_URLS=True", amazon),
        ("AWS_PROFILE=off AWS_ENDPOINT_URL_S3=http://a", amazon),
        ("AWS_PROFILE=off AWS_IGNORE_CONFIGURED_ENDPOINT_URLS=false", "http://s3 http://sts"),
    ] {
        let variables = format!("{common} {variables}");
        let (s3, sts) = (auto(&variables).unwrap().endpoint, issuer(&variables).unwrap());
        assert_eq!(format!("{s3} {sts}"), expected, "{variables}");
    }
    let flag = StorageOptions { endpoint: Some("http://flag".into()), ..StorageOptions::default() };
    let settings = resolve(&flag, &format!("{common} AWS_PROFILE=off")).unwrap();
    assert_eq!(settings.endpoint, "http://flag");
    let error = auto(&format!("{common} AWS_PROFILE=typo")).err().unwrap();
    assert!(error.to_string().contains("[services typo]"), "{error}");
}

#[test]
fn the_files_are_read_with_any_byte_order_mark_and_never_skipped_for_their_content() {
    let (folder, home) = home();
    let write = |name: &str, content: &[u8]| {
        std::fs::write(folder.path().join(".aws").join(name), content).unwrap();
    };
    let credentials = "[default]\r\naws_access_key_id = a\r\naws_secret_access_key = b\r\n";
    let config = "[default]\r\nendpoint_url = http://c\r\nmax_attempts = 4\r\n";
    for (credentials, config) in marked_encodings(credentials).iter().zip(marked_encodings(config))
    {
        write("credentials", credentials);
        write("config", &config);
        let settings = auto(&home).unwrap();
        let Source::Keys(keys) = settings.credentials else { panic!("no keys") };
        assert_eq!([keys.id, keys.secret, settings.endpoint], ["a", "b", "http://c"]);
        assert_eq!(settings.max_attempts, 4);
    }
    write("config", b"[default]\n# caf\xe9\nendpoint_url = http://c\n");
    let error = auto(&format!("{home} {KEYS}")).err().unwrap();
    assert!(error.to_string().contains("line 2"), "{error}");
}

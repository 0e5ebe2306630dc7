//! Configures the S3 client from the `AWS_*` variables.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use std::{env, fs, io};

use coterie_protocol::tls::provider;
use object_store::aws::{AmazonS3, AmazonS3Builder, AmazonS3ConfigKey as Setting, Checksum};
use object_store::{BackoffConfig, Certificate, ClientOptions, RetryConfig};

use super::error::BucketError;
use super::retries::Connector;

/// Time limit for the answer to a request, and for each further chunk of a download.
const ANSWERED_WITHIN: Duration = Duration::from_secs(60);
/// Time after which a request is not attempted again.
const RETRIED_FOR: Duration = Duration::from_secs(120);

type Variables = BTreeMap<String, String>;

/// Returns a client for a bucket. Sends no request.
pub fn store(bucket: &str, checksum: Option<Checksum>) -> Result<AmazonS3, BucketError> {
    // The HTTP client takes the provider of the process. This fails only if there is one already.
    let _ = Arc::unwrap_or_clone(provider()).install_default();
    let mut builder = configure(&variables())?.with_bucket_name(bucket);
    if let Some(checksum) = checksum {
        builder = builder.with_checksum_algorithm(checksum);
    }
    builder.build().map_err(BucketError::settings)
}

/// Secrets often end with a newline, and templates leave variables empty.
fn variables() -> Variables {
    let variables = env::vars_os().filter_map(|(name, value)| {
        let (name, value) = (name.into_string().ok()?, value.to_str()?.trim().to_owned());
        (name.starts_with("AWS_") && !value.is_empty()).then_some((name, value))
    });
    variables.collect()
}

fn configure(variables: &Variables) -> Result<AmazonS3Builder, BucketError> {
    let mut builder = AmazonS3Builder::new()
        .with_http_connector(Connector)
        .with_retry(retries(variables)?)
        .with_client_options(client_options(variables)?);
    for (name, value) in variables {
        if let Ok(setting) = name.to_ascii_lowercase().parse() {
            builder = builder.with_config(setting, value);
        }
    }
    match has_credentials(&builder) || may_ask_instance(variables) {
        true => Ok(builder),
        false => Err(BucketError::NoCredentials),
    }
}

/// Returns the name and value of the variable that sets the endpoint.
fn endpoint(variables: &Variables) -> Option<(&String, &String)> {
    let names = ["AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL", "AWS_ENDPOINT"];
    names.iter().find_map(|it| variables.get_key_value(*it))
}

fn retries(variables: &Variables) -> Result<RetryConfig, BucketError> {
    const NAME: &str = "AWS_MAX_ATTEMPTS";
    let attempts = variables.get(NAME).map_or(Ok(usize::MAX), |it| it.parse());
    let retries = attempts.ok().and_then(|it| it.checked_sub(1));
    Ok(RetryConfig {
        max_retries: retries.ok_or(BucketError::Variable(NAME.into(), "a number from 1 on"))?,
        retry_timeout: RETRIED_FOR,
        // With the default of 2, the random pauses hardly grow.
        backoff: BackoffConfig {
            base: 3.0,
            ..BackoffConfig::default()
        },
    })
}

fn client_options(variables: &Variables) -> Result<ClientOptions, BucketError> {
    // A limit for a whole request would end large downloads.
    let options = ClientOptions::new().with_timeout_disabled();
    let mut options = options.with_read_timeout(ANSWERED_WITHIN);
    match endpoint(variables) {
        Some((_, url)) if url.starts_with("http://") => {
            // The client would fail in a container without CA certificates. With keys, it connects to nothing else.
            let has_keys = variables.contains_key("AWS_ACCESS_KEY_ID");
            options = options.with_no_system_certificates(has_keys);
            options = options.with_allow_http(true);
        }
        Some((name, url)) if !url.starts_with("https://") => {
            let expected = "a URL that begins with https:// or http://";
            return Err(BucketError::Variable(name.clone(), expected));
        }
        _ => {}
    }
    if let Some(path) = variables.get("AWS_CA_BUNDLE").map(PathBuf::from) {
        let parse = |pem: Vec<u8>| Certificate::from_pem_bundle(&pem).map_err(io::Error::other);
        let bundle = fs::read(&path).and_then(parse);
        for certificate in bundle.map_err(|source| BucketError::Certificates { path, source })? {
            options = options.with_root_certificate(certificate);
        }
        options = options.with_no_system_certificates(true);
    }
    Ok(options)
}

/// Whether the library has a source of credentials. Without one, it asks the metadata service of an EC2 instance.
fn has_credentials(builder: &AmazonS3Builder) -> bool {
    let has = |setting| builder.get_config_value(&setting).is_some();
    has(Setting::AccessKeyId) && has(Setting::SecretAccessKey)
        || has(Setting::WebIdentityTokenFile) && has(Setting::RoleArn)
        || has(Setting::ContainerCredentialsRelativeUri)
        || has(Setting::ContainerCredentialsFullUri)
            && has(Setting::ContainerAuthorizationTokenFile)
}

/// The library does not know this variable. An endpoint is rarely one of AWS, so the default with one is not to ask.
fn may_ask_instance(variables: &Variables) -> bool {
    match variables.get("AWS_EC2_METADATA_DISABLED") {
        Some(value) => value.eq_ignore_ascii_case("false"),
        None => endpoint(variables).is_none(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Builds no client, so nothing is sent.
    fn is_accepted(line: &str) -> bool {
        let pairs = line.split_whitespace().filter_map(|it| it.split_once('='));
        let variables = pairs.map(|(name, value)| (format!("AWS_{name}"), value.to_owned()));
        configure(&variables.collect()).is_ok()
    }

    #[test]
    fn instance_metadata_is_used_only_where_it_is_wanted() {
        for (line, expected) in [
            ("", true),
            ("EC2_METADATA_DISABLED=True", false),
            ("ENDPOINT_URL=http://127.0.0.1:1", false),
            ("ENDPOINT_URL_S3=https://127.0.0.1:1", false),
            ("ENDPOINT_URL=https://a EC2_METADATA_DISABLED=false", true),
        ] {
            assert_eq!(is_accepted(line), expected, "{line}");
        }
    }

    #[test]
    fn half_of_a_source_of_credentials_is_none() {
        for halves in [
            ["ACCESS_KEY_ID=a", "SECRET_ACCESS_KEY=b"],
            ["WEB_IDENTITY_TOKEN_FILE=a", "ROLE_ARN=b"],
            [
                "CONTAINER_CREDENTIALS_FULL_URI=a",
                "CONTAINER_AUTHORIZATION_TOKEN_FILE=b",
            ],
        ] {
            let accepts = |it: &str| is_accepted(&format!("EC2_METADATA_DISABLED=true {it}"));
            assert!(accepts(&halves.join(" ")), "{halves:?}");
            assert!(!halves.into_iter().any(accepts), "{halves:?}");
        }
    }
}

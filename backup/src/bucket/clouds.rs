//! Builds the client of a cloud from flags and variables.
//!
//! `object_store` panics at its first request if a setting fits no URL or header, so every setting is checked here.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey, Checksum};
use object_store::azure::{AzureConfigKey, MicrosoftAzureBuilder};
use object_store::gcp::{GoogleCloudStorageBuilder, GoogleConfigKey};
use object_store::local::LocalFileSystem;
use object_store::multipart::MultipartStore;
use object_store::{ClientOptions, ObjectStore, RetryConfig};

use super::BucketSettings;
use super::address::{BucketAddress, Cloud, is_plain_name, is_server_url};
use super::ca_file::CaFile;
use super::client::one_line;
use super::guards::{CheckedCredentials, GuardedConnector, Outages};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// The library's own retries only bridge a hiccup. The caller decides what follows a failure.
const RETRIES_MAX: usize = 3;
const RETRY_TIMEOUT: Duration = Duration::from_secs(20);
/// The longest value of a variable. It may be sent within a URL, whose length is limited.
const VALUE_BYTES_MAX: usize = 16 << 10;

pub(super) struct CloudClient {
    pub(super) store: Arc<dyn ObjectStore>,
    /// `None` for a directory.
    pub(super) parts: Option<Arc<dyn MultipartStore>>,
    pub(super) outages: Outages,
    /// Where the credentials come from.
    pub(super) credentials: &'static str,
}

impl CloudClient {
    fn new(store: impl ObjectStore + MultipartStore, connector: GuardedConnector, credentials: &'static str) -> Self {
        let store = Arc::new(store);
        CloudClient { parts: Some(store.clone()), store, outages: connector.outages, credentials }
    }
}

/// The error is one line, and shows no credentials.
pub(super) fn connect(address: &BucketAddress, settings: &BucketSettings) -> Result<CloudClient, String> {
    if settings.endpoint.as_deref().is_some_and(|endpoint| !is_server_url(endpoint)) {
        return Err("the endpoint must be a URL such as https://HOST:PORT".to_owned());
    }
    if settings.region.as_deref().is_some_and(|region| !is_plain_name(region)) {
        return Err("a region is a name such as eu-central-1".to_owned());
    }
    // It fails only if a provider is installed already.
    drop(certificates::tls_provider().install_default());

    let ca_file = settings.ca_file.clone().or_else(|| amazon_ca_bundle(address, settings));
    let ca_file = ca_file.as_deref().map(CaFile::read).transpose()?;
    let connector = GuardedConnector { ca_file, ..Default::default() };
    match address.cloud {
        Cloud::Amazon => amazon(&address.bucket, settings, connector),
        Cloud::Google => google(&address.bucket, settings, connector),
        Cloud::Azure => azure(&address.bucket, settings, connector),
        Cloud::Directory => {
            let store = Arc::new(LocalFileSystem::new().with_fsync(true));
            Ok(CloudClient { store, parts: None, outages: connector.outages, credentials: "none" })
        }
    }
}

/// The file that `AWS_CA_BUNDLE` names, if it exists and the bucket has TLS.
fn amazon_ca_bundle(address: &BucketAddress, settings: &BucketSettings) -> Option<PathBuf> {
    let is_clear = settings.endpoint.as_deref().is_some_and(|endpoint| endpoint.starts_with("http://"));
    let (_, file) = settings.variables.iter().find(|(name, _)| name == "AWS_CA_BUNDLE")?;
    Some(PathBuf::from(file.trim())).filter(|file| address.cloud == Cloud::Amazon && !is_clear && file.is_file())
}

fn amazon(bucket: &str, settings: &BucketSettings, connector: GuardedConnector) -> Result<CloudClient, String> {
    use AmazonS3ConfigKey as Key;
    let mut variables = CloudVariables::<Key>::read(settings, "AWS_", &[])?;
    // Object Lock demands a checksum. `none` is for the makes of S3 that refuse one.
    let has_choice = variables.get(&Key::Checksum).is_some();
    variables.0.retain(|(key, value)| *key != Key::Checksum || !value.eq_ignore_ascii_case("none"));
    let endpoint = settings.endpoint.as_deref().or(variables.get(&Key::S3Endpoint)).or(variables.get(&Key::Endpoint));
    let region = settings.region.as_deref().or(variables.get(&Key::Region)).or(variables.get(&Key::DefaultRegion));
    let region = region.unwrap_or("us-east-1");
    // The cloud's own URLs have the region in their host, and may have the bucket there too.
    if endpoint.is_none() && !is_server_url(&format!("https://{bucket}.s3.{region}.amazonaws.com")) {
        return Err("bucket and region make no valid host name".to_owned());
    }
    let mut builder = AmazonS3Builder::new().with_client_options(client_options(endpoint));
    builder = variables.apply(builder, AmazonS3Builder::with_config);
    if !has_choice {
        builder = builder.with_checksum_algorithm(Checksum::SHA256);
    }
    if let Some(endpoint) = endpoint {
        builder = builder.with_config(Key::S3Endpoint, endpoint);
    }
    // Not every make of S3 deletes in bulk, and the library panics at some answers to that call.
    builder = builder.with_bucket_name(bucket).with_region(region).with_config(Key::DisableBulkDelete, "true");
    builder = builder.with_retry(retries()).with_http_connector(connector.clone());
    let fetched = Arc::clone(builder.clone().build().map_err(not_built)?.credentials());
    let store = builder.with_credentials(Arc::new(CheckedCredentials(fetched))).build().map_err(not_built)?;
    let sources = [
        (Key::AccessKeyId, "AWS_ACCESS_KEY_ID"),
        (Key::WebIdentityTokenFile, "AWS_WEB_IDENTITY_TOKEN_FILE"),
        (Key::ContainerCredentialsRelativeUri, "the role of the ECS task"),
        (Key::ContainerCredentialsFullUri, "EKS Pod Identity"),
    ];
    Ok(CloudClient::new(store, connector, variables.source(&sources)))
}

fn google(bucket: &str, settings: &BucketSettings, connector: GuardedConnector) -> Result<CloudClient, String> {
    use GoogleConfigKey as Key;
    let variables = CloudVariables::<Key>::read(settings, "GOOGLE_", &[])?;
    let endpoint = settings.endpoint.as_deref().or(variables.get(&Key::BaseUrl));
    let mut builder = GoogleCloudStorageBuilder::new().with_client_options(client_options(endpoint));
    builder = variables.apply(builder, GoogleCloudStorageBuilder::with_config);
    // Not every make of this API deletes in bulk. `object_store` does so from 0.14.3 on, and has no such key before.
    if let Ok(key) = "google_disable_bulk_delete".parse() {
        builder = builder.with_config(key, "true");
    }
    // Always set, so that no unchecked URL comes from the file of a service account.
    builder = builder.with_base_url(endpoint.unwrap_or("https://storage.googleapis.com").trim_end_matches('/'));
    builder = builder.with_bucket_name(bucket).with_retry(retries()).with_http_connector(connector.clone());
    let fetched = Arc::clone(builder.clone().build().map_err(not_built)?.credentials());
    let store = builder.with_credentials(Arc::new(CheckedCredentials(fetched))).build().map_err(not_built)?;
    let sources = [
        (Key::BearerToken, "GOOGLE_BEARER_TOKEN"),
        (Key::ServiceAccount, "GOOGLE_SERVICE_ACCOUNT"),
        (Key::ServiceAccountKey, "GOOGLE_SERVICE_ACCOUNT_KEY"),
        (Key::ApplicationCredentials, "GOOGLE_APPLICATION_CREDENTIALS"),
    ];
    Ok(CloudClient::new(store, connector, variables.source(&sources)))
}

fn azure(container: &str, settings: &BucketSettings, connector: GuardedConnector) -> Result<CloudClient, String> {
    use AzureConfigKey as Key;
    let variables = CloudVariables::<Key>::read(settings, "AZURE_", &["IDENTITY_ENDPOINT"])?;
    let endpoint = settings.endpoint.as_deref().or(variables.get(&Key::Endpoint));
    if variables.get(&Key::AccountName).is_none() {
        return Err("set AZURE_STORAGE_ACCOUNT_NAME".to_owned());
    }
    let mut builder = MicrosoftAzureBuilder::new().with_client_options(client_options(endpoint));
    builder = variables.apply(builder, MicrosoftAzureBuilder::with_config);
    if let Some(endpoint) = endpoint {
        builder = builder.with_endpoint(endpoint.to_owned());
    }
    // The emulator's mode would take an unchecked URL from a variable, and allow clear text.
    builder = builder.with_use_emulator(false).with_container_name(container);
    builder = builder.with_retry(retries()).with_http_connector(connector.clone());
    let fetched = Arc::clone(builder.clone().build().map_err(not_built)?.credentials());
    let store = builder.with_credentials(Arc::new(CheckedCredentials(fetched))).build().map_err(not_built)?;
    let sources = [
        (Key::Token, "AZURE_STORAGE_TOKEN"),
        (Key::AccessKey, "AZURE_STORAGE_ACCOUNT_KEY"),
        (Key::FederatedTokenFile, "AZURE_FEDERATED_TOKEN_FILE"),
        (Key::ClientSecret, "AZURE_CLIENT_SECRET"),
        (Key::SasKey, "AZURE_STORAGE_SAS_TOKEN"),
    ];
    Ok(CloudClient::new(store, connector, variables.source(&sources)))
}

/// The variables that the library knows for one cloud, with checked values.
struct CloudVariables<'a, Key>(Vec<(Key, &'a str)>);

impl<'a, Key: std::str::FromStr + PartialEq + Copy> CloudVariables<'a, Key> {
    fn read(settings: &'a BucketSettings, prefix: &str, further: &[&str]) -> Result<CloudVariables<'a, Key>, String> {
        let mut known = Vec::new();
        for (name, value) in &settings.variables {
            // A Secret that was made from a file often ends with a newline.
            let value = value.trim();
            let is_ours = name.starts_with(prefix) || further.contains(&name.as_str());
            // Only the endpoint decides about clear text.
            if is_ours
                && !value.is_empty()
                && !name.ends_with("_ALLOW_HTTP")
                && let Ok(key) = name.to_ascii_lowercase().parse()
            {
                check_variable(name, value).map_err(|expected| format!("the variable {name} must be {expected}"))?;
                known.push((key, value));
            }
        }
        Ok(CloudVariables(known))
    }

    fn get(&self, key: &Key) -> Option<&'a str> {
        self.0.iter().rfind(|(known, _)| known == key).map(|(_, value)| *value)
    }

    fn apply<Builder>(&self, builder: Builder, set: impl Fn(Builder, Key, String) -> Builder) -> Builder {
        self.0.iter().fold(builder, |builder, (key, value)| set(builder, *key, (*value).to_owned()))
    }

    /// The first of the sources that is set.
    fn source(&self, sources: &[(Key, &'static str)]) -> &'static str {
        let set = sources.iter().find(|(key, _)| self.get(key).is_some());
        set.map_or("the machine's identity, from the cloud's metadata address", |(_, source)| source)
    }
}

/// The error says what the value must be.
fn check_variable(name: &str, value: &str) -> Result<(), &'static str> {
    let has = |parts: &[&str]| parts.iter().any(|part| name.contains(part));
    let (is_valid, expected) = if has(&["SERVICE_ACCOUNT", "_FILE", "APPLICATION_CREDENTIALS", "_CA_CERTIFICATE"]) {
        // A path, JSON or PEM, which the library reads with care.
        (true, "")
    } else if has(&["_RELATIVE_URI"]) {
        (value.starts_with('/') && is_server_url(&format!("http://host{value}")), "a path that begins with a slash")
    } else if has(&["ENDPOINT", "_URL", "_URI", "_HOST"]) && !has(&["_USE_", "_PROXY", "_HOSTED_", "_PER_HOST"]) {
        (is_server_url(value), "a URL such as https://HOST:PORT")
    } else if has(&["REGION", "ACCOUNT_NAME", "TENANT_ID", "AUTHORITY_ID"]) {
        (is_plain_name(value), "a name of letters, digits, dots and dashes")
    } else {
        let is_printable = value.bytes().all(|byte| byte == b' ' || byte.is_ascii_graphic());
        (is_printable && value.len() <= VALUE_BYTES_MAX, "one line of printable ASCII")
    };
    if is_valid { Ok(()) } else { Err(expected) }
}

fn client_options(endpoint: Option<&str>) -> ClientOptions {
    let is_clear = endpoint.is_some_and(|endpoint| endpoint.starts_with("http://"));
    // The caller limits the time of each call by its size. Clear text must work on a system without certificates.
    let options = ClientOptions::new().with_timeout_disabled().with_connect_timeout(CONNECT_TIMEOUT);
    options.with_allow_http(is_clear).with_no_system_certificates(is_clear)
}

fn retries() -> RetryConfig {
    RetryConfig { max_retries: RETRIES_MAX, retry_timeout: RETRY_TIMEOUT, ..RetryConfig::default() }
}

fn not_built(error: object_store::Error) -> String {
    let line = one_line(&error);
    let lacks_roots = line.contains("No CA certificates");
    if lacks_roots { format!("{line}; install the system's root certificates, or name a CA file") } else { line }
}

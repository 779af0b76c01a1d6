//! Turns the settings of a node into the client of a store.
//!
//! A builder of `object_store` that has no key asks the metadata service of its cloud. So a builder gets a
//! key, unless the operator has chosen the credentials of the platform.

use crate::bucket::Bucket;
use crate::key_file::{optional, required};
use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey, Checksum};
use object_store::azure::{AzureConfigKey, MicrosoftAzureBuilder};
use object_store::client::SpawnedReqwestConnector;
use object_store::gcp::GoogleCloudStorageBuilder;
use object_store::local::LocalFileSystem;
use object_store::path::Path;
use object_store::{BackoffConfig, Certificate, ClientOptions, ObjectStore, RetryConfig};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use thiserror::Error;
use tokio::runtime::Handle;

/// A few quick retries hide a closed connection. The callers repeat everything else.
const RETRIES: RetryConfig = RetryConfig {
    backoff: BackoffConfig {
        init_backoff: Duration::from_millis(50),
        max_backoff: Duration::from_millis(300),
        base: 2.0,
    },
    max_retries: 3,
    retry_timeout: Duration::from_secs(5),
};
const URL_HELP: &str = "use s3://BUCKET/PREFIX, gs://BUCKET/PREFIX, az://CONTAINER/PREFIX or a folder; a server belongs in tier_endpoint, and keys in tier_key_file";

/// Where the bucket is.
#[derive(Clone, PartialEq, Eq)]
pub struct BucketSettings {
    /// `tier_url`.
    pub url: String,
    /// `tier_endpoint`.
    pub endpoint: Option<String>,
    /// `tier_region`.
    pub region: Option<String>,
    /// The content of `tier_ca_file`.
    pub authorities: Option<String>,
    /// `None` is enough only for a folder.
    pub credentials: Option<BucketCredentials>,
}

/// How a node proves that it may use the bucket.
#[derive(Clone, PartialEq, Eq)]
pub enum BucketCredentials {
    /// The content of `tier_key_file`.
    Key(String),
    /// The environment variables and the metadata service of the cloud.
    Platform,
}

/// Why settings cannot be used.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[error("{message}")]
pub struct BucketSettingsError {
    /// What is wrong.
    pub message: String,
    /// What to do.
    pub help: &'static str,
}

impl BucketSettingsError {
    pub(crate) fn new(message: impl Into<String>, help: &'static str) -> BucketSettingsError {
        BucketSettingsError { message: message.into(), help }
    }
}

enum StoreBuilder {
    Folder(PathBuf),
    S3(Box<AmazonS3Builder>),
    Gcs(Box<GoogleCloudStorageBuilder>),
    Azure(Box<MicrosoftAzureBuilder>),
}

impl BucketSettings {
    /// Checks the settings. Sends and creates nothing.
    pub fn check(&self) -> Result<(), BucketSettingsError> {
        self.builder().and(self.certificates()).map(drop)
    }

    /// The client. Its sockets belong to the current runtime. Creates a missing folder, and sends nothing.
    pub fn open(&self) -> Result<Bucket, BucketSettingsError> {
        let (builder, prefix) = self.builder()?;
        let location = self.location(&builder).map_err(|cause| self.unusable(cause))?;
        let folder =
            if let StoreBuilder::Folder(path) = &builder { Some(path.clone()) } else { None };
        let store = self.build(builder).map_err(|cause| self.unusable(cause))?;
        Bucket::with_root(store, &self.url, &location, prefix, folder)
            .map_err(|cause| self.unusable(cause))
    }

    /// Gives an open bucket these credentials. Running requests keep the earlier ones.
    pub fn reopen(&self, bucket: &Bucket) -> Result<(), BucketSettingsError> {
        bucket.replace_store(self.build(self.builder()?.0).map_err(|cause| self.unusable(cause))?);
        Ok(())
    }

    fn unusable(&self, cause: impl std::fmt::Display) -> BucketSettingsError {
        BucketSettingsError::new(
            format!("cannot use the bucket {}: {cause}", self.url),
            "check the tier_* settings; see docs/tiering.md",
        )
    }

    fn build(
        &self,
        builder: StoreBuilder,
    ) -> Result<Arc<dyn ObjectStore>, Box<dyn std::error::Error>> {
        let connector = SpawnedReqwestConnector::new(Handle::current());
        macro_rules! cloud {
            ($builder:ident, $variables:literal) => {
                Arc::new(
                    $builder
                        .with_client_options(self.client_options($variables)?)
                        .with_retry(RETRIES)
                        .with_http_connector(connector)
                        .build()?,
                )
            };
        }
        Ok(match builder {
            StoreBuilder::S3(s3) => cloud!(s3, "aws_"),
            StoreBuilder::Gcs(gcs) => cloud!(gcs, "google_"),
            StoreBuilder::Azure(azure) => cloud!(azure, "azure_"),
            StoreBuilder::Folder(folder) => {
                std::fs::create_dir_all(&folder)?;
                Arc::new(LocalFileSystem::new_with_prefix(&folder)?.with_fsync(true))
            }
        })
    }

    fn certificates(&self) -> Result<Vec<Certificate>, BucketSettingsError> {
        let Some(text) = &self.authorities else { return Ok(Vec::new()) };
        let all = Certificate::from_pem_bundle(text.as_bytes()).ok();
        all.filter(|all| !all.is_empty()).ok_or_else(|| {
            BucketSettingsError::new(
                "tier_ca_file has no readable certificate",
                "use the PEM format, which begins with -----BEGIN CERTIFICATE-----",
            )
        })
    }

    /// Java and pyiceberg know neither `az://` nor the folder in which the node runs.
    fn location(&self, builder: &StoreBuilder) -> std::io::Result<String> {
        let (scheme, rest) = self.url.split_once("://").unwrap_or_default();
        Ok(match builder {
            StoreBuilder::Folder(path) => {
                format!("file://{}", std::path::absolute(path)?.display())
            }
            StoreBuilder::Azure(azure) => {
                let account =
                    azure.get_config_value(&AzureConfigKey::AccountName).unwrap_or_default();
                let (container, prefix) = rest.split_once('/').unwrap_or((rest, ""));
                let endpoint = self.endpoint().and_then(|url| url.split_once(".blob."));
                let cloud = endpoint.map_or("core.windows.net", |(_, cloud)| cloud);
                format!("abfss://{container}@{account}.dfs.{cloud}/{prefix}")
            }
            _ => format!("{}://{rest}", scheme.to_ascii_lowercase()),
        })
    }

    /// The builder of the store, and the prefix within it.
    fn builder(&self) -> Result<(StoreBuilder, Path), BucketSettingsError> {
        let invalid = |why: &str| BucketSettingsError::new(format!("tier_url {why}"), URL_HELP);
        let is_scheme = |(scheme, _): &(&str, &str)| !scheme.contains('/');
        let Some((scheme, rest)) = self.url.split_once(':').filter(is_scheme) else {
            return self.folder(&self.url);
        };
        let rest =
            rest.strip_prefix("//").ok_or_else(|| invalid("has no '//' after its scheme"))?;
        let (name, prefix) = rest.split_once('/').unwrap_or((rest, ""));
        let cloud = match scheme.to_ascii_lowercase().as_str() {
            "file" if name.is_empty() => {
                return self
                    .folder(&percent_encoding::percent_decode_str(rest).decode_utf8_lossy());
            }
            "file" => return Err(invalid("needs three slashes before a folder: file:///FOLDER")),
            "s3" => BucketSettings::s3,
            "gs" => BucketSettings::gcs,
            "az" => BucketSettings::azure,
            _ => return Err(invalid(&format!("has the unknown scheme '{scheme}'"))),
        };
        if !is_name(name) {
            return Err(invalid("does not begin with the name of a bucket"));
        }
        let prefix = Path::parse(prefix).ok().filter(|_| !prefix.contains(['?', '#']));
        let prefix = prefix.ok_or_else(|| invalid("has a prefix with '//', '..', '?' or '#'"))?;
        self.check_server()?;
        let credentials = self.credentials.as_ref().ok_or_else(|| {
            BucketSettingsError::new(
                format!("tier_url is {}, but the node has no credentials for it", self.url),
                "set tier_key_file, or tier_credentials = \"platform\" for those of the machine",
            )
        })?;
        Ok((cloud(self, name, credentials)?, prefix))
    }

    fn folder(&self, path: &str) -> Result<(StoreBuilder, Path), BucketSettingsError> {
        // A bucket without its scheme would silently become a folder on this machine.
        if self.endpoint.is_some() || self.region.is_some() || self.credentials.is_some() {
            let message = format!(
                "tier_url is the folder {path}, which needs no endpoint, region or credentials"
            );
            return Err(BucketSettingsError::new(message, URL_HELP));
        }
        Ok((StoreBuilder::Folder(path.into()), Path::default()))
    }

    fn check_server(&self) -> Result<(), BucketSettingsError> {
        let is_url = |text: &str| {
            url::Url::parse(text).is_ok_and(|url| {
                url.username().is_empty() && url.password().is_none() && url.query().is_none()
            }) && (text.starts_with("http://") || text.starts_with("https://"))
                && text
                    .bytes()
                    .all(|byte| byte.is_ascii_alphanumeric() || b":/.-_[]".contains(&byte))
        };
        if !self.endpoint.as_deref().is_none_or(is_url) {
            return Err(BucketSettingsError::new(
                "tier_endpoint is not the URL of a server",
                "write it like https://minio.example.com:9000",
            ));
        }
        match self.region.as_deref().is_none_or(is_name) {
            true => Ok(()),
            false => Err(BucketSettingsError::new(
                "tier_region is not the name of a region",
                "write it like eu-north-1",
            )),
        }
    }

    fn endpoint(&self) -> Option<&str> {
        self.endpoint.as_deref().map(|endpoint| endpoint.trim_end_matches('/'))
    }
}

#[allow(clippy::disallowed_methods, reason = "only `Platform` reads the environment")]
impl BucketSettings {
    /// These options replace those that a builder has taken from the variables with this prefix.
    fn client_options(&self, prefix: &str) -> Result<ClientOptions, BucketSettingsError> {
        let mut client = ClientOptions::new();
        if self.credentials == Some(BucketCredentials::Platform) {
            for (name, value) in std::env::vars_os() {
                let name = name.to_string_lossy().to_ascii_lowercase();
                if let Some(Ok(key)) = name.strip_prefix(prefix).map(str::parse) {
                    client = client.with_config(key, value.to_string_lossy());
                }
            }
        }
        if self.endpoint().is_some_and(|endpoint| endpoint.starts_with("http://")) {
            client = client.with_allow_http(true);
        }
        // `Bucket` gives each request a deadline that depends on its size.
        client = client.with_timeout_disabled();
        Ok(self.certificates()?.into_iter().fold(client, ClientOptions::with_root_certificate))
    }

    fn s3(
        &self,
        name: &str,
        credentials: &BucketCredentials,
    ) -> Result<StoreBuilder, BucketSettingsError> {
        let s3 = match credentials {
            BucketCredentials::Platform => AmazonS3Builder::from_env(),
            BucketCredentials::Key(text) => {
                let s3 = AmazonS3Builder::new()
                    .with_access_key_id(required(text, "aws_access_key_id")?)
                    .with_secret_access_key(required(text, "aws_secret_access_key")?);
                let s3 = optional(text, "aws_checksum_algorithm")?
                    .into_iter()
                    .fold(s3, |s3, name| s3.with_config(AmazonS3ConfigKey::Checksum, name));
                optional(text, "aws_session_token")?
                    .into_iter()
                    .fold(s3, AmazonS3Builder::with_token)
            }
        };
        let s3 = self.region.iter().fold(s3, AmazonS3Builder::with_region);
        let mut s3 = self.endpoint().into_iter().fold(s3, AmazonS3Builder::with_endpoint);
        // Amazon demands a checksum in a bucket with Object Lock. Some other stores refuse its header.
        let endpoints = [AmazonS3ConfigKey::S3Endpoint, AmazonS3ConfigKey::Endpoint];
        let endpoint = endpoints.iter().find_map(|key| s3.get_config_value(key));
        if endpoint.is_none_or(|url| url.contains(".amazonaws.com"))
            && s3.get_config_value(&AmazonS3ConfigKey::Checksum).is_none()
        {
            s3 = s3.with_checksum_algorithm(Checksum::SHA256);
        }
        // Some stores lack the request that deletes many objects.
        Ok(StoreBuilder::S3(s3.with_bucket_name(name).with_disable_bulk_delete(true).into()))
    }

    fn gcs(
        &self,
        name: &str,
        credentials: &BucketCredentials,
    ) -> Result<StoreBuilder, BucketSettingsError> {
        let has_key = |text: &str| {
            serde_json::from_str::<serde_json::Value>(text)
                .is_ok_and(|json| json["private_key"].is_string())
        };
        let gcs = match credentials {
            BucketCredentials::Platform => GoogleCloudStorageBuilder::from_env(),
            BucketCredentials::Key(text) if has_key(text) => {
                GoogleCloudStorageBuilder::new().with_service_account_key(text)
            }
            BucketCredentials::Key(_) => {
                return Err(BucketSettingsError::new(
                    "tier_key_file is not JSON with a 'private_key'",
                    "use the key of a service account",
                ));
            }
        };
        let gcs = self.endpoint().into_iter().fold(gcs, GoogleCloudStorageBuilder::with_base_url);
        // Batches belong to the JSON API, which a server or proxy for the XML API lacks.
        Ok(StoreBuilder::Gcs(gcs.with_bucket_name(name).with_disable_bulk_delete(true).into()))
    }

    fn azure(
        &self,
        name: &str,
        credentials: &BucketCredentials,
    ) -> Result<StoreBuilder, BucketSettingsError> {
        let azure = match credentials {
            BucketCredentials::Platform => MicrosoftAzureBuilder::from_env(),
            BucketCredentials::Key(text) => {
                let has_other_suffix =
                    optional(text, "EndpointSuffix")?.is_some_and(|it| it != "core.windows.net");
                if self.endpoint.is_none()
                    && (has_other_suffix || optional(text, "BlobEndpoint")?.is_some())
                {
                    return Err(BucketSettingsError::new(
                        "tier_key_file names an endpoint of its own",
                        "set tier_endpoint to its URL",
                    ));
                }
                MicrosoftAzureBuilder::new()
                    .with_account(required(text, "account_name")?)
                    .with_access_key(required(text, "account_key")?)
            }
        };
        let azure = self
            .endpoint()
            .map(str::to_owned)
            .into_iter()
            .fold(azure, MicrosoftAzureBuilder::with_endpoint);
        Ok(StoreBuilder::Azure(azure.with_container_name(name).into()))
    }
}

fn is_name(text: &str) -> bool {
    !text.is_empty()
        && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b".-_".contains(&byte))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn settings(url: &str, credentials: Option<BucketCredentials>) -> BucketSettings {
        BucketSettings {
            url: url.to_owned(),
            endpoint: None,
            region: None,
            authorities: None,
            credentials,
        }
    }

    #[test]
    fn a_cloud_without_a_key_is_refused_before_a_client_exists() {
        for url in ["s3://b", "gs://b/p", "az://b/p/"] {
            assert!(settings(url, None).check().unwrap_err().message.contains("no credentials"));
            let empty = settings(url, Some(BucketCredentials::Key(String::new())));
            assert!(empty.check().unwrap_err().message.contains("tier_key_file"));
        }
    }

    #[test]
    fn the_platform_needs_no_key_and_keeps_the_other_settings() {
        let mut platform = settings("s3://b/p/q/", Some(BucketCredentials::Platform));
        platform.region = Some("north".to_owned());
        let Ok((StoreBuilder::S3(s3), prefix)) = platform.builder() else { panic!("not S3") };
        assert_eq!(s3.get_config_value(&AmazonS3ConfigKey::Region).unwrap(), "north");
        assert_eq!(s3.get_config_value(&AmazonS3ConfigKey::Bucket).unwrap(), "b");
        assert_eq!(prefix.as_ref(), "p/q");
    }

    #[test]
    fn only_amazon_gets_checksums() {
        let key = BucketCredentials::Key("aws_access_key_id = a\naws_secret_access_key = b".into());
        for (endpoint, has_checksum) in [
            (None, true),
            (Some("https://s3.eu-north-1.amazonaws.com"), true),
            (Some("https://store.example"), false),
        ] {
            let mut settings = settings("s3://b", Some(key.clone()));
            settings.endpoint = endpoint.map(str::to_owned);
            let Ok((StoreBuilder::S3(s3), _)) = settings.builder() else { panic!("not S3") };
            assert_eq!(s3.get_config_value(&AmazonS3ConfigKey::Checksum).is_some(), has_checksum);
        }
    }

    #[test]
    fn a_key_file_can_demand_checksums() {
        let text =
            "aws_access_key_id = a\naws_secret_access_key = b\naws_checksum_algorithm = sha256";
        let mut settings = settings("s3://b", Some(BucketCredentials::Key(text.to_owned())));
        settings.endpoint = Some("https://store.example".to_owned());
        let Ok((StoreBuilder::S3(s3), _)) = settings.builder() else { panic!("not S3") };
        assert_eq!(s3.get_config_value(&AmazonS3ConfigKey::Checksum).unwrap(), "sha256");
    }

    #[test]
    fn a_file_without_a_certificate_is_refused() {
        for text in ["", "a key", "-----BEGIN CERTIFICATE-----\nAAAA"] {
            let mut settings = settings("s3://b", Some(BucketCredentials::Platform));
            settings.authorities = Some(text.to_owned());
            assert!(settings.check().unwrap_err().message.contains("tier_ca_file"));
        }
    }

    #[test]
    fn locations_are_absolute_and_have_known_schemes() {
        let location = |url, key: Option<&str>| {
            let settings = settings(url, key.map(|key| BucketCredentials::Key(key.to_owned())));
            settings.location(&settings.builder().unwrap().0).unwrap()
        };
        let key = "account_name = shop\naccount_key = a2V5";
        assert_eq!(location("az://c/p", Some(key)), "abfss://c@shop.dfs.core.windows.net/p");
        let here = std::env::current_dir().unwrap();
        assert_eq!(location("./backup", None), format!("file://{}/backup", here.display()));
    }

    #[test]
    fn a_mistyped_url_does_not_become_a_folder() {
        for url in [
            "s3:/b",
            "s3:b",
            "https://host/b",
            "file://b",
            "s3://",
            "s3://key:hidden@b",
            "s3://b/../c",
            "b/p",
        ] {
            let error = settings(url, Some(BucketCredentials::Platform)).check().unwrap_err();
            assert!(
                error.message.starts_with("tier_url") && !error.message.contains("hidden"),
                "{url}"
            );
        }
        for url in ["/a b:c", "file:///a%20b:c"] {
            let builder = settings(url, None).builder().unwrap().0;
            assert!(matches!(builder, StoreBuilder::Folder(path) if path.as_os_str() == "/a b:c"));
        }
    }
}

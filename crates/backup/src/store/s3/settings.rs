//! Reads and checks the endpoint, credentials and certificates for S3.

use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{env, fs, io};

use object_store::RetryConfig;
use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey as Key};
use reqwest::Certificate;

use super::transport::Connector;
use crate::error::Error;
use crate::store::convert::flatten;

const SET_KEYS: &str = "set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY";

pub(in crate::store) struct Settings {
    pub(super) builder: AmazonS3Builder,
    pub(super) ca_bundle: Option<PathBuf>,
    pub(super) is_metadata_disabled: bool,
}

impl Settings {
    pub(in crate::store) fn from_env(bucket: &str, endpoint: Option<&str>) -> Self {
        let mut builder = AmazonS3Builder::from_env().with_bucket_name(bucket);
        if let Some(endpoint) = endpoint {
            builder = builder.with_config(Key::S3Endpoint, endpoint);
        }
        Self {
            builder,
            ca_bundle: env::var_os("AWS_CA_BUNDLE").filter(|path| !path.is_empty()).map(Into::into),
            is_metadata_disabled: env::var_os("AWS_EC2_METADATA_DISABLED")
                .is_some_and(|value| value.eq_ignore_ascii_case("true")),
        }
    }

    /// A builder of clients that make one attempt per request.
    pub(super) fn into_builder(mut self, stall_limit: Duration) -> Result<AmazonS3Builder, Error> {
        if let Some(url) = self.endpoint()? {
            self.builder = self.builder.with_allow_http(url.scheme_str() == Some("http"));
        }
        if self.is_metadata_disabled && self.needs_metadata() {
            return Err(Error::invalid(
                "there are no S3 credentials, and AWS_EC2_METADATA_DISABLED excludes the instance profile",
                format!("{SET_KEYS}, or unset AWS_EC2_METADATA_DISABLED"),
            ));
        }
        let roots = self.ca_bundle.as_deref().map(read_bundle).transpose()?.unwrap_or_default();
        Ok(self
            .builder
            // Objects are deleted one at a time anyway, and not every server has DeleteObjects.
            .with_disable_bulk_delete(true)
            .with_retry(RetryConfig { max_retries: 0, ..RetryConfig::default() })
            .with_http_connector(Connector { roots, stall_limit }))
    }

    fn endpoint(&self) -> Result<Option<http::Uri>, Error> {
        let Some(endpoint) = self.get(Key::S3Endpoint).or_else(|| self.get(Key::Endpoint)) else {
            return Ok(None);
        };
        let url = endpoint.parse::<http::Uri>().ok();
        let Some(url) = url.filter(|url| matches!(url.scheme_str(), Some("http" | "https"))) else {
            return Err(Error::invalid(
                format!("the S3 endpoint `{endpoint}` is not a URL"),
                "write https://HOST:PORT or http://HOST:PORT",
            ));
        };
        // Without keys the library asks the instance metadata service, whose credentials are valid only at AWS.
        let is_aws = url.host().is_some_and(|host| host.ends_with(".amazonaws.com"));
        if !is_aws && !self.has(Key::AccessKeyId) && !self.has(Key::WebIdentityTokenFile) {
            return Err(Error::invalid(
                format!("there are no credentials for {endpoint}"),
                SET_KEYS,
            ));
        }
        Ok(Some(url))
    }

    /// Whether the instance metadata service is the only source of credentials.
    fn needs_metadata(&self) -> bool {
        !(self.has(Key::AccessKeyId)
            || (self.has(Key::WebIdentityTokenFile) && self.has(Key::RoleArn))
            || self.has(Key::ContainerCredentialsRelativeUri)
            || (self.has(Key::ContainerCredentialsFullUri)
                && self.has(Key::ContainerAuthorizationTokenFile))
            || self.get(Key::SkipSignature).is_some_and(|value| value == "true"))
    }

    fn get(&self, key: Key) -> Option<String> {
        self.builder.get_config_value(&key)
    }

    fn has(&self, key: Key) -> bool {
        self.get(key).is_some()
    }
}

fn read_bundle(path: &Path) -> Result<Vec<Certificate>, Error> {
    let read = || {
        let roots = Certificate::from_pem_bundle(&fs::read(path)?).map_err(flatten)?;
        if roots.is_empty() {
            Err(io::Error::other("it contains no certificate"))
        } else {
            Ok(roots)
        }
    };
    read().map_err(|error| {
        Error::invalid(
            format!("cannot use {} as AWS_CA_BUNDLE: {error}", path.display()),
            "set AWS_CA_BUNDLE to a file of PEM certificates, or unset it",
        )
    })
}

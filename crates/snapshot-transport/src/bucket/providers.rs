//! Builds the library's client for the provider that a bucket's URL names.

use std::sync::Arc;

use object_store::aws::{AmazonS3, AmazonS3Builder};
use object_store::azure::MicrosoftAzureBuilder;
use object_store::client::HttpConnector;
use object_store::gcp::GoogleCloudStorageBuilder;
use object_store::{ObjectStore, Result, RetryConfig};

use super::request::{RETRY_PAUSE, RETRY_PERIOD};
use super::settings::Settings;
use crate::net;

/// Builds the client of one provider. This is a macro because the providers' builders have the same
/// methods, but no common trait.
macro_rules! build_client {
    ($provider:ident, $settings:expr, $retries:expr, $connector:expr) => {{
        let mut retry = RetryConfig::default();
        retry.max_retries = $retries;
        retry.retry_timeout = net::scaled(RETRY_PERIOD);
        retry.backoff.init_backoff = net::scaled(RETRY_PAUSE.start);
        retry.backoff.max_backoff = net::scaled(RETRY_PAUSE.end);

        let mut builder = $provider::new().with_url($settings.url.as_str());
        for (name, value) in &$settings.values {
            // A name that the provider does not know is skipped.
            if let Ok(name) = name.parse() {
                builder = builder.with_config(name, value);
            }
        }
        builder
            .with_retry(retry)
            .with_http_connector($connector)
            .build()
    }};
}

pub(super) fn build_store(
    settings: &Settings,
    connector: impl HttpConnector,
) -> Result<Arc<dyn ObjectStore>> {
    let retries = settings.retries;
    match settings.url.scheme() {
        "s3" => {
            let client = build_s3(settings, retries, connector)?;
            Ok(Arc::new(client))
        }
        "gs" => {
            let client = build_client!(GoogleCloudStorageBuilder, settings, retries, connector)?;
            Ok(Arc::new(client))
        }
        _ => {
            let client = build_client!(MicrosoftAzureBuilder, settings, retries, connector)?;
            Ok(Arc::new(client))
        }
    }
}

pub(super) fn build_s3(
    settings: &Settings,
    retries: usize,
    connector: impl HttpConnector,
) -> Result<AmazonS3> {
    build_client!(AmazonS3Builder, settings, retries, connector)
}

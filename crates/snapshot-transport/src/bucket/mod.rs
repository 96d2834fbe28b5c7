//! Opens buckets of cloud providers with `object_store`, and follows a bucket to its region.

mod connection;
mod error;
mod profile;
mod settings;

use std::cell::OnceCell;
use std::sync::Arc;
use std::time::Duration;

use object_store::aws::AmazonS3Builder;
use object_store::azure::MicrosoftAzureBuilder;
use object_store::gcp::GoogleCloudStorageBuilder;
use object_store::path::Path;
use object_store::{Error, ObjectStore, ObjectStoreScheme, Result, RetryConfig};
use tokio::time::timeout;
use url::Url;

use self::connection::{Connector, Observed};
pub(crate) use self::error::{is_absent, is_full, is_transient, is_unsupported, local};
use self::settings::Settings;
pub use self::settings::ignored_settings;
use crate::net;

/// How long the metadata service may take to provide credentials: it is on the same machine.
const METADATA_TIMEOUT: Duration = Duration::from_millis(1500);

pub(crate) struct Bucket {
    store: Box<dyn ObjectStore>,
    /// Replaces `store` once the provider has named another region for the bucket.
    relocated: OnceCell<Box<dyn ObjectStore>>,
    settings: Settings,
    observed: Arc<Observed>,
    /// What the names of all files begin with.
    pub(crate) prefix: Path,
    /// Whose credentials are used, for error messages.
    access: String,
}

/// Builds the client of one provider: the builders of all have these methods, and no trait in
/// common.
macro_rules! build {
    ($provider:ident, $settings:expr, $retries:expr, $observed:expr) => {{
        let mut retry = RetryConfig::default();
        retry.max_retries = $retries;
        retry.backoff.max_backoff = Duration::from_secs(3);
        let connector = Connector {
            is_anonymous: $settings.is_anonymous(),
            observed: $observed,
        };
        let mut builder = $provider::new().with_url($settings.url.as_str());
        for (name, value) in &$settings.values {
            if let Ok(name) = name.parse() {
                builder = builder.with_config(name, value);
            }
        }
        builder
            .with_retry(retry)
            .with_http_connector(connector)
            .build()
    }};
}

impl Bucket {
    /// Opens the bucket of `url`. A failed request is retried up to `retries` times. The error is a
    /// message.
    pub(crate) fn open(url: &Url, retries: usize) -> Result<Self, String> {
        net::provide_cryptography();
        let invalid = |_| format!("expected {}://BUCKET/PREFIX", url.scheme());
        let (_, prefix) = ObjectStoreScheme::parse(url).map_err(invalid)?;
        let (mut settings, access) = Settings::read(url, retries)?;
        let access = match access {
            Some(access) => access,
            None if has_machine_role(&settings) => {
                "with the credentials of this machine's role".to_owned()
            }
            None => {
                settings.set("aws_skip_signature", "true");
                "without credentials: none are in AWS_ACCESS_KEY_ID or ~/.aws".to_owned()
            }
        };
        let observed = Arc::default();
        let store = build(&settings, Arc::clone(&observed));
        Ok(Self {
            store: store.map_err(|error| error::explain(&error, &settings.secrets()))?,
            relocated: OnceCell::new(),
            settings,
            observed,
            prefix,
            access,
        })
    }

    /// Runs `request`, and repeats it in the bucket's region if the provider names one.
    pub(crate) async fn call<T>(
        &self,
        mut request: impl AsyncFnMut(&dyn ObjectStore) -> Result<T>,
    ) -> Result<T> {
        if let Some(store) = self.relocated.get() {
            return request(&**store).await;
        }
        let result = request(&*self.store).await;
        let (Err(_), Some(region)) = (&result, self.observed.region.get()) else {
            return result;
        };
        let mut settings = self.settings.clone();
        settings.set("aws_region", region);
        let store = build(&settings, Arc::clone(&self.observed))?;
        request(&**self.relocated.get_or_init(|| store)).await
    }

    /// The path of a file. `/` stands between the directories of its `name`.
    pub(crate) fn path(&self, name: &str) -> Path {
        name.split('/').fold(self.prefix.clone(), Path::join)
    }

    /// Why a request was first retried, if one was.
    pub(crate) fn delay(&self) -> Option<&String> {
        self.observed.delay.get()
    }

    /// Removes the secrets of this bucket from `text`.
    pub(crate) fn hide(&self, text: &str) -> String {
        self.settings.secrets().hide(text)
    }

    /// Explains an error in the provider's own words, and says whose credentials were used.
    pub(crate) fn explain(&self, error: &Error) -> String {
        let message = error::explain(error, &self.settings.secrets());
        format!("{message} ({})", self.access)
    }
}

fn build(settings: &Settings, observed: Arc<Observed>) -> Result<Box<dyn ObjectStore>> {
    let tries = settings.retries;
    Ok(match settings.url.scheme() {
        "s3" => Box::new(build!(AmazonS3Builder, settings, tries, observed)?),
        "gs" => Box::new(build!(
            GoogleCloudStorageBuilder,
            settings,
            tries,
            observed
        )?),
        _ => Box::new(build!(MicrosoftAzureBuilder, settings, tries, observed)?),
    })
}

/// Whether a metadata service provides credentials. Many cloud machines have the service, but no
/// role.
fn has_machine_role(settings: &Settings) -> bool {
    let ask = async {
        let store = build!(AmazonS3Builder, settings, 0, Arc::default()).ok()?;
        let credentials = timeout(METADATA_TIMEOUT, store.credentials().get_credential());
        credentials.await.ok()?.ok()
    };
    !settings.is_true("aws_ec2_metadata_disabled")
        && net::runtime().is_ok_and(|runtime| runtime.block_on(ask).is_some())
}

//! Google Cloud Storage, through its XML API.

use object_store::gcp::GoogleCloudStorageBuilder;
use tidelog_connectors_common::settings::{Compatibility, Reader, password, string};
use tidelog_sdk::{Error, Json, Key, Result};
use url::Url;

use super::network::{self, Network};
use super::{Service, url_name};
use crate::store::Store;
use crate::store::cloud::Cloud;

pub(crate) struct Gcs {
    network: Network,
    endpoint: Option<Url>,
    bucket: String,
    /// A builder with the configured credentials, if there are any.
    login: Option<GoogleCloudStorageBuilder>,
}

impl Service for Gcs {
    const SINK: &[&str] = &["io.confluent.connect.gcs.GcsSinkConnector"];
    const SOURCE: &[&str] = &["io.confluent.connect.gcs.GcsSourceConnector"];
    const PREFIX: &str = "gcs.";
    const COMPATIBILITY: Compatibility = Compatibility {
        ignored: &["gcs.part.retries", "gcs.part.size", "gcs.parts.prefix", "gcs.retry.backoff.ms"],
        fixed: &[],
        refused: &[("gcs.acl.", "set the bucket's default ACL"), ("gcs.sse", "set the bucket's default key")],
    };

    fn keys() -> Vec<Key> {
        let keys = vec![
            string("gcs.bucket.name", "The bucket, which must exist.").required(),
            string("gcs.credentials.path", "A service account's key file. The default is the worker's own account."),
            password("gcs.credentials.json", "The content of such a file."),
        ];
        Network::keys("gcs.", keys)
    }

    fn read(config: &Reader<'_>) -> Self {
        let invalid = |message| {
            config.fail("gcs.credentials.json", message);
            None
        };
        let login = match (config.get("gcs.credentials.path"), config.get("gcs.credentials.json")) {
            (None, None) => None,
            (Some(path), None) => Some(GoogleCloudStorageBuilder::new().with_service_account_path(path)),
            (None, Some(key)) if key.parse::<Json>().is_ok_and(|key| key["private_key"].is_string()) => {
                Some(GoogleCloudStorageBuilder::new().with_service_account_key(key))
            }
            (None, Some(_)) => invalid("the value must be the JSON key of a service account"),
            (Some(_), Some(_)) => invalid("set either this or gcs.credentials.path"),
        };
        let (network, endpoint) = (Network::read(config, "gcs."), network::endpoint(config));
        Self { network, endpoint, bucket: url_name(config, "gcs.bucket.name"), login }
    }

    fn open(self) -> Result<Box<dyn Store>> {
        let mut builder = self.login.unwrap_or_else(GoogleCloudStorageBuilder::from_env).with_bucket_name(self.bucket);
        if let Some(url) = &self.endpoint {
            builder = builder.with_base_url(url.as_str().trim_end_matches('/'));
        }
        builder = builder.with_http_connector(self.network.open(self.endpoint.as_ref())?);
        builder = builder.with_disable_bulk_delete(true);
        Ok(Box::new(Cloud::new(builder.with_retry(network::retries()).build().map_err(Error::config)?)?))
    }
}

//! Azure Blob Storage.

use object_store::azure::{AzureAccessKey, AzureConfigKey, MicrosoftAzureBuilder};
use object_store::client::HttpClient;
use tidelog_connectors_common::settings::{Compatibility, Reader, password, string};
use tidelog_sdk::{Error, Key, Result};
use tidelog_store::azure_delete::AzureDelete;
use url::Url;

use super::network::{self, Network};
use super::{Service, url_name};
use crate::store::Store;
use crate::store::cloud::Cloud;

pub(crate) struct Azure {
    network: Network,
    endpoint: Option<Url>,
    account: String,
    container: String,
    /// A builder with the configured credentials, if there are any.
    login: Option<MicrosoftAzureBuilder>,
}

impl Service for Azure {
    const SINK: &[&str] = &["io.confluent.connect.azure.blob.AzureBlobStorageSinkConnector"];
    const SOURCE: &[&str] = &["io.confluent.connect.azure.blob.storage.AzureBlobStorageSourceConnector"];
    const PREFIX: &str = "az.";
    const SOURCE_PREFIX: &str = "azblob.";
    const COMPATIBILITY: Compatibility = Compatibility {
        ignored: &[
            "azblob.block.size",
            "azblob.connection.timeout.ms",
            "azblob.retry.backoff.ms",
            "azblob.retry.max.backoff.ms",
            "azblob.retry.retries",
            "azblob.retry.secondary.host",
            "azblob.retry.type",
        ],
        fixed: &[],
        refused: &[],
    };

    fn keys() -> Vec<Key> {
        let keys = vec![
            string("azblob.account.name", "The storage account.").required(),
            password("azblob.account.key", "The account's key. The default is the worker's own identity."),
            password("azblob.sas.token", "A shared access signature, instead of the key."),
            string("azblob.container.name", "The container, which must exist.").default_value("default"),
        ];
        Network::keys("azblob.", keys)
    }

    fn read(config: &Reader<'_>) -> Self {
        let invalid = |message| {
            config.fail("azblob.account.key", message);
            None
        };
        let login = match (config.get("azblob.account.key"), config.get("azblob.sas.token")) {
            (None, None) => None,
            (Some(key), None) if AzureAccessKey::try_new(key).is_err() => invalid("the key must be base64"),
            (Some(key), None) => Some(MicrosoftAzureBuilder::new().with_access_key(key)),
            (None, Some(token)) => Some(MicrosoftAzureBuilder::new().with_config(AzureConfigKey::SasKey, token)),
            (Some(_), Some(_)) => invalid("set either this or azblob.sas.token"),
        };
        Self {
            network: Network::read(config, "azblob."),
            endpoint: network::endpoint(config),
            account: url_name(config, "azblob.account.name"),
            container: url_name(config, "azblob.container.name"),
            login,
        }
    }

    fn open(self) -> Result<Box<dyn Store>> {
        let Self { network, endpoint, account, container, login } = self;
        let transport = network.open(endpoint.as_ref())?;
        let endpoint = endpoint.map_or_else(|| format!("https://{account}.blob.core.windows.net"), String::from);
        let endpoint = endpoint.trim_end_matches('/');
        let client = login
            .unwrap_or_else(MicrosoftAzureBuilder::from_env)
            .with_account(&account)
            .with_container_name(&container)
            .with_endpoint(endpoint.to_owned())
            .with_http_connector(transport.clone())
            .with_retry(network::retries())
            .build()
            .map_err(Error::config)?;
        let delete = AzureDelete::new(HttpClient::new(transport), &client, account, format!("{endpoint}/{container}"));
        let mut store = Cloud::new(client)?;
        // Copy Blob is asynchronous, so readers could see an empty blob, which stays if the copy fails.
        store.can_copy = false;
        store.azure_delete = Some(delete);
        Ok(Box::new(store))
    }
}

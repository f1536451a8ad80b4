//! Azure's Delete Blob request. `object_store` deletes only through Blob Batch, which fails on Azurite with a shared
//! access signature.

use object_store::azure::{AzureAuthorizer, AzureCredentialProvider, MicrosoftAzure};
use object_store::client::{HttpClient, HttpRequestBody, HttpResponse};
use tidelog_http::http::Request;

use crate::BoxError;
use crate::transport::url_path;

/// Deletes the blobs of one container.
pub struct AzureDelete {
    client: HttpClient,
    credentials: AzureCredentialProvider,
    account: String,
    container_url: String,
}

impl AzureDelete {
    /// Uses the credentials of `store`.
    pub fn new(client: HttpClient, store: &MicrosoftAzure, account: String, container_url: String) -> Self {
        Self { client, credentials: store.credentials().clone(), account, container_url }
    }

    /// Returns the response that the client yields.
    pub async fn send(&self, name: &str) -> Result<HttpResponse, BoxError> {
        let url = format!("{}{}", self.container_url, url_path(name));
        let mut request = Request::delete(url).body(HttpRequestBody::empty())?;
        let credential = self.credentials.get_credential().await?;
        AzureAuthorizer::new(&credential, &self.account).try_authorize(&mut request)?;
        Ok(self.client.execute(request).await?)
    }
}

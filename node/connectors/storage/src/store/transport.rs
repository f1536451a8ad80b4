//! Sends the requests of all remote stores through tidelog's blocking HTTP client.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http_body_util::BodyExt as _;
use object_store::ClientOptions;
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpResponse, HttpService,
};
use tidelog_connectors_common::status;
use tidelog_http::http::{Request, Response};
use tidelog_http::{Client, Proxies, Tls};

use super::{OBJECT_BYTES_MAX, listing};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(60);

#[derive(Clone, Debug)]
pub(crate) struct Transport {
    client: Arc<Client>,
    /// The host of `store.url`.
    host: Option<String>,
}

impl Transport {
    pub(crate) fn new(proxies: Proxies, tls: &Tls, host: Option<String>) -> Self {
        Self { client: Arc::new(Client::new(proxies, tls, CONNECT_TIMEOUT, RESPONSE_TIMEOUT)), host }
    }

    pub(super) fn send(&self, request: Request<&[u8]>, bypass_proxy: bool) -> Result<Response<Bytes>, String> {
        // One call of a connector may need thousands of requests.
        status::restart_call_timeout();
        self.client.exchange(request, bypass_proxy, |mut response| {
            let content = response.body_mut().with_config().limit(OBJECT_BYTES_MAX).read_to_vec()?;
            Ok(response.map(|_| content.into()))
        })
    }
}

#[async_trait::async_trait]
impl HttpService for Transport {
    /// Blocks, which is harmless because each request has a thread of its own.
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let (head, body) = request.into_parts();
        let body = body.collect().await?.to_bytes();
        // Any other plain request fetches the machine's own credentials, which a proxy must not see.
        let is_for_store = head.uri.host().zip(self.host.as_ref()).is_some_and(|(host, store)| host == store);
        let bypass_proxy = head.uri.scheme_str() == Some("http") && !is_for_store;
        let is_listing = head.uri.query().is_some_and(listing::is_requested);
        match self.send(Request::from_parts(head, &body[..]), bypass_proxy) {
            Ok(response) if is_listing && response.status().is_success() => {
                let page = listing::encode(response.body()).map_err(|it| HttpError::new(HttpErrorKind::Decode, it))?;
                Ok(response.map(|_| page.into()))
            }
            Ok(response) => Ok(response.map(Into::into)),
            // This kind is always retried. The commit log allows any request to be repeated.
            Err(cause) => Err(HttpError::new_boxed(HttpErrorKind::Request, cause.into())),
        }
    }
}

impl HttpConnector for Transport {
    fn connect(&self, _: &ClientOptions) -> object_store::Result<HttpClient> {
        Ok(HttpClient::new(self.clone()))
    }
}

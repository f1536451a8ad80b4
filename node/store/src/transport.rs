//! Sends the requests of `object_store` through tidelog's blocking HTTP client.

use std::io::Read as _;
use std::sync::Arc;

use bytes::Bytes;
use http_body_util::BodyExt as _;
use object_store::ClientOptions;
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpResponse, HttpService,
};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use tidelog_http::Client;
use tidelog_http::http::{HeaderMap, Request, Response, header};
use tidelog_http::progress::Watch;

use crate::listing;

/// The body of an error response is cut off here.
const ERROR_BYTES_MAX: u64 = 64 * 1024;
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.');

/// An extension of a request whose sender can use the start of a body.
#[derive(Clone, Copy, Debug)]
pub struct Resumable;

/// An extension of the response to such a request, if it has only the start of its body.
#[derive(Clone, Debug, thiserror::Error)]
#[error("a download was interrupted, and cannot be continued: {0}")]
pub struct Interrupted(String);

/// An HTTP client for one store and its identity services.
#[derive(Clone, Debug)]
pub struct Transport {
    client: Arc<Client>,
    /// The store's host, if it may use plain HTTP.
    host: Option<String>,
    bytes_max: u64,
    on_progress: fn(),
}

impl Transport {
    /// Creates a transport that fails for a response of more than `bytes_max`. It calls `on_progress` before each
    /// request, and while its bytes move.
    pub fn new(client: Client, host: Option<String>, bytes_max: u64, on_progress: fn()) -> Self {
        Self { client: Arc::new(client), host, bytes_max, on_progress }
    }

    /// Sends a request and reads the response, whatever its status. The error holds no secret.
    pub fn send(&self, request: Request<&[u8]>, bypass_proxy: bool) -> Result<Response<Bytes>, String> {
        (self.on_progress)();
        let _watch = Watch::start(Box::new(self.on_progress));
        let is_resumable = request.extensions().get::<Resumable>().is_some();
        let range_bytes = range_bytes(request.headers());
        self.client.exchange(request, bypass_proxy, |mut response| {
            let status = response.status();
            let body = response.body_mut();
            // One byte more than the range is enough to notice a response that is too long, or ignores the range.
            let cut = if status.is_success() { range_bytes } else { Some(ERROR_BYTES_MAX) };
            let is_within_limit = body.content_length().is_none_or(|len| len <= self.bytes_max);
            let mut content = Vec::new();
            let read = match cut.filter(|cut| *cut < self.bytes_max) {
                Some(cut) => {
                    content.reserve_exact(cut as usize + 1);
                    body.as_reader().take(cut + 1).read_to_end(&mut content)
                }
                None => body.with_config().limit(self.bytes_max).reader().read_to_end(&mut content),
            };
            if let Err(error) = read {
                // A body without a length that is too long fails here too.
                let is_partial = (1..self.bytes_max).contains(&(content.len() as u64));
                let can_continue = is_resumable && status.is_success() && is_within_limit && is_partial;
                if !can_continue {
                    return Err(error.into());
                }
                response.extensions_mut().insert(Interrupted(tidelog_http::describe(&error.into())));
            }
            Ok(response.map(|_| content.into()))
        })
    }
}

fn range_bytes(headers: &HeaderMap) -> Option<u64> {
    let (first, last) = headers.get(header::RANGE)?.to_str().ok()?.strip_prefix("bytes=")?.split_once('-')?;
    last.parse::<u64>().ok()?.checked_sub(first.parse().ok()?)?.checked_add(1)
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
            Ok(mut response) if is_listing && response.status().is_success() => {
                let page = listing::encode(response.body()).map_err(|it| HttpError::new(HttpErrorKind::Decode, it))?;
                response.extensions_mut().insert(listing::Archived::in_page(&page));
                Ok(response.map(|_| page.into()))
            }
            Ok(response) => Ok(response.map(Into::into)),
            // This kind is always retried, if retries are on. All users of this crate can repeat any request.
            Err(cause) => Err(HttpError::new_boxed(HttpErrorKind::Request, cause.into())),
        }
    }
}

impl HttpConnector for Transport {
    fn connect(&self, _: &ClientOptions) -> object_store::Result<HttpClient> {
        Ok(HttpClient::new(self.clone()))
    }
}

/// Percent-encodes text, so that it stays one segment of a name. Hive, Spark and Arrow decode such partition values.
pub fn escape(text: &str) -> String {
    let escaped = utf8_percent_encode(text, ESCAPED).to_string();
    // This covers `.` and `..`, and Azure drops a dot at the end of a segment.
    escaped.strip_suffix('.').map_or_else(|| escaped.clone(), |rest| format!("{rest}%2E"))
}

/// Encodes a name as the absolute path of a URL.
pub fn url_path(name: &str) -> String {
    name.split('/').flat_map(|segment| ["/".to_owned(), escape(segment)]).collect()
}

/// Returns the text of the first XML element with this name. Entities are not decoded.
pub fn xml_text<'a>(xml: &'a str, name: &str) -> Option<&'a str> {
    Some(xml.split_once(&format!("<{name}>"))?.1.split_once('<')?.0)
}

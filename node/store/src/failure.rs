//! Turns failed requests into messages with the store's error code and the setting to check.
//!
//! The library's own messages quote URLs and whole responses, which can repeat a token. So its requests pass through a
//! [`Guard`], which turns each failure into a message of ours before the library sees it.

use std::error::Error as _;

use object_store::ClientOptions;
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpResponse, HttpService,
};
use tidelog_http::http::{HeaderValue, header};

use crate::refusal::{FailureKind, Hints, Operation, Refusal};
use crate::transport::{Interrupted, Transport};
use crate::{BoxError, Error, checksum, variable};

/// The domains of the clouds' own endpoints.
const CLOUD_DOMAINS: [&str; 6] = [
    ".amazonaws.com",
    ".amazonaws.com.cn",
    ".googleapis.com",
    ".core.windows.net",
    ".core.chinacloudapi.cn",
    ".core.usgovcloudapi.net",
];
/// The first request to the metadata service of an instance in AWS, GCP or Azure has one of these.
const METADATA_HEADERS: [&str; 3] = ["x-aws-ec2-metadata-token-ttl-seconds", "metadata-flavor", "metadata"];
/// With these, an operator names that service.
pub(crate) const METADATA_VARIABLES: [&str; 3] =
    ["AWS_EC2_METADATA_SERVICE_ENDPOINT", "GCE_METADATA_HOST", "IDENTITY_ENDPOINT"];

/// Parts of the HTTP client's messages for a connection that the server has closed.
const DISCONNECTIONS: [&str; 4] = ["Connection reset", "Broken pipe", "Peer disconnected", "peer closed"];

#[derive(Clone, Debug)]
pub(crate) struct Guard {
    pub(crate) transport: Transport,
    /// The address of the bucket, below which all of its objects are.
    pub(crate) bucket_url: url::Url,
    pub(crate) hints: Hints,
}

/// A failed request.
#[derive(Clone, Debug, thiserror::Error)]
#[error("{message}")]
pub(crate) struct Failure {
    pub(crate) message: String,
    pub(crate) kind: FailureKind,
}

impl From<Failure> for Error {
    fn from(failure: Failure) -> Self {
        match failure.kind {
            FailureKind::Archived => Self::Archived(failure.message),
            FailureKind::Denied => Self::Denied(failure.message),
            FailureKind::Protected => Self::Protected(failure.message),
            _ => Self::Failed(failure.message),
        }
    }
}

impl Failure {
    /// Finds a failure of this crate among the causes of an error.
    pub(crate) fn within(error: &(dyn std::error::Error + 'static)) -> Option<Self> {
        for cause in std::iter::successors(Some(error), |&error| error.source()) {
            if let Some(failure) = cause.downcast_ref::<Self>() {
                return Some(failure.clone());
            } else if let Some(error) = cause.downcast_ref::<Error>() {
                return Some(Self { message: error.to_string(), kind: FailureKind::Login });
            } else if cause.is::<Interrupted>() {
                return Some(Self { message: cause.to_string(), kind: FailureKind::Other });
            }
        }
        None
    }

    /// Finds the cause of one of the library's errors.
    pub(crate) fn of(error: &BoxError) -> Self {
        if let Some(failure) = Self::within(&**error) {
            return failure;
        }
        // A parser quotes the text that it does not expect.
        let text = error.to_string();
        let message = text.split(['"', '`', '?', '\n']).next().unwrap_or_default().trim_end().to_owned();
        // The variable AWS_CONDITIONAL_PUT can turn conditions off.
        let is_off = matches!(error.downcast_ref(), Some(object_store::Error::NotImplemented { .. }));
        Self { message, kind: if is_off { FailureKind::Unsupported } else { FailureKind::Other } }
    }
}

impl Guard {
    /// Whether the request would fetch the instance's credentials for a store that may not belong to its cloud.
    fn is_forbidden(&self, request: &HttpRequest) -> bool {
        let host = self.bucket_url.host_str().unwrap_or_default();
        let server = request.uri().authority().map_or("", |it| it.as_str());
        let is_named = |name| variable(name).is_some_and(|address| address.contains(server));
        METADATA_HEADERS.iter().any(|name| request.headers().contains_key(*name))
            && !is_in_cloud(host)
            && !METADATA_VARIABLES.into_iter().any(is_named)
    }

    /// Sends a request, and repeats it once if the server closes the connection.
    ///
    /// A server may refuse a PUT without reading its body, as MinIO does if the object exists. That resets the
    /// connection, which loses the response or fails the next request. So a repeated PUT asks before it sends its body.
    async fn exchange(&self, mut request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let result = self.transport.call(request.clone()).await;
        let cause = result.as_ref().err().and_then(|error| error.source()).map(ToString::to_string);
        if !cause.is_some_and(|cause| DISCONNECTIONS.iter().any(|text| cause.contains(text))) {
            return result;
        }
        if request.body().content_length() > 0 {
            request.headers_mut().insert(header::EXPECT, HeaderValue::from_static("100-continue"));
        }
        self.transport.call(request).await
    }

    async fn send(&self, mut request: HttpRequest) -> Result<HttpResponse, Failure> {
        let Hints { endpoint, credentials, .. } = &self.hints;
        let failure = |kind, problem: &str, hint: &str| Failure { message: format!("{problem}; check {hint}"), kind };
        if self.is_forbidden(&request) {
            let problem = "found no credentials, and a custom endpoint does not get those of the instance";
            return Err(failure(FailureKind::Login, problem, credentials));
        }
        if request.headers().get(header::AUTHORIZATION).is_some_and(|value| value == "Bearer ") {
            request.headers_mut().remove(header::AUTHORIZATION);
        }
        checksum::attach(&mut request).await.map_err(|error| Failure::of(&error))?;
        let operation = Operation::of(&request);
        let is_for_store = request.uri().to_string().starts_with(self.bucket_url.as_str());
        let server = request.uri().authority().map(ToString::to_string).unwrap_or_default();
        let unreachable = |error: HttpError| {
            let problem = error.source().map(ToString::to_string).unwrap_or_default();
            failure(FailureKind::Other, &problem, if is_for_store { endpoint } else { credentials })
        };
        let response = self.exchange(request).await.map_err(unreachable)?;
        if response.status().is_success() {
            return Ok(response);
        }
        let refusal = Refusal::read(response).await;
        let problem = format!("{server} responded with {refusal}");
        if !is_for_store {
            return Err(failure(FailureKind::Other, &problem, credentials));
        }
        let (kind, hint) = refusal.explain(operation, &self.hints);
        Err(failure(kind, &problem, &hint))
    }
}

/// Whether a host is in the domain of AWS, GCP or Azure.
pub(crate) fn is_in_cloud(host: &str) -> bool {
    CLOUD_DOMAINS.iter().any(|domain| host.ends_with(domain))
}

#[async_trait::async_trait]
impl HttpService for Guard {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        self.send(request).await.map_err(|failure| HttpError::new(HttpErrorKind::Unknown, failure))
    }
}

impl HttpConnector for Guard {
    fn connect(&self, _: &ClientOptions) -> object_store::Result<HttpClient> {
        Ok(HttpClient::new(self.clone()))
    }
}

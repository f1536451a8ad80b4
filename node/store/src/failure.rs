//! Turns failed requests into messages with the store's error code and the setting to check.
//!
//! The library's own messages quote URLs and whole responses, which can repeat a token. So its requests pass through a
//! [`Guard`], which turns each failure into a message of ours before the library sees it.

use std::error::Error as _;

use object_store::ClientOptions;
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpResponse, HttpService,
};

use crate::transport::{Transport, xml_text};
use crate::{BoxError, Error, variable};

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

/// What to check after each kind of failure.
#[derive(Clone, Debug)]
pub(crate) struct Hints {
    pub(crate) bucket: String,
    pub(crate) endpoint: String,
    pub(crate) credentials: String,
}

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

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum FailureKind {
    /// The object is missing. A missing bucket has status 404 too, and so may a gateway during an outage.
    Missing,
    /// There are no valid credentials, so they should be looked for again.
    Login,
    Other,
}

impl Failure {
    /// Finds the cause of one of the library's errors.
    pub(crate) fn of(error: &BoxError) -> Self {
        let outermost: &(dyn std::error::Error + 'static) = &**error;
        for cause in std::iter::successors(Some(outermost), |&error| error.source()) {
            if let Some(failure) = cause.downcast_ref::<Self>() {
                return failure.clone();
            } else if let Some(error) = cause.downcast_ref::<Error>() {
                return Self { message: error.to_string(), kind: FailureKind::Login };
            }
        }
        // A parser quotes the text that it does not expect.
        let text = error.to_string();
        let message = text.split(['"', '`', '?', '\n']).next().unwrap_or_default().trim_end().to_owned();
        Self { message, kind: FailureKind::Other }
    }
}

impl Guard {
    /// Whether the request would fetch the instance's credentials for a store that may not belong to its cloud.
    fn is_forbidden(&self, request: &HttpRequest) -> bool {
        let host = self.bucket_url.host_str().unwrap_or_default();
        let server = request.uri().authority().map_or("", |it| it.as_str());
        let is_named = |name| variable(name).is_some_and(|address| address.contains(server));
        METADATA_HEADERS.iter().any(|name| request.headers().contains_key(*name))
            && !CLOUD_DOMAINS.iter().any(|domain| host.ends_with(domain))
            && !METADATA_VARIABLES.into_iter().any(is_named)
    }

    async fn send(&self, request: HttpRequest) -> Result<HttpResponse, Failure> {
        let Hints { bucket, endpoint, credentials } = &self.hints;
        let failure = |kind, problem: &str, hint: &str| Failure { message: format!("{problem}; check {hint}"), kind };
        if self.is_forbidden(&request) {
            let problem = "found no credentials, and a custom endpoint does not get those of the instance";
            return Err(failure(FailureKind::Login, problem, credentials));
        }
        let is_for_store = request.uri().to_string().starts_with(self.bucket_url.as_str());
        let server = request.uri().authority().map(ToString::to_string).unwrap_or_default();
        let unreachable = |error: HttpError| {
            let problem = error.source().map(ToString::to_string).unwrap_or_default();
            failure(FailureKind::Other, &problem, if is_for_store { endpoint } else { credentials })
        };
        let response = self.transport.call(request).await.map_err(unreachable)?;
        let status = response.status();
        if status.is_success() {
            return Ok(response);
        }
        let code = error_code(response).await;
        let problem =
            format!("{server} responded with {}{}{code}", status.as_u16(), if code.is_empty() { "" } else { " " });
        Err(match (status.as_u16(), code.as_str()) {
            _ if !is_for_store => failure(FailureKind::Other, &problem, credentials),
            (404, "NoSuchKey" | "BlobNotFound") => failure(FailureKind::Missing, &problem, bucket),
            (_, "RequestTimeTooSkewed") => failure(FailureKind::Other, &problem, "this machine's clock"),
            (_, "NoSuchBucket" | "InvalidBucketName" | "ContainerNotFound") => {
                failure(FailureKind::Other, &problem, &format!("{bucket}, and create the bucket if it is new"))
            }
            (_, "InvalidObjectState" | "BlobArchived") => {
                failure(FailureKind::Other, &problem, "the bucket's lifecycle rules, and restore the archived objects")
            }
            (401, _) => failure(FailureKind::Login, &problem, credentials),
            (403, _) | (_, "ExpiredToken" | "InvalidToken" | "InvalidTokenId") => {
                failure(FailureKind::Other, &problem, &format!("the permissions on the bucket, and {credentials}"))
            }
            (408 | 429 | 500.., _) => failure(FailureKind::Other, &problem, "the health of the store"),
            (416, _) => failure(FailureKind::Other, &problem, "whether the object was cut short"),
            _ => failure(FailureKind::Other, &problem, endpoint),
        })
    }
}

/// Returns the error code of a store or of an OAuth server, and nothing else that the response says.
async fn error_code(response: HttpResponse) -> String {
    let (head, body) = response.into_parts();
    let body = body.bytes().await.unwrap_or_default();
    let text = String::from_utf8_lossy(&body);
    let json = text.parse::<serde_json::Value>().unwrap_or_default();
    let header = head.headers.get("x-ms-error-code").and_then(|code| code.to_str().ok());
    let code = header.or(xml_text(&text, "Code")).or(json["error"].as_str()).unwrap_or_default().trim();
    let is_code = code.len() <= 64 && code.chars().all(|it| it.is_ascii_alphanumeric() || "._".contains(it));
    if is_code { code.to_owned() } else { String::new() }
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

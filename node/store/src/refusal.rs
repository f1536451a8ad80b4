//! Interprets the error responses of S3, GCS, Azure and the servers that imitate them.

use std::fmt;
use std::time::{Duration, SystemTime};

use object_store::client::{HttpRequest, HttpResponse};
use tidelog_http::http::Method;

use crate::listing;
use crate::transport::xml_text;

/// The permission that each [`Operation`] needs.
pub(crate) type Permissions = [&'static str; 4];

pub(crate) const S3_PERMISSIONS: Permissions = ["s3:GetObject", "s3:ListBucket", "s3:PutObject", "s3:DeleteObject"];
pub(crate) const GCS_PERMISSIONS: Permissions =
    ["storage.objects.get", "storage.objects.list", "storage.objects.create", "storage.objects.delete"];
pub(crate) const AZURE_PERMISSIONS: Permissions =
    ["to read blobs", "to list blobs", "to write blobs", "to delete blobs"];

/// The settings and permissions that the messages name.
#[derive(Clone, Debug)]
pub(crate) struct Hints {
    pub(crate) bucket: String,
    pub(crate) endpoint: String,
    pub(crate) credentials: String,
    pub(crate) permissions: Permissions,
}

#[derive(Clone, Copy)]
pub(crate) enum Operation {
    Get,
    List,
    Put,
    Delete,
}

impl Operation {
    pub(crate) fn of(request: &HttpRequest) -> Self {
        match *request.method() {
            Method::PUT => Self::Put,
            Method::DELETE => Self::Delete,
            _ if request.uri().query().is_some_and(listing::is_requested) => Self::List,
            _ => Self::Get,
        }
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum FailureKind {
    /// The object is missing. A missing bucket has status 404 too, and so may a gateway during an outage.
    Missing,
    /// There are no valid credentials, so they should be looked for again.
    Login,
    /// The store throttles requests, or has a fault that should pass.
    Busy {
        retry_after: Option<Duration>,
    },
    /// The condition of a PUT does not hold, or another request changes the object at the same time.
    Conflict,
    /// A permission is missing, for the bucket, the object or its encryption key.
    Denied,
    /// The object cannot be replaced or deleted at present.
    Protected,
    /// The object must be restored before it can be read.
    Archived,
    /// The server may not know a header of the request.
    Unsupported,
    InvalidName,
    Other,
}

/// An error response. It is shown as its status and code, because the rest may repeat a secret.
pub(crate) struct Refusal {
    status: u16,
    code: String,
    /// The code and the message in lower case. Some causes have no code of their own.
    text: String,
    retry_after: Option<Duration>,
}

impl fmt::Display for Refusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}{}{}", self.status, if self.code.is_empty() { "" } else { " " }, self.code)
    }
}

impl Refusal {
    /// Reads the response of a store or of an OAuth server.
    pub(crate) async fn read(response: HttpResponse) -> Self {
        let (head, body) = response.into_parts();
        let body = body.bytes().await.unwrap_or_default();
        let body = String::from_utf8_lossy(&body);
        let json = body.parse::<serde_json::Value>().unwrap_or_default();
        let header = head.headers.get("x-ms-error-code").and_then(|code| code.to_str().ok());
        let code = header.or(xml_text(&body, "Code")).or(json["error"].as_str()).unwrap_or_default().trim();
        let is_code = code.len() <= 64 && code.chars().all(|it| it.is_ascii_alphanumeric() || "._".contains(it));
        Self {
            status: head.status.as_u16(),
            code: if is_code { code.to_owned() } else { String::new() },
            text: format!("{code} {}", xml_text(&body, "Message").unwrap_or_default()).to_ascii_lowercase(),
            retry_after: tidelog_http::retry_after(&head.headers, SystemTime::now()),
        }
    }

    fn mentions(&self, words: &[&str]) -> bool {
        words.iter().any(|word| self.text.contains(word))
    }

    /// Returns the kind of the failure, and the thing to check.
    pub(crate) fn explain(&self, operation: Operation, hints: &Hints) -> (FailureKind, String) {
        use FailureKind::{Archived, Conflict, Denied, InvalidName, Login, Missing, Other, Protected, Unsupported};
        let Hints { bucket, endpoint, credentials, permissions } = hints;
        let busy = FailureKind::Busy { retry_after: self.retry_after };
        let (kind, hint): (FailureKind, &str) = match (self.status, self.code.as_str()) {
            (404, "NoSuchKey" | "BlobNotFound") => (Missing, bucket),
            (_, "RequestTimeTooSkewed") => (Other, "this machine's clock"),
            (_, "NoSuchBucket" | "InvalidBucketName" | "ContainerNotFound") => {
                (Other, &format!("{bucket}, and create the bucket if it is new"))
            }
            (_, "InvalidObjectState" | "BlobArchived" | "BlobBeingRehydrated") => {
                (Archived, "the bucket's lifecycle rules, and restore the archived objects")
            }
            (_, "BadDigest" | "InvalidDigest" | "Md5Mismatch" | "XAmzContentSHA256Mismatch") => {
                (Other, "the network, any proxy and this machine's memory, because the upload arrived damaged")
            }
            (429, _) | (_, "SlowDown" | "ServerBusy" | "OperationTimedOut" | "KMS.ThrottlingException") => {
                (busy, "the store's limits on requests and bandwidth, because it throttles them")
            }
            (408, _) | (_, "RequestTimeout") => (busy, "the speed of the network"),
            (507, _) | (_, "QuotaExceeded" | "XMinioAdminBucketQuotaExceeded") => {
                (Other, "the store's free space and the bucket's quota")
            }
            (413, _) | (_, "EntityTooLarge") => (Other, "the size limit of the store or its proxy"),
            (_, "InvalidStorageClass") => (Other, "the setting storage.s3.storage.class"),
            (
                _,
                "InvalidUri" | "InvalidURI" | "InvalidResourceName" | "KeyTooLongError" | "XMinioInvalidObjectName",
            ) => (InvalidName, &format!("{bucket}, the key prefix and the store's rules for names")),
            (_, "SnapshotsPresent" | "LeaseIdMissing") => {
                (Protected, "the blob's snapshots and lease, and remove them")
            }
            (401, _) => (Login, credentials),
            (_, "InvalidAccessKeyId" | "SignatureDoesNotMatch" | "AuthenticationFailed")
            | (_, "ExpiredToken" | "InvalidToken" | "InvalidTokenId") => (Other, credentials),
            (400..500, _) if self.mentions(&["kms.", "kms:", "cloudkms", "keyvault"]) => {
                (Denied, "the bucket's encryption key, and the permission to use it")
            }
            (400..500, _) if self.mentions(&IMMUTABLE_WORDS) => {
                (Protected, "the bucket's retention policy and holds, which protect the object until they end")
            }
            (403 | 405, _) => (
                Denied,
                &format!("the permission {} on the bucket, and {credentials}", permissions[operation as usize]),
            ),
            (304 | 409 | 412, _) => (Conflict, "whether another program changes the bucket"),
            (501, _) | (400, "NotImplemented" | "InvalidArgument" | "InvalidRequest" | "UnsupportedHeader") => {
                (Unsupported, &format!("the requests that the server supports, and {endpoint}"))
            }
            (500.., _) => (busy, "the health of the store"),
            (416, _) => (Other, "whether the object was cut short"),
            _ => (Other, endpoint),
        };
        (kind, hint.to_owned())
    }
}

/// Parts of the codes and messages of GCS, Azure, S3 and MinIO for an object that cannot be replaced or deleted.
const IMMUTABLE_WORDS: [&str; 6] = [
    "retentionpolicy",
    "underactivehold",
    "blobimmutable",
    "objectlocked",
    "protected by object lock",
    "worm protected",
];

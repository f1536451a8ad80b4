//! A store in S3, GCS or Azure. Each object is one PUT, because `object_store` has no conditional multipart upload.

use bytes::Bytes;
use object_store::path::{Path, PathPart};
use object_store::{Error as StoreError, ObjectMeta, ObjectStore, ObjectStoreExt as _, PutMode, PutOptions};
use tidelog_sdk::{Error, Result};
use tidelog_store::azure_delete::AzureDelete;
use tidelog_store::download::download;
use tidelog_store::listing;
use tidelog_store::transport::xml_text;
use tokio::runtime::Runtime;

use super::{Entry, NewObject, Store};
use crate::names;

/// Errors with status 400 or 403 that can end without a change of the config.
const TRANSIENT_CODES: [&str; 8] = [
    "ExpiredToken",
    "IncompleteBody",
    "KMS.ThrottlingException",
    "RequestTimeTooSkewed",
    "RequestTimeout",
    "Throttling",
    "ThrottlingException",
    "TokenRefreshRequired",
];

pub(crate) struct Cloud {
    client: Box<dyn ObjectStore>,
    runtime: Runtime,
    /// Whether the store itself checks that a new object is absent.
    pub(crate) is_conditional: bool,
    /// Whether to try copies within the store.
    pub(crate) can_copy: bool,
    /// The configured tags, which are added to those of each object. `None` turns tagging off.
    pub(crate) tags: Option<Vec<(String, String)>>,
    pub(crate) azure_delete: Option<AzureDelete>,
}

impl Cloud {
    pub(crate) fn new(client: impl ObjectStore) -> Result<Self> {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build()?;
        Ok(Self {
            client: Box::new(client),
            runtime,
            is_conditional: true,
            can_copy: true,
            tags: None,
            azure_delete: None,
        })
    }

    fn error(&self, action: &str, name: &str, error: &StoreError) -> Error {
        let cause = error.to_string();
        // After its message, the response to a wrong signature repeats the request with its token.
        let cause = cause.split("</Message>").next().unwrap_or_default();
        let message = format!("cannot {action} {name} in {}: {cause}", self.client);
        // For a listing, the library reports the status only as text.
        let status = cause.split_once("status code: ").and_then(|(_, rest)| rest.get(..3));
        match (status, xml_text(cause, "Code")) {
            (_, Some(code)) if TRANSIENT_CODES.contains(&code) => Error::retriable(message),
            (_, Some("InvalidObjectState" | "BlobArchived")) if action == "read" => Error::data(message),
            (Some("501"), _) if action == "write" && self.is_conditional => Error::config(format!(
                "{message}. If this S3 server lacks If-None-Match, see enable.conditional.writes"
            )),
            (Some("400" | "401" | "403" | "405" | "413" | "501"), _) | (Some("404"), Some(_)) => Error::config(message),
            _ if cause.contains("Received redirect without LOCATION") => Error::config(message),
            _ => Error::retriable(message),
        }
    }
}

/// Unlike `Path::parse`, this keeps empty segments, except at the start.
fn path(name: &str) -> Result<Path> {
    name.split('/')
        .try_fold(Path::ROOT, |path, segment| Ok(path.join(PathPart::parse(segment).map_err(Error::config)?)))
}

fn version(object: &ObjectMeta) -> String {
    let tag = object.e_tag.as_deref().unwrap_or_default().trim_matches('"');
    format!("{tag}-{}-{}", object.size, object.last_modified.timestamp_millis())
}

impl Store for Cloud {
    fn create(&self, object: &NewObject<'_>) -> Result<bool> {
        if !self.is_conditional && self.get(object.name)?.is_some() {
            return Ok(false);
        }
        let mut options = PutOptions::from(if self.is_conditional { PutMode::Create } else { PutMode::Overwrite });
        if let Some(configured) = self.tags.as_ref().filter(|_| !object.tags.is_empty()) {
            object.tags.iter().for_each(|(key, value)| options.tags.push(key, value));
            configured.iter().for_each(|(key, value)| options.tags.push(key, value));
        }
        match self.runtime.block_on(self.client.put_opts(&path(object.name)?, object.content.clone().into(), options)) {
            Ok(_) => Ok(true),
            Err(StoreError::AlreadyExists { .. } | StoreError::Precondition { .. }) => Ok(false),
            Err(error) => Err(self.error("write", object.name, &error)),
        }
    }

    fn create_from(&self, source: &str, object: &NewObject<'_>) -> Result<bool> {
        if !self.can_copy {
            return Err(Error::config("the store cannot copy objects safely"));
        }
        let (from, to) = (path(source)?, path(object.name)?);
        let copy = async {
            self.client.copy_if_not_exists(&from, &to).await?;
            // S3 can report a failed copy with status 200, and the library recognizes only some of those errors.
            self.client.head(&to).await
        };
        match self.runtime.block_on(copy) {
            Ok(copied) => Ok(copied.size == object.content.len() as u64),
            Err(StoreError::AlreadyExists { .. }) => Ok(false),
            Err(error) => Err(self.error("copy", source, &error)),
        }
    }

    fn get(&self, name: &str) -> Result<Option<Bytes>> {
        let path = path(name)?;
        match self.runtime.block_on(download(&*self.client, &path, None)) {
            Ok((content, _)) => Ok(Some(content)),
            Err(error) if is_absent(&error) => Ok(None),
            Err(error) => Err(self.error("read", name, &error)),
        }
    }

    fn entries(&self, directory: &str) -> Result<Vec<Entry>> {
        let listing = self.runtime.block_on(self.client.list_with_delimiter(Some(&path(directory)?)));
        let listing = listing.map_err(|error| self.error("list", directory, &error))?;
        let objects = listing.objects.iter().map(|object| (&object.location, Some(object)));
        let paths = objects.chain(listing.common_prefixes.iter().map(|path| (path, None)));
        let prefix = names::join(directory, "");
        let mut entries = Vec::new();
        for (path, object) in paths {
            let name = listing::decode(path).map_err(Error::retriable)?;
            // Some tools create an empty object with the name of the directory itself.
            if name != prefix && name != directory {
                let name = name.strip_suffix('/').unwrap_or(&name).rsplit('/').next().unwrap_or_default().to_owned();
                entries.push(Entry {
                    name,
                    size: object.map(|it| it.size),
                    version: object.map(version).unwrap_or_default(),
                });
            }
        }
        Ok(entries)
    }

    fn accepts(&self, name: &str) -> bool {
        !name.is_empty() && path(name).is_ok()
    }

    fn delete(&self, name: &str) -> Result<()> {
        if let Some(delete) = &self.azure_delete {
            let response = self.runtime.block_on(delete.send(name));
            let response = response.map_err(|error| Error::retriable(format!("cannot delete {name}: {error}")))?;
            let code = response.headers().get("x-ms-error-code").and_then(|code| code.to_str().ok());
            let status = response.status();
            let message = format!("cannot delete {name} in {}: {status} {}", self.client, code.unwrap_or_default());
            return match status.as_u16() {
                202 | 404 => Ok(()),
                408 | 429 | 500.. => Err(Error::retriable(message)),
                _ => Err(Error::config(message)),
            };
        }
        match self.runtime.block_on(self.client.delete(&path(name)?)) {
            Err(error) if !is_absent(&error) => Err(self.error("delete", name, &error)),
            _ => Ok(()),
        }
    }
}

/// Returns whether the object is missing. A missing bucket has status 404 too, and so may a gateway during an outage.
fn is_absent(error: &StoreError) -> bool {
    matches!(error, StoreError::NotFound { .. })
        && matches!(xml_text(&error.to_string(), "Code"), Some("NoSuchKey" | "BlobNotFound"))
}

//! A store in S3, GCS or Azure. Each object is one PUT, so no multipart upload can be left behind.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread;

use bytes::Bytes;
use object_store::ObjectStoreExt as _;
use object_store::list::{PaginatedListOptions, PaginatedListResult};
use object_store::path::Path;

use crate::client::{Client, block_on};
use crate::config::{Bucket, Service};
use crate::failure::Failure;
use crate::refusal::FailureKind;
use crate::throttle::Throttle;
use crate::upload::{ServerTraits, Upload};
use crate::{Backend, BoxError, Error, Page, azure_names, listing};

pub(crate) struct Cloud {
    bucket: Box<Bucket>,
    /// Built by the first call, and again after the credentials have failed, because their files may have changed.
    client: Mutex<Option<Arc<Client>>>,
    server: ServerTraits,
    throttle: Throttle,
}

impl Cloud {
    pub(crate) fn new(bucket: Box<Bucket>, throttle: Throttle) -> Self {
        Self { bucket, client: Mutex::default(), server: ServerTraits::default(), throttle }
    }

    fn cached(&self) -> MutexGuard<'_, Option<Arc<Client>>> {
        self.client.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn client(&self) -> Result<Arc<Client>, BoxError> {
        let mut cached = self.cached();
        let client = cached.take().map_or_else(|| Client::build(&self.bucket).map(Arc::new), Ok)?;
        Ok(Arc::clone(cached.insert(client)))
    }

    fn run<T>(&self, request: impl Fn(&Client) -> Result<T, BoxError>) -> Result<T, Failure> {
        loop {
            thread::sleep(self.throttle.delay());
            let result = self.client().and_then(|client| request(&client)).map_err(|error| Failure::of(&error));
            if has_failed(&result, FailureKind::Login) {
                *self.cached() = None;
            }
            let Some(backoff) = self.throttle.record(result.as_ref().err()) else { return result };
            thread::sleep(backoff);
        }
    }

    fn is_azure(&self) -> bool {
        matches!(self.bucket.service, Service::Azure { .. })
    }

    /// Returns the spelling of a name or a prefix in the bucket.
    fn stored(&self, name: &str) -> String {
        if self.is_azure() { azure_names::escape(name) } else { name.to_owned() }
    }

    /// Returns the name for which the bucket lists `listed` under `stored_prefix`, without the prefix.
    fn relative(&self, listed: &Path, stored_prefix: &str) -> Result<Option<String>, BoxError> {
        let name = listing::decode(listed)?;
        let rest = name.strip_prefix(stored_prefix);
        Ok(rest.map(|rest| if self.is_azure() { azure_names::unescape(rest) } else { rest.to_owned() }))
    }

    /// Returns a page with names that are relative to the prefix. A shallow page has the folders instead of objects.
    fn page(&self, stored_prefix: &str, token: Option<&str>, is_shallow: bool) -> Result<Page, Failure> {
        self.run(|client| {
            let PaginatedListResult { result, page_token, .. } = list(client, stored_prefix, token, is_shallow)?;
            let mut objects = Vec::new();
            let mut archived = Vec::new();
            if is_shallow {
                for folder in &result.common_prefixes {
                    objects.extend(self.relative(folder, stored_prefix)?.map(|name| (name, 0)));
                }
            } else {
                let in_archive = result.extensions.get::<listing::Archived>();
                for object in &result.objects {
                    let Some(name) = self.relative(&object.location, stored_prefix)? else { continue };
                    if in_archive.is_some_and(|names| names.0.contains(object.location.as_ref())) {
                        archived.push(name.clone());
                    }
                    objects.push((name, object.size));
                }
            }
            Ok(Page { objects, archived, next: page_token })
        })
    }

    fn add_all_pages(&self, stored_prefix: &str, is_shallow: bool, found: &mut Listing) -> Result<(), Failure> {
        let mut token = None;
        loop {
            let page = self.page(stored_prefix, token.as_deref(), is_shallow)?;
            for (name, size) in page.objects {
                found.insert(name, size);
            }
            token = page.next;
            if token.is_none() {
                return Ok(());
            }
        }
    }

    /// Lists the entries that version 0.4.0 has stored under another spelling of the prefix.
    fn old_entries(&self, prefix: &str, is_shallow: bool) -> Result<Listing, Failure> {
        let mut found = Listing::new();
        if self.stored(prefix) != prefix {
            for old in azure_names::old_prefixes(prefix) {
                let result = self.add_all_pages(&old, is_shallow, &mut found);
                if !has_failed(&result, FailureKind::InvalidName) {
                    result?;
                }
            }
        }
        Ok(found)
    }

    /// Runs a request for the spelling of version 0.4.0, unless that is today's or the store does not allow it.
    fn run_on_old_name<T>(
        &self,
        name: &str,
        request: impl Fn(&str) -> Result<T, Failure>,
    ) -> Option<Result<T, Failure>> {
        if self.stored(name) == name {
            return None;
        }
        Some(request(name)).filter(|result| !has_failed(result, FailureKind::InvalidName))
    }
}

/// The size of each object, by its relative name.
type Listing = BTreeMap<String, u64>;

fn has_failed<T>(result: &Result<T, Failure>, kind: FailureKind) -> bool {
    result.as_ref().is_err_and(|failure| failure.kind == kind)
}

/// Converts the failure of a request for a single object that should exist.
fn missing_or_failed(failure: Failure) -> Error {
    if failure.kind == FailureKind::Missing { Error::Missing } else { failure.into() }
}

fn list(client: &Client, prefix: &str, page: Option<&str>, is_shallow: bool) -> Result<PaginatedListResult, BoxError> {
    let options = PaginatedListOptions {
        delimiter: is_shallow.then_some("/".into()),
        page_token: page.map(str::to_owned),
        ..PaginatedListOptions::default()
    };
    let mut listed = block_on(client.objects.list_paginated(Some(prefix).filter(|it| !it.is_empty()), options))?;
    listed.page_token.take_if(|token| token.is_empty());
    if page.is_some() && listed.page_token.as_deref() == page {
        return Err("the store returned the same page of a listing again".into());
    }
    Ok(listed)
}

impl Backend for Cloud {
    fn put(&self, name: &str, bytes: Bytes) -> Result<(), Error> {
        let name = &self.stored(name);
        let service = &self.bucket.service;
        Ok(self.run(|client| Ok(Upload { client, service, server: &self.server, name, bytes: &bytes }.run()?))?)
    }

    fn get(&self, name: &str, range: Option<Range<u64>>) -> Result<Bytes, Error> {
        let get = |name: &str| self.run(|client| Ok(client.get(name, range.clone())?.0));
        let mut result = get(&self.stored(name));
        if has_failed(&result, FailureKind::Missing) {
            result = self.run_on_old_name(name, get).unwrap_or(result);
        }
        result.map_err(missing_or_failed)
    }

    fn list(&self, prefix: &str, token: Option<&str>) -> Result<Page, Error> {
        let stored = self.stored(prefix);
        let mut old = if token.is_none() { self.old_entries(prefix, false)? } else { Listing::new() };
        let mut page = if old.is_empty() {
            self.page(&stored, token, false)?
        } else {
            // No token could continue several listings in the order of their names, so they become one page.
            self.add_all_pages(&stored, false, &mut old)?;
            Page { objects: old.into_iter().collect(), ..Page::default() }
        };
        page.names_mut().for_each(|name| name.insert_str(0, prefix));
        Ok(page)
    }

    fn folders(&self, prefix: &str) -> Result<Vec<String>, Error> {
        let mut found = self.old_entries(prefix, true)?;
        self.add_all_pages(&self.stored(prefix), true, &mut found)?;
        Ok(found.keys().map(|name| name.trim_end_matches('/').to_owned()).collect())
    }

    fn delete(&self, name: &str) -> Result<(), Error> {
        let delete = |name: &str| {
            let result = self.run(|client| match &client.azure_delete {
                Some(delete) => block_on(delete.send(name)).map(drop),
                None => Ok(block_on(client.objects.delete(&Path::parse(name)?))?),
            });
            if has_failed(&result, FailureKind::Missing) { Ok(()) } else { result }
        };
        delete(&self.stored(name))?;
        Ok(self.run_on_old_name(name, delete).unwrap_or(Ok(()))?)
    }
}

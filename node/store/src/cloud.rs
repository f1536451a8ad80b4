//! A store in S3, GCS or Azure. Each object is one PUT, so no multipart upload can be left behind.

use std::ops::Range;
use std::pin::pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, Wake};
use std::thread::{self, Thread};

use bytes::Bytes;
use object_store::list::{PaginatedListOptions, PaginatedListResult};
use object_store::path::Path;
use object_store::{Attribute, GetOptions, GetResultPayload, ObjectStoreExt as _, PutOptions};

use crate::client::Client;
use crate::config::{Bucket, Service};
use crate::failure::{Failure, FailureKind};
use crate::{Backend, BoxError, Error, Page, listing};

pub(crate) struct Cloud {
    bucket: Box<Bucket>,
    /// Built by the first call, and again after the credentials have failed, because their files may have changed.
    client: Mutex<Option<Arc<Client>>>,
}

impl Cloud {
    pub(crate) fn new(bucket: Box<Bucket>) -> Self {
        Self { bucket, client: Mutex::default() }
    }

    fn cached(&self) -> MutexGuard<'_, Option<Arc<Client>>> {
        self.client.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn client(&self) -> Result<Arc<Client>, BoxError> {
        let mut cached = self.cached();
        let client = cached.take().map_or_else(|| Client::build(&self.bucket).map(Arc::new), Ok)?;
        Ok(Arc::clone(cached.insert(client)))
    }

    /// Runs a request. Only one for a single object that should exist can yield [`Error::Missing`].
    fn run<T>(&self, expects_object: bool, request: impl FnOnce(&Client) -> Result<T, BoxError>) -> Result<T, Error> {
        self.client().and_then(|client| request(&client)).map_err(|error| {
            let Failure { message, kind } = Failure::of(&error);
            if kind == FailureKind::Login {
                *self.cached() = None;
            }
            if kind == FailureKind::Missing && expects_object { Error::Missing } else { Error::Failed(message) }
        })
    }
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
        let mut options = PutOptions::default();
        if let Service::S3 { class: Some(class), .. } = &self.bucket.service {
            options.attributes.insert(Attribute::StorageClass, class.clone().into());
        }
        self.run(false, |client| {
            block_on(client.objects.put_opts(&Path::parse(name)?, bytes.into(), options))?;
            Ok(())
        })
    }

    fn get(&self, name: &str, range: Option<Range<u64>>) -> Result<Bytes, Error> {
        let options = GetOptions { range: range.map(Into::into), ..GetOptions::default() };
        self.run(true, |client| {
            let result = block_on(client.objects.get_opts(&Path::parse(name)?, options))?;
            // The transport yields the whole body as one piece. `GetResult::bytes` would allocate the size that the
            // response claims.
            #[allow(irrefutable_let_patterns, reason = "the library's feature `fs` adds a variant")]
            let GetResultPayload::Stream(mut body) = result.payload else { return Err("not a stream".into()) };
            let piece = block_on(std::future::poll_fn(|cx| body.as_mut().poll_next(cx)));
            Ok(piece.transpose()?.unwrap_or_default())
        })
    }

    fn list(&self, prefix: &str, page: Option<&str>) -> Result<Page, Error> {
        self.run(false, |client| {
            let listed = list(client, prefix, page, false)?;
            let objects = listed.result.objects.iter().map(|it| Ok((listing::decode(&it.location)?, it.size)));
            Ok(Page { objects: objects.collect::<Result<_, BoxError>>()?, next: listed.page_token })
        })
    }

    fn folders(&self, prefix: &str) -> Result<Vec<String>, Error> {
        self.run(false, |client| {
            let mut names = Vec::new();
            let mut page = None;
            loop {
                let listed = list(client, prefix, page.as_deref(), true)?;
                for folder in &listed.result.common_prefixes {
                    let name = listing::decode(folder)?;
                    names.extend(name.strip_prefix(prefix).map(|name| name.trim_end_matches('/').to_owned()));
                }
                page = listed.page_token;
                if page.is_none() {
                    return Ok(names);
                }
            }
        })
    }

    fn delete(&self, name: &str) -> Result<(), Error> {
        self.run(true, |client| match &client.azure_delete {
            Some(delete) => block_on(delete.send(name)).map(drop),
            None => Ok(block_on(client.objects.delete(&Path::parse(name)?))?),
        })
    }
}

/// Runs a future of the library. It needs no runtime, because the transport blocks and nothing is retried: it waits
/// only for another thread that renews the credentials.
fn block_on<T>(future: impl Future<Output = T>) -> T {
    struct Unpark(Thread);
    impl Wake for Unpark {
        fn wake(self: Arc<Self>) {
            self.0.unpark();
        }
    }
    let waker = Arc::new(Unpark(thread::current())).into();
    let mut future = pin!(future);
    loop {
        match future.as_mut().poll(&mut Context::from_waker(&waker)) {
            Poll::Ready(output) => return output,
            Poll::Pending => thread::park(),
        }
    }
}

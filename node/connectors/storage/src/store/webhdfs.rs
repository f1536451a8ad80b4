//! A store in HDFS, through the WebHDFS REST API.
//!
//! A file is written under a temporary name and then renamed, which HDFS refuses if the new name exists. No file is
//! ever opened again for writing, so the lease of a killed task blocks nothing.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Instant;

use bytes::Bytes;
use tidelog_http::http::{Method, Request, Response};
use tidelog_sdk::{Error, ErrorClass, Json, Result};
use tidelog_store::download::wait_for_retry;
use tidelog_store::transport::{Interrupted, Resumable, Transport};

use super::{Entry, NewObject, OBJECT_BYTES_MAX, Store};
use crate::names;

pub(crate) struct WebHdfs {
    pub(crate) transport: Transport,
    /// The origins of the NameNodes, such as `http://host:9870`.
    pub(crate) name_nodes: Vec<String>,
    /// The index of the one that has responded last.
    pub(crate) active: AtomicUsize,
    /// A directory, without slashes at its ends.
    pub(crate) root: String,
    /// The query parameter that identifies the user, with its `&`.
    pub(crate) login: String,
}

fn json(response: &Response<Bytes>) -> Json {
    serde_json::from_slice(response.body()).unwrap_or_default()
}

/// Parses a `FileStatus`.
fn entry(status: &Json) -> Option<Entry> {
    let size = (status["type"] != "DIRECTORY").then_some(status["length"].as_u64()?);
    let version = format!("{}-{}-{}", status["fileId"], status["length"], status["modificationTime"]);
    Some(Entry { name: status["pathSuffix"].as_str()?.to_owned(), size, version })
}

impl WebHdfs {
    /// Returns the absolute path of a name, encoded for a URL's path or query.
    fn path(&self, name: &str) -> String {
        names::url_path(&names::join(&self.root, name))
    }

    /// Returns `None` if HDFS reports that the file does not exist. The response to a GET may be [`Interrupted`].
    fn send(&self, method: &Method, url: &str, body: &[u8]) -> Result<Option<Response<Bytes>>> {
        let request = Request::builder().method(method).uri(url).header("content-type", "application/octet-stream");
        let mut request = request.body(body).map_err(Error::config)?;
        if *method == Method::GET {
            request.extensions_mut().insert(Resumable);
        }
        let server = request.uri().authority().map(ToString::to_string).unwrap_or_default();
        let response = self.transport.send(request, false).map_err(Error::retriable)?;
        let status = response.status().as_u16();
        if matches!(status, 200 | 201 | 307) {
            return Ok(Some(response));
        }
        let remote = &json(&response)["RemoteException"];
        let [exception, cause] = ["exception", "message"].map(|field| remote[field].as_str().unwrap_or_default());
        let message =
            format!("{server} responded with {status} {exception}: {}", cause.lines().next().unwrap_or_default());
        match (status, exception) {
            (404, "FileNotFoundException") => Ok(None),
            // A standby that cannot check a token reports that as a security error.
            _ if message.contains("StandbyException") => Err(Error::retriable(message)),
            (400 | 401, _)
            | (_, "AccessControlException" | "AuthorizationException" | "SecurityException" | "InvalidToken") => {
                Err(Error::config(message))
            }
            // Every other IOException, such as safe mode, has status 403. Any other 404 comes from a gateway.
            _ => Err(Error::retriable(message)),
        }
    }

    /// Sends an operation to the active NameNode.
    fn call(&self, method: &Method, name: &str, operation: &str) -> Result<Option<Response<Bytes>>> {
        self.on_active(name, operation, |url| self.send(method, url, &[]))
    }

    /// Calls `request` with the URL of an operation at each NameNode in turn, until one is available.
    fn on_active<T>(&self, name: &str, operation: &str, request: impl Fn(&str) -> Result<T>) -> Result<T> {
        let mut failures = Vec::new();
        let in_turn = self.name_nodes.iter().enumerate().cycle().skip(self.active.load(Ordering::Relaxed));
        for (index, origin) in in_turn.take(self.name_nodes.len()) {
            match request(&format!("{origin}/webhdfs/v1{}?op={operation}{}", self.path(name), self.login)) {
                Err(error) if error.class() == ErrorClass::Retriable => failures.push(error.to_string()),
                result => {
                    self.active.store(index, Ordering::Relaxed);
                    return result;
                }
            }
        }
        Err(Error::retriable(failures.join("; ")))
    }

    /// Sends an operation that has no content, and returns its boolean result.
    fn change(&self, method: &Method, name: &str, operation: &str) -> Result<bool> {
        self.call(method, name, operation)?.and_then(|it| json(&it)["boolean"].as_bool()).ok_or_else(unexpected)
    }

    /// Sends an operation that reads metadata.
    fn query(&self, name: &str, operation: &str) -> Result<Option<Json>> {
        let Some(response) = self.call(&Method::GET, name, operation)? else { return Ok(None) };
        match response.extensions().get::<Interrupted>() {
            Some(cause) => Err(Error::retriable(cause)),
            None => Ok(Some(json(&response))),
        }
    }

    fn status(&self, name: &str) -> Result<Option<Entry>> {
        let Some(response) = self.query(name, "GETFILESTATUS")? else { return Ok(None) };
        entry(&response["FileStatus"]).map(Some).ok_or_else(unexpected)
    }

    /// Follows the NameNode's redirect to a DataNode.
    fn follow(&self, method: &Method, redirect: &Response<Bytes>, body: &[u8]) -> Result<Option<Response<Bytes>>> {
        let location = redirect.headers().get("location").filter(|_| redirect.status() == 307);
        let location = location.and_then(|location| location.to_str().ok()).ok_or_else(unexpected)?;
        if self.name_nodes.iter().any(|origin| origin.starts_with("https:")) && !location.starts_with("https:") {
            return Err(Error::config("the NameNode redirects to a DataNode without TLS: check dfs.http.policy"));
        }
        // Some versions of Hadoop read a plus sign in a path as a space (HDFS-14423).
        let (path, query) = location.split_at(location.find('?').unwrap_or(location.len()));
        match self.send(method, &(path.replace('+', "%2B") + query), body)? {
            Some(response) if response.status() == 307 => Err(unexpected()),
            response => Ok(response),
        }
    }

    fn try_create(&self, NewObject { name, content, temporary_name, .. }: &NewObject<'_>) -> Result<bool> {
        // A standby redirects this operation too, and only the DataNode then reports that it is a standby.
        self.on_active(temporary_name, "CREATE&overwrite=false", |url| {
            let redirect = self.send(&Method::PUT, url, &[])?.ok_or_else(unexpected)?;
            self.follow(&Method::PUT, &redirect, content)?.ok_or_else(unexpected)
        })?;
        let is_renamed = self.rename(temporary_name, name)?;
        if !is_renamed {
            self.delete(temporary_name)?;
        }
        Ok(is_renamed)
    }

    fn rename(&self, source: &str, name: &str) -> Result<bool> {
        if let Some((parent, _)) = name.rsplit_once('/') {
            self.change(&Method::PUT, parent, "MKDIRS")?;
        }
        self.change(&Method::PUT, source, &format!("RENAME&destination={}", self.path(name)))
    }

    fn open(&self, name: &str, offset: usize) -> Result<Option<Response<Bytes>>> {
        let operation = format!("OPEN&offset={offset}");
        match self.call(&Method::GET, name, &operation)? {
            Some(redirect) if redirect.status() == 307 => match self.follow(&Method::GET, &redirect, &[])? {
                None if self.call(&Method::GET, name, &operation)?.is_some() => {
                    Err(Error::retriable("the NameNode has the file, but a DataNode cannot find it"))
                }
                response => Ok(response),
            },
            // HttpFS sends the content itself.
            response => Ok(response),
        }
    }

    /// Downloads a file, and continues after an interruption with a request for the rest.
    fn download(&self, name: &str) -> Result<Option<Bytes>> {
        // A download has no ETag, so only the status before and after it shows that its pieces are of one file.
        let Some(before) = self.status(name)? else { return Ok(None) };
        let Some(mut first) = self.open(name, 0)? else { return Ok(None) };
        let Some(cause) = first.extensions_mut().remove::<Interrupted>() else { return Ok(Some(first.into_body())) };
        let Some(size @ ..=OBJECT_BYTES_MAX) = before.size else { return Err(Error::retriable(cause)) };
        let mut content = Vec::from(first.into_body());
        while (content.len() as u64) < size {
            match with_retries(|| self.open(name, content.len()))? {
                Some(rest) if !rest.body().is_empty() => content.extend_from_slice(rest.body()),
                _ => break,
            }
        }
        let after = with_retries(|| self.status(name))?;
        if content.len() as u64 != size || after.is_none_or(|after| after.version != before.version) {
            return Err(Error::retriable("the file has changed during its download"));
        }
        Ok(Some(content.into()))
    }
}

/// Repeats a request of an interrupted download, because a failure would discard all that has arrived.
fn with_retries<T>(request: impl Fn() -> Result<T>) -> Result<T> {
    let started = Instant::now();
    loop {
        match request() {
            Err(error) if error.class() == ErrorClass::Retriable && wait_for_retry(started) => {}
            result => return result,
        }
    }
}

fn unexpected() -> Error {
    Error::retriable("the response does not follow the WebHDFS protocol")
}

fn context(action: &str, name: &str) -> impl FnOnce(Error) -> Error {
    move |error| error.context(format!("cannot {action} {name} in HDFS"))
}

impl Store for WebHdfs {
    fn create(&self, object: &NewObject<'_>) -> Result<bool> {
        self.try_create(object).map_err(context("write", object.name))
    }

    fn create_from(&self, source: &str, object: &NewObject<'_>) -> Result<bool> {
        self.rename(source, object.name).map_err(context("rename", source))
    }

    fn get(&self, name: &str) -> Result<Option<Bytes>> {
        self.download(name).map_err(context("read", name))
    }

    fn entries(&self, directory: &str) -> Result<Vec<Entry>> {
        let entries = |it: Json| it["FileStatuses"]["FileStatus"].as_array()?.iter().map(entry).collect();
        self.query(directory, "LISTSTATUS")
            .and_then(|it| it.map_or(Some(Vec::new()), entries).ok_or_else(unexpected))
            .map_err(context("list", directory))
    }

    fn delete(&self, name: &str) -> Result<()> {
        self.change(&Method::DELETE, name, "DELETE").map(drop).map_err(context("delete", name))
    }
}

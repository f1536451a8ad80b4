//! A bucket in memory, with the requests of S3, GCS and Azure that a store sends. It checks no signature.

use std::collections::BTreeMap;
use std::io::{self, BufRead as _, BufReader, Read as _, Write as _};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::{Arc, Mutex, MutexGuard};

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use md5::{Digest as _, Md5};
use tidelog_store::{Store, StoreConfig};
use tidelog_testkit::Scratch;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Api {
    S3,
    Gcs,
    AnonymousGcs,
    Azure,
}

pub(crate) struct Request {
    pub(crate) method: String,
    pub(crate) name: String,
    query: BTreeMap<String, String>,
    pub(crate) headers: BTreeMap<String, String>,
    pub(crate) body: Vec<u8>,
}

pub(crate) struct Response {
    status: u16,
    headers: String,
    body: Vec<u8>,
}

pub(crate) fn response(status: u16, body: &str) -> Response {
    Response { status, headers: String::new(), body: body.into() }
}

pub(crate) fn refusal(status: u16, code: &str) -> Response {
    response(status, &format!("<Error><Code>{code}</Code></Error>"))
}

type Objects = BTreeMap<String, Vec<u8>>;
type Intercept = Box<dyn FnMut(&mut Request, &mut Objects) -> Option<Response> + Send>;

#[derive(Default)]
pub(crate) struct Bucket {
    pub(crate) objects: Objects,
    pub(crate) ignores_checksums: bool,
    pub(crate) ignores_conditions: bool,
    /// Whether the ETag is no MD5, as with SSE-KMS.
    pub(crate) has_opaque_etags: bool,
    /// Whether the response to a failed condition is lost, as when a server closes the connection during the body.
    pub(crate) refuses_early: bool,
    /// The number of further uploads in which one bit changes on the way.
    pub(crate) damages: usize,
    /// The number of bytes of a body after which the connection is closed.
    pub(crate) cuts_after: Option<usize>,
    /// The bytes of all bodies that were sent.
    pub(crate) sent_bytes: usize,
    methods: Vec<String>,
    intercept: Option<Intercept>,
}

pub(crate) struct StandIn {
    pub(crate) config: StoreConfig,
    pub(crate) store: Store,
    bucket: Arc<Mutex<Bucket>>,
    _scratch: Scratch,
}

impl StandIn {
    pub(crate) fn start(api: Api) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
        let scratch = Scratch::new();
        let config = config(api, listener.local_addr().expect("an address"), &scratch);
        let bucket = Arc::new(Mutex::new(Bucket { has_opaque_etags: api == Api::Azure, ..Bucket::default() }));
        let shared = Arc::clone(&bucket);
        std::thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                serve(&stream, &shared).expect("the client completes its request");
            }
        });
        Self { store: Store::open(&config), config, bucket, _scratch: scratch }
    }

    pub(crate) fn bucket(&self) -> MutexGuard<'_, Bucket> {
        self.bucket.lock().expect("the server has not panicked")
    }

    /// The function sees each request first, and may respond instead of the bucket.
    pub(crate) fn intercept(&self, it: impl FnMut(&mut Request, &mut Objects) -> Option<Response> + Send + 'static) {
        self.bucket().intercept = Some(Box::new(it));
    }

    /// Returns the methods of the requests since the last call.
    pub(crate) fn requests(&self) -> String {
        std::mem::take(&mut self.bucket().methods).join(" ")
    }

    pub(crate) fn content(&self, name: &str) -> String {
        String::from_utf8_lossy(&self.bucket().objects[name]).into_owned()
    }
}

fn config(api: Api, address: SocketAddr, scratch: &Scratch) -> StoreConfig {
    let token = scratch.join("token");
    std::fs::write(&token, r#"{"access_token": "t"}"#).expect("the folder is writable");
    let settings = match api {
        Api::S3 => "s3.bucket.name=b|~aws.access.key.id=k|~aws.secret.access.key=s|~s3".to_owned(),
        Api::Gcs => format!("gcs.bucket.name=b|~gcs.credentials.path={}|~gcs", token.display()),
        Api::AnonymousGcs => "gcs.bucket.name=b|~gcs.credentials.default=false|~gcs".to_owned(),
        Api::Azure => "azure.container.name=b|~azure.account.name=a|~azure.account.key=a2V5|~azure".to_owned(),
    };
    let text = format!("~{settings}.endpoint.url=http://{address}").replace('~', "~storage.");
    crate::parse(&text).expect("the settings are valid").expect("they name a store")
}

fn serve(mut stream: &TcpStream, bucket: &Mutex<Bucket>) -> io::Result<()> {
    let mut reader = BufReader::new(stream);
    let mut lines = reader.by_ref().lines().map_while(Result::ok).take_while(|line| !line.is_empty());
    let first = lines.next().unwrap_or_default();
    let words: Vec<&str> = first.split(' ').collect();
    let headers: BTreeMap<String, String> =
        lines.filter_map(|line| line.split_once(": ").map(|(name, it)| (name.to_lowercase(), it.to_owned()))).collect();
    let mut body = vec![0; headers.get("content-length").map_or(0, |it| it.parse().expect("a length"))];
    let has_asked = headers.contains_key("expect");
    if has_asked {
        stream.write_all(b"HTTP/1.1 100 Continue\r\n\r\n")?;
    }
    reader.read_exact(&mut body)?;
    let (path, query) = words[1].split_once('?').unwrap_or((words[1], ""));
    let name = percent_encoding::percent_decode_str(path.get("/b/".len()..).unwrap_or_default()).decode_utf8_lossy();
    let query = url::form_urlencoded::parse(query.as_bytes()).into_owned().collect();
    let request = Request { method: words[0].to_owned(), name: name.into_owned(), query, headers, body };
    let mut bucket = bucket.lock().expect("the test has not panicked");
    let Response { status, headers, body } = bucket.respond(request);
    if bucket.refuses_early && status == 412 && !has_asked {
        return Ok(());
    }
    let head = format!("HTTP/1.1 {status} \r\nConnection: close\r\nContent-Length: {}\r\n{headers}\r\n", body.len());
    let sent = &body[..body.len().min(bucket.cuts_after.unwrap_or(usize::MAX))];
    bucket.sent_bytes += sent.len();
    stream.write_all(&[head.as_bytes(), sent].concat())
}

impl Bucket {
    /// The version of an object, which also serves as GCS's generation.
    fn etag(&self, content: &[u8]) -> String {
        format!("\"{:032x}\"", u128::from_be_bytes(Md5::digest(content).into()) ^ u128::from(self.has_opaque_etags))
    }

    fn respond(&mut self, mut request: Request) -> Response {
        self.methods.push(request.method.clone());
        if let Some(response) = self.intercept.as_mut().and_then(|it| it(&mut request, &mut self.objects)) {
            return response;
        }
        if request.name.is_empty() {
            return self.list(&request);
        }
        if request.method == "PUT"
            && let Some(refusal) = self.put(&mut request)
        {
            return refusal;
        }
        let Some(content) = self.objects.get(&request.name).cloned() else { return refusal(404, "NoSuchKey") };
        let etag = self.etag(&content);
        let mut headers = format!("ETag: {etag}\r\nx-goog-generation: {etag}\r\nLast-Modified: {TIME}\r\n");
        headers.extend(request.headers.get("content-md5").map(|echo| format!("Content-MD5: {echo}\r\n")));
        if request.method == "DELETE" {
            self.objects.remove(&request.name);
        }
        if let Some((first, last)) = request.headers.get("range").and_then(|it| it["bytes=".len()..].split_once('-')) {
            headers += &format!("Content-Range: bytes {first}-{last}/{}\r\n", content.len());
            let range = first.parse().expect("a position")..=last.parse::<usize>().expect("a position");
            return Response { status: 206, headers, body: content[range].to_vec() };
        }
        Response { status: 200, headers, body: if request.method == "GET" { content } else { Vec::new() } }
    }

    fn put(&mut self, request: &mut Request) -> Option<Response> {
        if self.damages > 0 {
            self.damages -= 1;
            request.body[0] ^= 1;
        }
        let md5 = BASE64_STANDARD.encode(Md5::digest(&request.body));
        if !self.ignores_checksums && request.headers.get("content-md5").is_some_and(|claim| *claim != md5) {
            return Some(refusal(400, "BadDigest"));
        }
        let current = self.objects.get(&request.name).map(|content| self.etag(content));
        let holds = |(name, value): (&String, &String)| match (name.as_str(), value.as_str()) {
            ("if-none-match", "*") | ("x-goog-if-generation-match", "0") => current.is_none(),
            ("if-match" | "x-goog-if-generation-match", _) => current.as_ref() == Some(value),
            _ => true,
        };
        if !self.ignores_conditions && !request.headers.iter().all(holds) {
            return Some(refusal(412, "PreconditionFailed"));
        }
        self.objects.insert(request.name.clone(), request.body.clone());
        None
    }

    /// Lists in Azure's format.
    fn list(&self, request: &Request) -> Response {
        let prefix = request.query.get("prefix").map_or("", String::as_str);
        let mut entries = String::new();
        for (name, content) in &self.objects {
            let Some(rest) = name.strip_prefix(prefix) else { continue };
            entries += &match rest.split_once('/') {
                Some((folder, _)) if request.query.contains_key("delimiter") => {
                    format!("<BlobPrefix><Name>{prefix}{folder}/</Name></BlobPrefix>")
                }
                _ => format!(
                    "<Blob><Name>{name}</Name><Properties><Last-Modified>{TIME}</Last-Modified>\
                     <Content-Length>{}</Content-Length><Content-Type>a/b</Content-Type></Properties></Blob>",
                    content.len()
                ),
            };
        }
        let body = format!("<EnumerationResults><Blobs>{entries}</Blobs></EnumerationResults>").into();
        Response { status: 200, headers: String::new(), body }
    }
}

const TIME: &str = "Thu, 01 Jan 2026 00:00:00 GMT";

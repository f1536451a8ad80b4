//! Serves one HTTP connection: applies the guard and the limits, and adds the security headers.
//!
//! A connection carries one request. An idle browser therefore holds none, and the admin port sees every probe itself.

use std::convert::Infallible;
use std::io;
use std::rc::Rc;
use std::time::{Duration, Instant};

use axum::body::{Body, HttpBody as _, to_bytes};
use axum::http::header::{AUTHORIZATION, CONTENT_SECURITY_POLICY, WWW_AUTHENTICATE};
use axum::http::request::Parts;
use axum::http::{HeaderValue, Method, Request, StatusCode};
use axum::response::{IntoResponse, Response};
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use tidelog_service::debug;
use tokio::io::AsyncReadExt as _;
use tokio::sync::OwnedSemaphorePermit;

use super::context::{Console, Cx};
use super::params::Params;
use super::problem::Problem;
use super::routes;
use crate::host::{TcpStream, sockopt};
use crate::http_guard::{RESPONSE_HEADERS, Refusal};
use crate::tls::Stream;

/// Trusted Types make the browser refuse every way in which a script could turn a string into markup.
const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; \
                      form-action 'self'; base-uri 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'; \
                      trusted-types 'none'";
/// Enough for a value of 10 MB in which every byte is percent-encoded.
const FORM_BYTES_MAX: usize = 32 * 1024 * 1024;
/// How long a client may take to send the head or the body of its request, and how long it may stop reading.
const TRANSFER_MAX: Duration = Duration::from_secs(60);

/// A connection that the admin port has passed on.
pub(super) struct Connection {
    pub(super) stream: Stream<TcpStream>,
    /// The bytes that have already been read.
    pub(super) head: Vec<u8>,
    pub(super) _slot: OwnedSemaphorePermit,
}

pub(super) async fn serve(console: Rc<Console>, connection: Connection) {
    let Connection { stream, head, _slot } = connection;
    let served = async {
        stream.get_ref().set_nodelay(true)?;
        sockopt::set_tcp_user_timeout(stream.get_ref(), TRANSFER_MAX.as_millis() as u32)?;
        let (reader, writer) = tokio::io::split(stream);
        let stream = TokioIo::new(tokio::io::join(io::Cursor::new(head).chain(reader), writer));
        let service = service_fn(|request| respond(Rc::clone(&console), request));
        let mut server = http1::Builder::new();
        server.keep_alive(false).timer(TokioTimer::new()).header_read_timeout(TRANSFER_MAX);
        server.serve_connection(stream, service).await.map_err(io::Error::other)
    };
    if let Err(error) = served.await {
        debug!(%error, "a request to the console failed");
    }
}

async fn respond(console: Rc<Console>, request: Request<Incoming>) -> Result<Response, Infallible> {
    let (started, (head, body)) = (Instant::now(), request.into_parts());
    let mut response = match admit(&console, &head) {
        Ok(()) => dispatch(console, &head, body).await,
        Err(refusal) => refuse(&refusal),
    };
    if response.status() == StatusCode::UNAUTHORIZED {
        let challenge = HeaderValue::from_static("Basic realm=\"tidelog\", charset=\"UTF-8\"");
        response.headers_mut().insert(WWW_AUTHENTICATE, challenge);
    }
    for (name, value) in RESPONSE_HEADERS {
        response.headers_mut().insert(name, HeaderValue::from_static(value));
    }
    response.headers_mut().insert(CONTENT_SECURITY_POLICY, HeaderValue::from_static(POLICY));
    // The script polls less often if a page is expensive.
    Ok(([("server-timing", format!("page;dur={}", started.elapsed().as_millis()))], response).into_response())
}

fn admit(console: &Console, head: &Parts) -> Result<(), Refusal> {
    let header = |name: &str| head.headers.get(name).map(HeaderValue::as_bytes);
    // Another site may link to a page. It cannot read the page, and showing one changes nothing.
    let follows_link = head.method == Method::GET
        && header("sec-fetch-mode") == Some(b"navigate")
        && header("sec-fetch-dest") == Some(b"document")
        && !routes::is_download(head.uri.path());
    console.guard.admit(|name| header(name).filter(|_| !(follows_link && name == "sec-fetch-site")))
}

fn refuse(refusal: &Refusal) -> Response {
    let (status, hint) = match refusal {
        Refusal::Unauthorized => {
            (StatusCode::UNAUTHORIZED, ": log in with a user from the --http-auth file".to_owned())
        }
        Refusal::ForeignHost(name) => {
            (StatusCode::FORBIDDEN, format!("; use localhost, or start tidelog with --http-host {name}"))
        }
        Refusal::CrossOrigin => (StatusCode::FORBIDDEN, String::new()),
    };
    (status, format!("{refusal}{hint}\n")).into_response()
}

async fn dispatch(console: Rc<Console>, head: &Parts, body: Incoming) -> Response {
    let (path, query) = (head.uri.path(), Params::of_query(head.uri.query().unwrap_or_default()));
    let authorization = head.headers.get(AUTHORIZATION).and_then(|it| it.to_str().ok()).map(str::to_owned);
    let session = match console.sessions.find(authorization.as_deref()).await {
        Ok(session) => session,
        Err(problem) => return (problem.status, problem.message + "\n").into_response(),
    };
    let authorization = authorization.filter(|_| session.user.is_none());
    let cx = Cx { console, session, query, form: Params::default(), authorization };
    match head.method {
        Method::GET | Method::HEAD => routes::get(&cx, path).await,
        Method::POST => match read_form(body).await {
            Ok(form) => routes::post(&Cx { form, ..cx }, path).await,
            Err(problem) => routes::finish(&cx, path, Err(problem)),
        },
        _ => (StatusCode::METHOD_NOT_ALLOWED, "only GET, HEAD and POST are supported\n").into_response(),
    }
}

async fn read_form(body: Incoming) -> Result<Params, Problem> {
    if body.size_hint().lower() > FORM_BYTES_MAX as u64 {
        let message = format!("A form may have at most {FORM_BYTES_MAX} bytes. Use `tidelog produce` for more.");
        return Err(Problem::new(StatusCode::PAYLOAD_TOO_LARGE, "Form too large", message));
    }
    match tokio::time::timeout(TRANSFER_MAX, to_bytes(Body::new(body), FORM_BYTES_MAX)).await {
        Ok(Ok(bytes)) => Params::of_form(&bytes),
        Ok(Err(error)) => Err(Problem::invalid(format!("Cannot read the form: {error}."))),
        Err(_) => Err(Problem::invalid("The form did not arrive in time.")),
    }
}

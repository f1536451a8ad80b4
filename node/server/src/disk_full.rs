//! Waits at startup while the disk is too full to create the data directory.
//!
//! Meanwhile the node logs warnings and responds to health checks. The broker does not exist yet, so connections from
//! clients and other brokers are not accepted.

use std::io;
use std::net::TcpListener;
use std::time::Instant;

use tidelog_service::http::{Handler, Method, Request, Response, StatusCode};
use tidelog_service::warn;
use tokio::runtime::{self, Runtime};
use tokio::sync::watch;

use crate::admin;
use crate::data_dir::DiskFull;
use crate::limits::{DISK_FULL_LOG_INTERVAL, DISK_FULL_POLL_INTERVAL};
use crate::tls::ServerTls;

/// Returns a function that blocks for one retry interval and serves health checks on the non-blocking `socket`.
pub(crate) fn waiter(socket: Option<&TcpListener>, tls: Option<&ServerTls>, slots: usize) -> impl FnMut(&DiskFull) {
    let reason = watch::Sender::new(String::new());
    let mut last_warning: Option<Instant> = None;
    let mut runtime = None;
    move |disk_full: &DiskFull| {
        if last_warning.is_none_or(|at| at.elapsed() >= DISK_FULL_LOG_INTERVAL) {
            last_warning = Some(Instant::now());
            warn!("{disk_full}");
        }
        reason.send_replace(format!("waiting for disk space: {disk_full}"));
        if runtime.is_none() {
            // Startup does not depend on health checks, and the next call tries again.
            runtime = socket.and_then(|socket| serve(socket, tls.cloned(), slots, reason.subscribe()).ok());
        }
        match &runtime {
            Some(runtime) => runtime.block_on(async { tokio::time::sleep(DISK_FULL_POLL_INTERVAL).await }),
            None => std::thread::sleep(DISK_FULL_POLL_INTERVAL),
        }
    }
}

/// Returns a runtime that serves health checks while it runs.
fn serve(
    socket: &TcpListener,
    tls: Option<ServerTls>,
    slots: usize,
    reason: watch::Receiver<String>,
) -> io::Result<Runtime> {
    let handler: Handler = Box::new(move |Request { head, .. }| {
        Box::pin(std::future::ready(match (head.method, head.uri.path()) {
            (Method::GET, "/livez") => Response::text(StatusCode::OK, "ok"),
            _ => Response::text(StatusCode::SERVICE_UNAVAILABLE, &*reason.borrow()),
        }))
    });
    let runtime = runtime::Builder::new_current_thread().enable_all().build()?;
    let socket = runtime.block_on(async { tokio::net::TcpListener::from_std(socket.try_clone()?) })?;
    runtime.spawn(admin::serve(socket, tls, slots, handler));
    Ok(runtime)
}

#[cfg(test)]
mod tests {
    use tidelog_testkit::exchange;

    use super::*;

    #[test]
    fn node_is_alive_and_not_ready_although_idle_connections_fill_the_port() {
        let socket = TcpListener::bind("127.0.0.1:0").expect("a free port");
        socket.set_nonblocking(true).expect("the socket is open");
        let address = socket.local_addr().expect("an address");
        let _idle = [(); 4].map(|()| tidelog_testkit::connect(address).expect("the port listens"));
        let get = move |path| exchange(address, &format!("GET {path} HTTP/1.0\r\n\r\n")).expect("a response");
        let client = std::thread::spawn(move || ["/livez", "/readyz"].map(get));
        let mut wait = waiter(Some(&socket), None, 2);
        while !client.is_finished() {
            wait(&DiskFull { directory: "data".into(), needed: 1, free: None });
        }
        let [live, ready] = client.join().expect("both requests succeed");
        assert!(live.starts_with("HTTP/1.1 200 OK") && live.ends_with("\r\n\r\nok\n"), "{live}");
        assert!(ready.starts_with("HTTP/1.1 503") && ready.contains("waiting for disk space"), "{ready}");
    }
}

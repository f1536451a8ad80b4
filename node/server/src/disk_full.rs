//! Waits at startup while the disk is too full to create the data directory.
//!
//! Meanwhile the node logs warnings and responds to health checks. The broker does not exist yet, so connections from
//! clients and other brokers are not accepted.

use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::time::{Duration, Instant};

use rustls::{ServerConnection, StreamOwned};
use tidelog_service::warn;

use crate::data_dir::DiskFull;
use crate::limits::{DISK_FULL_LOG_INTERVAL, DISK_FULL_POLL_INTERVAL, HEALTH_REQUEST_BYTES_MAX};
use crate::tls::ServerTls;

/// The read and write timeout of a health check connection.
const HEALTH_CHECK_TIMEOUT: Duration = Duration::from_millis(200);
const ACCEPT_POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Waits between attempts to open the data directory, and rate-limits the warnings.
#[derive(Debug)]
pub(crate) struct DiskFullWaiter {
    last_warning: Option<Instant>,
    admin_tls: Option<ServerTls>,
}

impl DiskFullWaiter {
    pub(crate) fn new(admin_tls: Option<ServerTls>) -> Self {
        Self { last_warning: None, admin_tls }
    }

    /// Blocks for one retry interval, and serves health checks on `admin`, which must be non-blocking.
    pub(crate) fn wait(&mut self, admin: Option<&TcpListener>, disk_full: &DiskFull) {
        if self.last_warning.is_none_or(|last_warning| last_warning.elapsed() >= DISK_FULL_LOG_INTERVAL) {
            self.last_warning = Some(Instant::now());
            warn!("{disk_full}");
        }
        let until = Instant::now() + DISK_FULL_POLL_INTERVAL;
        while Instant::now() < until {
            match admin.map(TcpListener::accept) {
                // A failed health check connection does not affect startup.
                Some(Ok((stream, _))) => drop(serve(stream, self.admin_tls.as_ref(), disk_full)),
                Some(Err(_)) | None => std::thread::sleep(ACCEPT_POLL_INTERVAL),
            }
        }
    }
}

fn serve(stream: TcpStream, tls: Option<&ServerTls>, disk_full: &DiskFull) -> std::io::Result<()> {
    stream.set_nonblocking(false)?;
    stream.set_read_timeout(Some(HEALTH_CHECK_TIMEOUT))?;
    stream.set_write_timeout(Some(HEALTH_CHECK_TIMEOUT))?;
    let Some(tls) = tls else { return respond(stream, disk_full) };
    respond(StreamOwned::new(ServerConnection::new(tls.config()).map_err(std::io::Error::other)?, stream), disk_full)
}

fn respond(mut stream: impl Read + Write, disk_full: &DiskFull) -> std::io::Result<()> {
    let mut request = [0; HEALTH_REQUEST_BYTES_MAX];
    let mut read = 0;
    while read < request.len() && !request[..read].windows(4).any(|window| window == b"\r\n\r\n") {
        match stream.read(&mut request[read..])? {
            0 => break,
            more => read += more,
        }
    }
    let (code, text) = if request.starts_with(b"GET /livez") {
        ("200 OK", "ok".to_owned())
    } else {
        ("503 Service Unavailable", format!("waiting for disk space: {disk_full}"))
    };
    let length = text.len() + 1;
    let head = "Content-Type: text/plain; charset=utf-8\r\nConnection: close";
    stream.write_all(format!("HTTP/1.1 {code}\r\n{head}\r\nContent-Length: {length}\r\n\r\n{text}\n").as_bytes())?;
    stream.flush()
}

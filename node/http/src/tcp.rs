//! TCP connections whose progress is visible. Those of `ureq` neither report it nor allow socket options.

use std::io::{self, ErrorKind, Read as _, Write as _};
use std::net::TcpStream;
use std::time::{Duration, Instant};

use ureq::unversioned::transport::{
    Buffers, ConnectionDetails, Connector, Either, LazyBuffers, NextTimeout, Transport,
};
use ureq::{Error, Timeout};

use crate::progress;

/// The longest wait in one system call. A blocked write returns the bytes that it has sent only when it ends.
const TICK: Duration = Duration::from_secs(1);

/// Makes a write wait until the earlier ones are almost on their way. That does not limit the bytes in flight.
///
/// Otherwise, the kernel takes megabytes at once. The timeout for the response then runs while a slow link still
/// carries the request.
pub fn limit_unsent_bytes(stream: &TcpStream) {
    // A sandbox may lack the option.
    #[cfg(target_os = "linux")]
    let _ = socket2::SockRef::from(stream).set_tcp_notsent_lowat(64 * 1024);
    #[cfg(not(target_os = "linux"))]
    let _ = stream;
}

/// Opens a connection, unless a tunnel through a proxy is open already.
#[derive(Debug)]
pub(crate) struct TcpConnector;

impl<In: Transport> Connector<In> for TcpConnector {
    type Out = Either<In, TcpTransport>;

    fn connect(&self, details: &ConnectionDetails<'_>, chained: Option<In>) -> Result<Option<Self::Out>, Error> {
        if let Some(tunnel) = chained {
            return Ok(Some(Either::A(tunnel)));
        }
        let stream = connect(details)?;
        stream.set_nodelay(true)?;
        stream.set_read_timeout(Some(TICK))?;
        stream.set_write_timeout(Some(TICK))?;
        limit_unsent_bytes(&stream);
        let buffers = LazyBuffers::new(details.config.input_buffer_size(), details.config.output_buffer_size());
        Ok(Some(Either::B(TcpTransport { stream, buffers })))
    }
}

/// Tries the addresses in order. Each but the last gets half of the time that is left.
fn connect(details: &ConnectionDetails<'_>) -> Result<TcpStream, Error> {
    let started = Instant::now();
    let mut failure = Error::HostNotFound;
    for (index, address) in details.addrs.iter().enumerate() {
        let left = details.timeout.after.saturating_sub(started.elapsed());
        let share = if index + 1 == details.addrs.len() { left } else { left / 2 };
        failure = match TcpStream::connect_timeout(address, share.max(Duration::from_millis(1))) {
            Ok(stream) => return Ok(stream),
            Err(error) if error.kind() == ErrorKind::TimedOut => Error::Timeout(Timeout::Connect),
            Err(error) => error.into(),
        };
    }
    Err(failure)
}

#[derive(Debug)]
pub(crate) struct TcpTransport {
    stream: TcpStream,
    buffers: LazyBuffers,
}

/// Whether a system call has only ended its wait.
fn has_waited(error: &io::Error) -> bool {
    matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::Interrupted)
}

impl Transport for TcpTransport {
    fn buffers(&mut self) -> &mut dyn Buffers {
        &mut self.buffers
    }

    fn transmit_output(&mut self, amount: usize, timeout: NextTimeout) -> Result<(), Error> {
        let timeout = timeout.for_write();
        let mut rest = &self.buffers.output()[..amount];
        let mut last_progress = Instant::now();
        while !rest.is_empty() {
            match self.stream.write(rest) {
                Ok(0) => return Err(Error::Io(ErrorKind::WriteZero.into())),
                Ok(sent) => {
                    rest = &rest[sent..];
                    last_progress = Instant::now();
                    progress::report();
                }
                Err(error) if !has_waited(&error) => return Err(error.into()),
                Err(_) if last_progress.elapsed() >= *timeout.after => return Err(Error::Timeout(timeout.reason)),
                Err(_) => {}
            }
        }
        Ok(())
    }

    fn await_input(&mut self, timeout: NextTimeout) -> Result<bool, Error> {
        let timeout = timeout.for_read();
        let started = Instant::now();
        loop {
            let left = timeout.after.saturating_sub(started.elapsed());
            if left.is_zero() {
                return Err(Error::Timeout(timeout.reason));
            }
            // macOS refuses this once the server has closed the connection, although its response can still be read.
            let _ = self.stream.set_read_timeout(Some(left.min(TICK)));
            match self.stream.read(self.buffers.input_append_buf()) {
                Ok(0) => return Ok(false),
                Ok(received) => {
                    self.buffers.input_appended(received);
                    progress::report();
                    return Ok(true);
                }
                Err(error) if has_waited(&error) => {}
                Err(error) => return Err(error.into()),
            }
        }
    }

    /// An idle connection is usable only if the server has neither closed it nor sent anything.
    fn is_open(&mut self) -> bool {
        self.stream.set_nonblocking(true).is_ok()
            && self.stream.peek(&mut [0]).is_err_and(|error| error.kind() == ErrorKind::WouldBlock)
            && self.stream.set_nonblocking(false).is_ok()
    }
}

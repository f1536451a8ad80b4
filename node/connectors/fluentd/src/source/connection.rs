//! Serves one sender: performs the handshakes, queues its messages and writes the responses.

use std::io::{self, ErrorKind};
use std::time::Duration;

use tokio::io::{AsyncBufReadExt as _, AsyncRead, AsyncWrite, AsyncWriteExt as _, BufReader, ReadHalf, WriteHalf};
use tokio::net::TcpStream;
use tokio::sync::{mpsc, watch};
use tokio::time::Instant;
use tokio_rustls::TlsAcceptor;

use super::budget::{Budget, Reservation};
use super::config::ListenerConfig;
use crate::framing::Framer;
use crate::handshake::{self, CONTROL_BYTES_MAX, Helo, Security};

/// How long a peer may take for a handshake or to accept a response.
const TIMEOUT: Duration = Duration::from_secs(30);
/// How long a peer may pause within a message. An idle connection has no timeout, because a sender without
/// acknowledgements loses the first message that it writes to a closed one.
const MESSAGE_TIMEOUT: Duration = Duration::from_secs(300);
/// The part of that timeout that each byte restores. An incomplete message holds memory, so a trickle counts as a pause.
const TIME_PER_BYTE: Duration = Duration::from_millis(1);
/// The most messages of one connection that wait to be polled or acknowledged.
const IN_FLIGHT_MAX: usize = 4096;
/// The memory that a queued message needs in addition to its bytes.
const MESSAGE_OVERHEAD_BYTES: usize = 128;

/// The state that all connections share.
pub(super) struct Shared {
    pub(super) config: ListenerConfig,
    pub(super) tls: Option<TlsAcceptor>,
    pub(super) budget: Budget,
    pub(super) queue: std::sync::mpsc::Sender<Received>,
    pub(super) is_stopping: watch::Sender<bool>,
}

impl Shared {
    /// Runs `work`, and cancels it when the task stops.
    pub(super) async fn until_stop<T>(&self, work: impl Future<Output = T>) -> Option<T> {
        let mut is_stopping = self.is_stopping.subscribe();
        tokio::select! {
            result = work => Some(result),
            _ = is_stopping.wait_for(|is_stopping| *is_stopping) => None,
        }
    }
}

/// An acknowledgement, or the reason to close the connection.
pub(super) type Response = Result<Vec<u8>, String>;
pub(super) type Responder = mpsc::OwnedPermit<Response>;

pub(super) struct Received {
    pub(super) message: Vec<u8>,
    pub(super) responder: Responder,
    _memory: Reservation,
}

trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}
impl<S: AsyncRead + AsyncWrite + Send + Unpin> Stream for S {}
type Input = BufReader<ReadHalf<Box<dyn Stream>>>;
type Output = WriteHalf<Box<dyn Stream>>;

pub(super) async fn serve(socket: TcpStream, shared: &Shared) -> io::Result<()> {
    let (input, output) = match within(TIMEOUT, open(socket, shared)).await {
        // A heartbeat connects and closes.
        Err(error) if is_closed(&error) => return Ok(()),
        halves => halves?,
    };
    let (sender, responses) = mpsc::channel(IN_FLIGHT_MAX);
    // Earlier messages are still acknowledged after the input has ended or failed.
    let read = async { Ok(shared.until_stop(queue_messages(input, sender, shared)).await) };
    tokio::try_join!(read, write_responses(output, responses))?.0.unwrap_or(Ok(()))
}

fn is_closed(error: &io::Error) -> bool {
    matches!(error.kind(), ErrorKind::UnexpectedEof | ErrorKind::ConnectionReset | ErrorKind::BrokenPipe)
}

async fn within<T>(timeout: Duration, work: impl Future<Output = io::Result<T>>) -> io::Result<T> {
    tokio::time::timeout(timeout, work).await?
}

async fn open(socket: TcpStream, shared: &Shared) -> io::Result<(Input, Output)> {
    let stream: Box<dyn Stream> = match &shared.tls {
        Some(tls) => Box::new(tls.accept(socket).await?),
        None => Box::new(socket),
    };
    let (input, mut output) = tokio::io::split(stream);
    let mut input = BufReader::new(input);
    if let Some(security) = &shared.config.security {
        authenticate(&mut input, &mut output, security).await?;
    }
    Ok((input, output))
}

async fn authenticate(input: &mut Input, output: &mut Output, security: &Security) -> io::Result<()> {
    let helo = Helo::generate(security).map_err(io::Error::other)?;
    write(output, &helo.encode()).await?;
    let (ping, _) = read_message(input, CONTROL_BYTES_MAX, None).await?;
    match security.check_ping(&helo, &ping) {
        Ok(pong) => write(output, &pong).await,
        Err(reason) => {
            _ = write(output, &handshake::refusal(reason)).await;
            Err(io::Error::other(reason))
        }
    }
}

async fn queue_messages(mut input: Input, responses: mpsc::Sender<Response>, shared: &Shared) -> io::Result<()> {
    loop {
        match input.fill_buf().await {
            Ok([]) => return Ok(()),
            Err(error) => return if is_closed(&error) { Ok(()) } else { Err(error) },
            // Nil is a heartbeat, and white space may separate JSON messages.
            Ok([0xc0 | b' ' | b'\t' | b'\r' | b'\n', ..]) => input.consume(1),
            Ok([0x92..=0x94 | 0xdc | 0xdd | b'[', ..]) => {
                let Ok(responder) = responses.clone().reserve_owned().await else { return Ok(()) };
                let limit = shared.config.chunk_bytes_max;
                let (message, memory) = read_message(&mut input, limit, Some(&shared.budget)).await?;
                _ = shared.queue.send(Received { message, responder, _memory: memory });
                tidelog_sdk::wake();
            }
            Ok(_) => return Err(io::Error::other("the data is not in the forward protocol: check fluentd.transport")),
        }
    }
}

async fn read_message(input: &mut Input, limit: usize, budget: Option<&Budget>) -> io::Result<(Vec<u8>, Reservation)> {
    let (mut framer, mut message, mut memory) = (Framer::new(limit), Vec::new(), Reservation::default());
    // Time that is spent waiting for memory does not count.
    let mut time_left = MESSAGE_TIMEOUT;
    while !framer.is_complete() {
        let start = Instant::now();
        let available = within(time_left, input.fill_buf()).await?;
        time_left = time_left.saturating_sub(start.elapsed());
        if available.is_empty() {
            return Err(io::Error::new(ErrorKind::UnexpectedEof, "the connection ended inside a message"));
        }
        let used = framer.advance(available).map_err(io::Error::other)?;
        time_left = MESSAGE_TIMEOUT.min(time_left + TIME_PER_BYTE * used as u32);
        if let Some(budget) = budget {
            let bytes = used + if message.is_empty() { MESSAGE_OVERHEAD_BYTES } else { 0 };
            budget.grow(&mut memory, bytes as u32).await.map_err(io::Error::other)?;
        }
        message.extend_from_slice(&available[..used]);
        input.consume(used);
    }
    Ok((message, memory))
}

async fn write_responses(mut output: Output, mut responses: mpsc::Receiver<Response>) -> io::Result<()> {
    while let Some(response) = responses.recv().await {
        within(TIMEOUT, write(&mut output, &response.map_err(io::Error::other)?)).await?;
    }
    _ = within(TIMEOUT, output.shutdown()).await;
    Ok(())
}

async fn write(output: &mut Output, message: &[u8]) -> io::Result<()> {
    output.write_all(message).await?;
    output.flush().await
}

//! Buffers the process's standard input for the file source.
//!
//! A read of stdin blocks and cannot be cancelled, so one thread does it for the life of the process. Input stays in the
//! buffer until a connector consumes it, and so survives the restart of a task.

use std::collections::VecDeque;
use std::io::{self, Read as _};
use std::sync::{Condvar, Mutex, MutexGuard, PoisonError};

use bytes::Bytes;

/// How far the thread reads beyond what the connector has requested.
const READ_AHEAD_BYTES: usize = 4 * 1024 * 1024;
const READ_BYTES: usize = 64 * 1024;

#[derive(Debug)]
struct Buffer {
    bytes: VecDeque<u8>,
    /// The thread reads while `bytes` is shorter than this.
    wanted: usize,
    /// How the input has ended.
    end: Option<Result<(), io::ErrorKind>>,
    has_thread: bool,
    is_taken: bool,
}

static BUFFER: Mutex<Buffer> =
    Mutex::new(Buffer { bytes: VecDeque::new(), wanted: 0, end: None, has_thread: false, is_taken: false });
static WANTED_GREW: Condvar = Condvar::new();

fn buffer() -> MutexGuard<'static, Buffer> {
    BUFFER.lock().unwrap_or_else(PoisonError::into_inner)
}

/// The exclusive right to read standard input.
#[derive(Debug)]
pub(super) struct Stdin(());

impl Stdin {
    /// Returns `None` while another task reads standard input.
    pub(super) fn take() -> io::Result<Option<Self>> {
        let mut buffer = buffer();
        if !buffer.has_thread {
            std::thread::Builder::new().name("stdin".to_owned()).spawn(fill)?;
            buffer.has_thread = true;
        }
        Ok((!std::mem::replace(&mut buffer.is_taken, true)).then(|| Self(())))
    }

    /// Returns the buffered bytes in a range, and whether the input ends after them.
    pub(super) fn peek(&self, skip: usize, max_bytes: usize) -> io::Result<(Bytes, bool)> {
        let mut buffer = buffer();
        buffer.wanted = skip + max_bytes + READ_AHEAD_BYTES;
        WANTED_GREW.notify_one();
        let (length, end) = (buffer.bytes.len(), skip + max_bytes);
        let bytes: Vec<u8> = buffer.bytes.range(skip.min(length)..end.min(length)).copied().collect();
        match buffer.end {
            Some(Err(kind)) if bytes.is_empty() => Err(kind.into()),
            ended => Ok((bytes.into(), ended.is_some() && end >= length)),
        }
    }

    pub(super) fn consume(&self, bytes: usize) {
        let mut buffer = buffer();
        let bytes = bytes.min(buffer.bytes.len());
        buffer.bytes.drain(..bytes);
        buffer.wanted = buffer.wanted.saturating_sub(bytes);
    }
}

impl Drop for Stdin {
    fn drop(&mut self) {
        buffer().is_taken = false;
    }
}

/// Reads standard input until it ends.
fn fill() {
    let mut chunk = vec![0; READ_BYTES];
    let end = loop {
        drop(WANTED_GREW.wait_while(buffer(), |buffer| buffer.bytes.len() >= buffer.wanted));
        match io::stdin().read(&mut chunk) {
            Ok(0) => break Ok(()),
            Ok(length) => buffer().bytes.extend(&chunk[..length]),
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => break Err(error.kind()),
        }
    };
    buffer().end = Some(end);
}

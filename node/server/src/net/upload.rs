//! Receives the rest of a large request within the memory for uploads.
//!
//! An upload is charged as its bytes arrive, so a length prefix alone cannot keep others out. That could fill the memory
//! with uploads of which none can finish. Half of it is therefore for uploads that reserve all that they lack.

use std::io;

use bytes::{Bytes, BytesMut};
use tokio::io::AsyncReadExt;

use super::pace::{Pace, too_slow};
use super::transport::ReadHalf;
use crate::buffer_pool::{BufferPool, LargeFrame};
use crate::limits::{FRAME_BYTES_FREE, FRAME_STALLED_MAX, READ_BYTES_MIN};
use crate::memory::{NetworkMemory, Reservation};

/// A request that has arrived in full.
#[derive(Debug, Default)]
pub(super) struct Upload {
    /// The frame, unless it is in the connection's buffer.
    pub(super) frame: Option<Bytes>,
    reserved: Vec<Reservation>,
}

impl Upload {
    pub(super) fn holds_memory(&self) -> bool {
        !self.reserved.is_empty()
    }
}

/// Reads the `missing` bytes of the frame that starts in `buffer`.
pub(super) async fn receive(
    socket: &mut ReadHalf,
    buffer: &mut BytesMut,
    mut missing: usize,
    memory: &NetworkMemory,
    pool: &BufferPool,
) -> io::Result<Upload> {
    let mut large = pool.start_frame(buffer);
    if large.is_none() {
        // The operating system provides these pages only as they are filled.
        buffer.reserve(missing + READ_BYTES_MIN);
    }
    let mut reserved = Vec::from_iter(memory.whole_uploads.try_reserve(missing));
    let mut allowed = if reserved.is_empty() { FRAME_BYTES_FREE } else { usize::MAX };
    let mut received = 0;
    let mut pace = Pace::new(memory, FRAME_STALLED_MAX);
    while missing > 0 {
        if received == allowed {
            let (reservation, bytes) = reserve_more(memory, received, missing, &pace).await?;
            reserved.push(reservation);
            allowed = allowed.saturating_add(bytes);
        }
        let mut socket = (&mut *socket).take((allowed - received) as u64);
        let read = async {
            match &mut large {
                Some(frame) => frame.read(&mut socket).await,
                None => socket.read_buf(buffer).await,
            }
        };
        let count = pace.transfer(read).await?;
        if count == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        received += count;
        missing = missing.saturating_sub(count);
    }
    Ok(Upload { frame: LargeFrame::take_complete(&mut large), reserved })
}

/// Reserves as much as has been `received` or all that is `missing`, whichever is free first. Returns the size too.
async fn reserve_more(
    memory: &NetworkMemory,
    received: usize,
    missing: usize,
    pace: &Pace<'_>,
) -> io::Result<(Reservation, usize)> {
    let step = received.min(missing);
    // One upload must leave room for the others.
    let may_grow = received + step <= memory.partial_uploads.limit_bytes() / 4;
    if may_grow && let Some(reservation) = memory.partial_uploads.try_reserve(step) {
        return Ok((reservation, step));
    }
    if let Some(reservation) = memory.whole_uploads.try_reserve(missing) {
        return Ok((reservation, missing));
    }
    // While it waits, it would hold its memory and a place ahead of fast clients.
    if pace.is_slow() {
        return Err(too_slow());
    }
    tokio::select! {
        biased;
        reservation = memory.whole_uploads.reserve(missing) => Ok((reservation, missing)),
        reservation = memory.partial_uploads.reserve(step), if may_grow => Ok((reservation, step)),
    }
}

#[cfg(all(test, not(madsim)))]
mod tests {
    use std::sync::Arc;

    use tokio::io::{AsyncWriteExt, DuplexStream};
    use tokio::task::JoinHandle;

    use super::*;

    const MIB: usize = 1024 * 1024;

    /// Starts to receive a frame of `length` bytes, and returns the client's end. The task yields the frame's length.
    fn start(memory: &Arc<NetworkMemory>, length: usize) -> (DuplexStream, JoinHandle<io::Result<usize>>) {
        let (client, server) = tokio::io::duplex(16 * 1024);
        let memory = Arc::clone(memory);
        let task = tokio::spawn(async move {
            let mut socket: ReadHalf = Box::new(server);
            let mut buffer = BytesMut::from(&(length as u32).to_be_bytes()[..]);
            let upload = receive(&mut socket, &mut buffer, length, &memory, &BufferPool::default()).await?;
            Ok(upload.frame.map_or_else(|| buffer.len() - 4, |frame| frame.len()))
        });
        (client, task)
    }

    #[tokio::test]
    async fn uploads_that_have_barely_begun_do_not_delay_another() {
        let memory = Arc::new(NetworkMemory::new(&|_| 8 * MIB as u64));
        let mut stalled: Vec<_> = (0..100).map(|_| start(&memory, MIB)).collect();
        for (client, _) in &mut stalled {
            client.write_all(&[0; 32 * 1024]).await.unwrap();
        }
        let (mut client, task) = start(&memory, MIB);
        client.write_all(&vec![0; MIB]).await.unwrap();
        assert_eq!(task.await.unwrap().unwrap(), MIB);
        assert!(stalled.iter().all(|(_, task)| !task.is_finished()));
    }

    #[tokio::test]
    async fn uploads_that_exceed_the_memory_together_or_alone_all_finish() {
        let memory = Arc::new(NetworkMemory::new(&|_| 2 * MIB as u64));
        let mut tasks = Vec::new();
        for length in [100_000, MIB / 4, MIB, 17 * MIB].repeat(4) {
            let (mut client, task) = start(&memory, length);
            tokio::spawn(async move { client.write_all(&vec![0; length]).await });
            tasks.push((length, task));
        }
        for (length, task) in tasks {
            assert_eq!(task.await.unwrap().unwrap(), length);
        }
        assert_eq!(memory.whole_uploads.used_bytes() + memory.partial_uploads.used_bytes(), 0);
    }
}

//! Splits the byte stream from another broker into frames, one per envelope.

use std::io;

use bytes::{Bytes, BytesMut};
use tidelog_broker::peer_protocol::Envelope;
use tidelog_protocol::limits::ENVELOPE_BYTES_MAX;
use tokio::io::{AsyncRead, AsyncReadExt};

use crate::buffer_pool::{BufferPool, LargeFrame};
use crate::limits::{PEER_FRAME_BYTES_AHEAD, READ_BYTES, READ_BYTES_MIN};

/// The size of a frame's length prefix, in bytes.
const PREFIX: usize = 4;

/// The length prefix of a frame that exceeds the maximum envelope size.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct TooLong(pub(super) u32);

/// The receive buffer of a broker connection.
#[derive(Debug, Default)]
pub(super) struct Frames {
    buffer: BytesMut,
    /// The current frame, if it is in the pool instead of `buffer`.
    large: Option<LargeFrame>,
    pool: BufferPool,
}

impl Frames {
    pub(super) fn new(pool: BufferPool) -> Self {
        Self { buffer: BytesMut::new(), large: None, pool }
    }

    /// Reads more bytes after [`Self::next`] has returned `None`. Returns their number, or 0 if the stream ended.
    pub(super) async fn read(&mut self, stream: &mut (impl AsyncRead + Unpin)) -> io::Result<usize> {
        if self.large.is_none() && self.start().is_some() {
            self.large = self.pool.start_frame(&mut self.buffer);
        }
        match &mut self.large {
            Some(frame) => frame.read(stream).await,
            None => stream.read_buf(self.space()).await,
        }
    }

    /// Returns the start of the incomplete frame. Each frame's start is available before [`Self::read`] waits for more.
    pub(super) fn start(&self) -> Option<&[u8; Envelope::START_BYTES]> {
        self.buffer.first_chunk()
    }

    /// Returns the next complete frame without its length prefix, or `None` if more bytes are needed. Does not copy.
    pub(super) fn next(&mut self) -> Result<Option<Bytes>, TooLong> {
        let Some(prefix) = self.buffer.first_chunk::<PREFIX>() else {
            return Ok(LargeFrame::take_complete(&mut self.large));
        };
        let length = u32::from_be_bytes(*prefix);
        if length > ENVELOPE_BYTES_MAX {
            return Err(TooLong(length));
        }
        let end = PREFIX + length as usize;
        if self.buffer.len() < end {
            return Ok(None);
        }
        let mut frame = self.buffer.split_to(end).freeze();
        Ok(Some(frame.split_off(PREFIX)))
    }

    /// Returns the buffer to read into, with spare capacity for the rest of the current frame.
    ///
    /// The reservation is capped at the bytes already received or [`PEER_FRAME_BYTES_AHEAD`], whichever is larger, so a
    /// bogus length prefix cannot cause a large allocation.
    fn space(&mut self) -> &mut BytesMut {
        let buffered = self.buffer.len();
        let frame_bytes =
            self.buffer.first_chunk::<PREFIX>().map_or(0, |prefix| PREFIX + u32::from_be_bytes(*prefix) as usize);
        let missing = frame_bytes.saturating_sub(buffered).min(buffered.max(PEER_FRAME_BYTES_AHEAD));
        let spare = self.buffer.capacity() - buffered;
        if spare < missing.max(READ_BYTES_MIN) {
            self.buffer.reserve(missing.max(READ_BYTES));
        }
        &mut self.buffer
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn frames_are_reassembled_from_any_split_of_the_stream(
            sizes in prop::collection::vec(0_usize..3_000, 0..12),
            cuts in prop::collection::vec(1_usize..2_000, 1..10),
        ) {
            let frames: Vec<Vec<u8>> = sizes.iter().enumerate().map(|(at, size)| vec![at as u8; *size]).collect();
            let mut stream = Vec::new();
            for frame in &frames {
                stream.extend((frame.len() as u32).to_be_bytes());
                stream.extend(frame);
            }
            let (mut reader, mut out, mut rest) = (Frames::default(), Vec::new(), &stream[..]);
            for cut in cuts.iter().cycle() {
                while let Some(frame) = reader.next().expect("frames are within the size limit") {
                    out.push(frame.to_vec());
                }
                if rest.is_empty() {
                    break;
                }
                let (now, later) = rest.split_at((*cut).min(rest.len()));
                reader.space().extend_from_slice(now);
                rest = later;
            }
            prop_assert_eq!(out, frames);
        }
    }

    #[cfg(not(madsim))]
    #[tokio::test]
    async fn pooled_and_small_frames_keep_their_order() {
        let sizes = [10, 200_000, 200_000, 0, 131_071, 131_072, 7, 1 << 20];
        let frames: Vec<Vec<u8>> = (0..).zip(sizes).map(|(byte, size)| vec![byte; size]).collect();
        let stream: Vec<u8> =
            frames.iter().flat_map(|it| [&(it.len() as u32).to_be_bytes(), &it[..]].concat()).collect();
        for chunk_bytes in [997, 200_020, stream.len()] {
            let (mut reader, mut out) = (Frames::default(), Vec::new());
            for mut chunk in stream.chunks(chunk_bytes) {
                while !chunk.is_empty() {
                    reader.read(&mut chunk).await.unwrap();
                    out.extend(std::iter::from_fn(|| reader.next().unwrap()));
                }
            }
            assert!(out == frames, "with chunks of {chunk_bytes} bytes");
        }
    }

    #[test]
    fn length_prefix_alone_does_not_allocate_the_frame() {
        let mut frames = Frames::default();
        frames.space().extend_from_slice(&ENVELOPE_BYTES_MAX.to_be_bytes());
        assert_eq!(frames.next(), Ok(None));
        assert!(frames.space().capacity() < 4 * PEER_FRAME_BYTES_AHEAD);
        frames.space().extend_from_slice(&vec![0; 8 * PEER_FRAME_BYTES_AHEAD]);
        assert_eq!(frames.next(), Ok(None));
        assert!(frames.space().capacity() < 32 * PEER_FRAME_BYTES_AHEAD);
    }

    #[test]
    fn oversized_frame_is_rejected_by_its_length_prefix() {
        let mut frames = Frames::default();
        frames.space().extend_from_slice(&(ENVELOPE_BYTES_MAX + 1).to_be_bytes());
        assert_eq!(frames.next(), Err(TooLong(ENVELOPE_BYTES_MAX + 1)));
        assert_eq!(frames.next(), Err(TooLong(ENVELOPE_BYTES_MAX + 1)));
    }
}

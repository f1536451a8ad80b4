//! The bytes that wait to be written to a socket.

use std::collections::VecDeque;
use std::io::IoSlice;

use bytes::{Buf, Bytes};

/// A queue of byte buffers that can be written without concatenating them.
#[derive(Debug, Default)]
pub struct Pending {
    pieces: VecDeque<Bytes>,
    bytes: usize,
}

impl Pending {
    /// Appends buffers to the queue.
    pub fn extend(&mut self, pieces: Vec<Bytes>) {
        pieces.into_iter().for_each(|piece| self.push(piece));
    }

    /// Appends one buffer to the queue.
    pub fn push(&mut self, piece: Bytes) {
        if !piece.is_empty() {
            self.bytes += piece.len();
            self.pieces.push_back(piece);
        }
    }
}

impl Buf for Pending {
    fn remaining(&self) -> usize {
        self.bytes
    }

    fn chunk(&self) -> &[u8] {
        self.pieces.front().map_or(&[], |piece| piece)
    }

    fn chunks_vectored<'a>(&'a self, slices: &mut [IoSlice<'a>]) -> usize {
        let mut filled = 0;
        for (slice, piece) in slices.iter_mut().zip(&self.pieces) {
            *slice = IoSlice::new(piece);
            filled += 1;
        }
        filled
    }

    fn advance(&mut self, mut count: usize) {
        assert!(count <= self.bytes, "cannot advance past the end of the buffer");
        self.bytes -= count;
        while count > 0 {
            let front = self.pieces.front_mut().expect("`bytes` is the total length of `pieces`");
            if count < front.len() {
                front.advance(count);
                return;
            }
            count -= front.len();
            self.pieces.pop_front();
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn partial_writes_preserve_byte_order(
            pieces in prop::collection::vec(prop::collection::vec(any::<u8>(), 0..20), 0..12),
            takes in prop::collection::vec(1_usize..50, 1..10),
        ) {
            let expected = pieces.concat();
            let mut pending = Pending::default();
            pending.extend(pieces.into_iter().map(Bytes::from).collect());
            let mut written_bytes = Vec::new();
            for take in takes.iter().cycle() {
                prop_assert_eq!(pending.remaining(), expected.len() - written_bytes.len());
                if !pending.has_remaining() {
                    break;
                }
                let mut slices = [IoSlice::new(&[]); 4];
                let filled = pending.chunks_vectored(&mut slices);
                prop_assert!(slices[0].starts_with(pending.chunk()));
                let offered: Vec<u8> = slices[..filled].iter().flat_map(|slice| slice.to_vec()).collect();
                prop_assert!(!offered.is_empty());
                let taken = offered.len().min(*take);
                written_bytes.extend_from_slice(&offered[..taken]);
                pending.advance(taken);
            }
            prop_assert_eq!(written_bytes, expected);
        }
    }
}

//! Encodes a message as a list of buffers, so that record data is shared and not copied.

use bytes::{BufMut, Bytes, BytesMut};

use super::{Shared, Wire};

/// Writes one message. Small fields are copied into the writer's buffers, and records remain shared slices.
pub struct Writer {
    version: i16,
    flexible: bool,
    /// The first buffer, once a shared slice follows it. It stays mutable so that the frame length can be filled in.
    /// The output is `head`, then `done`, then `open`.
    head: Option<BytesMut>,
    done: Vec<Bytes>,
    open: BytesMut,
    piece: Option<Piece>,
}

/// The part of a message to write, which begins and ends between two items of its streamed list. The first piece also
/// has the fields before that list, and the last piece those after it.
pub(in crate::kafka) struct Piece {
    first_item: usize,
    /// No item is started beyond this size.
    bytes: usize,
    /// Unless this is the last piece: its size, and the first item of the next one.
    end: Option<(usize, usize)>,
}

impl Piece {
    pub(in crate::kafka) fn new(first_item: usize, bytes: usize) -> Self {
        Self { first_item, bytes, end: None }
    }
}

/// The tagged fields of one struct. They are buffered because their count is written first.
pub struct Tags {
    version: i16,
    count: u32,
    bytes: BytesMut,
}

impl Writer {
    /// Creates a writer for this version. `flexible` versions have compact lengths and tagged fields.
    pub fn new(version: i16, flexible: bool) -> Self {
        Self { version, flexible, head: None, done: Vec::new(), open: BytesMut::new(), piece: None }
    }

    /// Makes the writer start in the spare capacity of `buffer`, and write only `piece` if there is one.
    pub(in crate::kafka) fn with_buffer(self, buffer: BytesMut, piece: Option<Piece>) -> Self {
        Self { open: buffer, piece, ..self }
    }

    /// The version being written.
    pub fn version(&self) -> i16 {
        self.version
    }

    /// Whether lengths are compact.
    pub(super) fn is_flexible(&self) -> bool {
        self.flexible
    }

    /// Switches the encoding, which can differ between the header and the body.
    pub fn set_flexible(&mut self, flexible: bool) {
        self.flexible = flexible;
    }

    /// Appends a value.
    pub fn put<T: Wire>(&mut self, value: &T) {
        value.write(self);
    }

    /// Appends the streamed list of a response, or those of its items that belong to the [`Piece`].
    pub(in crate::kafka) fn put_streamed<T: Wire>(&mut self, items: &[T]) {
        let (first, bytes) = self.piece.as_ref().map_or((0, usize::MAX), |piece| (piece.first_item, piece.bytes));
        if first == 0 {
            self.length(Some(items.len()));
        } else {
            self.open.clear();
        }
        for (index, item) in items.iter().enumerate().skip(first) {
            if index > first && self.open.len() >= bytes {
                self.piece = Some(Piece { first_item: first, bytes, end: Some((self.open.len(), index)) });
                return;
            }
            self.put(item);
        }
    }

    /// Like [`Self::put_streamed`]. Responses that share the list also share its bytes, and need only one piece.
    pub(in crate::kafka) fn put_shared<T: Wire>(&mut self, items: &Shared<Vec<T>>) {
        let mut writer = Self::new(self.version, self.flexible);
        let encoded = items.encoded(self.version, || {
            writer.put(items);
            writer.into_bytes()
        });
        match encoded {
            Some(bytes) => self.slice(bytes),
            None => self.put_streamed(items),
        }
    }

    /// Drops what was written beyond the [`Piece`]. Returns the first item of the next piece, if there is one.
    pub(in crate::kafka) fn end_piece(&mut self) -> Option<usize> {
        let (bytes, next_item) = self.piece.take()?.end?;
        self.open.truncate(bytes);
        Some(next_item)
    }

    /// Returns the output of a message that has no shared slices.
    pub(in crate::kafka) fn into_buffer(self) -> BytesMut {
        assert!(self.head.is_none(), "a streamed response has no shared slices");
        self.open
    }

    /// Appends an optional value. Unless `nullable` is set, `None` is written as an empty value.
    pub fn put_nullable<T: Wire + Default>(&mut self, nullable: bool, value: &Option<T>)
    where
        Option<T>: Wire,
    {
        match value {
            None if !nullable => T::default().write(self),
            value => value.write(self),
        }
    }

    /// Writes the tagged fields that end a struct in flexible versions, in the order that `add` adds them.
    pub fn tags(&mut self, add: impl FnOnce(&mut Tags)) {
        if self.flexible {
            let mut tags = Tags { version: self.version, count: 0, bytes: BytesMut::new() };
            add(&mut tags);
            put_uvarint(&mut self.open, tags.count);
            self.bytes(&tags.bytes);
        }
    }

    /// Ends a struct without tagged fields.
    pub fn no_tags(&mut self) {
        if self.flexible {
            self.bytes(&[0]);
        }
    }

    /// Appends bytes as they are, by copying them.
    #[inline]
    pub(super) fn bytes(&mut self, bytes: &[u8]) {
        self.open.extend_from_slice(bytes);
    }

    /// Appends a length or count, or null for `None`. Not for strings in non-flexible versions, which have a 16-bit
    /// length.
    pub(super) fn length(&mut self, length: Option<usize>) {
        let length = length.map(|length| i32::try_from(length).expect("a message is smaller than 2 GiB"));
        if self.flexible {
            put_uvarint(&mut self.open, length.map_or(0, |length| length as u32 + 1));
        } else {
            self.bytes(&length.unwrap_or(-1).to_be_bytes());
        }
    }

    /// Appends a slice by sharing it.
    pub(super) fn slice(&mut self, slice: &Bytes) {
        if slice.is_empty() {
            return;
        }
        let chunk = self.open.split();
        match &self.head {
            None => self.head = Some(chunk),
            Some(_) if chunk.is_empty() => {}
            Some(_) => self.done.push(chunk.freeze()),
        }
        self.done.push(slice.clone());
    }

    /// Reserves the length prefix that [`Writer::into_frame`] fills in. Must be called before anything is written.
    pub fn begin_frame(&mut self) {
        assert!(self.head.is_none() && self.open.is_empty(), "begin_frame must be called before writing");
        self.open.reserve(256);
        self.open.put_i32(0);
    }

    /// Returns the output as one buffer. Use this for data that is not a frame.
    pub fn into_bytes(mut self) -> Bytes {
        let mut bytes = self.head.take().unwrap_or_default();
        self.done.iter().for_each(|chunk| bytes.put_slice(chunk));
        bytes.put_slice(&self.open);
        bytes.freeze()
    }

    /// Fills in the length prefix and returns the frame's buffers.
    pub fn into_frame(self) -> Vec<Bytes> {
        let mut chunks = Vec::with_capacity(self.done.len() + 2);
        self.finish_frame(&mut |chunk| chunks.push(chunk));
        chunks
    }

    /// Like [`Self::into_frame`], but passes the buffers to `put`. Returns the capacity that is left.
    pub(in crate::kafka) fn finish_frame(mut self, put: &mut dyn FnMut(Bytes)) -> BytesMut {
        let mut head = self.head.take().unwrap_or_else(|| self.open.split());
        let length = head.len() - 4 + self.done.iter().map(Bytes::len).sum::<usize>() + self.open.len();
        let length = i32::try_from(length).expect("a frame is smaller than 2 GiB");
        head[..4].copy_from_slice(&length.to_be_bytes());
        put(head.freeze());
        self.done.into_iter().for_each(&mut *put);
        if !self.open.is_empty() {
            put(self.open.split().freeze());
        }
        self.open
    }
}

impl Tags {
    /// Adds a tagged field. The caller must add tags in ascending order, and omit fields that have their default value,
    /// as Kafka does.
    pub fn put<T: Wire>(&mut self, tag: u32, value: &T) {
        let mut field = Writer::new(self.version, true);
        field.put(value);
        let value = field.into_bytes();
        put_uvarint(&mut self.bytes, tag);
        put_uvarint(&mut self.bytes, u32::try_from(value.len()).expect("a tagged field is smaller than 4 GiB"));
        self.bytes.put_slice(&value);
        self.count += 1;
    }
}

fn put_uvarint(bytes: &mut BytesMut, mut value: u32) {
    while value >= 0x80 {
        bytes.extend_from_slice(&[value as u8 | 0x80]);
        value >>= 7;
    }
    bytes.extend_from_slice(&[value as u8]);
}

//! Sends the rows of a snapshot, and after them offsets from which it can resume.
//!
//! An exactly-once worker commits records only with an offset. So there is one frequently, but none within a table
//! that cannot be resumed, for as long as a Kafka transaction may wait.

use std::time::{Duration, Instant};

use tidelog_sdk::Result;

use crate::events::{Chunk, Encoder, Item};
use crate::offset::Offset;
use crate::progress::Position;
use crate::queue::Queue;
use crate::state::{Request, State};

const INTERVAL: Duration = Duration::from_millis(100);
/// A third of the default transaction timeout.
const KEYLESS_INTERVAL: Duration = Duration::from_secs(20);

pub(super) struct Checkpoints<'a> {
    pub encoder: Encoder<'a>,
    /// Its requests always describe exactly the rows that the queue has got.
    pub state: &'a mut State,
    /// The table whose rows are being sent, and the position after the rows in `encoder`.
    pub open: Option<(&'a Request, Position)>,
    queue: &'a Queue,
    offset: Offset,
    /// Called regularly.
    tick: &'a mut dyn FnMut() -> Result<()>,
    /// When the first record after the last offset was sent.
    uncovered_since: Option<Instant>,
}

impl<'a> Checkpoints<'a> {
    pub(super) fn new(
        encoder: Encoder<'a>,
        state: &'a mut State,
        queue: &'a Queue,
        offset: Offset,
        tick: &'a mut dyn FnMut() -> Result<()>,
    ) -> Self {
        Self { encoder, state, open: None, queue, offset, tick, uncovered_since: None }
    }

    pub(super) fn is_first_snapshot(&self) -> bool {
        self.offset.is_in_snapshot
    }

    pub(super) fn requests(&mut self) -> &mut Vec<Request> {
        if self.offset.is_in_snapshot { &mut self.state.first } else { &mut self.state.requests }
    }

    /// Sends the encoded rows.
    pub(super) fn send(&mut self) -> Result<()> {
        if self.encoder.chunk.items.is_empty() {
            return Ok(());
        }
        self.queue.send(std::mem::take(&mut self.encoder.chunk), self.tick)?;
        self.uncovered_since.get_or_insert_with(Instant::now);
        if let Some((request, position)) = self.open.clone()
            && let Some(stored) = self.requests().iter_mut().find(|other| other.is_same(request))
        {
            stored.position = Some(position);
        }
        Ok(())
    }

    /// Sends the encoded rows, which are the last of their table.
    pub(super) fn finish(&mut self, request: &Request) -> Result<()> {
        self.send()?;
        self.open.take_if(|(open, _)| open.is_same(request));
        let requests = self.requests();
        if let Some(index) = requests.iter().position(|other| other.is_same(request)) {
            requests.remove(index);
        }
        Ok(())
    }

    /// Sends the encoded rows, and an offset if one is due. Some table must be unfinished, because an offset of the
    /// first snapshot without one is that of an earlier release.
    pub(super) fn checkpoint(&mut self) -> Result<()> {
        self.send()?;
        let is_keyless = self.open.as_ref().is_some_and(|(_, position)| position.key.is_empty());
        let interval = if is_keyless { KEYLESS_INTERVAL } else { INTERVAL };
        if self.uncovered_since.is_some_and(|since| since.elapsed() >= interval) {
            self.send_offset()?;
        }
        self.queue.check_open()?;
        (self.tick)()
    }

    pub(super) fn send_offset(&mut self) -> Result<()> {
        let mut chunk = Chunk::default();
        chunk.push(Item::State(self.state.to_fields()?));
        chunk.push(Item::Offset(self.offset));
        self.uncovered_since = None;
        self.queue.send(chunk, self.tick)
    }
}

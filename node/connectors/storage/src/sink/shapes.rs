//! Remembers the shapes of recent rows, with their encoders.
//!
//! A tombstone has no schema for its value, and a truncate none for its key. They take those of their topic's previous
//! row, so that they share its file, and so that a reader that takes the columns from one file can read them all.

use std::sync::Arc;

use super::bad_record::BadRecord;
use crate::format::keyed::Shape;
use crate::format::{Encoder, Format};

/// Forgetting a shape only starts new files early.
const SHAPES_MAX: usize = 1000;
const TEXT_BYTES_MAX: usize = 8 << 20;

struct Entry {
    topic: Arc<str>,
    shape: Shape,
    text_bytes: usize,
    /// Made for the first row, because records without keys need none.
    encoder: Option<Arc<Encoder>>,
}

/// The latest shape is last.
#[derive(Default)]
pub(super) struct Shapes(Vec<Entry>);

impl Shapes {
    pub(super) fn latest(&self, topic: &str) -> Option<&Shape> {
        self.0.iter().rfind(|entry| *entry.topic == *topic).map(|entry| &entry.shape)
    }

    /// Makes a shape the latest of its topic.
    pub(super) fn note(&mut self, topic: &Arc<str>, shape: Shape) {
        self.entry(topic, shape);
    }

    /// Makes a shape the latest of its topic, and returns its encoder.
    pub(super) fn encoder(
        &mut self,
        topic: &Arc<str>,
        shape: Shape,
        format: &Format,
    ) -> Result<Arc<Encoder>, BadRecord> {
        let entry = self.entry(topic, shape);
        let encoder = match entry.encoder.take() {
            Some(encoder) => encoder,
            None => Arc::new(Encoder::keyed(format, &entry.shape)?),
        };
        Ok(Arc::clone(entry.encoder.insert(encoder)))
    }

    fn entry(&mut self, topic: &Arc<str>, shape: Shape) -> &mut Entry {
        let entry = match self.0.iter().rposition(|entry| entry.topic == *topic && entry.shape == shape) {
            // The next records share the new shape's schemas, so comparing their addresses will be enough.
            Some(index) => Entry { shape, ..self.0.remove(index) },
            None => {
                while self.0.len() >= SHAPES_MAX || self.text_bytes() > TEXT_BYTES_MAX {
                    self.0.remove(0);
                }
                Entry { topic: Arc::clone(topic), text_bytes: shape.to_text().len(), shape, encoder: None }
            }
        };
        self.0.push_mut(entry)
    }

    fn text_bytes(&self) -> usize {
        self.0.iter().map(|entry| entry.text_bytes).sum()
    }
}

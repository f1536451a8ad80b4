//! Applies the commands that change the moves of replicas between brokers.

use super::image::{Image, Rejection};
use super::moves::{MovesApplied, MovesCommand};
use crate::id::Index;

impl Image {
    pub(super) fn apply_moves(&mut self, _index: Index, command: MovesCommand) -> Result<MovesApplied, Rejection> {
        match command {}
    }

    /// Returns whether this part of the state agrees with the rest of the image.
    pub(super) fn has_consistent_moves(&self) -> bool {
        true
    }
}

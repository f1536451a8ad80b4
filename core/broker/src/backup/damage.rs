//! Notes of damaged chunks, which keep later backups from building on them.
//!
//! A note is never withdrawn, because a chunk that was wrong once is not worth trusting. A prune deletes it with its chunk.

use std::collections::BTreeSet;

use bytes::Bytes;

use super::Error;
use super::format::{DAMAGED, Numbered};
use super::host::{Failure, Io, Op};
use crate::object_store::StoreCommand;

/// Notes that a chunk is damaged, and returns whether the note is stored. The store may be read-only.
pub(super) async fn note(io: &mut Io<'_>, chunk: Numbered) -> bool {
    let bytes = Bytes::from_static(b"damaged\n");
    // Only a note that exists can be protected.
    matches!(
        io.run(Op::Store(StoreCommand::Put { name: chunk.under(DAMAGED), bytes })).await,
        Ok(_) | Err(Failure::Protected(_))
    )
}

/// Returns the chunks that have a note.
pub(super) async fn list(io: &mut Io<'_>) -> Result<BTreeSet<Numbered>, Error> {
    Ok(io.list(Op::Store, DAMAGED).await?.iter().filter_map(|(name, _)| Numbered::parse(name)).collect())
}

//! Rebuilds the lost summary of a remote segment from its batches.
//!
//! The partition's state names the summary by its hash, so only the same bytes will do. They follow from the batches
//! unless the segment overlaps an aborted transaction, or retention has removed its predecessor.

use bytes::BytesMut;

use super::Error;
use super::batches::{Batches, Found};
use super::extents::BadExtents;
use super::host::{Io, Op};
use crate::id::{FileId, FileKind};
use crate::log::{RebuiltSegment, RemoteSegment};
use crate::object_store::names::{Kind, Object, ObjectHash};
use crate::object_store::{ChunkDigest, StoreCommand, StoreSettings};
use crate::remote_segments::summary::{Layout, Summary};

/// Stores the chunks of a segment under `prefix`, and returns its summary if that is the original one.
pub(super) async fn rebuild(
    io: &mut Io<'_>,
    bad: &mut BadExtents,
    mut batches: Batches,
    (prefix, segment): (&str, &RemoteSegment),
    previous: Option<Object>,
    partitions_max: i32,
) -> Result<Option<Summary>, Error> {
    let StoreSettings { block_bytes, chunk_blocks, .. } = StoreSettings::default();
    let layout = Layout { len: segment.bytes, block_bytes, chunk_blocks };
    let mut rebuilt = RebuiltSegment::new(segment.base, FileId::new(FileKind::Segment, 1, 1), Vec::new());
    let mut buffer = BytesMut::new();
    let mut digests = Vec::new();
    let mut is_intact = true;
    while let Some(found) = batches.next(io, bad).await? {
        match found {
            Found::Batch(batch) if is_intact => rebuilt.push(&batch.to_stored()),
            Found::Batch(_) | Found::Gap(..) => is_intact = false,
        }
        buffer.extend_from_slice(&rebuilt.take_unwritten(0).unwrap_or_default().1);
        while digests.len() < layout.chunk_count() {
            let positions = layout.chunk(digests.len());
            let len = (positions.end - positions.start) as usize;
            if buffer.len() < len {
                break;
            }
            let bytes = buffer.split_to(len).freeze();
            let digest = ChunkDigest::of(&bytes, block_bytes);
            let name = Object { folder: segment.folder(), kind: Kind::Chunk(digest.hash) }.under(prefix);
            io.change(Op::Remote(StoreCommand::Put { name, bytes })).await?;
            digests.push(digest);
        }
    }
    let mut summary = Summary {
        offsets: segment.base..segment.end,
        max_timestamp: segment.max_timestamp,
        partitions: partitions_max,
        previous,
        layout,
        chunks: digests.iter().map(|digest| digest.hash).collect(),
        block_crcs: digests.into_iter().flat_map(|digest| digest.block_crcs).collect(),
        index: rebuilt.into_index(),
    };
    // The topic may have had fewer partitions at the time of the upload.
    while is_intact && summary.partitions > 0 {
        if ObjectHash::of(&summary.encode()) == segment.summary_hash {
            return Ok(Some(summary));
        }
        summary.partitions -= 1;
    }
    Ok(None)
}

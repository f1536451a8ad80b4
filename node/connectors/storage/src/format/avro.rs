//! Avro's object container files, with the schemas of Confluent's `AvroFormat`.

use std::hash::{BuildHasher as _, RandomState};
use std::io::{self, Read, Write as _};
use std::sync::Arc;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use tidelog_spi::avro::{Input, Mapping, Options, write_long};
use tidelog_spi::mapping::MappingError;
use tidelog_spi::size::Budget;
use tidelog_spi::{Kind, Schema, Value};

use super::Part;
use crate::store::OBJECT_BYTES_MAX;

const MAGIC: &[u8; 4] = b"Obj\x01";
const SYNC_BYTES: usize = 16;
/// A block ends with the row that reaches this size, as in Avro's Java library.
const BLOCK_BYTES: usize = 64_000;

/// The compression of each block.
#[derive(Clone, Copy, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Codec {
    Null,
    Deflate,
    Snappy,
    Zstandard,
}

impl Codec {
    /// Each has its name in a file's header.
    pub(crate) const ALL: [(&str, Self); 4] =
        [("null", Self::Null), ("deflate", Self::Deflate), ("snappy", Self::Snappy), ("zstandard", Self::Zstandard)];

    fn compress(self, block: Vec<u8>) -> io::Result<Vec<u8>> {
        match self {
            Self::Null => Ok(block),
            Self::Deflate => {
                let mut encoder = flate2::write::DeflateEncoder::new(Vec::new(), flate2::Compression::default());
                encoder.write_all(&block)?;
                encoder.finish()
            }
            Self::Snappy => {
                let mut compressed = snap::raw::Encoder::new().compress_vec(&block)?;
                compressed.extend(crc32fast::hash(&block).to_be_bytes());
                Ok(compressed)
            }
            Self::Zstandard => zstd::bulk::compress(&block, zstd::DEFAULT_COMPRESSION_LEVEL),
        }
    }

    fn decompress(self, block: Bytes) -> io::Result<Bytes> {
        let too_large = || io::Error::other(format!("a block has more than {OBJECT_BYTES_MAX} bytes"));
        let read = |decoder: &mut dyn Read| {
            let mut plain = Vec::new();
            let count = decoder.take(OBJECT_BYTES_MAX + 1).read_to_end(&mut plain)?;
            if count as u64 > OBJECT_BYTES_MAX { Err(too_large()) } else { Ok(plain.into()) }
        };
        match self {
            Self::Null => Ok(block),
            Self::Deflate => read(&mut flate2::bufread::DeflateDecoder::new(&block[..])),
            Self::Zstandard => read(&mut zstd::Decoder::with_buffer(&block[..])?),
            Self::Snappy => {
                let (compressed, checksum) = block.split_last_chunk().ok_or(io::ErrorKind::UnexpectedEof)?;
                if snap::raw::decompress_len(compressed)? as u64 > OBJECT_BYTES_MAX {
                    return Err(too_large());
                }
                let plain = snap::raw::Decoder::new().decompress_vec(compressed)?;
                if crc32fast::hash(&plain) != u32::from_be_bytes(*checksum) {
                    return Err(io::Error::other("a block has a wrong checksum"));
                }
                Ok(plain.into())
            }
        }
    }
}

/// The settings of the format. A commit has them too, so that its objects can be read without parsing an Avro schema.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub(crate) struct Settings {
    pub(crate) codec: Codec,
    pub(crate) is_enhanced: bool,
    pub(crate) has_metadata: bool,
    pub(crate) allows_optional_keys: bool,
}

/// The Avro form of one Connect schema.
pub(super) struct Container {
    codec: Codec,
    options: Options,
    schema: Option<Arc<Schema>>,
    mapping: Mapping,
}

impl Container {
    pub(super) fn new(part: Part, schema: Option<&Arc<Schema>>, settings: Settings) -> Result<Self, MappingError> {
        let options = Options {
            is_enhanced: settings.is_enhanced,
            omits_metadata: !settings.has_metadata,
            allows_optional_keys: settings.allows_optional_keys,
            scrubs_names: true,
            ignores_defaults: true,
            ..Options::default()
        };
        // Tombstones have no rows among the values, and query engines need a record instead of a union with null.
        let schema = schema.map(|schema| match schema.kind {
            Kind::Struct(_) if part == Part::Value => Arc::new(Schema { optional: false, ..Schema::clone(schema) }),
            _ => Arc::clone(schema),
        });
        Ok(Self { codec: settings.codec, options, mapping: Mapping::of(schema.as_deref(), options)?, schema })
    }

    pub(super) fn encode(&self, value: &Value) -> Result<Vec<u8>, MappingError> {
        let mut row = Vec::new();
        self.mapping.encoding.write(value, self.schema.as_deref(), self.options, &mut row)?;
        Ok(row)
    }

    /// Writes a file with rows from [`Self::encode`].
    pub(super) fn write(&self, rows: impl Iterator<Item = Bytes>) -> io::Result<Vec<u8>> {
        // Readers search for the marker to split a file, so no record must be able to contain it.
        let sync = [0, 1].map(|half| RandomState::new().hash_one(half).to_le_bytes()).concat();
        let mut file = MAGIC.to_vec();
        write_long(2, &mut file);
        for text in ["avro.schema", &self.mapping.text, "avro.codec", Codec::ALL[self.codec as usize].0] {
            write_bytes(text.as_bytes(), &mut file);
        }
        write_long(0, &mut file);
        file.extend(&sync);
        let mut rows = rows.peekable();
        while rows.peek().is_some() {
            let mut block = Vec::new();
            let mut count = 0;
            while let Some(row) = rows.next_if(|_| block.len() < BLOCK_BYTES) {
                block.extend_from_slice(&row);
                count += 1;
            }
            write_long(count, &mut file);
            write_bytes(&self.codec.compress(block)?, &mut file);
            file.extend(&sync);
        }
        Ok(file)
    }

    /// Reads a file that [`Self::write`] has written. Only one block at a time is decompressed.
    pub(super) fn read(
        self,
        content: &Bytes,
    ) -> Result<impl Iterator<Item = Result<Value, MappingError>> + use<>, MappingError> {
        let mut input = Input::new(content, 0);
        if input.fixed(MAGIC.len())? != MAGIC[..] {
            return Err(MappingError::new("it is not an Avro file"));
        }
        while let entries @ 1.. = input.long()? {
            (0..entries).try_for_each(|_| input.bytes().and_then(|_| input.bytes()).map(drop))?;
        }
        let sync = input.fixed(SYNC_BYTES)?;
        let mut blocks = Vec::new();
        while !input.is_empty() {
            blocks.push((input.long()?, input.bytes()?));
            if input.fixed(SYNC_BYTES)? != sync {
                return Err(MappingError::new("a block does not end with the file's marker"));
            }
        }
        Ok(blocks.into_iter().flat_map(move |(count, block)| match self.read_block(count, block) {
            Ok(rows) => rows.into_iter().map(Ok).collect(),
            Err(error) => vec![Err(error)],
        }))
    }

    fn read_block(&self, count: i64, block: Bytes) -> Result<Vec<Value>, MappingError> {
        let block = self.codec.decompress(block).map_err(MappingError::new)?;
        let mut input = Input::new(&block, 0);
        if count as u64 > OBJECT_BYTES_MAX / size_of::<Value>() as u64 {
            return Err(MappingError::new(format!("a block claims to have {count} rows")));
        }
        (0..count)
            .map(|_| self.mapping.encoding.read(&mut input, self.schema.as_ref(), &mut Budget::record()))
            .collect()
    }
}

fn write_bytes(bytes: &[u8], out: &mut Vec<u8>) {
    write_long(bytes.len() as i64, out);
    out.extend_from_slice(bytes);
}

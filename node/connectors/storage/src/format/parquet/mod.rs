//! Parquet files of Connect values, without Arrow.
//!
//! Each leaf of the schema is a column. A value is *shredded* into cells with repetition and definition levels, and
//! *assembled* from them, as in the Dremel paper (Melnik et al., 2010).

mod columns;
mod levels;
mod native;
mod schema;

use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use bytes::Bytes;
pub(super) use columns::{Cell, Columns};
pub(crate) use native::DecimalType;
pub(super) use native::VARIABLE_DECIMAL;
use parquet::basic::Compression;
use parquet::errors::ParquetError;
use parquet::file::metadata::KeyValue;
use parquet::file::properties::WriterProperties;
use parquet::file::reader::{FileReader as _, SerializedFileReader};
use parquet::file::writer::SerializedFileWriter;
use parquet::schema::types::TypePtr;
use tidelog_spi::{Schema, Value};

use crate::format::{Part, lines};
use crate::store::OBJECT_BYTES_MAX;

/// The metadata with the forms of [`native`] values, in gzip and base64.
const FORMS: &str = "tidelog.forms";

/// The Parquet form of one Connect schema.
pub(super) struct Table {
    root: schema::Node,
    message: TypePtr,
    codec: Compression,
}

impl Table {
    pub(super) fn new(
        part: Part,
        schema: &Arc<Schema>,
        codec: Compression,
        numeric: Option<DecimalType>,
    ) -> Result<Self, String> {
        let (root, message) = schema::map(part, schema, numeric).map_err(|error| error.to_string())?;
        Ok(Self { root, message, codec })
    }

    pub(super) fn shred(&self, value: &Value) -> Result<Vec<Cell>, String> {
        let mut cells = Vec::with_capacity(self.root.columns.len());
        self.root.shred(value, 0, &mut cells)?;
        Ok(cells)
    }

    /// Writes a file with one row group.
    pub(super) fn write(&self, columns: Columns) -> Result<Vec<u8>, ParquetError> {
        let properties = WriterProperties::builder().set_compression(self.codec).build();
        let mut file = SerializedFileWriter::new(Vec::new(), Arc::clone(&self.message), Arc::new(properties))?;
        if !columns.forms.is_empty() {
            let forms = lines::compress(&columns.forms, flate2::Compression::fast())?;
            file.append_key_value_metadata(KeyValue::new(FORMS.to_owned(), BASE64.encode(forms)));
        }
        let mut group = file.next_row_group()?;
        columns.write(&mut group)?;
        group.close()?;
        file.into_inner()
    }

    /// Reads a file that [`Table::write`] has written.
    pub(super) fn read(self, content: Bytes) -> Result<impl Iterator<Item = Value>, String> {
        let file = SerializedFileReader::new(content).map_err(|error| error.to_string())?;
        if file.num_row_groups() != 1 {
            return Err("it does not have exactly one row group".to_owned());
        }
        let cursors = file.get_row_group(0).and_then(|group| columns::read(&*group));
        let mut cursors = cursors.map_err(|error| error.to_string())?;
        if cursors.len() != self.root.columns.len() {
            return Err("its columns do not match the schema in its commit".to_owned());
        }
        let mut forms = Vec::new();
        let mut metadata = file.metadata().file_metadata().key_value_metadata().into_iter().flatten();
        if let Some(text) = metadata.find(|entry| entry.key == FORMS).and_then(|entry| entry.value.as_ref()) {
            let compressed = BASE64.decode(text).map_err(|error| error.to_string())?;
            let bytes = lines::decompress(compressed.into(), true, OBJECT_BYTES_MAX)?;
            forms.extend(bytes.as_chunks().0.iter().map(|form| i32::from_le_bytes(*form)));
        }
        let mut forms = forms.into_iter();
        Ok(std::iter::from_fn(move || self.root.assemble(&mut cursors, &mut forms)))
    }
}

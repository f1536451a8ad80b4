//! Decodes the key or the value of a query's input. Unlike a plain [`Decoder`], it looks into what Connect puts around
//! a row: the `schema` and `payload` of its JSON, and the envelope of a change event.

use std::sync::Arc;

use tidelog_schemas::typed::{Class, Origin, Reading, find};
use tidelog_schemas::wire::{Frame, SchemaId};
use tidelog_schemas::{Name, Usage, Value as Datum};

use super::change::{AFTER, ChangeEvent, PAYLOAD, find_struct, path_to_row};
use super::codec::Decoder;
use super::connect_json::{self, SCHEMA, Wrapped};
use super::json_reading::{JsonReading, Property};
use super::registry::{CodecError, Registry, by_id, optional};
use super::renames::{Rename, displaced};
use super::schema::shape_of;
use super::spec::{Format, FormatKind};
use crate::error::DataError;
use crate::json::{Reader, Rules};
use crate::types::{Field, SqlType};
use crate::value::Value;

/// The most JSON schemas that a decoder remembers.
const WRITERS_MAX: usize = 64;

/// A field of the new row that an event lacks.
#[derive(Clone, Copy)]
pub(crate) struct Absent {
    /// The position among the used columns, or among the fields of a declared `after`.
    pub(crate) field: usize,
    /// Whether the row had it under another name or at an earlier time. Otherwise it may have been added later.
    pub(crate) has_vanished: bool,
}

/// A schema with which JSON was written.
struct JsonWriter {
    reading: JsonReading,
    /// Whether the columns are Connect's `schema` and `payload` themselves.
    keeps_wrapper: bool,
    is_typed: bool,
    /// The fields of `after`.
    names: Vec<Name>,
    /// See [`displaced`].
    displaced: Vec<(usize, Rename)>,
}

/// The schema with which the columns were declared.
#[derive(Default)]
struct Declared {
    json: Option<Property>,
    /// The fields of `after`.
    names: Vec<Name>,
}

pub(crate) struct RowDecoder {
    plain: Decoder,
    format: Format,
    all: Vec<Field>,
    /// The used ones of `all` as a struct, or the type of an unwrapped column.
    ty: SqlType,
    /// The position in the row of each of those.
    slots: Vec<usize>,
    /// With `ENVELOPE`, the only field is `after`, and these are the positions in the row of its fields.
    spread: Option<Vec<usize>>,
    /// The positions in `ty` that lead to the new row, and its fields.
    row_path: Vec<usize>,
    row_fields: Vec<Field>,
    /// The declared fields of the new row, including those that are not used.
    declared_fields: Vec<Field>,
    /// By the text of Connect's schema, or by the id in the registry.
    writers: Vec<(Arc<str>, Option<JsonWriter>)>,
    declared: Option<Declared>,
    /// Whether values are taken for change events.
    pub(crate) reads_changes: bool,
    /// The parts of the last value besides its row.
    pub(crate) change: ChangeEvent,
    pub(crate) absent: Vec<Absent>,
}

fn used(all: &[Field], slots: &[Option<usize>]) -> (Vec<Field>, Vec<usize>) {
    all.iter().zip(slots).filter_map(|(field, slot)| Some((field.clone(), (*slot)?))).unzip()
}

fn names_of_row(event: &Property) -> Vec<Name> {
    event.get(AFTER).map_or(Vec::new(), |row| row.properties.iter().map(|it| it.name.clone()).collect())
}

impl RowDecoder {
    /// `slots` has the position in the row of each field that is used.
    pub(crate) fn new(
        format: &Format,
        mut all: Vec<Field>,
        mut slots: Vec<Option<usize>>,
        subject: Option<String>,
    ) -> Self {
        let declared_fields = match (&format.envelope, path_to_row(&all)) {
            (Some(_), _) => all.clone(),
            (None, Some(path)) => path.iter().fold(&all[..], |fields, position| fields[*position].ty.fields()).to_vec(),
            (None, None) => Vec::new(),
        };
        let mut spread = None;
        if format.envelope.is_some() {
            let (columns, positions) = used(&all, &slots);
            spread = Some(positions);
            all = vec![Field::new("AFTER", SqlType::Struct(columns))];
            slots = vec![Some(0)];
        }
        let (fields, used_slots) = used(&all, &slots);
        let row_path = path_to_row(&fields).unwrap_or_default();
        let mut row_fields: &[Field] = if row_path.is_empty() { &[] } else { &fields };
        for position in &row_path {
            row_fields = row_fields[*position].ty.fields();
        }
        let has_rows = path_to_row(&all).is_some() || find_struct(&all, "before").is_some();
        let mut plain = Decoder::new(format, all.clone(), slots).with_subject(subject);
        plain.row_columns.clone_from(&declared_fields);
        Self {
            plain,
            format: format.clone(),
            ty: format.whole_type(if format.is_unwrapped { &all } else { &fields }),
            slots: used_slots,
            row_fields: row_fields.to_vec(),
            writers: Vec::new(),
            declared: None,
            reads_changes: has_rows && !format.is_unwrapped,
            change: ChangeEvent::default(),
            absent: Vec::new(),
            declared_fields,
            row_path,
            spread,
            all,
        }
    }

    /// Like [`Decoder::decode`].
    pub(crate) fn decode(
        &mut self,
        bytes: &[u8],
        header: Option<&[u8]>,
        registry: &mut dyn Registry,
        row: &mut [Value],
    ) -> Result<bool, CodecError> {
        if self.spread.is_none() {
            return self.decode_fields(bytes, header, registry, row);
        }
        let mut after = [Value::Null];
        let is_present = self.decode_fields(bytes, header, registry, &mut after)?;
        if is_present && (self.change.operation.is_none() || self.change.has_row() && after[0].is_null()) {
            return Err(DataError::new("it is not a change event with `op` and `after`").into());
        }
        for (slot, value) in self.spread.iter().flatten().zip(after[0].items()) {
            row[*slot] = value.clone();
        }
        Ok(is_present)
    }

    fn decode_fields(
        &mut self,
        bytes: &[u8],
        header: Option<&[u8]>,
        registry: &mut dyn Registry,
        row: &mut [Value],
    ) -> Result<bool, CodecError> {
        self.change = ChangeEvent::default();
        self.absent.clear();
        match self.format.kind {
            FormatKind::Json if !self.all.is_empty() || self.reads_changes => {
                let known = self.writers.last().map(|(schema, _)| schema.clone());
                match Wrapped::parse(bytes, known.as_deref()) {
                    Some(wrapped) => self.wrapped_json(bytes, &wrapped, registry, row),
                    None => self.untyped_json(bytes, bytes, registry, row),
                }
            }
            FormatKind::JsonSchema if self.reads_changes => self.json_with_schema(bytes, header, registry, row),
            FormatKind::Avro | FormatKind::Protobuf if self.reads_changes => self.binary(bytes, header, registry, row),
            _ => self.plain.decode(bytes, header, registry, row),
        }
    }

    /// `event` is the part of `bytes` that may be a change event.
    fn untyped_json(
        &mut self,
        bytes: &[u8],
        event: &[u8],
        registry: &mut dyn Registry,
        row: &mut [Value],
    ) -> Result<bool, CodecError> {
        if self.reads_changes {
            if let Some(is_present) = self.event_in_one_pass(bytes, event, row) {
                return Ok(is_present);
            }
            self.absent.extend((0..self.row_fields.len()).map(|field| Absent { field, has_vanished: false }));
            self.change = ChangeEvent::of_json(event, &mut |name| {
                self.absent.retain(|it| find([name].into_iter(), &self.row_fields[it.field].name).is_none());
            })?;
        }
        self.plain.decode(bytes, None, registry, row)
    }

    /// Returns `None` if the columns do not allow that, or if they cannot be read.
    fn event_in_one_pass(&mut self, bytes: &[u8], event: &[u8], row: &mut [Value]) -> Option<bool> {
        let is_nested = bytes.len() != event.len() || self.row_path.len() > 1;
        if is_nested || self.format.is_unwrapped || self.all.is_empty() || self.row_fields.len() > u128::BITS as usize {
            return None;
        }
        let mut change = ChangeEvent::default();
        let mut found = 0_u128;
        let result = self.plain.json(
            bytes,
            self.plain.rules(),
            row,
            Some(&mut |reader, name, start| {
                let fields = std::mem::take(&mut reader.found_fields);
                if name.eq_ignore_ascii_case(AFTER) {
                    found |= fields;
                }
                change.visit(reader, name, start)
            }),
        );
        let is_present = result.ok()?;
        self.change = change;
        for field in (0..self.row_fields.len()).filter(|field| found & (1 << field) == 0) {
            self.absent.push(Absent { field, has_vanished: false });
        }
        Some(is_present)
    }

    fn wrapped_json(
        &mut self,
        bytes: &[u8],
        wrapped: &Wrapped<'_>,
        registry: &mut dyn Registry,
        row: &mut [Value],
    ) -> Result<bool, CodecError> {
        let index = match self.writers.iter().position(|(schema, _)| **schema == *wrapped.schema) {
            Some(index) => index,
            None => self.add_writer(wrapped.schema, connect_json::describe(wrapped.schema)?, registry)?,
        };
        let Some(writer) = &self.writers[index].1 else { return self.untyped_json(bytes, bytes, registry, row) };
        let payload = wrapped.payload.as_bytes();
        let text = if writer.keeps_wrapper { bytes } else { payload };
        if !writer.is_typed {
            return self.untyped_json(text, payload, registry, row);
        }
        self.typed_json(index, [text, payload], None, row)
    }

    fn json_with_schema(
        &mut self,
        bytes: &[u8],
        header: Option<&[u8]>,
        registry: &mut dyn Registry,
        row: &mut [Value],
    ) -> Result<bool, CodecError> {
        let frame = Frame::parse(bytes, header)?;
        let id = frame.id.to_string();
        let index = match self.writers.iter().position(|(known, _)| **known == *id) {
            Some(index) => index,
            None => {
                let found = optional(registry, &by_id(frame.id))?;
                found.iter().try_for_each(|found| found.schema.check_rules(Usage::Read))?;
                let written = found.and_then(|found| Property::of_schema(&found.schema));
                self.add_writer(&id, written.filter(|it| it.get(AFTER).is_some()), registry)?
            }
        };
        if self.writers[index].1.is_some() {
            return self.typed_json(index, [frame.payload(); 2], Some(frame.id), row);
        }
        self.change = ChangeEvent::of_json(frame.payload(), &mut |_| {})?;
        self.plain.decode(bytes, header, registry, row)
    }

    /// Returns its position in `writers`.
    fn add_writer(
        &mut self,
        key: &str,
        written: Option<Property>,
        registry: &mut dyn Registry,
    ) -> Result<usize, CodecError> {
        self.load_declared(registry)?;
        let mut writer = None;
        if let Some(mut written) = written {
            let names = names_of_row(&written);
            let displaced = displaced(&Rename::of_json(&written), &self.row_fields, &self.declared_fields);
            let is_typed = key != "null";
            let keeps_wrapper = self.format.kind == FormatKind::Json && self.declares_wrapper(&written);
            if keeps_wrapper {
                written.name = PAYLOAD.into();
                let payload = std::mem::replace(&mut written, Property::untyped(""));
                written.properties = vec![Property::untyped(SCHEMA), payload];
            }
            let declared = self.declared.as_ref().and_then(|declared| declared.json.as_ref());
            let reading = JsonReading::new(&written, declared, &self.ty)?;
            writer = Some(JsonWriter { reading, keeps_wrapper, is_typed, names, displaced });
        }
        if self.writers.len() == WRITERS_MAX {
            self.writers.remove(0);
        }
        self.writers.push((key.into(), writer));
        Ok(self.writers.len() - 1)
    }

    /// Returns whether the columns stand for `schema` and `payload`, and not for fields of the payload.
    fn declares_wrapper(&self, payload: &Property) -> bool {
        let fields = match &self.ty {
            _ if !self.format.is_unwrapped => &self.all[..],
            SqlType::Struct(fields) => fields,
            // These hold the wrapper like any other object.
            SqlType::String => return !self.format.unwraps_string || !payload.properties.is_empty(),
            SqlType::Map(..) => return payload.shape.class() != Class::Map,
            _ => return false,
        };
        let is_part = |field: &&Field| find([SCHEMA, PAYLOAD].into_iter(), &field.name).is_some();
        fields.iter().all(|field| is_part(&field))
            || fields.iter().filter(is_part).any(|field| payload.get(&field.name).is_none())
    }

    /// Reads `text` with one of the `writers`.
    fn typed_json(
        &mut self,
        index: usize,
        [text, event]: [&[u8]; 2],
        id: Option<SchemaId>,
        row: &mut [Value],
    ) -> Result<bool, CodecError> {
        let (schema, Some(writer)) = &self.writers[index] else { return Ok(false) };
        let rules = Rules {
            is_exact: self.format.is_exact || id.is_some(),
            refuses_micros: self.format.is_exact,
            known_object: writer.keeps_wrapper.then_some(&**schema),
            ..Rules::default()
        };
        let mut reader = Reader::with_rules(text, rules)?;
        let is_one_pass = self.reads_changes && !writer.keeps_wrapper && !writer.reading.fields.is_empty();
        let result = if is_one_pass {
            writer.reading.read(&mut reader, Some(&mut |reader, name, start| self.change.visit(reader, name, start)))
        } else {
            writer.reading.read(&mut reader, None)
        };
        // After an error, this tells invalid JSON from a mismatch.
        if self.reads_changes && (!is_one_pass || result.is_err()) {
            self.change = ChangeEvent::of_json(event, &mut |_| {})?;
        }
        let value = result.map_err(DataError::into_mismatch)?;
        let values = if self.format.is_unwrapped { std::slice::from_ref(&value) } else { value.items() };
        for (slot, value) in self.slots.iter().zip(values) {
            row[*slot] = value.clone();
        }
        if self.reads_changes {
            let mut fields = &writer.reading.fields[..];
            for position in &self.row_path {
                fields = fields.get(*position).map_or(&[], |field| &field.fields);
            }
            for field in (0..self.row_fields.len()).filter(|it| fields.get(*it).is_some_and(|it| !it.is_written)) {
                self.absent.push(Absent { field, has_vanished: self.has_vanished(field, id, &writer.names) });
            }
            for (field, rename) in &writer.displaced {
                self.absent.push(Absent { field: *field, has_vanished: self.is_replaced(*field, id, rename) });
            }
        }
        Ok(!value.is_null())
    }

    fn binary(
        &mut self,
        bytes: &[u8],
        header: Option<&[u8]>,
        registry: &mut dyn Registry,
        row: &mut [Value],
    ) -> Result<bool, CodecError> {
        let after = find_struct(&self.all, AFTER);
        let mut names = Vec::new();
        let mut taken = Vec::new();
        let is_present =
            self.plain.decode_and_inspect(bytes, header, registry, row, &mut |datum, reading, renames| {
                self.change = ChangeEvent::of_datum(datum);
                taken = displaced(renames, &self.row_fields, &self.declared_fields);
                let Reading::Struct(parts) = reading else { return };
                let Some(part) = parts.iter().find(|part| Some(part.slot) == after) else { return };
                let (Reading::Struct(parts), Some(written)) = (&part.reading, datum.get(AFTER)) else { return };
                let mut written_slots = parts.iter().filter(|part| part.origin != Origin::Missing).peekable();
                for field in 0..self.row_fields.len() {
                    if written_slots.next_if(|part| part.slot == field).is_none() {
                        self.absent.push(Absent { field, has_vanished: false });
                    }
                }
                let written = if let Datum::Branch(_, inner) = written { inner } else { written };
                if let (Datum::Object(fields), false) = (written, self.absent.is_empty()) {
                    names = fields.iter().map(|(name, _)| name.clone()).collect();
                }
            })?;
        if !self.absent.is_empty() || !taken.is_empty() {
            self.load_declared(registry)?;
            let id = Frame::parse(bytes, header)?.id;
            for index in 0..self.absent.len() {
                self.absent[index].has_vanished = self.has_vanished(self.absent[index].field, Some(id), &names);
            }
            for (field, rename) in taken {
                self.absent.push(Absent { field, has_vanished: self.is_replaced(field, Some(id), &rename) });
            }
        }
        Ok(is_present)
    }

    fn load_declared(&mut self, registry: &mut dyn Registry) -> Result<(), CodecError> {
        if self.declared.is_some() {
            return Ok(());
        }
        let mut declared = Declared::default();
        if let Some(schema) = self.format.envelope.as_ref().and_then(|envelope| envelope.schema.as_ref()) {
            declared.json = connect_json::describe(schema)?;
            declared.names = declared.json.as_ref().map_or(Vec::new(), names_of_row);
        } else if let Some(id) = self.format.schema_id.or(self.format.reader_id)
            && let Some(found) = optional(registry, &by_id(SchemaId::Id(id)))?
            && let Ok(shape) = shape_of(&found.schema, &self.format, None)
        {
            declared.json = Property::of_schema(&found.schema);
            if let Some(row) = shape.members().iter().find(|member| &*member.name == AFTER) {
                declared.names = row.shape.view(Class::Struct).members().iter().map(|it| it.name.clone()).collect();
            }
        }
        self.declared = Some(declared);
        Ok(())
    }

    /// Returns whether the declaration proves that a [`displaced`] field was dropped. In an event from before it, the
    /// former name may instead be that of a column that was added later.
    fn is_replaced(&self, field: usize, id: Option<SchemaId>, rename: &Rename) -> bool {
        let has_former =
            |declared: &Declared| find(declared.names.iter().map(|name| &**name), &rename.former).is_some();
        self.declared.as_ref().is_some_and(has_former) && self.has_vanished(field, id, &[])
    }

    /// Returns whether the declaration proves that an absent field is not merely newer than the event, whose row has the
    /// fields `written`.
    fn has_vanished(&self, field: usize, id: Option<SchemaId>, written: &[Name]) -> bool {
        let Some(Declared { names, .. }) = &self.declared else { return false };
        let Some(position) = find(names.iter().map(|name| &**name), &self.row_fields[field].name) else {
            // An inferred column is from an earlier schema, whereas a declared one may not have been added yet.
            let is_inferred = self.format.envelope.as_ref().is_some_and(|envelope| envelope.infers_columns);
            return is_inferred && !names.is_empty() && names.iter().all(|name| written.contains(name));
        };
        let declared_at = self.format.envelope.as_ref().and_then(|envelope| envelope.time);
        let is_newer = match (id, self.format.schema_id.or(self.format.reader_id)) {
            (Some(SchemaId::Id(id)), Some(declared)) => id > declared,
            _ => declared_at.is_some() && self.change.time > declared_at,
        };
        // A rename keeps the position, and an added column gets a new one.
        is_newer || !self.change.links_renames && written.get(position).is_some_and(|name| !names.contains(name))
    }
}

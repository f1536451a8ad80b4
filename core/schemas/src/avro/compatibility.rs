//! Applies the specification's rules for schema resolution to every value that a writer could write.

use super::model::{AvroSchema, Enum, Kind, Record, TypeId};
use crate::difference::{Difference, Findings};
use crate::error::excerpt;

pub(crate) fn can_read(reader: &AvroSchema, writer: &AvroSchema) -> Vec<Difference> {
    let root = reader.kind(reader.root);
    let findings = Findings::new(root.name().map_or(root.keyword(), |name| name.split().1), ".");
    let mut check = Check { reader, writer, findings };
    check.compare(reader.root, writer.root);
    while check.findings.must_repeat() {
        check.compare(reader.root, writer.root);
    }
    check.findings.finish()
}

struct Check<'a> {
    reader: &'a AvroSchema,
    writer: &'a AvroSchema,
    findings: Findings,
}

impl Check<'_> {
    fn compare(&mut self, reader_id: TypeId, writer_id: TypeId) {
        let pair = (reader_id.0, writer_id.0);
        let Some(mark) = self.findings.enter(pair) else { return };
        let reader = self.reader.kind(reader_id);
        let writer = self.writer.kind(writer_id);
        match (reader, writer) {
            (_, Kind::Union(branches)) => branches.iter().for_each(|branch| self.compare(reader_id, *branch)),
            (Kind::Union(branches), _) => self.find_branch(branches, writer_id),
            _ if reader.promotes(writer) => {}
            _ if reader.keyword() != writer.keyword() => {
                let message =
                    format!("the reader's type {} cannot read the writer's {}", reader.label(), writer.label());
                self.findings.report("TYPE_MISMATCH", message);
            }
            _ => self.same_kind(reader, writer),
        }
        self.findings.leave(pair, mark);
    }

    fn same_kind(&mut self, reader: &Kind, writer: &Kind) {
        if !self.names_match(reader, writer) {
            let (new, old) = (reader.label(), writer.label());
            let message = format!("the reader's type is named {new}, and the writer's {old}: add an alias");
            self.findings.report("NAME_MISMATCH", message);
        }
        match (reader, writer) {
            (Kind::Array(reader), Kind::Array(writer)) | (Kind::Map(reader), Kind::Map(writer)) => {
                self.compare(*reader, *writer);
            }
            (Kind::Fixed(_, reader), Kind::Fixed(_, writer)) if reader != writer => {
                let message = format!("the reader expects {reader} bytes, and the writer writes {writer}");
                self.findings.report("FIXED_SIZE_MISMATCH", message);
            }
            (Kind::Enum(reader), Kind::Enum(writer)) => self.symbols(reader, writer),
            (Kind::Record(reader), Kind::Record(writer)) => self.fields(reader, writer),
            _ => {}
        }
    }

    fn names_match(&mut self, reader: &Kind, writer: &Kind) -> bool {
        let Some((reader, writer)) = reader.name().zip(writer.name()) else { return true };
        self.findings.spend(reader.aliases.len()) && reader.matches(writer)
    }

    fn find_branch(&mut self, branches: &[TypeId], writer_id: TypeId) {
        let writer = self.writer.kind(writer_id);
        if !self.findings.spend(branches.len() / 8) {
            return;
        }
        let mark = self.findings.mark();
        let mut nearest = None;
        for branch in branches {
            let reader = self.reader.kind(*branch);
            if reader.promotes(writer) || reader.keyword() == writer.keyword() && self.names_match(reader, writer) {
                self.compare(*branch, writer_id);
                if self.findings.take_since(mark).is_empty() {
                    return;
                }
                nearest = Some(*branch);
            }
        }
        let message = format!("no branch of the reader's union can read the writer's {}", writer.label());
        self.findings.report("MISSING_UNION_BRANCH", message);
        // This names the field that has changed inside an optional record.
        if let Some(branch) = nearest {
            self.compare(branch, writer_id);
        }
    }

    fn symbols(&mut self, reader: &Enum, writer: &Enum) {
        if reader.default.is_some() || !self.findings.spend(writer.symbols.len()) {
            return;
        }
        let missing = writer.symbols.iter().filter(|symbol| !reader.positions.contains_key(*symbol));
        let missing: Vec<&str> = missing.map(|symbol| &**symbol).collect();
        if !missing.is_empty() {
            let symbols = excerpt(missing.join(", "));
            let message = format!("the reader's enum lacks {symbols}: keep the symbols, or give the enum a default");
            self.findings.report("MISSING_ENUM_SYMBOLS", message);
        }
    }

    fn fields(&mut self, reader: &Record, writer: &Record) {
        for field in &reader.fields {
            if !self.findings.spend(1 + field.aliases.len()) {
                return;
            }
            self.findings.push_path(&field.name);
            match writer.sources_of(field)[..] {
                [position] => self.compare(field.type_id, writer.fields[position].type_id),
                [] if field.default.is_some() => {}
                [] => {
                    let message =
                        format!("the writer has no field {}, and the reader has no default for it", field.name);
                    self.findings.report("READER_FIELD_MISSING_DEFAULT_VALUE", message);
                }
                _ => {
                    let message = "the name and aliases of the reader's field match the writer's more than once";
                    self.findings.report("AMBIGUOUS_ALIAS", message);
                }
            }
            self.findings.pop_path();
        }
    }
}

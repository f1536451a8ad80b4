//! A source that sends each line of a file as a record, and follows the file as it grows.

use std::fs::File;
use std::io::{BufRead, BufReader, ErrorKind, Seek, SeekFrom};

use tidelog_sdk::{Batch, Capability, Config, Descriptor, Error, Json, Key, Offsets, Record, Result, Source, json};

/// A poll stops at the first line that ends after this many bytes.
const POLL_BYTES: u64 = 256 * 1024;

struct FileSource {
    path: String,
    topic: String,
    /// The start of the first line that has not been sent.
    position: u64,
}

impl Source for FileSource {
    fn descriptor() -> Descriptor {
        Descriptor::source("example.FileSource")
            .key(Key::new("file", "The file to read.").required())
            .key(Key::new("topic", "The topic to write to.").required())
            .capability(Capability::Replay)
    }

    fn check_offset(_: &Config, _: &Json, offset: Json) -> Result<Json> {
        position(&offset)?;
        Ok(offset)
    }

    fn open(config: &Config, offsets: &Offsets) -> Result<Self> {
        let path = config.get("file")?.to_owned();
        let position = offsets.get(&json!({"filename": path})).map_or(Ok(0), position)?;
        Ok(Self { path, topic: config.get("topic")?.to_owned(), position })
    }

    fn poll(&mut self, batch: &mut Batch) -> Result<()> {
        let mut lines = self.read_lines().map_err(|error| error.context(format!("cannot read {}", self.path)))?;
        let Some(last) = lines.pop() else { return Ok(()) };
        let (source, schema) = (json!({"filename": self.path}), json!({"type": "string", "optional": false}));
        let record = |line: String| Record::new(&self.topic, line).value_schema(&schema).source(&source);
        // Records without an offset are committed with the next one that has an offset, which is faster than giving
        // one to each.
        for line in lines {
            batch.push(record(line))?;
        }
        batch.push(record(last).offset(json!({"position": self.position})))?;
        Ok(())
    }
}

impl FileSource {
    /// Reads the next complete lines, and advances the position past them. A missing file has none yet.
    fn read_lines(&mut self) -> Result<Vec<String>> {
        let mut file = match File::open(&self.path) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Vec::new()),
            file => BufReader::new(file?),
        };
        if file.seek(SeekFrom::End(0))? < self.position {
            let position = self.position;
            return Err(Error::config(format!(
                "it is shorter than position {position}: reset the connector's offsets"
            )));
        }
        let end = file.seek(SeekFrom::Start(self.position))? + POLL_BYTES;
        let (mut lines, mut line) = (Vec::new(), Vec::new());
        while self.position < end {
            line.clear();
            file.read_until(b'\n', &mut line)?;
            let Some(text) = line.strip_suffix(b"\n") else { break };
            let text = text.strip_suffix(b"\r").unwrap_or(text);
            lines.push(String::from_utf8(text.to_vec()).unwrap_or_else(|_| String::from_utf8_lossy(text).into_owned()));
            self.position += line.len() as u64;
        }
        Ok(lines)
    }
}

fn position(offset: &Json) -> Result<u64> {
    let invalid = || Error::config(format!("invalid offset {offset}: \"position\" must be a number of bytes"));
    offset["position"].as_u64().ok_or_else(invalid)
}

fn main() {
    tidelog_sdk::run_source::<FileSource>();
}

#[cfg(test)]
mod tests {
    use tidelog_sdk::{Value, testing};

    use super::*;

    #[test]
    fn sends_complete_lines_and_resumes_after_them() -> Result<()> {
        let path = std::env::temp_dir().join(format!("file-source-{}.txt", std::process::id()));
        let config = testing::config(&FileSource::descriptor(), &[("file", &path.to_string_lossy()), ("topic", "t")]);
        let values = |records: &[testing::Polled]| records.iter().map(|it| it.value.clone()).collect::<Vec<_>>();

        std::fs::write(&path, "one\r\ntwo\nthr")?;
        let records = testing::poll(&mut FileSource::open(&config, &Offsets::default())?)?;
        assert_eq!(values(&records), ["one", "two"].map(Value::from));

        std::fs::write(&path, "one\r\ntwo\nthree\n")?;
        let offsets = records.into_iter().filter_map(|record| Some((record.source, record.offset?))).collect();
        let records = testing::poll(&mut FileSource::open(&config, &offsets)?)?;
        assert_eq!(values(&records), [Value::from("three")]);
        Ok(std::fs::remove_file(&path)?)
    }
}

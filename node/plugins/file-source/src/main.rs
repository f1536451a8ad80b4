//! A source that sends each line of a file as a record, and follows the file as it grows.

use std::fs::File;
use std::io::{BufRead, BufReader, ErrorKind, Read, Seek, SeekFrom};

use tidelog_sdk::{Batch, Capability, Config, Descriptor, Error, Json, Key, Offsets, Record, Result, Source, json};

/// A poll stops at the first line that ends after this many bytes.
const POLL_BYTES: u64 = 256 * 1024;
/// The number of bytes before the position by which the source recognizes its file.
const MARK_BYTES: u64 = 256;

struct FileSource {
    path: String,
    topic: String,
    /// The start of the first line that has not been sent.
    position: u64,
    /// A hash of the bytes before the position. A user's offset has none.
    mark: Option<u64>,
}

impl Source for FileSource {
    fn descriptor() -> Descriptor {
        Descriptor::source("example.FileSource")
            .key(Key::new("file", "The file to read.").required())
            .key(Key::new("topic", "The topic to write to.").required())
            .capability(Capability::Replay)
    }

    fn check_offset(_: &Config, _: &Json, offset: Json) -> Result<Json> {
        Ok(json!({"position": position(&offset)?}))
    }

    fn open(config: &Config, offsets: &Offsets) -> Result<Self> {
        let path = config.get("file")?.to_owned();
        let stored = offsets.get(&json!({"filename": path}));
        let position = stored.map_or(Ok(0), position)?;
        let mark = stored.and_then(|offset| offset["mark"].as_u64());
        Ok(Self { path, topic: config.get("topic")?.to_owned(), position, mark })
    }

    fn poll(&mut self, batch: &mut Batch) -> Result<()> {
        let mut lines = self.read_lines().map_err(|error| error.context(format!("cannot read {}", self.path)))?;
        let Some(last) = lines.pop() else { return Ok(()) };
        let source = json!({"filename": self.path});
        let [text, bytes] = ["string", "bytes"].map(|kind| json!({"type": kind, "optional": false}));
        let record = |line: Vec<u8>| match String::from_utf8(line) {
            Ok(line) => Record::new(&self.topic, line).value_schema(&text).source(&source),
            Err(error) => Record::new(&self.topic, error.into_bytes()).value_schema(&bytes).source(&source),
        };
        let origin = || format!("a line of {}", self.path);
        // Records without an offset are committed with the next one that has an offset, which is faster than giving
        // one to each.
        for line in lines {
            batch.push_or_reject(record(line), origin)?;
        }
        batch.push_or_reject(record(last).offset(json!({"position": self.position, "mark": self.mark})), origin)?;
        Ok(())
    }
}

impl FileSource {
    /// Reads the next complete lines, and advances the position past them. A missing file has none yet.
    fn read_lines(&mut self) -> Result<Vec<Vec<u8>>> {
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
        let found = mark(&mut file, self.position)?;
        if self.mark.is_some_and(|mark| mark != found) {
            return Err(Error::config("it has been replaced: reset the connector's offsets"));
        }
        let end = self.position + POLL_BYTES;
        let (mut lines, mut line) = (Vec::new(), Vec::new());
        while self.position < end {
            line.clear();
            file.read_until(b'\n', &mut line)?;
            let Some(text) = line.strip_suffix(b"\n") else { break };
            lines.push(text.strip_suffix(b"\r").unwrap_or(text).to_vec());
            self.position += line.len() as u64;
        }
        self.mark = Some(mark(&mut file, self.position)?);
        Ok(lines)
    }
}

/// Hashes the bytes before `position`, and leaves the file there.
fn mark(file: &mut BufReader<File>, position: u64) -> Result<u64> {
    let start = file.seek(SeekFrom::Start(position.saturating_sub(MARK_BYTES)))?;
    let mut bytes = vec![0; (position - start) as usize];
    file.read_exact(&mut bytes)?;
    Ok(bytes.into_iter().fold(0_u32, |hash, byte| hash.wrapping_mul(31).wrapping_add(byte.into())).into())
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

        std::fs::write(&path, "the lines of another file\n")?;
        assert!(testing::poll(&mut FileSource::open(&config, &offsets)?).is_err());
        Ok(std::fs::remove_file(&path)?)
    }
}

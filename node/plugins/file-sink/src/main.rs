//! A sink that appends each record's value to a file, as a line.

use std::fs::File;
use std::io::Write;

use tidelog_sdk::{Config, Descriptor, Error, Key, Result, Sink, SinkRecord};

struct FileSink {
    file: File,
}

impl Sink for FileSink {
    fn descriptor() -> Descriptor {
        Descriptor::sink("example.FileSink").key(Key::new("file", "The file to append to.").required())
    }

    fn open(config: &Config) -> Result<Self> {
        let path = config.get("file")?;
        let file = File::options().create(true).append(true).open(path);
        Ok(Self { file: file.map_err(|error| Error::from(error).context(format!("cannot open {path}")))? })
    }

    fn put(&mut self, records: &[SinkRecord]) -> Result<()> {
        // Writing whole lines at once keeps the lines of several tasks apart.
        let mut lines = Vec::new();
        for record in records {
            lines.extend_from_slice(&record.value.to_bytes());
            lines.push(b'\n');
        }
        Ok(self.file.write_all(&lines)?)
    }

    fn flush(&mut self) -> Result<()> {
        Ok(self.file.sync_data()?)
    }
}

fn main() {
    tidelog_sdk::run_sink::<FileSink>();
}

#[cfg(test)]
mod tests {
    use tidelog_sdk::{Value, json, testing};

    use super::*;

    #[test]
    fn writes_a_line_for_each_value() -> Result<()> {
        let path = std::env::temp_dir().join(format!("file-sink-{}.txt", std::process::id()));
        let config = testing::config(&FileSink::descriptor(), &[("file", &path.to_string_lossy())]);

        let mut sink = FileSink::open(&config)?;
        sink.put(&testing::records([Value::from("one"), Value::from(json!({"id": 2})), Value::Null]))?;
        sink.flush()?;

        assert_eq!(std::fs::read_to_string(&path)?, "one\n{\"id\":2}\nnull\n");
        Ok(std::fs::remove_file(&path)?)
    }
}

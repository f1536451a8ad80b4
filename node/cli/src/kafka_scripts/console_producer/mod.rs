//! `kafka-console-producer.sh`, which writes with the code of `tidelog produce`.

mod reader;

use std::io::{self, IsTerminal as _, Write as _};
use std::path::PathBuf;

use bytes::Bytes;
use clap::{Args, ValueEnum as _};

use super::connection::{Connection, ConnectionFlags};
use super::properties::Properties;
use super::script::{Script, tidelog_args};
use crate::client::reach::require_advertised;
use crate::error::CommandError;
use crate::produce::{self, Acks, Feed, ProduceArgs, Source};
use crate::values::key_value;
use reader::Reader;

const REFUSED: [(&str, &str); 1] = [(
    "--line-reader",
    "tidelog cannot load Java classes, but `tidelog produce` can encode Avro, Protobuf and JSON Schema",
)];
const REFUSED_PROPERTIES: [(&str, &str); 2] = [
    ("partitioner.class", "remove it to partition by key, or use `tidelog produce --partition N`"),
    ("transactional.id", "use `tidelog produce --transactional-id ID`"),
];

/// Write each line of stdin to a topic as a record
#[derive(Args)]
struct Flags {
    /// Write to this topic
    #[arg(long)]
    topic: String,
    /// Set a property of the line reader: parse.key, key.separator, parse.headers, headers.delimiter,
    /// headers.separator, headers.key.separator, null.marker or ignore.error; can be repeated
    #[arg(long, alias = "property", value_name = "KEY=VALUE", value_parser = key_value)]
    reader_property: Vec<(String, String)>,
    /// Read properties of the line reader from this file
    #[arg(long, value_name = "FILE")]
    reader_config: Option<PathBuf>,
    /// Compress batches with none, gzip, snappy, lz4 or zstd; gzip if no codec is named
    #[arg(long, value_name = "CODEC", num_args = 0..=1, default_missing_value = "gzip")]
    compression_codec: Option<String>,
    /// Set the acknowledgement that each record requires: 0, 1 or all [default: all]
    #[arg(long, value_name = "ACKS", allow_negative_numbers = true)]
    request_required_acks: Option<String>,
    /// Wait this long for a broker and for each acknowledgement [default: 60000]
    #[arg(long, value_name = "MS")]
    max_block_ms: Option<u32>,
    /// Wait this long for a response before sending a request again [default: 30000]
    #[arg(long, value_name = "MS")]
    request_timeout_ms: Option<u32>,
    /// Has no effect, because records are written in order, and the first failure ends the script
    #[arg(long = "sync")]
    _sync: bool,
    /// Has no effect, because it only tunes Kafka's Java producer
    #[arg(long = "batch-size", value_name = "N")]
    #[arg(visible_aliases = ["timeout", "max-memory-bytes", "max-partition-memory-bytes", "socket-buffer-size"])]
    #[arg(visible_aliases = ["message-send-max-retries", "retry-backoff-ms", "metadata-expiry-ms"])]
    _tuning: Vec<u64>,
    #[command(flatten)]
    connection: ConnectionFlags,
}

pub(super) fn run(script: &Script<'_>) -> Result<(), CommandError> {
    let flags: Flags = script.parse("produce", &REFUSED)?;
    let reader = Reader::new(Properties::read(flags.reader_config.as_deref(), &flags.reader_property)?)?;
    let mut properties = flags.connection.properties()?;
    properties.set_from_flag("acks", flags.request_required_acks);
    properties.set_from_flag("compression.type", flags.compression_codec);
    properties.set_from_flag("max.block.ms", flags.max_block_ms);
    properties.set_from_flag("request.timeout.ms", flags.request_timeout_ms);
    properties.refuse(&REFUSED_PROPERTIES)?;
    if properties.take_bool("partitioner.ignore.keys", false)? {
        return Err("partitioner.ignore.keys=true is not supported: remove it to partition by key".to_owned().into());
    }
    let codec = properties.take("compression.type").unwrap_or_else(|| "none".to_owned());
    let mut words = vec![format!("--compression={codec}")];
    words.extend(properties.take(&format!("compression.{codec}.level")).map(|it| format!("--compression-level={it}")));
    words.extend(["--".to_owned(), flags.topic]);
    let mut args: ProduceArgs = tidelog_args(words)?;
    if let Some(acks) = properties.take("acks") {
        let invalid = |_| format!("invalid value {acks} for acks: must be 0, 1, -1 or all");
        args.acks = Acks::from_str(&acks, true).map_err(invalid)?;
    }

    let mut connection = Connection::new(properties, "console-producer")?;
    produce::configure(&args, &mut connection.config);
    let is_interactive = io::stdin().is_terminal() && io::stdout().is_terminal();
    let prompt = || {
        if is_interactive {
            // The records are still written if the terminal is gone.
            let _ = io::stdout().write_all(b">").and_then(|()| io::stdout().flush());
        }
    };
    let read_line = |line: Bytes| reader.read(line).inspect(|_| prompt());
    let mut feed = Feed::start(Source::stdin()?, false)?;
    let result = connection.run(async |mut driver| {
        require_advertised(&mut driver).await?;
        prompt();
        produce::write_with(&args, driver, &mut feed, &read_line).await
    });
    feed.finish(result)
}

//! `tidelog produce`: writes each line of stdin to a topic as a record.

mod transaction;

use std::collections::{BTreeMap, VecDeque};
use std::io::{self, BufRead, Read, Write};

use bytes::Bytes;
use clap::builder::{PossibleValuesParser, TypedValueParser};
use clap::{Args, ValueEnum};
use serde_json::json;
use tidelog_core::client::call::{Output as _, Produced};
use tidelog_core::client::{CallId, Operation, Record};
use tidelog_core::id::Offset;
use tidelog_core::kafka::batch::{Compression, Compressor};
use tidelog_core::time::{Duration, Timestamp};
use tidelog_text::{UTF8_BOM, is_utf16};
use tokio::sync::mpsc;
use tracing::warn;

use super::client::{ClientArgs, find_topic, operation_error, print_json};
use super::error::CommandError;
use crate::client::{Driver, OperationResult};
use crate::limits;
use transaction::{Transaction, as_uncommitted};

/// Arguments of `tidelog produce`.
#[derive(Clone, Debug, Args)]
pub struct ProduceArgs {
    /// Topic to write to
    pub topic: String,
    /// Split each line into key and value at the first occurrence of this string; a line without it has no key
    #[arg(long, value_name = "SEPARATOR")]
    pub key_separator: Option<String>,
    /// Add this header to every record; a KEY without `=` has a null value; can be repeated [default: none]
    #[arg(long = "header", short = 'H', value_name = "KEY=VALUE")]
    pub headers: Vec<String>,
    /// Compress batches with this codec
    #[arg(long, short = 'z', alias = "compression-codec", value_name = "CODEC", default_value = "none", value_parser = codec_parser())]
    pub compression: Compression,
    /// Compress at this level, for gzip, lz4 and zstd [default: the codec's default in Kafka]
    #[arg(long, value_name = "LEVEL", allow_negative_numbers = true)]
    pub compression_level: Option<i32>,
    /// Write to this partition [default: chosen by the key's hash, or arbitrary for records without a key]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(i32).range(0..))]
    pub partition: Option<i32>,
    /// Set the acknowledgement that each record requires
    #[arg(long, value_name = "ACKS", default_value = "all", allow_negative_numbers = true)]
    pub acks: Acks,
    /// Write all of stdin in one transaction with this id, and abort it on an error, SIGINT, SIGTERM or SIGHUP;
    /// fences any other producer with the same id
    #[arg(long, value_name = "ID", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    pub transactional_id: Option<String>,
    /// Have the broker abort the transaction if it is still open this many seconds after its first record
    #[arg(long, value_name = "SECONDS", default_value_t = 60, requires = "transactional_id")]
    #[arg(value_parser = clap::value_parser!(u32).range(1..=i64::from(i32::MAX / 1_000)))]
    pub transaction_timeout: u32,
    /// Print TOPIC/PARTITION@OFFSET for each record
    #[arg(long, short)]
    pub verbose: bool,
    /// Connection and output flags.
    #[command(flatten)]
    pub client: ClientArgs,
}

/// The producer's `acks` setting.
#[derive(Clone, Copy, PartialEq, Eq, Debug, ValueEnum)]
pub enum Acks {
    /// Do not wait for an acknowledgement
    #[value(name = "0")]
    None,
    /// Wait until a majority of the replicas have the record on disk, ignoring min.insync.replicas
    #[value(name = "1")]
    Leader,
    /// Wait until a majority of the replicas, and at least min.insync.replicas, have the record on disk
    #[value(name = "all", alias = "-1")]
    All,
}

fn codec_parser() -> impl TypedValueParser<Value = Compression> {
    PossibleValuesParser::new(Compression::ALL.map(Compression::name))
        .map(|name| Compression::named(&name).expect("the possible values are codec names"))
}

/// Combines `--compression` and `--compression-level`.
fn compressor(codec: Compression, level: Option<i32>) -> Result<Compressor, String> {
    let compressor = Compressor::new(codec);
    let Some(level) = level else { return Ok(compressor) };
    compressor.with_level(level).ok_or_else(|| match compressor.levels().map(|levels| levels.into_inner()) {
        Some((min, max)) => {
            format!("{} has no level {level}: --compression-level must be from {min} to {max}", codec.name())
        }
        None => format!(
            "codec {} has no levels: use --compression-level with --compression gzip, lz4 or zstd",
            codec.name()
        ),
    })
}

pub(super) fn run(args: ProduceArgs) -> Result<(), CommandError> {
    let compressor = compressor(args.compression, args.compression_level)?;
    if args.transactional_id.is_some() && args.acks != Acks::All {
        return Err(CommandError::Failed("--transactional-id requires --acks all: remove --acks".to_owned()));
    }
    let mut config = args.client.config();
    config.acks = match args.acks {
        Acks::None => 0,
        Acks::Leader => 1,
        Acks::All => -1,
    };
    config.allow_auto_topic_creation = true;
    config.linger = Duration::from_millis(limits::CLIENT_LINGER_MS);
    config.batch_bytes = limits::CLIENT_BATCH_BYTES;
    args.client.run(config, async |mut driver| {
        driver.set_compressor(compressor);
        LineProducer::new(&args, driver).run().await
    })
}

/// Sends the lines of stdin with a bounded number in flight, and reports the results in input order.
struct LineProducer<'a> {
    args: &'a ProduceArgs,
    driver: Driver,
    headers: Vec<(String, Option<Bytes>)>,
    /// The unreported records in input order, with their sizes in bytes.
    in_flight: VecDeque<(CallId, usize)>,
    completed: BTreeMap<CallId, OperationResult>,
    in_flight_bytes: usize,
    out: io::BufWriter<io::StdoutLock<'static>>,
    /// The first error from stdout. Printing stops after it, but producing continues.
    stdout_error: Option<io::Error>,
}

impl<'a> LineProducer<'a> {
    fn new(args: &'a ProduceArgs, driver: Driver) -> Self {
        Self {
            args,
            driver,
            headers: args.headers.iter().map(|header| to_header(header)).collect(),
            in_flight: VecDeque::new(),
            completed: BTreeMap::new(),
            in_flight_bytes: 0,
            out: io::BufWriter::new(io::stdout().lock()),
            stdout_error: None,
        }
    }

    async fn run(mut self) -> Result<(), CommandError> {
        let topic = find_topic(&mut self.driver, &self.args.topic).await?;
        if let Some(partition) = self.args.partition
            && usize::try_from(partition).is_ok_and(|it| it >= topic.partitions.len())
        {
            let (name, count) = (&self.args.topic, topic.partitions.len());
            return Err(CommandError::Failed(format!(
                "topic {name} has no partition {partition}: --partition must be less than {count}"
            )));
        }
        if let Some(id) = &self.args.transactional_id {
            let mut transaction = Transaction::begin(&mut self.driver, id, self.args.transaction_timeout).await?;
            let written = tokio::select! {
                biased;
                error = transaction.interrupted() => Err(error),
                written = self.write_lines() => written,
            };
            transaction.end(&mut self.driver, written).await?;
        } else {
            self.write_lines().await?;
        }
        if self.args.acks == Acks::None && !self.driver.drain().await {
            let why = "a broker has not read the last records, perhaps because of a quota, so they may be lost";
            return Err(CommandError::Failed(format!("{why}. Raise --timeout, or use --acks all.")));
        }
        match self.stdout_error {
            None => Ok(()),
            // A closed pipe is not a failure here: every record was produced.
            Some(error) if error.kind() == io::ErrorKind::BrokenPipe => Ok(()),
            Some(error) => Err(CommandError::Failed(format!(
                "every line was written to topic {}, but the offsets could not be printed to stdout \
                 ({error}): running the command again would duplicate the records",
                self.args.topic
            ))),
        }
    }

    /// Produces all lines of stdin, and waits for their results.
    async fn write_lines(&mut self) -> Result<(), CommandError> {
        let mut lines = read_lines();
        let mut more = true;
        while more || !self.in_flight.is_empty() {
            let has_capacity = more
                && self.in_flight.len() < limits::CLIENT_RECORDS_OPEN_MAX
                && self.in_flight_bytes < limits::CLIENT_BYTES_OPEN_MAX;
            tokio::select! {
                biased;
                (call, result) = self.driver.next(), if !self.in_flight.is_empty() => {
                    self.completed.insert(call, result);
                    if !self.driver.has_ended() {
                        self.report()?;
                    }
                }
                line = lines.recv(), if has_capacity => match line {
                    Some(line) => {
                        let line = line.map_err(|error| {
                            let input = if self.args.transactional_id.is_some() { "whole" } else { "remaining" };
                            let hint = format!("run the command again with the {input} input");
                            CommandError::Failed(format!("could not read stdin ({error}): {hint}"))
                        })?;
                        self.send(line);
                    }
                    None => more = false,
                },
            }
        }
        Ok(())
    }

    fn send(&mut self, line: Vec<u8>) {
        let size = line.len() + self.args.headers.iter().map(String::len).sum::<usize>();
        let record = to_record(line.into(), self.args.key_separator.as_deref());
        let record = Record { headers: self.headers.clone(), ..record };
        let (topic, partition) = (self.args.topic.clone(), self.args.partition);
        let call = self.driver.call(Operation::Produce { topic, partition, record });
        self.in_flight.push_back((call, size));
        self.in_flight_bytes += size;
    }

    /// Prints the results of completed records in input order. Returns the first produce error.
    fn report(&mut self) -> Result<(), CommandError> {
        while let Some((call, size)) = self.in_flight.front().copied() {
            let Some(result) = self.completed.remove(&call) else { break };
            self.in_flight.pop_front();
            self.in_flight_bytes -= size;
            let topic = &self.args.topic;
            let result = if self.args.transactional_id.is_some() { result.map_err(as_uncommitted) } else { result };
            let Produced { partition, offset, timestamp, .. } = Produced::from_result(result)
                .map_err(|failure| operation_error(&format!("write a record to topic {topic}"), &failure))?;
            if self.stdout_error.is_none() {
                self.stdout_error = self.print(partition, offset, timestamp).err();
            }
        }
        if self.stdout_error.is_none() {
            self.stdout_error = self.out.flush().err();
        }
        Ok(())
    }

    fn print(&mut self, partition: i32, offset: Option<Offset>, timestamp: Timestamp) -> io::Result<()> {
        let topic = &self.args.topic;
        if self.args.client.json {
            let offset = offset.map(|offset| offset.0);
            let value = json!({"topic": topic, "partition": partition, "offset": offset, "timestamp": timestamp.0});
            print_json(&mut self.out, &value)
        } else if self.args.verbose {
            match offset {
                Some(offset) => writeln!(self.out, "{topic}/{partition}@{offset}"),
                None => writeln!(self.out, "{topic}/{partition}@?"),
            }
        } else {
            Ok(())
        }
    }
}

fn to_header(text: &str) -> (String, Option<Bytes>) {
    match text.split_once('=') {
        Some((key, value)) => (key.to_owned(), Some(value.to_owned().into())),
        None => (text.to_owned(), None),
    }
}

fn to_record(line: Bytes, separator: Option<&str>) -> Record {
    let separator = separator.map(str::as_bytes).filter(|separator| !separator.is_empty());
    let at = separator.and_then(|separator| {
        let found = line.windows(separator.len()).position(|window| window == separator)?;
        Some((found, found + separator.len()))
    });
    match at {
        Some((end, start)) => {
            Record { key: Some(line.slice(..end)), value: Some(line.slice(start..)), ..Record::default() }
        }
        None => Record { value: Some(line), ..Record::default() },
    }
}

/// Reads the lines of stdin on a separate thread, because stdin cannot be read asynchronously.
fn read_lines() -> mpsc::Receiver<io::Result<Vec<u8>>> {
    let (sender, receiver) = mpsc::channel(limits::CLIENT_INPUTS_MAX);
    std::thread::spawn(move || {
        let (mut stdin, mut is_first) = (io::stdin().lock(), true);
        while let Some(line) = read_line(&mut stdin, std::mem::take(&mut is_first)).transpose() {
            let failed = line.is_err();
            if sender.blocking_send(line).is_err() || failed {
                return;
            }
        }
    });
    receiver
}

/// Reads a line without its LF or CRLF, and the first line without a byte order mark. Returns `None` at the end.
fn read_line(input: &mut impl BufRead, is_first: bool) -> io::Result<Option<Vec<u8>>> {
    let mut line = Vec::new();
    let read = input.take(limits::CLIENT_LINE_BYTES_MAX).read_until(b'\n', &mut line)?;
    if is_first {
        if line.starts_with(UTF8_BOM) {
            line.drain(..UTF8_BOM.len());
        } else if is_utf16(&line) {
            warn!(
                "stdin appears to be UTF-16, so the records will be garbled: convert it with `iconv -f UTF-16 -t UTF-8`"
            );
        } else if line.contains(&b'\r') && !line.ends_with(b"\n") {
            warn!(
                "stdin has CR but no LF, so it is produced as one record: convert its line ends with `tr '\\r' '\\n'`"
            );
        }
    }
    if line.pop_if(|last| *last == b'\n').is_some() {
        line.pop_if(|last| *last == b'\r');
        return Ok(Some(line));
    }
    if read as u64 == limits::CLIENT_LINE_BYTES_MAX {
        return Err(io::Error::other("a line exceeds the maximum record size"));
    }
    Ok(Some(line).filter(|line| !line.is_empty()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn header_is_split_at_the_first_equals_sign() {
        assert_eq!(to_header("a=b=c"), ("a".to_owned(), Some("b=c".into())));
        assert_eq!(to_header("a="), ("a".to_owned(), Some("".into())));
        assert_eq!(to_header("a"), ("a".to_owned(), None));
    }

    #[test]
    fn compression_level_must_suit_the_codec() {
        assert_eq!(compressor(Compression::Zstd, Some(-3)).map(Compressor::level), Ok(-3));
        assert!(compressor(Compression::Gzip, Some(10)).is_err_and(|error| error.contains("from -1 to 9")));
        assert!(compressor(Compression::Snappy, Some(1)).is_err_and(|error| error.contains("snappy has no levels")));
    }

    #[test]
    fn line_is_split_at_the_first_separator() {
        let record = to_record("a::b::c".into(), Some("::"));
        assert_eq!((record.key, record.value), (Some("a".into()), Some("b::c".into())));
        let record = to_record("abc".into(), Some(":"));
        assert_eq!((record.key, record.value), (None, Some("abc".into())));
        let record = to_record(":".into(), Some(":"));
        assert_eq!((record.key, record.value), (Some("".into()), Some("".into())));
        let record = to_record("a:b".into(), None);
        assert_eq!((record.key, record.value), (None, Some("a:b".into())));
    }
}

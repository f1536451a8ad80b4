//! The polling source. A thread streams the results of queries into a short queue, from which `poll` takes them, so
//! that neither the size of a result nor the duration of a query is limited.

mod audit;
mod chunk;
mod cursor;
mod encode;
mod follower;
mod key;
mod offset;
mod query;
mod reader;
mod representation;
mod selection;
mod settings;
mod writers;

use std::sync::mpsc::{Receiver, TryRecvError, sync_channel};

use tidelog_connectors_common::settings::{errors, invalid, with_keys};
use tidelog_sdk::{
    Batch, Capability, Config, ConfigError, Descriptor, Error, Json, Offsets, Record, Result, Source, Value,
};

use self::chunk::{Chunk, Row};
use self::offset::Offset;
use self::settings::Settings;

const QUEUED_CHUNKS_MAX: usize = 2;

pub(crate) struct SqlSource {
    chunks: Receiver<Result<Chunk>>,
}

impl Source for SqlSource {
    fn descriptor() -> Descriptor {
        let descriptor =
            Descriptor::source("io.confluent.connect.jdbc.JdbcSourceConnector").capability(Capability::Replay);
        with_keys(descriptor.alias("io.aiven.connect.jdbc.JdbcSourceConnector").max_tasks(None), settings::keys())
    }

    fn validate(config: &Config) -> Vec<ConfigError> {
        errors(Settings::read(config))
    }

    fn check_offset(_: &Config, source: &Json, offset: Json) -> Result<Json> {
        if !source["table"].is_string() && source["query"] != "query" {
            return Err(Error::config(
                r#"the partition must be {"protocol": "1", "table": NAME} or {"query": "query"}"#,
            ));
        }
        Ok(Offset::from_json(&offset)?.to_json_in(offset::scope(&offset), offset::key(&offset)))
    }

    fn open(config: &Config, offsets: &Offsets) -> Result<Self> {
        let (settings, offsets, task) = (Settings::read(config).map_err(invalid)?, offsets.clone(), config.task());
        let mut database = settings.database.endpoint.connect(false)?;
        let (sender, chunks) = sync_channel(QUEUED_CHUNKS_MAX);
        std::thread::Builder::new().name("reader".to_owned()).spawn(move || {
            let Err(error) = reader::run(&settings, &mut *database, &offsets, task, &sender);
            chunk::send(&sender, Err(error))
        })?;
        Ok(Self { chunks })
    }

    fn poll(&mut self, batch: &mut Batch) -> Result<()> {
        let Chunk { origin, rows, offset, last_key } = match self.chunks.try_recv() {
            Ok(chunk) => chunk?,
            Err(TryRecvError::Empty) => return Ok(()),
            Err(TryRecvError::Disconnected) => {
                return Err(Error::bug("the thread that reads the database has panicked"));
            }
        };
        let to_json = |offset: Offset, key| offset.to_json_in(origin.scope.as_deref(), key);
        for Row { json, schema, offset, key } in rows {
            let describe = || format!("{}, key {key}", origin.label);
            let record = Record::new(&origin.topic, Value::RawJson(json)).source(&origin.partition).row();
            let mut record = match &schema {
                Ok(schema) => record.value_schema(schema),
                Err(reason) => record.rejected(format_args!("{}: {reason}", describe())),
            };
            if let Some(offset) = offset {
                record = record.offset(to_json(offset, None));
            }
            batch.push_or_reject(record, describe)?;
        }
        offset.map_or(Ok(()), |offset| batch.push_offset(&origin.partition, to_json(offset, last_key)).map(drop))
    }
}

//! Creates indexes, data streams and mappings before the first document that needs them.
//!
//! An index without a schema needs no preparation, because the cluster creates it with the first document. A mapping is
//! added only to an index that has none, so the user's own mappings and index templates take precedence.

use std::collections::BTreeMap;

use serde_json::{Value as Json, json};
use tidelog_spi::contract::SinkRecord;
use tidelog_spi::data::Kind;

use super::config::Elasticsearch;
use super::error::{Fault, ServerError};
use super::naming::{Stream, TIMESTAMP, Timestamp};
use crate::builtin::http::destination::{Failure, Session};
use crate::builtin::http::endpoint::header;

/// Bounds the memory for sinks whose index names keep changing.
const KNOWN_MAX: usize = 10_000;
/// Higher than the priority of the templates that come with Elasticsearch.
const TEMPLATE_PRIORITY: u32 = 200;

/// What one task attempt knows about an index.
#[derive(Clone, Copy, Default, Debug)]
pub(super) struct Index {
    pub(super) is_stream: bool,
    /// Whether a write has failed because the cluster does not create indexes by itself.
    pub(super) is_missing: bool,
    /// Whether the sink has looked for the index, and created it if necessary.
    pub(super) is_checked: bool,
    has_mapping: bool,
}

#[derive(Default, Debug)]
pub(super) struct Indexes(BTreeMap<String, Index>);

impl Indexes {
    pub(super) fn get(&mut self, name: &str) -> &mut Index {
        if !self.0.contains_key(name) {
            if self.0.len() >= KNOWN_MAX {
                self.0.clear();
            }
            self.0.insert(name.to_owned(), Index::default());
        }
        self.0.get_mut(name).expect("the index is known")
    }
}

/// Why an index was not prepared.
enum Stop {
    Failure(Failure),
    /// The cluster has refused a request. Documents may still be accepted.
    Refused(ServerError),
}

impl Index {
    /// Makes the index ready for a record, if it is not yet.
    pub(super) fn prepare(
        &mut self,
        session: &mut Session<'_>,
        config: &Elasticsearch,
        name: &str,
        record: &SinkRecord,
    ) -> Result<(), Failure> {
        let (format, naming) = (config.format(&record.topic), &config.naming);
        let schema = record.value.schema.as_deref().filter(|schema| matches!(schema.kind, Kind::Struct(_)));
        let schema = schema.filter(|_| !format.ignores_schema && !self.has_mapping);
        self.is_stream |= naming.stream.is_some();
        let needs_check = !self.is_checked && (naming.stream.is_some() || naming.must_exist() || self.is_missing);
        if schema.is_none() && !needs_check {
            return Ok(());
        }
        let mut admin = Admin { session, config, name };
        match admin.set_up(self, schema.map(|schema| format.mapping(schema))) {
            Ok(()) => {}
            Err(Stop::Failure(failure)) => return Err(failure),
            // The credentials or a proxy may allow nothing but bulk requests. If those fail too, the task fails.
            Err(Stop::Refused(error)) => session.log(format!(
                "cannot set up the index {name} or its mapping, so the cluster's defaults apply: {}",
                error.message()
            )),
        }
        self.is_checked = true;
        self.has_mapping |= schema.is_some();
        Ok(())
    }
}

/// Sends the administrative requests for one index.
struct Admin<'a, 'b> {
    session: &'a mut Session<'b>,
    config: &'a Elasticsearch,
    name: &'a str,
}

impl Admin<'_, '_> {
    fn set_up(&mut self, index: &mut Index, mapping: Option<Json>) -> Result<(), Stop> {
        let name = self.name;
        let current = match self.call("GET", &[name, "_mapping"], None) {
            Err(Stop::Refused(error)) if error.kind == "index_not_found_exception" => {
                if self.config.naming.must_exist() {
                    let why = format!("{name} does not exist in the cluster: create it, or correct the topic mapping");
                    return Err(Stop::Failure(Failure::Config(why)));
                }
                self.create(index)?;
                // A template may have supplied a mapping.
                self.call("GET", &[name, "_mapping"], None)?
            }
            current => current?,
        };
        let Some(mut mapping) = mapping else { return Ok(()) };
        // A data stream maps its timestamp by itself.
        let stream = self.config.naming.stream.as_ref();
        let own = stream.map(timestamp_field).unwrap_or(TIMESTAMP);
        let indexes = current.as_object().into_iter().flat_map(|indexes| indexes.values());
        let fields = indexes.filter_map(|index| index["mappings"]["properties"].as_object()).flatten();
        let fields: Vec<&String> = fields.map(|(field, _)| field).collect();
        if fields.iter().any(|field| *field != own) {
            return Ok(());
        }
        if let Some(properties) = mapping["properties"].as_object_mut().filter(|_| !fields.is_empty()) {
            properties.remove(own);
        }
        self.call("PUT", &[name, "_mapping"], Some(&mapping)).map(drop)
    }

    fn create(&mut self, index: &mut Index) -> Result<(), Stop> {
        let name = self.name;
        if !index.is_stream {
            match self.put_new(&[name], None) {
                Err(Stop::Refused(error)) if error.mentions(&["creates data streams only"]) => index.is_stream = true,
                result => return result,
            }
        }
        let result = match (self.put_new(&["_data_stream", name], None), &self.config.naming.stream) {
            (Err(Stop::Refused(error)), Some(stream)) if error.mentions(&["no matching index template"]) => {
                self.create_template(stream).and_then(|()| self.put_new(&["_data_stream", name], None))
            }
            (result, _) => result,
        };
        // Without the data stream, the first document would create an ordinary index of its name.
        result.map_err(|stop| match stop {
            Stop::Refused(error) => Stop::Failure(Failure::Config(format!(
                "cannot create the data stream {name}, because {}: create it or its index template",
                error.message()
            ))),
            failure @ Stop::Failure(_) => failure,
        })
    }

    fn create_template(&mut self, stream: &Stream) -> Result<(), Stop> {
        let default = format!("{}-connector-data-stream-template", self.name);
        let path = ["_index_template", stream.template.as_ref().unwrap_or(&default)];
        match self.call("GET", &path, None) {
            Err(Stop::Refused(error)) if error.status == 404 => {}
            // Never replace a template.
            result => return result.map(drop),
        }
        let data_stream = match timestamp_field(stream) {
            TIMESTAMP => json!({}),
            field => json!({ "timestamp_field": { "name": field } }),
        };
        let template =
            json!({ "index_patterns": [self.name], "data_stream": data_stream, "priority": TEMPLATE_PRIORITY });
        self.put_new(&path, Some(&template))
    }

    /// Creates a resource, unless another task has just done so.
    fn put_new(&mut self, path: &[&str], body: Option<&Json>) -> Result<(), Stop> {
        match self.call("PUT", path, body) {
            Err(Stop::Refused(error)) if error.kind == "resource_already_exists_exception" => Ok(()),
            result => result.map(drop),
        }
    }

    fn call(&mut self, method: &'static str, path: &[&str], body: Option<&Json>) -> Result<Json, Stop> {
        let mut request = self.session.request(method, path, body.map(Json::to_string).unwrap_or_default());
        request.headers.push(header("Content-Type", "application/json"));
        let response = self.session.send(&request).map_err(Stop::Failure)?;
        if (200..300).contains(&response.code) {
            return Ok(serde_json::from_slice(&response.body).unwrap_or_default());
        }
        let error = ServerError::of_response(&response);
        // Status 501 comes from a server that does not know the method, and stays.
        let is_temporary = error.fault() == Fault::Temporary && error.status != 501;
        Err(if is_temporary || matches!(error.status, 300..=399 | 401 | 407) {
            Stop::Failure(error.failure())
        } else {
            Stop::Refused(error)
        })
    }
}

fn timestamp_field(stream: &Stream) -> &str {
    match &stream.timestamp {
        Timestamp::Field(field) => field,
        Timestamp::Record | Timestamp::RecordIfMissing | Timestamp::CopyOf(_) => TIMESTAMP,
    }
}

//! A sink that sends record values to an HTTP endpoint, singly or in batches.

mod config;
mod keys;

pub(super) use config::Plain;
pub(super) use keys::KEYS;

use tidelog_spi::contract::SinkRecord;
use tidelog_spi::data::{Datum, Value};

use super::destination::{Destination, Failure, OnError, Session, Status, with_cause};
use tidelog_rest::Response;

/// A batch ends once it has this size, which bounds its memory.
const BATCH_BYTES_MAX: usize = 64 * 1024 * 1024;

/// Texts with which common servers return status 400 to every request, because the URL is wrong.
const WRONG_URL: [&str; 4] =
    ["sent to https port", "http request to an https server", "ssl-enabled server port", "no handler found for uri"];

impl Destination for Plain {
    fn send(&mut self, session: &mut Session<'_>, records: &[SinkRecord]) -> Result<Vec<Status>, Failure> {
        let [prefix, separator, suffix] = &self.delimiters;
        let (mut statuses, mut sent, mut body) = (Vec::new(), Vec::new(), prefix.clone().into_bytes());
        for (nth, record) in records.iter().enumerate() {
            let start = body.len();
            if !sent.is_empty() {
                body.extend_from_slice(separator.as_bytes());
            }
            let unsent = self.write(&record.value, &mut body).err();
            match unsent {
                Some(_) => body.truncate(start),
                None => sent.push(nth),
            }
            statuses.push(unsent.unwrap_or(Status::Done));
            if sent.len() >= session.max_records || body.len() >= BATCH_BYTES_MAX || session.stops_at(&statuses[nth]) {
                break;
            }
        }
        if sent.is_empty() {
            return Ok(statuses);
        }
        body.extend_from_slice(suffix.as_bytes());
        let response = session.send(&session.request(self.method, &[], body))?;
        match (self.rejection(&response, session.may_retry)?, &sent[..]) {
            (None, _) => {}
            (Some(why), [only]) => statuses[*only] = self.on_error.status(why),
            (Some(_), _) => return Err(Failure::Batch { records: sent.len() }),
        }
        Ok(statuses)
    }
}

impl Plain {
    /// Appends a value, or returns the status of a record that cannot be sent.
    fn write(&self, Datum { schema, value }: &Datum, out: &mut Vec<u8>) -> Result<(), Status> {
        match value {
            Value::Null if self.on_null == OnError::Ignore => return Err(Status::Done),
            Value::Null => {
                let why = "the record value is null: set behavior.on.null.values=ignore to pass over such records";
                return Err(self.on_null.status(why.to_owned()));
            }
            Value::String(_) | Value::Bytes(_) if !self.always_json => value.write_text(out),
            _ => self.style.write(value, schema.as_deref(), out).map_err(|why| self.on_error.status(why))?,
        }
        Ok(())
    }

    /// Returns the server's reason if it has rejected the records for their content.
    fn rejection(&self, response: &Response, may_retry: bool) -> Result<Option<String>, Failure> {
        let Response { code, body, pause } = response;
        if (200..300).contains(code) {
            return Ok(None);
        }
        let cause = String::from_utf8_lossy(body);
        let why = format!("the server returned {}", with_cause(*code, &cause));
        if may_retry && self.retried_codes.iter().any(|codes| codes.contains(code)) {
            return Err(Failure::Unavailable(why));
        }
        let lower = cause.to_lowercase();
        match code {
            400 | 409 | 413 | 422 if pause.is_none() && !WRONG_URL.iter().any(|text| lower.contains(text)) => {
                Ok(Some(why))
            }
            _ => Err(Failure::of_status(*code, &cause)),
        }
    }
}

//! Runs a script in a session of the SQL Gateway.

use std::collections::VecDeque;

use serde_json::{Map, Value as Json, json};

use super::api::{Endpoint, Error, Request, Transport};

/// A script in progress. After an error it must be closed, and it may or may not have submitted its job.
#[derive(Debug)]
pub(super) struct Submission {
    /// The path of the session.
    session: String,
    statements: VecDeque<String>,
    /// The path of the next results of the running statement.
    results: Option<String>,
    /// For a SELECT, the first column of its rows so far.
    pub(super) rows: Option<Vec<String>>,
}

impl Submission {
    pub(super) fn open(
        transport: &dyn Transport,
        properties: Map<String, Json>,
        statements: Vec<String>,
    ) -> Result<Self, Error> {
        let request = Request::post(Endpoint::Gateway, "/v2/sessions".to_owned(), &json!({ "properties": properties }));
        let session = format!("/v2/sessions/{}", request.text(transport, "/sessionHandle")?);
        Ok(Self { session, statements: statements.into(), results: None, rows: None })
    }

    /// Sends one request. Returns whether the last statement has succeeded.
    pub(super) fn advance(&mut self, transport: &dyn Transport) -> Result<bool, Error> {
        let session = &self.session;
        if let Some(path) = &self.results {
            let response = Request::new(Endpoint::Gateway, "GET", path.clone()).send(transport)?;
            match (response["resultType"].as_str(), &mut self.rows) {
                (None, _) => return Err(Error::Unexpected(Endpoint::Gateway.name())),
                (Some("NOT_READY"), _) => {}
                (_, None) => self.results = None,
                (_, Some(rows)) => {
                    let page = response["results"]["data"].as_array().into_iter().flatten();
                    rows.extend(page.filter_map(|row| row["fields"][0].as_str()).map(str::to_owned));
                    self.results = response["nextResultUri"].as_str().map(str::to_owned);
                }
            }
        } else if let Some(statement) = self.statements.pop_front() {
            self.rows = statement.starts_with("SELECT").then(Vec::new);
            let body = json!({ "statement": statement });
            let request = Request::post(Endpoint::Gateway, format!("{session}/statements"), &body);
            let operation = request.text(transport, "/operationHandle")?;
            self.results = Some(format!("{session}/operations/{operation}/result/0"));
        }
        Ok(self.results.is_none() && self.statements.is_empty())
    }

    /// The job outlives the session. The gateway removes an idle session by itself, so a failure does not matter.
    pub(super) fn close(&self, transport: &dyn Transport) {
        _ = Request::new(Endpoint::Gateway, "DELETE", self.session.clone()).send(transport);
    }
}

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
    /// The handle of the running statement.
    operation: Option<String>,
}

impl Submission {
    pub(super) fn open(
        transport: &dyn Transport,
        properties: Map<String, Json>,
        statements: Vec<String>,
    ) -> Result<Self, Error> {
        let request = Request::post(Endpoint::Gateway, "/v2/sessions".to_owned(), &json!({ "properties": properties }));
        let session = format!("/v2/sessions/{}", request.text(transport, "/sessionHandle")?);
        Ok(Self { session, statements: statements.into(), operation: None })
    }

    /// Sends one request. Returns whether the last statement has succeeded.
    pub(super) fn advance(&mut self, transport: &dyn Transport) -> Result<bool, Error> {
        let session = &self.session;
        if let Some(operation) = &self.operation {
            let request = Request::new(Endpoint::Gateway, "GET", format!("{session}/operations/{operation}/result/0"));
            if request.text(transport, "/resultType")? != "NOT_READY" {
                self.operation = None;
            }
        } else if let Some(statement) = self.statements.pop_front() {
            let body = json!({ "statement": statement });
            let request = Request::post(Endpoint::Gateway, format!("{session}/statements"), &body);
            self.operation = Some(request.text(transport, "/operationHandle")?);
        }
        Ok(self.operation.is_none() && self.statements.is_empty())
    }

    /// The job outlives the session. The gateway removes an idle session by itself, so a failure does not matter.
    pub(super) fn close(self, transport: &dyn Transport) {
        _ = Request::new(Endpoint::Gateway, "DELETE", self.session).send(transport);
    }
}

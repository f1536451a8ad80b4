//! Obtains access tokens with the client credentials grant (RFC 6749, section 4.4).

use std::time::{Duration, Instant};

use tidelog_http::http::HeaderValue;

use crate::exchange::{Failure, StatusCodes, send};
use crate::json::Pointer;
use crate::request::{Request, header_value};

/// A token is renewed after this part of its lifetime.
const RENEWAL_FACTOR: f64 = 0.9;

pub(crate) struct OAuth {
    request: Request,
    /// The field of the response that has the token.
    property: String,
    /// The `Authorization` header, and when to renew it.
    token: Option<(HeaderValue, Option<Instant>)>,
}

impl OAuth {
    pub(crate) fn new(request: Request, property: String) -> Self {
        Self { request, property, token: None }
    }

    /// Returns the `Authorization` header, unless the token is due for renewal.
    pub(crate) fn token(&self) -> Option<HeaderValue> {
        self.token.clone().filter(|(_, due)| due.is_none_or(|due| Instant::now() < due)).map(|(header, _)| header)
    }

    pub(crate) fn renew(&mut self, http: &tidelog_http::Client) -> Result<HeaderValue, Failure> {
        self.token = None;
        let explain = |it: Failure| Failure { error: it.error.context("cannot get an OAuth token"), ..it };
        let token = self.request_token(http).map_err(explain)?;
        Ok(self.token.insert(token).0.clone())
    }

    fn request_token(&self, http: &tidelog_http::Client) -> Result<(HeaderValue, Option<Instant>), Failure> {
        let (sent, server) = (Instant::now(), self.request.server());
        let response = send(http, &self.request)?;
        if !response.status().is_success() {
            return Err(Failure::status(&self.request, &response, &StatusCodes::default()));
        }
        let body = serde_json::from_slice(response.body());
        let body = body.map_err(|_| Failure::outage(format!("the response of {server} is not JSON")))?;
        let field = |name: &str| Pointer::parse(&format!("/{name}")).ok()?.text(body);
        let missing = || Failure::config(format!("{server} sent no {}: check oauth2.token.property", self.property));
        let token = field(&self.property).ok_or_else(missing)?;
        let seconds = field("expires_in").and_then(|text| text.parse::<f64>().ok());
        let due = seconds.and_then(|it| sent.checked_add(Duration::try_from_secs_f64(it * RENEWAL_FACTOR).ok()?));
        Ok((header_value(&format!("Bearer {token}")).map_err(Failure::config)?, due))
    }
}

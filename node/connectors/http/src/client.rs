//! Sends requests with their credentials, and follows redirects.

use tidelog_http::http::{HeaderValue, header};
use tidelog_spi::json::base64;

use crate::exchange::{Failure, Response, send};
use crate::oauth::OAuth;
use crate::request::Request;

const REDIRECTS_MAX: usize = 5;

pub(crate) enum Auth {
    None,
    Header(HeaderValue),
    ClientCredentials(Box<OAuth>),
}

pub(crate) fn basic(user: &str, password: &str) -> String {
    format!("Basic {}", base64(format!("{user}:{password}").as_bytes()))
}

pub(crate) struct Client {
    pub(crate) http: tidelog_http::Client,
    pub(crate) auth: Auth,
}

impl Client {
    /// Follows redirects within the origin. Afterwards, `request` is the last request that was sent.
    pub(crate) fn fetch(&mut self, request: &mut Request) -> Result<Response, Failure> {
        for _ in 0..=REDIRECTS_MAX {
            let response = self.send_authorized(request)?;
            let location = response.headers().get(header::LOCATION).and_then(|value| value.to_str().ok());
            match (response.status().as_u16(), location) {
                (303, Some(link)) => *request = request.follow(link).map_err(Failure::config)?,
                (301 | 302 | 307 | 308, Some(link)) => request.url = request.follow(link).map_err(Failure::config)?.url,
                _ => return Ok(response),
            }
        }
        Err(Failure::config(format!("{} redirected more than {REDIRECTS_MAX} times", request.server())))
    }

    fn send_authorized(&mut self, request: &mut Request) -> Result<Response, Failure> {
        let mut send_with = |authorization: Option<HeaderValue>| {
            if let Some(authorization) = authorization {
                request.headers.insert(header::AUTHORIZATION, authorization);
            }
            send(&self.http, request)
        };
        match &mut self.auth {
            Auth::None => send_with(None),
            Auth::Header(value) => send_with(Some(value.clone())),
            Auth::ClientCredentials(oauth) => {
                // A token can be revoked, and Salesforce does not say when one expires.
                if let Some(token) = oauth.token() {
                    let response = send_with(Some(token))?;
                    if response.status() != 401 {
                        return Ok(response);
                    }
                }
                send_with(Some(oauth.renew(&self.http)?))
            }
        }
    }
}

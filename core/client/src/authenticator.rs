//! The requests of one SASL login: SaslHandshake, then SaslAuthenticate until the mechanism completes.

use super::api::{Login, Rejection};
use tidelog_protocol::kafka::messages::{
    SaslAuthenticateRequest, SaslAuthenticateResponse, SaslHandshakeRequest, SaslHandshakeResponse,
};
use tidelog_protocol::kafka::{ErrorCode, RequestBody, ResponseBody};
use tidelog_protocol::security::{ScramMechanism, Secret};
use tidelog_protocol::time::Duration;
use tidelog_sasl::{ClientExchange, salt_password};

/// The part of a session's lifetime after which the client logs in again.
const RENEWAL_PERCENT: u64 = 80;
/// Longer sessions are renewed after this time, so that a broker's number cannot overflow a deadline.
const LIFETIME_MILLIS_MAX: u64 = 365 * 24 * 3_600_000;
/// Each broker has its own salt for the bootstrap user, so one entry is not enough.
const CACHED_KEYS_MAX: usize = 16;

pub(super) enum Progress {
    Send(Box<RequestBody>),
    Done { renew_after: Option<Duration> },
}

/// The mechanism, password, salt and iteration count.
type KeyInput = (ScramMechanism, Secret, Vec<u8>, u32);

/// The latest results of PBKDF2, which would otherwise run for every connection and renewal.
#[derive(Debug, Default)]
pub(super) struct KeyCache(Vec<(KeyInput, Secret)>);

impl KeyCache {
    fn salted_password(&mut self, input: KeyInput) -> Secret {
        if let Some((_, salted)) = self.0.iter().find(|(known, _)| *known == input) {
            return salted.clone();
        }
        let salted = salt_password(input.0, &input.1, &input.2, input.3);
        self.0.truncate(CACHED_KEYS_MAX - 1);
        self.0.insert(0, (input, salted.clone()));
        salted
    }
}

#[derive(Debug)]
pub(super) struct Authenticator {
    mechanism: &'static str,
    exchange: ClientExchange,
    first_message: Secret,
}

impl Authenticator {
    pub(super) fn new(login: Login) -> Self {
        let (exchange, first_message) = ClientExchange::start(&login.credentials, login.nonce.expose());
        Self { mechanism: login.credentials.mechanism().name(), exchange, first_message }
    }

    pub(super) fn no_sasl() -> Rejection {
        let message = "this listener does not use SASL: set security.protocol to PLAINTEXT or SSL, or use another port";
        Rejection { error: ErrorCode::IllegalSaslState, message: message.to_owned() }
    }

    /// Takes the response to the previous request, or `None` to start.
    pub(super) fn step(&mut self, response: Option<ResponseBody>, keys: &mut KeyCache) -> Result<Progress, Rejection> {
        match response {
            Some(ResponseBody::SaslHandshake(response)) => self.on_handshake(&response),
            Some(ResponseBody::SaslAuthenticate(response)) => self.on_challenge(&response, keys),
            _ => {
                let request = SaslHandshakeRequest { mechanism: self.mechanism.to_owned() };
                Ok(Progress::Send(Box::new(request.into())))
            }
        }
    }

    fn on_handshake(&mut self, response: &SaslHandshakeResponse) -> Result<Progress, Rejection> {
        match ErrorCode::from_code(response.error_code) {
            Some(ErrorCode::None) => Ok(send(std::mem::take(&mut self.first_message))),
            Some(error @ ErrorCode::UnsupportedSaslMechanism) if !response.mechanisms.is_empty() => {
                let enabled = response.mechanisms.join(" or ");
                let message = format!("{} is not enabled: set sasl.mechanism to {enabled}", self.mechanism);
                Err(Rejection { error, message })
            }
            _ => Err(Self::no_sasl()),
        }
    }

    fn on_challenge(
        &mut self,
        response: &SaslAuthenticateResponse,
        keys: &mut KeyCache,
    ) -> Result<Progress, Rejection> {
        let failed = |message| Rejection { error: ErrorCode::SaslAuthenticationFailed, message };
        if response.error_code != 0 {
            let fallback = || format!("Authentication failed with error code {}", response.error_code);
            return Err(failed(response.error_message.clone().unwrap_or_else(fallback)));
        }
        let next = self.exchange.receive_with(response.auth_bytes.expose(), |mechanism, password, salt, iterations| {
            keys.salted_password((mechanism, password.clone(), salt.to_vec(), iterations))
        });
        let lifetime = u64::try_from(response.session_lifetime_ms).ok().filter(|millis| *millis > 0);
        let renew_after = lifetime.map(|millis| (millis.min(LIFETIME_MILLIS_MAX) * RENEWAL_PERCENT).div_ceil(100));
        let done = Progress::Done { renew_after: renew_after.map(Duration::from_millis) };
        Ok(next.map_err(|error| failed(format!("Authentication failed: {error}")))?.map_or(done, send))
    }
}

fn send(message: Secret) -> Progress {
    let request = SaslAuthenticateRequest { auth_bytes: message };
    Progress::Send(Box::new(request.into()))
}

//! The startup message, and authentication with SCRAM-SHA-256, MD5 or a plain password.

use bytes::BytesMut;
use postgres_protocol::authentication::md5_hash;
use postgres_protocol::authentication::sasl::{self, SCRAM_SHA_256, SCRAM_SHA_256_PLUS, ScramSha256};
use postgres_protocol::message::frontend;

use crate::error::{Error, Result};
use crate::options::{ChannelBinding, Options};
use crate::reader::Reader;

const OK: u32 = 0;
const CLEARTEXT: u32 = 3;
const MD5: u32 = 5;
const SASL: u32 = 10;
const SASL_CONTINUE: u32 = 11;
const SASL_FINAL: u32 = 12;

pub(crate) struct Login<'a> {
    options: &'a Options,
    /// An exchange in which the server has not yet proved that it knows the password.
    scram: Option<ScramSha256>,
    /// The hash of the server's certificate, if the login may be bound to it.
    certificate_hash: Option<Vec<u8>>,
    is_bound: bool,
    pub(crate) is_complete: bool,
}

impl<'a> Login<'a> {
    /// Also returns the first message.
    pub(crate) fn start(options: &'a Options, certificate_hash: Option<Vec<u8>>) -> Result<(Self, BytesMut)> {
        let fixed = [("user", &*options.user), ("database", &options.database), ("client_encoding", "UTF8")];
        let parameters = options.parameters.iter().map(|(name, value)| (&**name, &**value)).chain(fixed);
        let mut message = BytesMut::new();
        frontend::startup_message(parameters, &mut message).map_err(Error::config)?;
        let certificate_hash = if options.channel_binding == ChannelBinding::Disable { None } else { certificate_hash };
        Ok((Self { options, scram: None, certificate_hash, is_bound: false, is_complete: false }, message))
    }

    /// Returns the response to an authentication request, which may be empty.
    pub(crate) fn respond(&mut self, request: &[u8]) -> Result<BytesMut> {
        let (mut request, mut out) = (Reader(request), BytesMut::new());
        let password = self.options.password.as_deref().map(str::as_bytes);
        let password = password.ok_or_else(|| Error::config("the server requires a password, and none is set"));
        let kind = request.u32()?;
        let mechanisms = if kind == SASL { request.0 } else { &[] };
        let offers = |mechanism: &str| mechanisms.split(|byte| *byte == 0).any(|name| name == mechanism.as_bytes());
        let result = match (kind, self.scram.take()) {
            (SASL, None) if offers(SCRAM_SHA_256_PLUS) && self.certificate_hash.is_some() => {
                let binding =
                    sasl::ChannelBinding::tls_server_end_point(self.certificate_hash.take().unwrap_or_default());
                self.is_bound = true;
                let scram = self.scram.insert(ScramSha256::new(password?, binding));
                frontend::sasl_initial_response(SCRAM_SHA_256_PLUS, scram.message(), &mut out)
            }
            (_, None) if self.options.channel_binding == ChannelBinding::Require && !(self.is_bound && kind == OK) => {
                let needs = "TLS, a certificate that is signed with RSA or ECDSA, and the method scram-sha-256";
                return Err(Error::config(format!("channelBinding=require needs {needs}")));
            }
            (OK, None) => {
                self.is_complete = true;
                Ok(())
            }
            (CLEARTEXT, None) => frontend::password_message(password?, &mut out),
            (MD5, None) => {
                let hash = md5_hash(self.options.user.as_bytes(), password?, request.array()?);
                frontend::password_message(hash.as_bytes(), &mut out)
            }
            (SASL, None) if offers(SCRAM_SHA_256) => {
                let scram = self.scram.insert(ScramSha256::new(password?, sasl::ChannelBinding::unsupported()));
                frontend::sasl_initial_response(SCRAM_SHA_256, scram.message(), &mut out)
            }
            (SASL_CONTINUE, Some(scram)) => {
                let scram = self.scram.insert(scram);
                scram.update(request.0).and_then(|()| frontend::sasl_response(scram.message(), &mut out))
            }
            (SASL_FINAL, Some(mut scram)) => scram.finish(request.0),
            (_, Some(_)) => return Err(Error::malformed()),
            (_, None) => {
                return Err(Error::config("unsupported authentication: use scram-sha-256, md5, password or cert"));
            }
        };
        result.map(|()| out).map_err(|error| Error::config(format!("authentication failed: {error}")))
    }
}

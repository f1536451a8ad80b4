//! Finds out whether a broker closed a connection because its listener has another security protocol.
//!
//! A broker gives no reason, so that looks the same as a restart. A probe is one request on a new connection. It
//! carries no credentials, and its result is used only for an error message, never to change the protocol.

use std::time::Duration;

use tidelog_protocol::kafka::messages::{ApiVersionsRequest, SaslHandshakeRequest};
use tidelog_protocol::kafka::{ErrorCode, RequestBody, RequestHeader, ResponseBody, decode_response, encode_request};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use super::connection::Connection;
use crate::tls::{ClientTls, Stream};

const TIMEOUT: Duration = Duration::from_secs(1);
const RESPONSE_BYTES_MAX: u32 = 64 * 1024;

pub(super) async fn is_plaintext(connection: &Connection) -> bool {
    exchange(connection, None, ApiVersionsRequest::default().into()).await.is_some()
}

/// Returns the listener's mechanisms if it requires SASL.
pub(super) async fn sasl_mechanisms(connection: &Connection, tls: Option<&ClientTls>) -> Option<Vec<String>> {
    match exchange(connection, tls, SaslHandshakeRequest::default().into()).await? {
        ResponseBody::SaslHandshake(it) if it.error_code == ErrorCode::UnsupportedSaslMechanism.code() => {
            Some(it.mechanisms).filter(|mechanisms| !mechanisms.is_empty())
        }
        _ => None,
    }
}

async fn exchange(connection: &Connection, tls: Option<&ClientTls>, body: RequestBody) -> Option<ResponseBody> {
    let client_id = Some("tidelog-probe".to_owned());
    let header = RequestHeader { api_key: body.api_key(), api_version: 1, correlation_id: 0, client_id };
    let exchange = async {
        let socket = connection.dial().await.ok()?;
        let mut stream = match tls {
            Some(tls) => tls.connect(&connection.host, socket).await.ok()?,
            None => Stream::Plain(socket),
        };
        stream.write_all(&encode_request(&header, &body).concat()).await.ok()?;
        stream.flush().await.ok()?;
        let mut frame = vec![0; stream.read_u32().await.ok().filter(|size| *size <= RESPONSE_BYTES_MAX)? as usize];
        stream.read_exact(&mut frame).await.ok()?;
        connection.attempt.succeed();
        Some(decode_response(frame.into(), header.api_key, header.api_version).ok()?.body)
    };
    tokio::time::timeout(TIMEOUT, exchange).await.ok()?
}

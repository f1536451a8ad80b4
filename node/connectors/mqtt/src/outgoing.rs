//! Encodes the client's packets for either protocol version.

use std::fmt::Display;

use bytes::{Bytes, BytesMut};
use rumqttc::QoS;
use rumqttc::mqttbytes::v4;
use rumqttc::v5::mqttbytes::v5;
use tidelog_sdk::{Error, Result};

use crate::settings::{ServerSettings, Session, Version};

pub(crate) const PING: &[u8] = &[0xc0, 0];
pub(crate) const DISCONNECT: &[u8] = &[0xe0, 0];

/// The packets that consist of a packet id, with their first byte. They are the same in both versions.
#[derive(Clone, Copy)]
pub(crate) enum Ack {
    Acknowledge = 0x40,
    Received = 0x50,
    Release = 0x62,
    Complete = 0x70,
}

impl Ack {
    pub(crate) fn encode(self, id: u16) -> [u8; 4] {
        let [high, low] = id.to_be_bytes();
        [self as u8, 2, high, low]
    }
}

/// Sets no Maximum Packet Size, because a server drops larger messages without notice.
pub(crate) fn connect(version: Version, server: &ServerSettings, session: &Session) -> Result<BytesMut> {
    let (keep_alive, client_id, login) = (server.keep_alive_seconds, server.client_id.clone(), server.login.clone());
    if version == Version::V3 {
        let login = login.map(|(username, password)| v4::Login { username, password });
        let connect = v4::Connect { keep_alive, clean_session: session.is_clean, login, ..v4::Connect::new(client_id) };
        return encode(|bytes| connect.write(bytes));
    }
    let properties = Some(v5::ConnectProperties {
        session_expiry_interval: (!session.is_clean).then_some(session.expiry_seconds),
        receive_maximum: Some(session.receive_maximum),
        ..Default::default()
    });
    let login = login.map(|(username, password)| v5::Login { username, password });
    let connect = v5::Connect { keep_alive, client_id, clean_start: session.is_clean, properties };
    encode(|bytes| connect.write(&None, &login, bytes))
}

pub(crate) fn subscribe(version: Version, pkid: u16, filter: &str, qos: QoS) -> Result<BytesMut> {
    if version == Version::V3 {
        return encode(|bytes| v4::Subscribe { pkid, ..v4::Subscribe::new(filter, qos) }.write(bytes));
    }
    let retain_forward_rule = v5::RetainForwardRule::OnNewSubscribe;
    let filter = v5::Filter { retain_forward_rule, ..v5::Filter::new(filter, to_v5(qos)) };
    encode(|bytes| v5::Subscribe { pkid, ..v5::Subscribe::new(filter, None) }.write(bytes))
}

pub(crate) fn unsubscribe(version: Version, pkid: u16, filter: &str) -> Result<BytesMut> {
    match version {
        Version::V3 => encode(|bytes| v4::Unsubscribe { pkid, ..v4::Unsubscribe::new(filter) }.write(bytes)),
        Version::V5 => encode(|bytes| v5::Unsubscribe { pkid, ..v5::Unsubscribe::new(filter, None) }.write(bytes)),
    }
}

pub(crate) fn publish(version: Version, publish: v4::Publish) -> Result<BytesMut> {
    if version == Version::V3 {
        return encode(|bytes| publish.write(bytes));
    }
    let v4::Publish { dup, qos, retain, topic, pkid, payload } = publish;
    let (qos, topic) = (to_v5(qos), Bytes::from(topic));
    encode(|bytes| v5::Publish { dup, qos, retain, topic, pkid, payload, properties: None }.write(bytes))
}

fn to_v5(qos: QoS) -> rumqttc::v5::mqttbytes::QoS {
    rumqttc::v5::mqttbytes::qos(qos as u8).unwrap_or_default()
}

fn encode<E: Display>(write: impl FnOnce(&mut BytesMut) -> Result<usize, E>) -> Result<BytesMut> {
    let mut bytes = BytesMut::new();
    write(&mut bytes).map_err(Error::bug)?;
    Ok(bytes)
}

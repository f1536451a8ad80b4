//! Decides how the peer port is protected.
//!
//! Kafka's brokers use two listeners among themselves, the controller listener and the inter-broker listener. Here the
//! peer port carries the traffic of both, so it needs mutual TLS if either is secured. Only `tidelog.peer.tls` can
//! lower that.

use std::sync::Arc;

use tidelog_config::ConfigError;
use tidelog_service::warn;

use super::listeners::Protocol;
use super::security::principals;
use super::values::{KafkaSettings, listener_prefix};
use crate::options::Options;
use crate::tls::{ClientAuth, PeerTls, ServerTls, TlsSettings};

const MODE: &str = "tidelog.peer.tls";
const PRINCIPALS: &str = "tidelog.peer.principals";

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Mode {
    Off,
    Optional,
    Required,
}

fn parse_mode(value: &str) -> Result<Mode, String> {
    match value.to_ascii_lowercase().as_str() {
        "off" => Ok(Mode::Off),
        "optional" => Ok(Mode::Optional),
        "required" => Ok(Mode::Required),
        _ => Err("must be off, optional or required".to_owned()),
    }
}

impl KafkaSettings {
    pub(super) fn peer_mode(&self) -> Result<Option<Mode>, ConfigError> {
        self.parsed(MODE, parse_mode)
    }

    pub(super) fn peer_tls(&self, options: &Options) -> Result<Option<PeerTls>, String> {
        let chosen = self.peer_mode()?;
        // A single node has no peer port.
        let Some(own) = options.cluster.as_ref().and_then(|it| it.address(options.node)) else { return Ok(None) };
        let secured = self.secured_broker_listeners()?;
        let with_tls = secured.iter().find(|(_, protocol)| protocol.tls).map(|(name, _)| name);
        let mode = match (chosen, secured.first()) {
            (Some(mode), _) => mode,
            (None, None) => Mode::Off,
            (None, Some(_)) if with_tls.is_some() => Mode::Required,
            (None, Some((name, _))) => {
                return Err(format!(
                    "listener {name} requires SASL between brokers, but tidelog's brokers authenticate each other with \
                     certificates: set {MODE}=required with a key store and a trust store, or {MODE}=off if only \
                     brokers can reach {own}"
                ));
            }
        };
        let secures_clients = self.client_listeners()?.iter().any(|it| it.protocol != Protocol::PLAINTEXT);
        if mode != Mode::Required && (secures_clients || !secured.is_empty() || self.has_authorizer()?) {
            warn!(
                "the peer port {own} accepts connections without TLS, so any process that reaches it can read and \
                 change all data, whatever the ACLs and the client listeners require: set {MODE}=required"
            );
        }
        if mode == Mode::Off {
            return Ok(None);
        }
        let name = self.controller_name()?;
        let prefixes = [listener_prefix(&name), listener_prefix(with_tls.unwrap_or(&name))];
        let mut tls = TlsSettings::parse(&self.0, &[&prefixes[0], &prefixes[1], ""])?;
        tls.client_auth = ClientAuth::Required;
        let listed = self.parsed(PRINCIPALS, principals)?.or(self.parsed("super.users", principals)?);
        let principals = Arc::new(listed.unwrap_or_default());
        let (server, client) = ServerTls::load_for_peers(&name, &tls, &own.host, Arc::clone(&principals))?;
        Ok(Some(PeerTls { is_required: mode == Mode::Required, server, client, principals }))
    }

    /// Returns those of the controller listener and the inter-broker listener that do not use PLAINTEXT.
    pub(super) fn secured_broker_listeners(&self) -> Result<Vec<(String, Protocol)>, String> {
        let named = |name: String| self.protocol(&name).map(|protocol| (name, protocol));
        let mut all = vec![named(self.controller_name()?)?];
        let protocol = self.parsed("security.inter.broker.protocol", Protocol::parse)?;
        all.extend(protocol.map(|protocol| (protocol.name.to_owned(), protocol)));
        let default = protocol.unwrap_or(Protocol::PLAINTEXT).name;
        match named(self.get("inter.broker.listener.name").unwrap_or(default).to_ascii_uppercase()) {
            Ok(listener) => all.push(listener),
            // An unknown name matters only if it could be the misspelt name of a secured listener.
            Err(_) if self.client_listeners()?.iter().all(|it| it.protocol == Protocol::PLAINTEXT) => {}
            Err(reason) => return Err(format!("invalid inter.broker.listener.name: {reason}")),
        }
        all.retain(|(_, protocol)| *protocol != Protocol::PLAINTEXT);
        Ok(all)
    }
}

//! Decides how the peer port is protected.
//!
//! Kafka's brokers use two listeners among themselves, the controller listener and the inter-broker listener. Here the
//! peer port carries the traffic of both, so it needs mutual TLS if either is secured. Only `tidelog.peer.tls` can
//! lower that. If neither is, but the clients are, the operator must choose with that setting. A cluster of an earlier
//! release runs without the choice until its feature level is raised.
//!
//! A node that joins receives all data and credentials. A secured node whose peer port does not require TLS therefore
//! lets none join, unless its operator allows that.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use tidelog_broker::security::PEER_TLS_HINT;
use tidelog_config::ConfigError;
use tidelog_protocol::security::ANONYMOUS;
use tidelog_service::durability::is_data_discarded;
use tidelog_service::warn;

use super::listeners::{Listener, Protocol};
use super::security::principals;
use super::values::{KafkaSettings, listener_prefix};
use crate::data_dir::is_formatted;
use crate::options::Options;
use crate::peer::hello::JOIN_HINT;
use crate::peer_settings::PeerSettings;
use crate::text_file;
use crate::tls::{ClientAuth, PeerTls, ServerTls, TlsSettings, Watched};

const MODE: &str = "tidelog.peer.tls";
const ALLOW_JOIN: &str = "tidelog.peer.allow.unauthenticated.join";
const PRINCIPALS: &str = "tidelog.peer.principals";
const PRINCIPALS_FILE: &str = "tidelog.peer.principals.file";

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

/// Reads a file with one principal on each line. An empty one is refused, because an editor may be writing it.
fn read_principals(file: &Path) -> Result<BTreeSet<String>, String> {
    let text = text_file::read(file).map_err(|error| format!("{PRINCIPALS_FILE}: {error}"))?;
    let invalid = |reason: &str| format!("{PRINCIPALS_FILE}: {}{reason}, such as User:CN=broker1", file.display());
    let mut all = BTreeSet::new();
    for (at, line) in tidelog_text::lines(&text).map(str::trim).enumerate().filter(|(_, it)| !it.starts_with('#')) {
        all.extend(principals(line).map_err(|_| invalid(&format!(", line {}: expected a principal", at + 1)))?);
    }
    if all.is_empty() {
        return Err(invalid(" is empty: it needs one principal on each line"));
    }
    Ok(all)
}

impl KafkaSettings {
    pub(super) fn peer_mode(&self) -> Result<Option<Mode>, ConfigError> {
        self.parsed(MODE, parse_mode)
    }

    /// Whether any listener uses TLS or SASL, or the node enforces ACLs.
    fn is_secured(&self) -> Result<bool, String> {
        let secures_clients = self.client_listeners()?.iter().any(|it| it.protocol != Protocol::PLAINTEXT);
        Ok(secures_clients || !self.secured_broker_listeners()?.is_empty() || self.has_authorizer()?)
    }

    /// Whether a client can do everything without TLS and without a login, and so gains nothing at an open peer port.
    fn has_open_listener(&self) -> Result<bool, ConfigError> {
        let mut listeners = self.client_listeners().unwrap_or_default();
        // A listener on loopback is not open to the other machines that the rest of the listeners face.
        if !listeners.iter().all(Listener::is_loopback) {
            listeners.retain(|listener| !listener.is_loopback());
        }
        let has_plaintext = listeners.iter().any(|it| it.protocol == Protocol::PLAINTEXT);
        let super_users = self.parsed("super.users", principals)?.unwrap_or_default();
        Ok(has_plaintext && (!self.has_authorizer()? || super_users.contains(ANONYMOUS)))
    }

    /// Whether nodes may join through a peer port with this mode.
    pub(super) fn allows_joins(&self, mode: Option<Mode>) -> Result<bool, String> {
        Ok(self.flag(ALLOW_JOIN)? || mode == Some(Mode::Required) || !self.is_secured()?)
    }

    /// Returns the TLS settings of the peer port, and decides whether nodes may join through it.
    pub(super) fn peer_tls(&self, options: &Options, peers: &mut PeerSettings) -> Result<Option<PeerTls>, String> {
        let chosen = self.peer_mode()?;
        // A single node has no peer port. An invalid address is reported when the port is bound.
        let Ok(Some(port)) = peers.port(options) else { return Ok(None) };
        let own = options.cluster.as_ref().and_then(|it| it.address(options.node));
        let own = own.map_or(port.listen, ToString::to_string);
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
        peers.lacks_tls_choice =
            chosen.is_none() && mode == Mode::Off && !self.has_open_listener()? && !is_data_discarded();
        // For a directory with data, the broker decides, because only it knows the feature level.
        if peers.lacks_tls_choice && !is_formatted(&options.data_dir) {
            return Err(format!(
                "the clients are secured, but the peer port {own} would carry their records without TLS or a login: \
                 {PEER_TLS_HINT}"
            ));
        }
        peers.refuses_joins = !self.allows_joins(Some(mode))?;
        if peers.refuses_joins && peers.joins(options) && !is_formatted(&options.data_dir) {
            return Err(format!(
                "cannot join a cluster that uses TLS, SASL or ACLs through peer ports without authentication, because \
                 any other process could join too: {JOIN_HINT}"
            ));
        }
        if mode != Mode::Required && self.is_secured()? && !is_data_discarded() {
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
        let principals = self.peer_principals()?;
        let (server, client) = ServerTls::load_for_peers(&name, &tls, &port.host, principals.clone())?;
        Ok(Some(PeerTls { is_required: mode == Mode::Required, server, client, principals }))
    }

    /// Returns the principals of the setting and of the file, or the super users if neither is set.
    fn peer_principals(&self) -> Result<Watched<BTreeSet<String>>, String> {
        let file = self.get(PRINCIPALS_FILE).map(PathBuf::from);
        let mut listed = self.parsed(PRINCIPALS, principals)?;
        if listed.is_none() && file.is_none() {
            listed = self.parsed("super.users", principals)?;
        }
        Watched::load(file.iter().cloned().collect(), move || {
            let mut all = file.as_deref().map(read_principals).transpose()?.unwrap_or_default();
            all.extend(listed.iter().flatten().cloned());
            Ok(all)
        })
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

//! Builds the listeners and the security settings. This reads the key stores and the JAAS file.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, ToSocketAddrs as _};
use std::time::Duration;

use tidelog_broker::membership::NodeRole;
use tidelog_broker::security::SecuritySettings;
use tidelog_config::{ConfigError, ConfigErrors, Reader};
use tidelog_service::{info, warn};

use super::listeners::{Listener, Protocol};
use super::values::{INT_MAX, KafkaSettings, integer, items, listener_prefix};
use crate::listeners::{ListenerOptions, NetworkOptions};
use crate::options::Options;
use crate::sasl::settings::{AccessSettings, BootstrapUser, ConnectionLimits, SaslSettings};
use crate::tls::{ClientAuth, ServerTls, TlsSettings};

/// The name of the admin port in `listener.name.*` settings and in metrics.
pub(super) const ADMIN_LISTENER: &str = "admin";

const BOOTSTRAP_USER: &str = "tidelog.bootstrap.user";

/// Kafka's own authorizers. They differ only in where they store the ACLs.
const AUTHORIZERS: [&str; 3] = [
    "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "kafka.security.authorizer.AclAuthorizer",
    "kafka.security.auth.SimpleAclAuthorizer",
];

impl KafkaSettings {
    /// Returns the listeners of a node with these `options`, whose addresses are those of the default listener.
    /// Adds the mistakes to `errors`, and may then return `None`.
    pub fn network_options(&self, options: &mut Options, errors: &mut ConfigErrors) -> Option<NetworkOptions> {
        let access = self.access(errors);
        let has_admin_tls = errors.ok(self.flag("tidelog.admin.tls")) == Some(true);
        let admin_tls = has_admin_tls.then(|| self.server_tls(ADMIN_LISTENER, false, errors)).flatten();
        let clients = errors.ok_at("listeners", self.client_listeners())?;
        errors.ok_at("listener.security.protocol.map", self.check_settings_have_effect(&clients));
        if options.advertise.is_none() && options.listen == clients[0].address() {
            options.advertise = self.advertised_by_default(&clients[0]);
        }
        let mut listeners: Vec<_> = clients.iter().map(|it| self.listener_options(it, errors)).collect();
        (listeners[0].listen, listeners[0].advertise) = (options.listen.clone(), options.advertise.clone());
        let mechanisms = listeners.iter().flat_map(|it| &it.sasl).flat_map(|sasl| &sasl.server.mechanisms);
        let mechanisms: Vec<_> = mechanisms.copied().collect();
        for sasl in listeners.iter_mut().flat_map(|it| &mut it.sasl) {
            sasl.server.broker_mechanisms.clone_from(&mechanisms);
        }
        for (tls, advertised) in listeners.iter().filter_map(|it| it.tls.as_ref().zip(it.advertise.as_ref())) {
            tls.check_advertised_host(&advertised.host);
        }
        let needs_stored_user = |sasl: &SaslSettings| sasl.server.plain_users.is_empty() && sasl.oauth.is_none();
        if access.bootstrap.is_none() && listeners.iter().all(|it| it.sasl.as_ref().is_some_and(needs_stored_user)) {
            info!("only users that the cluster stores can log in; if there are none yet, set tidelog.bootstrap.user");
        }
        // The peer port shares the stores of the listeners, whose mistakes it would repeat.
        if !errors.is_empty() {
            errors.ok(self.peer_mode());
            return None;
        }
        let mut peers = errors.ok_at("process.roles", self.peer_settings(options))?;
        let peer_tls = errors.ok_at("tidelog.peer.tls", self.peer_tls(options, &mut peers))?;
        Some(NetworkOptions { listeners, access, peers, peer_tls, admin_tls, ..NetworkOptions::default() })
    }

    fn listener_options(&self, listener: &Listener, errors: &mut ConfigErrors) -> ListenerOptions {
        let Listener { name, protocol, .. } = listener;
        let advertised = errors.ok_at("advertised.listeners", self.advertised(listener)).flatten();
        let reserved_user = errors.ok_at(BOOTSTRAP_USER, self.reserved_user()).flatten();
        ListenerOptions {
            name: name.clone(),
            listen: listener.address(),
            advertise: advertised.or_else(|| self.advertised_by_default(listener)),
            sasl: protocol.sasl.then(|| errors.ok_at(&(listener_prefix(name) + "sasl"), self.sasl(name))).flatten(),
            tls: protocol.tls.then(|| self.server_tls(name, protocol.sasl, errors)).flatten(),
            reserved_principal: reserved_user.map(|name| format!("User:{name}")),
            max_connections: self.connection_limit_key(name).and_then(|key| errors.ok(self.count(key, 0))?),
        }
    }

    fn server_tls(&self, listener: &str, has_sasl: bool, errors: &mut ConfigErrors) -> Option<ServerTls> {
        let prefix = listener_prefix(listener);
        let settings = Reader::new(self.0.iter().map(|(key, value)| (key.as_str(), value.as_str())));
        let mut tls = errors.ok(settings.finish(TlsSettings::read(&settings, &[&prefix, ""])))?;
        let own = format!("{prefix}ssl.client.auth");
        // KIP-684.
        if has_sasl && tls.client_auth != ClientAuth::None && self.get(&own).is_none() {
            warn!(
                "as in Kafka, ssl.client.auth does not apply to the SASL listener {listener}: set {own} if it should"
            );
            tls.client_auth = ClientAuth::None;
        }
        errors.ok_at(&(prefix + "ssl"), ServerTls::load(listener, &tls))
    }

    /// Reports keys and users that nothing uses. This is an error if no other protection takes their place.
    fn check_settings_have_effect(&self, clients: &[Listener]) -> Result<(), String> {
        let mut protocols: Vec<Protocol> = clients.iter().map(|listener| listener.protocol).collect();
        protocols.push(self.protocol(&self.controller_name()?)?);
        let has_peer_mode = self.get("tidelog.peer.tls").is_some();
        let tls = protocols.iter().any(|it| it.tls) || has_peer_mode || self.flag("tidelog.admin.tls")?;
        let (sasl, authorizer) = (protocols.iter().any(|it| it.sasl), self.has_authorizer()?);
        let stores = ["ssl.keystore.location", "ssl.keystore.key", "ssl.key.location", "ssl.client.auth"];
        let users = ["sasl.enabled.mechanisms", "sasl.jaas.config", "tidelog.bootstrap.user"];
        let has_protection = tls || sasl || authorizer;
        let is_client_auth =
            |key: &String, value: &str| key.ends_with("ssl.client.auth") && value.eq_ignore_ascii_case("required");
        // TLS alone admits everyone. A separate controller often shares the settings of its brokers.
        let checks_clients = authorizer
            || (tls && self.0.iter().any(|(key, value)| is_client_auth(key, value)))
            || (tls && self.role()? == NodeRole::Controller);
        let features: [(bool, &[&str], &str, bool); 4] = [
            (tls, &stores, "a TLS listener (SSL or SASL_SSL)", has_protection),
            (sasl, &users, "a SASL listener (SASL_SSL or SASL_PLAINTEXT)", checks_clients),
            (authorizer || has_peer_mode, &["super.users"], "authorizer.class.name", has_protection),
            (tls || sasl, &["security.protocol"], "a listener with that protocol", authorizer),
        ];
        for (_, names, needed, is_replaced) in features.into_iter().filter(|(is_used, ..)| !is_used) {
            let is_named = |key: &str| {
                names.iter().any(|name| key == *name || (key.starts_with("listener.name.") && key.ends_with(name)))
            };
            let is_set = |key: &str| {
                self.get(key).is_some_and(|value| !["none", "plaintext"].contains(&&*value.to_ascii_lowercase()))
            };
            match self.0.keys().find(|key| is_named(key) && is_set(key)) {
                Some(key) if is_replaced => warn!("{key} does not apply to clients without {needed}"),
                Some(key) => {
                    return Err(format!(
                        "{key} has no effect without {needed}, so the broker would be open to everyone: \
                         add that, or remove the setting"
                    ));
                }
                None => {}
            }
        }
        Ok(())
    }

    pub(super) fn has_authorizer(&self) -> Result<bool, ConfigError> {
        let check = |class: &str| match AUTHORIZERS.contains(&class) {
            true => Ok(()),
            false => Err(format!("tidelog cannot run Java classes; use {}", AUTHORIZERS[0])),
        };
        Ok(self.parsed("authorizer.class.name", check)?.is_some())
    }

    /// Returns the settings that the broker itself enforces.
    pub(super) fn security(&self, errors: &mut ConfigErrors) -> SecuritySettings {
        let mut security = SecuritySettings {
            authorizer: errors.ok(self.has_authorizer()) == Some(true),
            super_users: errors.ok(self.parsed("super.users", principals)).flatten().unwrap_or_default(),
            ..Default::default()
        };
        let bootstrap_user = errors.ok_at(BOOTSTRAP_USER, self.bootstrap_user()).flatten();
        security.super_users.extend(bootstrap_user.map(|user| format!("User:{}", user.name)));
        security.allow_if_no_acl = errors.ok(self.flag("allow.everyone.if.no.acl.found")) == Some(true);
        security.allow_without_authorizer = errors.ok(self.flag("tidelog.allow.without.authorizer")) == Some(true);
        let listeners = errors.ok_at("listeners", self.client_listeners()).unwrap_or_default();
        security.sasl = listeners.iter().any(|listener| listener.protocol.sasl);
        security.audit = self.get("tidelog.audit.file").is_some();
        security
    }

    /// Returns the bootstrap user, unless `super.users` grants its rights to every login with that name.
    pub(super) fn reserved_user(&self) -> Result<Option<String>, String> {
        let listed = self.parsed("super.users", principals)?.unwrap_or_default();
        Ok(self.bootstrap_user()?.map(|user| user.name).filter(|name| !listed.contains(&format!("User:{name}"))))
    }

    fn bootstrap_user(&self) -> Result<Option<BootstrapUser>, String> {
        match (self.get("tidelog.bootstrap.user"), self.get("tidelog.bootstrap.password.file")) {
            (None, None) => Ok(None),
            (Some("ANONYMOUS"), _) => {
                Err("tidelog.bootstrap.user=ANONYMOUS would make everyone a super user: rename it".to_owned())
            }
            (Some(name), Some(file)) => Ok(Some(BootstrapUser { name: name.to_owned(), password_file: file.into() })),
            _ => Err("tidelog.bootstrap.user and tidelog.bootstrap.password.file belong together: set both".to_owned()),
        }
    }

    fn access(&self, errors: &mut ConfigErrors) -> AccessSettings {
        const OVERRIDES: &str = "max.connections.per.ip.overrides";
        let default = ConnectionLimits::default();
        let per_ip_overrides = errors.ok(self.parsed(OVERRIDES, limits_by_address)).flatten().unwrap_or_default();
        let mut count = |key, min| errors.ok(self.count(key, min)).flatten();
        let millis = |millis: u32| Duration::from_millis(millis.into());
        let limits = ConnectionLimits {
            max: count("max.connections", 1),
            per_ip: count("max.connections.per.ip", 0),
            per_ip_overrides,
            failed_login_delay: count("connection.failed.authentication.delay.ms", 0)
                .map_or(default.failed_login_delay, millis),
            login_timeout: count("tidelog.authentication.timeout.ms", 1).map_or(default.login_timeout, millis),
            login_frame_bytes: count("sasl.server.max.receive.size", 1).unwrap_or(default.login_frame_bytes),
        };
        if limits.per_ip == Some(0) && limits.per_ip_overrides.is_empty() {
            let message = format!("max.connections.per.ip=0 would refuse every client: set {OVERRIDES}");
            errors.push(ConfigError::new(OVERRIDES, message));
        }
        AccessSettings {
            bootstrap: errors.ok_at(BOOTSTRAP_USER, self.bootstrap_user()).flatten(),
            decoy_key_file: self.get("tidelog.scram.decoy.key.file").map(Into::into),
            audit_file: self.get("tidelog.audit.file").map(Into::into),
            limits,
            ..AccessSettings::default()
        }
    }
}

/// Parses a list that semicolons separate, because the subject of a certificate contains commas.
pub(super) fn principals(list: &str) -> Result<BTreeSet<String>, String> {
    let parse = |principal: &str| match principal.split_once(':') {
        Some((kind, name)) if kind.chars().all(char::is_alphanumeric) && !name.replace(' ', "").contains(",User:") => {
            Ok(principal.to_owned())
        }
        _ => Err("expected principals that semicolons separate, such as User:admin;User:CN=broker1".to_owned()),
    };
    items(list, ';').map(parse).collect()
}

fn limits_by_address(list: &str) -> Result<BTreeMap<IpAddr, u32>, String> {
    let mut limits = BTreeMap::new();
    for item in items(list, ',') {
        let (host, limit) = item.rsplit_once(':').ok_or("expected HOST:LIMIT,...")?;
        let limit = integer(limit.trim(), 0, INT_MAX).map_err(|reason| format!("the limit of {host} {reason}"))?;
        let found = (host.trim().trim_matches(['[', ']']), 0).to_socket_addrs();
        let found = found.map_err(|error| format!("could not resolve {host} ({error})"))?;
        limits.extend(found.map(|address| (address.ip().to_canonical(), limit as u32)));
    }
    Ok(limits)
}

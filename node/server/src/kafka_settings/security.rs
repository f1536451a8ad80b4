//! Builds the listeners and the security settings. This reads the key stores and the JAAS file.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, ToSocketAddrs as _};
use std::time::Duration;

use tidelog_core::security::SecuritySettings;
use tidelog_service::{info, warn};

use super::listeners::{Listener, Protocol};
use super::values::{INT_MAX, KafkaSettings, integer, items, listener_prefix};
use crate::listeners::{ListenerOptions, NetworkOptions};
use crate::options::Options;
use crate::sasl::settings::{AccessSettings, BootstrapUser, ConnectionLimits, SaslSettings};
use crate::tls::{ClientAuth, ServerTls, TlsSettings};

/// The name of the admin port in `listener.name.*` settings and in metrics.
pub(super) const ADMIN_LISTENER: &str = "admin";

/// Kafka's own authorizers. They differ only in where they store the ACLs.
const AUTHORIZERS: [&str; 3] = [
    "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "kafka.security.authorizer.AclAuthorizer",
    "kafka.security.auth.SimpleAclAuthorizer",
];

impl KafkaSettings {
    /// Returns the listeners of a node with these `options`, whose addresses are those of the default listener.
    pub fn network_options(&self, options: &mut Options) -> Result<NetworkOptions, String> {
        let clients = self.client_listeners()?;
        self.check_settings_have_effect(&clients)?;
        if options.advertise.is_none() && options.listen == clients[0].address() {
            options.advertise = self.advertised_by_default(&clients[0]);
        }
        let mut listeners = clients.iter().map(|it| self.listener_options(it)).collect::<Result<Vec<_>, _>>()?;
        (listeners[0].listen, listeners[0].advertise) = (options.listen.clone(), options.advertise.clone());
        let needs_stored_user = |sasl: &SaslSettings| sasl.server.plain_users.is_empty() && sasl.oauth.is_none();
        if self.bootstrap_user()?.is_none()
            && listeners.iter().all(|it| it.sasl.as_ref().is_some_and(needs_stored_user))
        {
            info!("only users that the cluster stores can log in; if there are none yet, set tidelog.bootstrap.user");
        }
        let admin_tls = || ServerTls::load(ADMIN_LISTENER, &self.tls(ADMIN_LISTENER)?);
        Ok(NetworkOptions {
            listeners,
            access: self.access()?,
            peer_tls: self.peer_tls(options)?,
            admin_tls: self.flag("tidelog.admin.tls")?.then(admin_tls).transpose()?,
        })
    }

    fn listener_options(&self, listener: &Listener) -> Result<ListenerOptions, String> {
        let Listener { name, protocol, .. } = listener;
        let load_tls = || {
            let (mut tls, own) = (self.tls(name)?, listener_prefix(name) + "ssl.client.auth");
            // KIP-684.
            if protocol.sasl && tls.client_auth != ClientAuth::None && self.get(&own).is_none() {
                warn!(
                    "as in Kafka, ssl.client.auth does not apply to the SASL listener {name}: set {own} if it should"
                );
                tls.client_auth = ClientAuth::None;
            }
            ServerTls::load(name, &tls)
        };
        Ok(ListenerOptions {
            name: name.clone(),
            listen: listener.address(),
            advertise: self.advertised(listener)?.or_else(|| self.advertised_by_default(listener)),
            sasl: protocol.sasl.then(|| self.sasl(name)).transpose()?,
            tls: protocol.tls.then(load_tls).transpose()?,
            reserved_principal: self.reserved_user()?.map(|name| format!("User:{name}")),
            max_connections: self.connection_limit_key(name).map_or(Ok(None), |key| self.count(key, 0))?,
        })
    }

    fn tls(&self, listener: &str) -> Result<TlsSettings, String> {
        TlsSettings::parse(&self.0, &[&listener_prefix(listener), ""])
    }

    /// Reports keys and users that nothing uses. This is an error if the broker would have no protection at all.
    fn check_settings_have_effect(&self, clients: &[Listener]) -> Result<(), String> {
        let mut protocols: Vec<Protocol> = clients.iter().map(|listener| listener.protocol).collect();
        protocols.push(self.protocol(&self.controller_name()?)?);
        let has_peer_mode = self.get("tidelog.peer.tls").is_some();
        let tls = protocols.iter().any(|it| it.tls) || has_peer_mode || self.flag("tidelog.admin.tls")?;
        let (sasl, authorizer) = (protocols.iter().any(|it| it.sasl), self.has_authorizer()?);
        let stores = ["ssl.keystore.location", "ssl.keystore.key", "ssl.key.location", "ssl.client.auth"];
        let users = ["sasl.enabled.mechanisms", "sasl.jaas.config", "tidelog.bootstrap.user"];
        let features: [(bool, &[&str], &str); 3] = [
            (tls, &stores, "a TLS listener (SSL or SASL_SSL)"),
            (sasl, &users, "a SASL listener (SASL_SSL or SASL_PLAINTEXT)"),
            (authorizer || has_peer_mode, &["super.users"], "authorizer.class.name"),
        ];
        for (_, names, needed) in features.into_iter().filter(|(is_used, ..)| !is_used) {
            let is_named = |key: &str| {
                names.iter().any(|name| key == *name || (key.starts_with("listener.name.") && key.ends_with(name)))
            };
            let is_set = |key: &str| self.get(key).is_some_and(|value| !value.eq_ignore_ascii_case("none"));
            match self.0.keys().find(|key| is_named(key) && is_set(key)) {
                Some(key) if tls || sasl || authorizer => warn!("{key} does not apply to clients without {needed}"),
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

    fn has_authorizer(&self) -> Result<bool, String> {
        let check = |class: &str| match AUTHORIZERS.contains(&class) {
            true => Ok(()),
            false => Err(format!("tidelog cannot run Java classes; use {}", AUTHORIZERS[0])),
        };
        Ok(self.parsed("authorizer.class.name", check)?.is_some())
    }

    /// Returns the settings that the broker itself enforces.
    pub(super) fn security(&self) -> Result<SecuritySettings, String> {
        let mut security = SecuritySettings::default();
        security.authorizer = self.has_authorizer()?;
        security.super_users = self.parsed("super.users", principals)?.unwrap_or_default();
        security.super_users.extend(self.bootstrap_user()?.map(|user| format!("User:{}", user.name)));
        security.allow_if_no_acl = self.flag("allow.everyone.if.no.acl.found")?;
        security.allow_without_authorizer = self.flag("tidelog.allow.without.authorizer")?;
        security.sasl = self.client_listeners()?.iter().any(|listener| listener.protocol.sasl);
        security.audit = self.get("tidelog.audit.file").is_some();
        Ok(security)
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

    fn access(&self) -> Result<AccessSettings, String> {
        let default = ConnectionLimits::default();
        let millis = |key, min, default| {
            self.count(key, min).map(|millis| millis.map_or(default, |millis| Duration::from_millis(millis.into())))
        };
        let limits = ConnectionLimits {
            max: self.count("max.connections", 1)?,
            per_ip: self.count("max.connections.per.ip", 0)?,
            per_ip_overrides: self.parsed("max.connections.per.ip.overrides", limits_by_address)?.unwrap_or_default(),
            failed_login_delay: millis("connection.failed.authentication.delay.ms", 0, default.failed_login_delay)?,
            login_timeout: millis("tidelog.authentication.timeout.ms", 1, default.login_timeout)?,
            login_frame_bytes: self.count("sasl.server.max.receive.size", 1)?.unwrap_or(default.login_frame_bytes),
        };
        if limits.per_ip == Some(0) && limits.per_ip_overrides.is_empty() {
            return Err(
                "max.connections.per.ip=0 would refuse every client: set max.connections.per.ip.overrides".to_owned()
            );
        }
        let audit_file = self.get("tidelog.audit.file").map(Into::into);
        let decoy_key_file = self.get("tidelog.scram.decoy.key.file").map(Into::into);
        Ok(AccessSettings {
            bootstrap: self.bootstrap_user()?,
            decoy_key_file,
            audit_file,
            limits,
            ..AccessSettings::default()
        })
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

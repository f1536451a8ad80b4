//! `listeners`, `advertised.listeners` and `listener.security.protocol.map`.

use tidelog_config::ConfigError;

use super::values::{KafkaSettings, items};
use crate::advertise::Advertise;
use crate::options::Options;

const LISTENERS: &str = "listeners";
const ADVERTISED: &str = "advertised.listeners";
const PROTOCOL_MAP: &str = "listener.security.protocol.map";
/// The limits of a broker's registration.
const LISTENERS_MAX: usize = 16;
const NAME_BYTES_MAX: usize = 255;

/// One of Kafka's four security protocols.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Protocol {
    pub(super) name: &'static str,
    pub(super) tls: bool,
    pub(super) sasl: bool,
}

impl Protocol {
    pub(super) const PLAINTEXT: Self = Self { name: "PLAINTEXT", tls: false, sasl: false };
    const ALL: [Self; 4] = [
        Self::PLAINTEXT,
        Self { name: "SSL", tls: true, sasl: false },
        Self { name: "SASL_PLAINTEXT", tls: false, sasl: true },
        Self { name: "SASL_SSL", tls: true, sasl: true },
    ];

    pub(super) fn parse(name: &str) -> Result<Self, String> {
        let found = Self::ALL.into_iter().find(|protocol| protocol.name.eq_ignore_ascii_case(name));
        found.ok_or_else(|| format!("{name} is not one of {}", Self::ALL.map(|protocol| protocol.name).join(", ")))
    }
}

/// An item of `listeners` or `advertised.listeners`.
#[derive(Clone, Debug)]
pub(super) struct Listener {
    /// In upper case.
    pub(super) name: String,
    pub(super) protocol: Protocol,
    /// May be empty. An IPv6 address has brackets.
    host: String,
    pub(super) port: u16,
}

impl Listener {
    pub(super) fn is_loopback(&self) -> bool {
        let address = self.host.trim_matches(['[', ']']).parse::<std::net::IpAddr>();
        self.host == "localhost" || address.is_ok_and(|address| address.is_loopback())
    }

    /// The address to bind.
    pub(super) fn address(&self) -> String {
        format!("{}:{}", if self.host.is_empty() { "0.0.0.0" } else { &self.host }, self.port)
    }

    fn at_host_name(&self) -> Advertise {
        Advertise { host: host_name(), port: self.port }
    }
}

pub(super) fn host_name() -> String {
    rustix::system::uname().nodename().to_string_lossy().into_owned()
}

impl KafkaSettings {
    /// Sets the addresses of the default listener and of the peer port.
    pub(super) fn apply_listeners(&self, options: &mut Options) -> Result<(), String> {
        let clients = self.client_listeners()?;
        options.listen = clients[0].address();
        options.advertise = self.advertised(&clients[0])?;
        for unmatched in self.clients_in(ADVERTISED)?.iter().filter(|it| clients.iter().all(|own| own.name != it.name))
        {
            if clients.len() > 1 || unmatched.protocol != clients[0].protocol {
                return Err(format!(
                    "{ADVERTISED} has the listener {}, but {LISTENERS} does not: add it",
                    unmatched.name
                ));
            }
            options.advertise = options.advertise.take().or(self.advertised(unmatched)?);
        }
        if options.cluster.is_some() {
            options.peer_listen = self.controller_listener()?.map(|listener| listener.address());
        }
        Ok(())
    }

    /// Returns the listeners for clients, starting with the default one: the first plaintext listener, else the first.
    pub(super) fn client_listeners(&self) -> Result<Vec<Listener>, String> {
        let mut clients = self.clients_in(LISTENERS)?;
        // A separate controller does not open the implied listener.
        if self.get(LISTENERS).is_none() || (clients.is_empty() && self.role().is_ok_and(|role| !role.is_broker())) {
            clients = self.implied()?;
        }
        if !(1..=LISTENERS_MAX).contains(&clients.len()) {
            return Err(format!(
                "found {} client listeners: {LISTENERS} must have 1 to {LISTENERS_MAX}",
                clients.len()
            ));
        }
        for (at, listener) in clients.iter().enumerate().filter(|(_, listener)| listener.port != 0) {
            if let Some(other) = clients[..at].iter().find(|other| other.address() == listener.address()) {
                let (first, second, port) = (&other.name, &listener.name, listener.port);
                return Err(format!(
                    "listeners {first} and {second} both use port {port}: give each its own in {LISTENERS}"
                ));
            }
        }
        let default = clients.iter().position(|listener| listener.protocol == Protocol::PLAINTEXT).unwrap_or(0);
        clients[..=default].rotate_right(1);
        Ok(clients)
    }

    /// Whether `listeners` has one for clients.
    pub(super) fn has_client_listener(&self) -> Result<bool, String> {
        Ok(!self.clients_in(LISTENERS)?.is_empty())
    }

    /// The listeners of a broker that does not set `listeners`. They are all on loopback.
    fn implied(&self) -> Result<Vec<Listener>, String> {
        let on_loopback = |name: &str, port| {
            Ok(Listener { name: name.to_owned(), protocol: self.protocol(name)?, host: "127.0.0.1".to_owned(), port })
        };
        match &self.clients_in(ADVERTISED)?[..] {
            [] => on_loopback("PLAINTEXT", 9092).map(|listener| vec![listener]),
            [only] if only.protocol == Protocol::PLAINTEXT => on_loopback(&only.name, 9092).map(|it| vec![it]),
            all => all.iter().map(|listener| on_loopback(&listener.name, listener.port)).collect(),
        }
    }

    /// Replaces `host.name`, `port`, `advertised.host.name` and `advertised.port`, which Kafka had until version 3.0.
    /// As there, `advertised.listeners` and `listeners` take precedence.
    pub fn convert_old_addresses(&mut self, in_container: bool) -> Result<(), String> {
        const KEYS: [&str; 4] = ["host.name", "port", "advertised.host.name", "advertised.port"];
        let [host, port, advertised_host, advertised_port] = KEYS.map(|key| self.get(key).map(str::to_owned));
        if self.get(ADVERTISED).is_some() || KEYS.iter().all(|key| self.get(key).is_none()) {
            return Ok(());
        }
        let parse_port = |key: &str, value: Option<String>| {
            let parse =
                |it: String| it.parse::<u16>().map_err(|_| ConfigError::invalid_value(key, &it, "expected a port"));
            value.map(parse).transpose()
        };
        let port = parse_port("port", port)?;
        let advertised_port = parse_port("advertised.port", advertised_port)?;
        let item = |host: &str, port| format!("PLAINTEXT://{}", Advertise { host: host.to_owned(), port });
        let is_derived = self.get(LISTENERS).is_none();
        if is_derived {
            let default_host = if in_container { "0.0.0.0" } else { "127.0.0.1" };
            self.set(LISTENERS, &item(host.as_deref().unwrap_or(default_host), port.unwrap_or(9092)));
        }
        let listeners = self.listeners_in(LISTENERS)?;
        let Some(plain) = listeners.iter().find(|listener| listener.name == "PLAINTEXT") else { return Ok(()) };
        let own_host = Some(plain.host.trim_matches(['[', ']'])).filter(|it| !matches!(*it, "0.0.0.0" | "::"));
        if advertised_host.is_some() || advertised_port.is_some() || (is_derived && own_host.is_none()) {
            let host = advertised_host.as_deref().or(own_host).unwrap_or("localhost");
            self.set(ADVERTISED, &item(host, advertised_port.unwrap_or(plain.port)));
        }
        KEYS.iter().for_each(|key| self.remove(key));
        Ok(())
    }

    /// Returns the hosts in `advertised.listeners`, or none if it is invalid.
    pub(super) fn advertised_hosts(&self) -> Vec<String> {
        self.listeners_in(ADVERTISED).into_iter().flatten().map(|listener| listener.host).collect()
    }

    /// Makes a broker in a container listen on all interfaces, unless it sets `listeners`.
    pub fn derive_listeners(&mut self, has_listen_flag: bool) -> Result<(), String> {
        if self.get(LISTENERS).is_some() || (has_listen_flag && self.get(ADVERTISED).is_none()) {
            return Ok(());
        }
        if self.get(ADVERTISED).is_none() {
            // A plain broker has its controller on another host, which must be able to reach it.
            let is_remote = self.role().is_ok_and(|role| !role.may_vote()) && self.is_missing_from_voters();
            self.set(ADVERTISED, if is_remote { "PLAINTEXT://:9092" } else { "PLAINTEXT://localhost:9092" });
        }
        let derive = |listener: &Listener| format!("{}://0.0.0.0:{}", listener.name, listener.port);
        self.set(LISTENERS, &self.listeners_in(ADVERTISED)?.iter().map(derive).collect::<Vec<_>>().join(","));
        Ok(())
    }

    /// Returns the address that `advertised.listeners` has for a listener.
    pub(super) fn advertised(&self, listener: &Listener) -> Result<Option<Advertise>, String> {
        match self.listeners_in(ADVERTISED)?.iter().find(|found| found.name == listener.name) {
            None => Ok(None),
            Some(found) if found.host.len() > NAME_BYTES_MAX => {
                Err(format!("{ADVERTISED} has a host name of more than {NAME_BYTES_MAX} bytes: correct it"))
            }
            Some(found) if found.host.is_empty() && found.port != 0 => Ok(Some(found.at_host_name())),
            Some(found) => Ok(self.parsed(ADVERTISED, |_| Advertise::parse(&found.address()))?),
        }
    }

    /// Returns this machine's name for a wildcard listener that Kafka would start without an advertised address.
    pub(super) fn advertised_by_default(&self, listener: &Listener) -> Option<Advertise> {
        let is_left_out = self.get(ADVERTISED).is_some() && matches!(listener.host.as_str(), "0.0.0.0" | "[::]");
        (listener.port != 0 && (listener.host.is_empty() || is_left_out)).then(|| listener.at_host_name())
    }

    /// The name of the listener that carries all traffic between brokers.
    pub(super) fn controller_name(&self) -> Result<String, String> {
        let first = || self.controller_names().next().unwrap_or_default().to_ascii_uppercase();
        Ok(self.controller_listener()?.map_or_else(first, |listener| listener.name))
    }

    pub(super) fn controller_listener(&self) -> Result<Option<Listener>, String> {
        let all = self.listeners_in(LISTENERS)?;
        Ok(self.controller_names().find_map(|name| all.iter().find(|it| it.name.eq_ignore_ascii_case(name))).cloned())
    }

    fn controller_names(&self) -> impl Iterator<Item = &str> {
        items(self.get("controller.listener.names").unwrap_or("CONTROLLER"), ',')
    }

    fn is_controller(&self, listener: &str) -> bool {
        self.controller_names().any(|name| name.eq_ignore_ascii_case(listener))
    }

    /// Every listener name that the settings declare, whether or not this broker opens the listener.
    pub(super) fn listener_names(&self) -> Result<Vec<String>, String> {
        let mapped = self.protocol_map()?.into_iter().map(|(name, _)| name);
        let others = mapped.chain(self.controller_names()).map(str::to_owned);
        Ok(self.client_listeners()?.into_iter().map(|listener| listener.name).chain(others).collect())
    }

    pub(super) fn protocol(&self, listener: &str) -> Result<Protocol, String> {
        let mapped = self.protocol_map()?.into_iter().find(|(name, _)| name.eq_ignore_ascii_case(listener));
        let protocol = mapped.map(|(_, protocol)| protocol).or_else(|| Protocol::parse(listener).ok());
        protocol.or(self.is_controller(listener).then_some(Protocol::PLAINTEXT)).ok_or_else(|| {
            format!(
                "listener {listener} has no security protocol: add an item like {listener}:SSL or \
                 {listener}:PLAINTEXT to {PROTOCOL_MAP}"
            )
        })
    }

    fn protocol_map(&self) -> Result<Vec<(&str, Protocol)>, String> {
        let (value, mut map) = (self.get(PROTOCOL_MAP).unwrap_or_default(), Vec::<(&str, Protocol)>::new());
        let invalid = |reason: &str| ConfigError::invalid_value(PROTOCOL_MAP, value, reason).to_string();
        for item in list(PROTOCOL_MAP, value)? {
            let (name, protocol) = item.split_once(':').ok_or_else(|| invalid("expected NAME:PROTOCOL,..."))?;
            let (name, protocol) = (name.trim(), Protocol::parse(protocol.trim()).map_err(|reason| invalid(&reason))?);
            if map.iter().any(|other| other.0.eq_ignore_ascii_case(name) && other.1 != protocol) {
                return Err(invalid(&format!("listener {name} has two protocols")));
            }
            map.push((name, protocol));
        }
        Ok(map)
    }

    fn clients_in(&self, key: &str) -> Result<Vec<Listener>, String> {
        Ok(self.listeners_in(key)?.into_iter().filter(|listener| !self.is_controller(&listener.name)).collect())
    }

    fn listeners_in(&self, key: &str) -> Result<Vec<Listener>, String> {
        let (value, mut listeners) = (self.get(key).unwrap_or_default(), Vec::<Listener>::new());
        for item in list(key, value)? {
            let (name, host, port) = split(item)
                .ok_or_else(|| ConfigError::invalid_value(key, value, "expected a form like PLAINTEXT://host:9092"))?;
            let name = name.to_ascii_uppercase();
            if listeners.iter().any(|other| other.name == name) {
                return Err(ConfigError::invalid_value(
                    key,
                    value,
                    &format!("two listeners are named {name}; give each its own name"),
                )
                .into());
            }
            listeners.push(Listener { protocol: self.protocol(&name)?, name, host: host.to_owned(), port });
        }
        Ok(listeners)
    }
}

/// Splits a list that may also name controller listeners and the listeners of other brokers.
fn list<'a>(key: &str, value: &'a str) -> Result<impl Iterator<Item = &'a str>, String> {
    match items(value, ',').nth(4 * LISTENERS_MAX) {
        Some(_) => Err(format!("{key} has too many items: a broker has at most {LISTENERS_MAX} client listeners")),
        None => Ok(items(value, ',')),
    }
}

/// Splits `NAME://HOST:PORT`.
fn split(listener: &str) -> Option<(&str, &str, u16)> {
    let (name, address) = listener.split_once("://")?;
    let (host, port) = address.rsplit_once(':')?;
    let is_name = name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"_-.".contains(&byte));
    (is_name && (1..=NAME_BYTES_MAX).contains(&name.len()) && !host.contains('/')).then_some((
        name,
        host,
        port.parse().ok()?,
    ))
}

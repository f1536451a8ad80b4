//! Finds the listener for a Kafka client in the broker's own process: the console or a Connect worker.

use tidelog_sasl::Mechanism;

use crate::client::Protocol;
use crate::listeners::BoundListener;
use crate::net::reachable;

impl BoundListener {
    /// Returns a listener with this protocol. It prefers one with the mechanism, and then one with a port of `servers`.
    pub fn find<'a>(
        all: &'a [Self],
        protocol: Protocol,
        mechanism: Option<Mechanism>,
        servers: &[(String, u16)],
    ) -> Result<&'a Self, String> {
        let rank = |it: &&Self| {
            let is_named = servers.iter().any(|(_, port)| [it.address.port(), it.advertised.port].contains(port));
            (mechanism.is_some_and(|mechanism| !it.offers(mechanism)), !is_named)
        };
        all.iter().filter(|it| it.protocol() == protocol).min_by_key(rank).ok_or_else(|| {
            let mut names: Vec<&str> = all.iter().map(|it| it.protocol().name()).collect();
            names.dedup();
            format!("this node has no {} listener: set security.protocol to {}", protocol.name(), names.join(" or "))
        })
    }

    pub(crate) fn protocol(&self) -> Protocol {
        Protocol { has_tls: self.options.tls.is_some(), has_sasl: self.options.sasl.is_some() }
    }

    pub fn offers(&self, mechanism: Mechanism) -> bool {
        self.options.sasl.as_ref().is_some_and(|sasl| sasl.server.mechanisms.contains(&mechanism))
    }

    /// Returns the bootstrap address. With TLS it is the advertised one, which the certificate names.
    pub fn local_address(&self) -> (String, u16) {
        match self.options.tls {
            Some(_) => (self.advertised.host.clone(), self.advertised.port),
            None => (reachable(self.address).ip().to_string(), self.address.port()),
        }
    }
}

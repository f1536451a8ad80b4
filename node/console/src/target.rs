//! Chooses the listener that the console connects to, and the identity that it uses there.
//!
//! The console never uses the broker's key or the bootstrap user. Its identity is that of the browser's user, or the
//! one in `--console-config`, or else anonymous.

use tidelog_protocol::security::ScramMechanism;
use tidelog_sasl::Mechanism;
use tidelog_service::caller::Identity;

use crate::client::{ClientProperties, Security};
use crate::listeners::BoundListener;
use crate::tls::ServerTls;

/// A user may have a credential for only one of these, so a login tries them in this order.
const PASSWORD_MECHANISMS: [Mechanism; 3] =
    [Mechanism::Scram(ScramMechanism::Sha512), Mechanism::Scram(ScramMechanism::Sha256), Mechanism::Plain];

pub struct Target {
    pub(super) bootstrap: Vec<(String, u16)>,
    pub(super) identity: Identity,
}

impl Target {
    pub fn choose(listeners: &[BoundListener], properties: &ClientProperties) -> Result<Self, String> {
        let servers = properties.bootstrap()?;
        let mechanism = properties.get("sasl.mechanism").map(|_| properties.mechanism()).transpose()?;
        let mechanisms_of = |listener: &BoundListener| -> Vec<Mechanism> {
            let usable = |it: &Mechanism| listener.offers(*it) && mechanism.is_none_or(|wanted| wanted == *it);
            PASSWORD_MECHANISMS.into_iter().filter(usable).collect()
        };
        let listener = match properties.get("security.protocol") {
            Some(_) => BoundListener::find(listeners, properties.protocol()?, mechanism, &servers)?,
            None if properties.has_login() || !servers.is_empty() => Err("security.protocol is missing: add it")?,
            None => listeners.iter().find(|it| !mechanisms_of(it).is_empty()).unwrap_or(&listeners[0]),
        };
        let bootstrap = if servers.is_empty() { vec![listener.local_address()] } else { servers };
        if properties.has_login() {
            return Ok(Self { bootstrap, identity: Identity::Shared(Security::load(properties)?) });
        }
        let client_of = |server: &ServerTls| match properties.load_tls()? {
            Some(configured) => Ok(configured),
            None => server.local_client(Some(&listener.advertised.host)),
        };
        let (tls, mechanisms) = (listener.options.tls.as_ref().map(client_of).transpose()?, mechanisms_of(listener));
        let identity = match mechanisms.is_empty() {
            true => Identity::Shared(Security::new(tls, None)),
            false => Identity::PerUser { tls, mechanisms },
        };
        Ok(Self { bootstrap, identity })
    }

    /// Returns the bootstrap servers and the identity, for another service that follows the console's rules.
    pub fn into_parts(self) -> (Vec<(String, u16)>, Identity) {
        (self.bootstrap, self.identity)
    }

    /// Whether the browser's login is a Kafka login.
    pub fn has_kafka_login(&self) -> bool {
        matches!(self.identity, Identity::PerUser { .. })
    }
}

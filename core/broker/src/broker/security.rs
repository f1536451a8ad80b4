//! Keeps the broker's clients and its host in line with the security state of the metadata image.

use std::sync::Arc;

use super::Broker;
use crate::controller::command::{Command, RegisterListeners};
use crate::coverage;
use crate::effect::{Effect, Effects};
use crate::event::Event;
use crate::halt::Halt;
use crate::id::ConnId;
use crate::level::FeatureLevel;
use crate::mutants::Mutant;
use crate::security::state::BrokerListeners;
use crate::security::{Identity, Login, PEER_TLS_HINT};

const AUTHORIZER_MISSING: &str = "this cluster enforces ACLs, but authorizer.class.name is not set. Set it, or turn \
    ACLs off with tidelog.allow.without.authorizer=true";

impl Broker {
    /// Whether the broker must not serve clients yet, because its security state may be outdated.
    pub(super) fn awaits_security_state(&self) -> bool {
        // The image on disk may hold users and ACLs that were deleted long ago (KAFKA-13649). One that includes this
        // incarnation's registration has every change that was made before the start.
        let settings = &self.config.settings.security;
        let mut brokers = self.replicas.image().into_iter().flat_map(|image| image.security().brokers.values());
        let is_secured = settings.authorizer || settings.sasl || brokers.any(|broker| broker.authorizer);
        if self.config.mutants.planted(Mutant::StaleAclsServed)
            && self.replicas.image().is_some_and(|image| image.brokers().contains_key(&self.config.node))
        {
            return false;
        }
        is_secured && !self.registered()
    }

    fn lacks_authorizer(&self) -> bool {
        let settings = &self.config.settings.security;
        !settings.authorizer
            && self.config.settings.membership.role.is_broker()
            && !settings.allow_without_authorizer
            && self.replicas.image().is_some_and(|image| image.security().requires_authorizer)
    }

    /// Returns this broker's listeners if the image can store them and has different ones.
    pub(super) fn unregistered_listeners(&self) -> Option<BrokerListeners> {
        let image = self.replicas.image().filter(|image| image.level() >= FeatureLevel::SECURITY)?;
        if !self.config.settings.membership.role.is_broker() {
            return None;
        }
        let own = BrokerListeners {
            endpoints: self.config.settings.listeners.clone(),
            authorizer: self.config.settings.security.authorizer,
        };
        (*image.security().brokers.get(&self.config.node).unwrap_or(&BrokerListeners::default()) != own).then_some(own)
    }

    pub(super) fn register_listeners(&mut self) {
        let Some(listeners) = self.unregistered_listeners().filter(|_| !self.lacks_authorizer()) else { return };
        let command = Command::RegisterListeners(RegisterListeners {
            node: self.config.node,
            directory: self.config.directory,
            boot: self.boot.counter,
            listeners,
            allow_without_authorizer: self.config.settings.security.allow_without_authorizer,
        });
        self.send_command(command.encode());
    }

    pub(super) fn identified(&mut self, conn: ConnId, identity: Identity, out: &mut Effects) {
        self.connections.identified(conn, identity);
        // The user may have been deleted during the login.
        self.close_if_user_is_deleted(conn, out);
    }

    /// Passes changed credentials to the host, and disconnects the clients that may no longer be served. May halt.
    pub(super) fn follow_security_state(&mut self, out: &mut Effects) {
        if self.config.settings.security.lacks_peer_tls_choice && self.cluster.level() > self.config.offered_level() {
            let reason = format!("the clients are secured, but the peer port is not: {PEER_TLS_HINT}");
            return self.halt(Halt::Foreign(reason), out);
        }
        // A broker that stayed up without serving clients would still lead partitions.
        if self.lacks_authorizer() && self.registered() {
            return self.halt(Halt::Foreign(AUTHORIZER_MISSING.to_owned()), out);
        }
        let Some(credentials) = self.replicas.image().map(|image| &image.security().credentials) else { return };
        if Arc::ptr_eq(credentials, &self.credentials) {
            return;
        }
        if std::mem::replace(&mut self.credentials, Arc::clone(credentials)) != self.credentials {
            out.push(Effect::Credentials(Arc::clone(&self.credentials)));
            for conn in self.connections.ids() {
                self.close_if_user_is_deleted(conn, out);
            }
        }
    }

    fn close_if_user_is_deleted(&mut self, conn: ConnId, out: &mut Effects) {
        let session = self.connections.session(conn);
        if session.identity.login == Login::Stored
            && !self.credentials.contains_key(session.user())
            && !self.config.mutants.planted(Mutant::DeletedUserServed)
        {
            self.connections.close(conn, "the user was deleted", out);
            out.event(Event::Sometimes(coverage::DELETED_USER_DISCONNECTED));
        }
    }
}

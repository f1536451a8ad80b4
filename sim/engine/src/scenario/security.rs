//! Runs with SASL, ACLs and quotas: their users, topics and broker settings.
//!
//! Every broker gets a second listener that requires SASL. Clients on the plaintext listener are super users.

use std::sync::LazyLock;

use tidelog_broker::broker::Settings;
use tidelog_broker::security::Endpoint;
use tidelog_protocol::rng::Rng;
use tidelog_protocol::security::{ANONYMOUS, ScramMechanism, Secret};
use tidelog_protocol::time::Duration;
use tidelog_sasl::salt_password;

use super::features::Feature;
use super::shape::Shape;
use super::{LivenessCheck, Scenario};
use crate::random::streams;

pub(crate) const SASL_LISTENER: &str = "SASL";
pub(crate) const SASL_PORT: u16 = 9093;
/// How long a login lasts.
pub(crate) const SESSION_LIFETIME: Duration = Duration::from_secs(6);

/// The first two users are tenants, each with the topic at the same position. The last sends random requests.
pub(crate) const USERS: [(&str, ScramMechanism); 3] =
    [("tenant-a", ScramMechanism::Sha256), ("tenant-b", ScramMechanism::Sha512), ("guest", ScramMechanism::Sha256)];
pub(crate) const TENANT_TOPICS: [&str; 2] = ["team-a", "team-b"];
/// The client id of a client that never has valid credentials.
pub(crate) const INTRUDER_CLIENT_ID: &str = "intruder";
pub(crate) const MIRROR_USER: &str = "mirror";
/// The prefix of the topics, groups and transactional ids that ACLs may allow a guest to change.
pub(crate) const SANDBOX_PREFIX: &str = "team-";

// The marks that a guest's request leaves if it takes effect although it is denied.
pub(crate) const FORBIDDEN_TOPIC: &str = "forbidden";
pub(crate) const FORBIDDEN_PARTITIONS: i32 = 23;
pub(crate) const FORBIDDEN_CONFIG: &str = "max.message.bytes";
/// A value of [`FORBIDDEN_CONFIG`], a committed offset or a producer id.
pub(crate) const FORBIDDEN_NUMBER: i64 = 777_777_777;

/// Every password and token is this prefix followed by the user's name.
pub(crate) const SECRET_MARKER: &str = "marked-secret-";
pub(crate) const SALT: &[u8] = b"simulated salt";
pub(crate) const ITERATIONS: u32 = 4_096;
pub(crate) static SALTED_PASSWORDS: LazyLock<[Secret; 3]> =
    LazyLock::new(|| USERS.map(|(user, mechanism)| salt_password(mechanism, &password(user), SALT, ITERATIONS)));

const SECURITY_PER_MILLE: u64 = 200;

pub(crate) fn password(user: &str) -> Secret {
    Secret::new(format!("{SECRET_MARKER}{user}"))
}

impl Scenario {
    /// Adds security to some runs. Everything else must have been drawn before.
    pub(super) fn draw_security(&mut self, shape: &Shape) {
        let drawn = Rng::stream(self.seed, &[streams::SECURITY]).per_mille(SECURITY_PER_MILLE);
        self.variations.security = shape.has(Feature::Security, drawn);
        if self.variations.security {
            self.ending.retain(LivenessCheck::suits_security);
            self.variations.quota_bursts = Rng::stream(self.seed, &[streams::SECURITY, 0]).per_mille(400);
        }
    }

    /// Adds the listeners and the authorizer to the settings of a broker, if the run has security.
    pub(crate) fn secure(&self, mut settings: Settings, host: &str) -> Settings {
        if self.variations.security {
            settings.listeners =
                vec![Endpoint::new("PLAINTEXT", host, 9092), Endpoint::new(SASL_LISTENER, host, SASL_PORT)];
            settings.security.super_users.insert(ANONYMOUS.to_owned());
            (settings.security.authorizer, settings.security.sasl, settings.security.audit) = (true, true, true);
        }
        settings
    }
}

impl LivenessCheck {
    /// The other checks expect a cluster without ACLs and users.
    pub(crate) fn suits_security(&self) -> bool {
        !matches!(self, Self::Mistakes | Self::Exam { .. })
    }
}

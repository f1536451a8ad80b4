//! The verifiers that a server checks passwords against.

use std::collections::BTreeMap;
use std::sync::Arc;

use tidelog_protocol::security::{SCRAM_ITERATIONS, ScramCredential, ScramCredentials, ScramMechanism, Secret};

use crate::keys::{credential, sign};

const SALT_BYTES: usize = 32;
/// The characters of the salts that Kafka's Java tools generate.
const BASE_36: &[u8] = b"0123456789abcdefghijklmnopqrstuvwxyz";

type Verifiers = BTreeMap<ScramMechanism, ScramCredential>;

/// The users that the cluster stores, and the host's bootstrap user.
///
/// An unknown user gets a decoy verifier that no password matches, so a failed login does not show whether the user
/// exists. A decoy has the mechanisms, iteration count and form of salt of the first stored user.
#[derive(Clone, Debug)]
pub struct Users {
    salt_key: Secret,
    stored: Arc<ScramCredentials>,
    bootstrap: Option<(String, Verifiers)>,
}

impl Users {
    /// Creates an empty table. The salts of the bootstrap user and of unknown users derive from `salt_key`. It should
    /// be unknown to clients that have not logged in, and be the same on all brokers and after a restart.
    pub fn new(salt_key: Secret) -> Self {
        Self { salt_key, stored: Arc::default(), bootstrap: None }
    }

    /// Replaces the stored users.
    pub fn set_stored(&mut self, stored: Arc<ScramCredentials>) {
        self.stored = stored;
    }

    /// Replaces the bootstrap user, which overrides any other user of that name. This runs PBKDF2.
    pub fn set_bootstrap(&mut self, user: &str, password: &Secret) {
        let verifiers = ScramMechanism::ALL.iter().map(|&mechanism| {
            let salt = self.salt(user, mechanism, SALT_BYTES);
            (mechanism, credential(mechanism, password, &salt, *SCRAM_ITERATIONS.start()))
        });
        self.bootstrap = Some((user.to_owned(), verifiers.collect()));
    }

    pub(crate) fn is_bootstrap(&self, user: &str) -> bool {
        self.bootstrap.as_ref().is_some_and(|(name, _)| name == user)
    }

    /// Returns the user's real verifier.
    pub(crate) fn find(&self, user: &str, mechanism: ScramMechanism) -> Option<&ScramCredential> {
        self.find_all(user)?.get(&mechanism)
    }

    /// Returns the user's verifier or a decoy.
    pub(crate) fn verifier(&self, user: &str, mechanism: ScramMechanism) -> ScramCredential {
        let model = self.model().and_then(|verifiers| verifiers.get(&mechanism));
        let mut salt = self.salt(user, mechanism, model.map_or(SALT_BYTES, |model| model.salt.len()));
        if model.is_some_and(|model| model.salt.iter().all(|byte| BASE_36.contains(byte))) {
            salt.iter_mut().for_each(|byte| *byte = BASE_36[usize::from(*byte) % BASE_36.len()]);
        }
        let iterations = model.map_or(*SCRAM_ITERATIONS.start(), |model| model.iterations);
        let key = Secret::new(vec![0; mechanism.key_bytes()]);
        // Computed for known users too, so that both take the same time.
        let decoy = ScramCredential::new(salt, iterations, key.clone(), key);
        self.find(user, mechanism).unwrap_or(&decoy).clone()
    }

    /// Returns the user's verifiers for these mechanisms, or decoys if there are none.
    pub(crate) fn verifiers(&self, user: &str, mechanisms: &[ScramMechanism]) -> Verifiers {
        let usable = |verifiers: &&Verifiers| mechanisms.iter().any(|mechanism| verifiers.contains_key(mechanism));
        let known = self.find_all(user).filter(usable).or(self.model().filter(usable));
        let mechanisms = mechanisms.iter().filter(|it| known.is_none_or(|known| known.contains_key(it)));
        mechanisms.map(|&mechanism| (mechanism, self.verifier(user, mechanism))).collect()
    }

    fn find_all(&self, user: &str) -> Option<&Verifiers> {
        match &self.bootstrap {
            Some((name, verifiers)) if name == user => Some(verifiers),
            _ => self.stored.get(user),
        }
    }

    fn model(&self) -> Option<&Verifiers> {
        self.stored.values().next().or(self.bootstrap.as_ref().map(|(_, verifiers)| verifiers))
    }

    fn salt(&self, user: &str, mechanism: ScramMechanism, length: usize) -> Vec<u8> {
        let salt = sign(ScramMechanism::Sha512, &self.salt_key, format!("{},{user}", mechanism.name()).as_bytes());
        salt.expose().iter().copied().take(length).collect()
    }
}

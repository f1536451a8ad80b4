//! The current users: those that the cluster stores, and the bootstrap user from its password file.

use std::sync::{Arc, Mutex, OnceLock};

use tidelog_core::id::ClusterId;
use tidelog_core::sasl::Users;
use tidelog_core::security::{ScramCredentials, Secret};

use super::settings::BootstrapUser;
use crate::host::random;
use crate::text_file::read_password;
use crate::tls::Watched;

/// The driver updates this table, and logins read it.
#[derive(Default)]
pub(crate) struct UserTable {
    salt_key: OnceLock<Secret>,
    stored: Mutex<Arc<ScramCredentials>>,
    bootstrap: Option<(String, Watched<Secret>)>,
    /// The last bootstrap password and its verifiers. The driver never takes this lock, which is held during PBKDF2.
    derived: Mutex<Option<(Arc<Secret>, Users)>>,
}

impl UserTable {
    /// Fails if the password file is unreadable or empty.
    pub(crate) fn load(bootstrap: Option<&BootstrapUser>) -> Result<Self, String> {
        let Some(BootstrapUser { name, password_file }) = bootstrap.cloned() else { return Ok(Self::default()) };
        let password = Watched::load(vec![password_file.clone()], move || {
            read_password(&password_file).map_err(|error| format!("invalid tidelog.bootstrap.password.file: {error}"))
        })?;
        Ok(Self { bootstrap: Some((name, password)), ..Self::default() })
    }

    /// Derives the salts of unknown users from the cluster id, so that all brokers always show the same ones.
    pub(crate) fn set_cluster(&self, cluster: ClusterId) {
        self.salt_key.get_or_init(|| Secret::new(cluster.to_string()));
    }

    pub(crate) fn set_stored(&self, stored: Arc<ScramCredentials>) {
        *self.stored.lock().expect("the lock is not poisoned") = stored;
    }

    /// Returns a snapshot. The first call after a change of the bootstrap password runs PBKDF2.
    pub(crate) fn current(&self) -> Users {
        let mut users = Users::new(self.salt_key.get_or_init(|| Secret::new(random::<32>())).clone());
        if let Some((name, password)) = &self.bootstrap {
            let mut derived = self.derived.lock().expect("the lock is not poisoned");
            let password = password.get();
            match &*derived {
                Some((known, cached)) if *known == password => users = cached.clone(),
                _ => {
                    users.set_bootstrap(name, &password);
                    *derived = Some((password, users.clone()));
                }
            }
        }
        users.set_stored(Arc::clone(&self.stored.lock().expect("the lock is not poisoned")));
        users
    }
}

//! The current users: those that the cluster stores, and the bootstrap user from its password file.

use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, OnceLock};

use tidelog_protocol::id::ClusterId;
use tidelog_protocol::security::{ScramCredentials, Secret};
use tidelog_sasl::Users;

use super::settings::{AccessSettings, BootstrapUser};
use crate::host::random;
use crate::text_file::read_password;
use crate::tls::Watched;

/// Clients see salts that derive from the key, so they could guess a short one offline.
const DECOY_KEY_BYTES_MIN: usize = 32;

/// The driver updates this table, and logins read it.
#[derive(Default)]
pub(crate) struct UserTable {
    salt_key: OnceLock<Secret>,
    stored: Mutex<Arc<ScramCredentials>>,
    bootstrap: Option<(String, Watched<Secret>)>,
    /// The last bootstrap password and its verifiers. The driver never takes this lock, which is held during PBKDF2.
    derived: Mutex<Option<(Arc<Secret>, Users)>>,
    revision: AtomicU64,
    /// The bootstrap password that `revision` has counted.
    counted: Mutex<Option<Arc<Secret>>>,
}

impl UserTable {
    /// Fails if the password file or the key file is unusable.
    pub(crate) fn load(settings: &AccessSettings) -> Result<Self, String> {
        let key = settings.decoy_key_file.as_deref().map(read_decoy_key).transpose();
        let key = key.map_err(|error| format!("invalid tidelog.scram.decoy.key.file: {error}"))?;
        let table = Self { salt_key: key.map(OnceLock::from).unwrap_or_default(), ..Self::default() };
        let Some(BootstrapUser { name, password_file }) = settings.bootstrap.clone() else { return Ok(table) };
        let password = Watched::load(vec![password_file.clone()], move || {
            read_password(&password_file).map_err(|error| format!("invalid tidelog.bootstrap.password.file: {error}"))
        })?;
        Ok(Self { bootstrap: Some((name, password)), ..table })
    }

    /// Without a key file, the salts of unknown users derive from the cluster id, which all brokers share. A key that
    /// derives from a password or a verifier would let any client guess that password offline.
    pub(crate) fn set_cluster(&self, cluster: ClusterId) {
        self.salt_key.get_or_init(|| Secret::new(cluster.to_string()));
    }

    pub(crate) fn set_stored(&self, stored: Arc<ScramCredentials>) {
        *self.stored.lock().expect("the lock is not poisoned") = stored;
        self.revision.fetch_add(1, Ordering::SeqCst);
    }

    /// Returns a number that grows whenever a stored user or the bootstrap password changes.
    pub(crate) fn revision(&self) -> u64 {
        let mut counted = self.counted.lock().expect("the lock is not poisoned");
        let password = self.bootstrap.as_ref().map(|(_, password)| password.get());
        if *counted != password {
            *counted = password;
            self.revision.fetch_add(1, Ordering::SeqCst);
        }
        self.revision.load(Ordering::SeqCst)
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

fn read_decoy_key(file: &Path) -> Result<Secret, String> {
    let key = read_password(file).map_err(|error| error.to_string())?;
    if key.expose().len() < DECOY_KEY_BYTES_MIN {
        return Err(format!("it needs {DECOY_KEY_BYTES_MIN} random characters or more; use `openssl rand -hex 32`"));
    }
    Ok(key)
}

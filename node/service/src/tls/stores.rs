//! Keeps a key store and a trust store up to date without locking anyone out, and warns before a certificate expires.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};

use jiff::Timestamp;
use rustls::pki_types::CertificateDer;
use rustls::{ClientConfig, ServerConfig};
use tidelog_tls::certificate::{self, date};
use tidelog_tls::{Expiry, Role, Stores, TlsSettings};

use super::watched::Watched;
use crate::warn;

const DAY_SECONDS: u64 = 24 * 60 * 60;
/// How long before its expiry the log warns of a certificate.
const NOTICE_SECONDS: u64 = 30 * DAY_SECONDS;
/// The most clients a day whose certificates the log warns of.
const WARNED_CLIENTS_MAX: usize = 100;
/// The most clients whose certificates a listener remembers.
const RECENT_CLIENTS_MAX: usize = 256;

/// The latest certificate chain of each principal, and when it was presented.
type RecentClients = BTreeMap<String, (u64, Vec<CertificateDer<'static>>)>;

/// The stores of a listener or a client. They are reloaded when their files change.
#[derive(Clone, Debug)]
pub struct WatchedStores(Watched<Loaded>);

/// One version of the stores.
pub(super) struct Loaded {
    /// Names the user of the stores in messages.
    name: String,
    pub(super) stores: Stores,
    /// Absent for [`Role::Client`].
    pub(super) server: Option<Arc<ServerConfig>>,
    /// Absent for [`Role::Server`].
    pub(super) client: Option<Arc<ClientConfig>>,
    expiry: Option<Expiry>,
    /// Whether a client was rejected with these stores, or rejected its server. It then has nothing to lose.
    pub(super) has_failed: AtomicBool,
    /// In seconds since the Unix epoch.
    next_warning: AtomicU64,
    warned_clients: Mutex<BTreeSet<String>>,
    /// All versions share this. Only a client listener has it, because brokers keep their connections after a renewal.
    recent_clients: Option<Arc<Mutex<RecentClients>>>,
}

impl WatchedStores {
    /// Loads the stores. Each version must pass `check`, and must not lock out anyone whom the previous one admits.
    pub(super) fn load(
        name: String,
        settings: &TlsSettings,
        role: Role,
        check: impl Fn(&Loaded) -> Result<(), String> + Send + 'static,
    ) -> Result<Self, String> {
        let own = settings.clone();
        let recent_clients = (role == Role::Server).then(Arc::default);
        let build = move |current: Option<&Loaded>| {
            let mut new = Loaded::new(&name, &own, role).map_err(|error| format!("{name}: {error}"))?;
            new.recent_clients.clone_from(&recent_clients);
            check(&new)?;
            current.map_or(Ok(()), |current| current.check_replacement(&new))?;
            new.stores.warnings().iter().for_each(|warning| warn!("{name}: {warning}"));
            new.warn_of_expiry();
            Ok(new)
        };
        Watched::supervise(settings.files(), build, Some(Loaded::warn_of_expiry)).map(Self)
    }

    pub(super) fn get(&self) -> Arc<Loaded> {
        self.0.get()
    }

    /// When the first certificate of the chain expires, in seconds since the Unix epoch. `None` without a key store.
    pub fn expiry(&self) -> Option<u64> {
        self.get().expiry.as_ref().map(|expiry| expiry.time)
    }

    /// Whether the files have changed, and their previous contents stay in use.
    pub fn is_reload_refused(&self) -> bool {
        self.0.is_outdated()
    }
}

impl Loaded {
    fn new(name: &str, settings: &TlsSettings, role: Role) -> Result<Self, tidelog_tls::TlsError> {
        let stores = Stores::load(settings, role)?;
        Ok(Self {
            name: name.to_owned(),
            server: (role != Role::Client).then(|| stores.server_config()).transpose()?.map(Arc::new),
            client: (role != Role::Server).then(|| stores.client_config()).transpose()?.map(Arc::new),
            expiry: stores.expiry(),
            stores,
            has_failed: AtomicBool::default(),
            next_warning: AtomicU64::default(),
            warned_clients: Mutex::default(),
            recent_clients: None,
        })
    }

    fn check_replacement(&self, new: &Self) -> Result<(), String> {
        let name = &self.name;
        let removed = self.stores.no_longer_trusted(&new.stores);
        if !self.has_failed.load(Ordering::Relaxed) {
            let chains = if removed.is_empty() { Vec::new() } else { self.recent_chains() };
            let result = self.stores.check_replacement(&new.stores);
            let result =
                result.and_then(|()| chains.iter().try_for_each(|it| self.stores.check_client(&new.stores, it)));
            result.map_err(|lockout| format!("{name}: {lockout}. If the change is intended, a restart applies it"))?;
        }
        if !removed.is_empty() {
            warn!(?removed, "{name}: new connections no longer trust some certificates, or those that they issued");
        }
        Ok(())
    }

    /// Logs at most one warning a day.
    fn warn_of_expiry(&self) {
        let now = now();
        if now < self.next_warning.load(Ordering::Relaxed) {
            return;
        }
        self.next_warning.store(now + DAY_SECONDS, Ordering::Relaxed);
        self.warned_clients.lock().unwrap_or_else(PoisonError::into_inner).clear();
        let Some(Expiry { time, subject, .. }) = &self.expiry else { return };
        let name = &self.name;
        let end = date(time.cast_signed());
        if *time < now {
            warn!(subject, "{name}: the certificate expired at {end}, so new connections fail; renew it");
        } else if *time < now + NOTICE_SECONDS {
            warn!(subject, "{name}: the certificate expires at {end}; renew it");
            self.next_warning.fetch_min(time + 1, Ordering::Relaxed);
        }
    }

    /// Returns the chains of the clients that have connected within a day.
    fn recent_chains(&self) -> Vec<Vec<CertificateDer<'static>>> {
        let Some(clients) = &self.recent_clients else { return Vec::new() };
        let clients = clients.lock().unwrap_or_else(PoisonError::into_inner);
        clients.values().filter(|(time, _)| now() < time + DAY_SECONDS).map(|(_, chain)| chain.clone()).collect()
    }

    /// Remembers the chain with which a client has connected, and warns if it expires soon.
    pub(super) fn record_client(&self, principal: &str, chain: &[CertificateDer<'static>]) {
        if let Some(clients) = &self.recent_clients {
            let mut clients = clients.lock().unwrap_or_else(PoisonError::into_inner);
            clients.insert(principal.to_owned(), (now(), chain.to_vec()));
            if clients.len() > RECENT_CLIENTS_MAX
                && let Some(oldest) = clients.iter().min_by_key(|(_, (time, _))| *time).map(|(name, _)| name.clone())
            {
                clients.remove(&oldest);
            }
        }
        let Some(certificate) = chain.first() else { return };
        let Some(time) = certificate::expiry(certificate).filter(|time| *time < now() + NOTICE_SECONDS) else { return };
        let mut warned = self.warned_clients.lock().unwrap_or_else(PoisonError::into_inner);
        if warned.len() < WARNED_CLIENTS_MAX && warned.insert(principal.to_owned()) {
            warn!(principal, "{}: a client's certificate expires at {}; renew it", self.name, date(time.cast_signed()));
        }
    }
}

fn now() -> u64 {
    Timestamp::now().as_second().try_into().unwrap_or_default()
}

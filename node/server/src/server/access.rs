//! Prepares what the client listeners of a node need: users, login threads, the audit log and sockets.

use std::sync::Arc;

use tidelog_broker::security::Endpoint;
use tidelog_service::claim::Signer;

use crate::audit::AuditFile;
use crate::error::StartError;
use crate::host::Reserved;
use crate::listeners::{BoundListener, ListenerOptions, NetworkOptions};
use crate::metrics::ClientCounters;
use crate::net::{ClientSocket, ListenerSecurity, Logins};
use crate::node_keys::NodeKeys;
use crate::options::{Options, resolve};
use crate::sasl::UserTable;

/// The default has no security settings.
#[derive(Default)]
pub(crate) struct ClientAccess {
    pub(crate) users: Arc<UserTable>,
    pub(crate) audit: Option<AuditFile>,
    pub(crate) counters: Arc<ClientCounters>,
    /// This and `keys` are `None` if the node has no rule that depends on the address of a client.
    pub(crate) signer: Option<Signer>,
    pub(crate) keys: Option<Arc<NodeKeys>>,
    listeners: Vec<(ListenerOptions, Option<Arc<ListenerSecurity>>)>,
    gate: Option<tokio::sync::watch::Receiver<bool>>,
}

impl ClientAccess {
    /// Reads the files that the settings name, and starts the threads that they need.
    pub(crate) fn start(options: &Options, network: &NetworkOptions, has_authorizer: bool) -> Result<Self, String> {
        let settings = &network.access;
        let has_sasl = network.listeners.iter().any(|listener| listener.sasl.is_some());
        if has_sasl && options.record.is_some() && !settings.record_verifiers {
            return Err("cannot use --record with a SASL listener, because the recording would hold SCRAM verifiers, \
                        which allow password guessing: remove --record, or add --record-verifiers"
                .to_owned());
        }
        let users = Arc::new(UserTable::load(settings)?);
        let counters = Arc::default();
        let audit =
            settings.audit_file.as_ref().map(|file| AuditFile::start(file, Arc::clone(&counters))).transpose()?;
        let logins = network.listeners.iter().any(is_secure).then(|| {
            let audit = audit.as_ref().map(|file| Arc::clone(&file.queue));
            Logins::start(Arc::clone(&users), settings.limits.clone(), audit, Arc::clone(&counters))
        });
        let logins = logins.transpose()?.map(Arc::new);
        let mut listeners = Vec::new();
        for listener in &network.listeners {
            let logins = logins.clone().filter(|_| is_secure(listener));
            let security = logins.map(|logins| ListenerSecurity::start(listener, logins)).transpose()?;
            listeners.push((listener.clone(), security.map(Arc::new)));
        }
        let limits_addresses = settings.limits.per_ip.is_some() || !settings.limits.per_ip_overrides.is_empty();
        let uses_addresses = has_authorizer || has_sasl || audit.is_some() || limits_addresses;
        let signer = uses_addresses.then(|| Signer::new(options.node, has_authorizer));
        let keys = signer.as_ref().map(|it| NodeKeys::new(options.node, it.public_key()));
        Ok(Self { users, audit, counters, signer, keys: keys.map(Arc::new), listeners, gate: network.gate.clone() })
    }

    /// Binds the client ports without listening on them. The default listener comes first.
    pub(crate) fn bind(&self, node: &Options) -> Result<(Vec<BoundListener>, Vec<ClientSocket>), StartError> {
        let mut listeners = self.listeners.clone();
        if listeners.is_empty() {
            let (name, listen, advertise) = ("PLAINTEXT".to_owned(), node.listen.clone(), node.advertise.clone());
            listeners.push((ListenerOptions { name, listen, advertise, ..ListenerOptions::default() }, None));
        }
        let bound = listeners.into_iter().enumerate().map(|(index, (options, security))| {
            let flag = if index == 0 { "--listen" } else { "listeners" };
            let address = resolve(flag, &options.listen)?;
            let socket = Reserved::bind(address).map_err(|error| StartError::listen(flag, address, error))?;
            let address = socket.local_addr().expect("a bound socket has an address");
            let (listen, advertise) = (options.listen.clone(), options.advertise.clone());
            let advertised = Options { listen, advertise, ..Options::default() }.advertised(address)?;
            let name = (index > 0 || security.is_some()).then(|| options.name.clone());
            let (keys, gate) = (self.keys.clone(), self.gate.clone().filter(|_| index > 0));
            let socket = ClientSocket {
                socket,
                address,
                flag,
                name,
                security,
                keys,
                gate,
                max_connections: options.max_connections,
            };
            Ok((BoundListener { options, address, advertised }, socket))
        });
        bound.collect()
    }
}

/// Returns the endpoints that the broker registers: none if its only listener is a plaintext one.
pub(crate) fn endpoints(listeners: &[BoundListener]) -> Vec<Endpoint> {
    let endpoint = |it: &BoundListener| Endpoint::new(&it.options.name, &it.advertised.host, it.advertised.port);
    match listeners {
        [only] if !is_secure(&only.options) => Vec::new(),
        _ => listeners.iter().map(endpoint).collect(),
    }
}

fn is_secure(listener: &ListenerOptions) -> bool {
    listener.tls.is_some() || listener.sasl.is_some()
}

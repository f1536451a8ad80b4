//! Identifies the caller of an HTTP request, and audits what no broker sees.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use subtle::ConstantTimeEq as _;
use tidelog_protocol::security::{ANONYMOUS, Secret};

use crate::claim::Signer;
use crate::client::Security;
use crate::host::random;
use crate::http::{Guard, Refusal, Request, StatusCode};
use crate::info;

/// Names the caller for whom another service of the same process sends a request.
const FORWARDED_HEADER: &str = "tidelog-caller";
const ACCOUNT_BYTES_MAX: usize = 4_096;
/// The default of `connection.failed.authentication.delay.ms`, for a service without a node.
const FAILED_LOGIN_DELAY: Duration = Duration::from_millis(100);

/// The party for whom a service acts.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Caller {
    /// Such as `User:alice`.
    pub principal: String,
    pub address: IpAddr,
}

/// An operation of a service, as the audit log names it. It must hold no secret.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Action {
    pub api: &'static str,
    pub operation: &'static str,
    pub resource_type: &'static str,
    pub resource: String,
    pub detail: String,
}

/// An event of a service for the audit log.
pub enum AuditEvent<'a> {
    /// A wrong account on the named port. The principal is only what the caller claimed.
    LoginFailed(&'static str),
    Denied(&'a Action),
    /// The result is `OK`, `UNKNOWN`, or a status such as `HTTP_404`.
    Change(&'a Action, &'a str),
}

/// The broker in the process of a service.
pub trait Node: Send + Sync {
    fn accepts_clients(&self) -> bool;
    /// Returns a number that changes whenever a user or a password does.
    fn users_revision(&self) -> u64;
    fn failed_login_delay(&self) -> Duration;
    /// Returns false if the node has no audit log.
    fn audit(&self, caller: &Caller, event: &AuditEvent<'_>) -> bool;
}

/// The state that lets the services of one process act for their callers. The default is that of a process without a
/// broker.
#[derive(Clone, Default)]
pub struct Access {
    pub(super) node: Option<Arc<dyn Node>>,
    /// `None` if the node has no rule that depends on an address.
    pub(super) signer: Option<Signer>,
    /// Shows that a request comes from this process.
    token: Option<Arc<str>>,
}

impl Access {
    pub fn new(node: Arc<dyn Node>, signer: Option<Signer>) -> Self {
        Self { node: Some(node), signer, token: Some(BASE64_STANDARD.encode(random::<32>()).into()) }
    }

    /// Returns false while the broker in this process accepts no clients.
    pub fn accepts_clients(&self) -> bool {
        self.node.as_ref().is_none_or(|node| node.accepts_clients())
    }

    /// Returns client settings with which the brokers see the connections as coming from `address`.
    pub fn connect_from(&self, address: IpAddr, security: Security) -> Security {
        match &self.signer {
            Some(signer) => security.claiming(signer.clone(), address),
            None => security,
        }
    }

    /// Returns the caller of a request, who is anonymous without an account that `guard` accepts.
    pub fn caller(&self, request: &Request, guard: &Guard) -> Caller {
        let authorization = request.header("authorization");
        let is_verified = guard.has_accounts() && guard.authenticate(authorization).is_ok();
        let verified = if is_verified { claimed_principal(request) } else { None };
        let principal = verified.unwrap_or_else(|| ANONYMOUS.to_owned());
        match self.forwarded(request) {
            Some(caller) if caller.principal != ANONYMOUS => caller,
            _ => Caller { principal, address: self.address(request) },
        }
    }

    /// Returns the header with which another service of this process acts for the same caller. It is a secret, so it
    /// must not be sent to another process.
    pub fn forwarding_header(&self, caller: &Caller) -> Option<(&'static str, String)> {
        let principal = BASE64_STANDARD.encode(&caller.principal);
        Some((FORWARDED_HEADER, format!("{} {} {principal}", self.token.as_ref()?, caller.address)))
    }

    fn forwarded(&self, request: &Request) -> Option<Caller> {
        let (token, caller) = str::from_utf8(request.header(FORWARDED_HEADER)?).ok()?.split_once(' ')?;
        if !bool::from(token.as_bytes().ct_eq(self.token.as_ref()?.as_bytes())) {
            return None;
        }
        let (address, principal) = caller.split_once(' ')?;
        let principal = String::from_utf8(BASE64_STANDARD.decode(principal).ok()?).ok()?;
        Some(Caller { principal, address: address.parse().ok()? })
    }

    fn address(&self, request: &Request) -> IpAddr {
        // An IPv6 socket reports an IPv4 client as `::ffff:a.b.c.d`, which no ACL would match.
        self.forwarded(request).map_or(request.connection.peer.ip().to_canonical(), |caller| caller.address)
    }

    /// Reports a request that a guard has refused, if it had a wrong password. Await the result before responding: it
    /// delays such a caller as a broker would.
    pub fn refused(&self, port: &'static str, request: &Request, why: &Refusal) -> impl Future<Output = ()> + use<> {
        let mut delay = Duration::ZERO;
        if *why == Refusal::Unauthorized && request.header("authorization").is_some() {
            let principal = claimed_principal(request).unwrap_or_default();
            self.audit(&Caller { principal, address: self.address(request) }, &AuditEvent::LoginFailed(port));
            delay = self.node.as_ref().map_or(FAILED_LOGIN_DELAY, |node| node.failed_login_delay());
        }
        tokio::time::sleep(delay)
    }

    /// Reports an action that the service has denied.
    pub fn denied(&self, caller: &Caller, action: &Action) {
        self.audit(caller, &AuditEvent::Denied(action));
    }

    /// Call this before a change is started, so that a caller cannot avoid the entry by disconnecting.
    pub fn begin_change(&self, caller: Caller, action: Action) -> PendingChange {
        PendingChange { access: self.clone(), caller, action, status: None }
    }

    fn audit(&self, caller: &Caller, event: &AuditEvent<'_>) -> bool {
        self.node.as_ref().is_some_and(|node| node.audit(caller, event))
    }
}

/// A change that is audited when this value is dropped. Without an audit log, it goes to the process's log.
pub struct PendingChange {
    access: Access,
    caller: Caller,
    action: Action,
    status: Option<StatusCode>,
}

impl PendingChange {
    /// Audits the change with the status of its response. Otherwise its result is `UNKNOWN`.
    pub fn finish(mut self, status: StatusCode) {
        self.status = Some(status);
    }
}

impl Drop for PendingChange {
    fn drop(&mut self) {
        let result = match self.status {
            Some(status) if status.is_success() => "OK".to_owned(),
            Some(status) => format!("HTTP_{}", status.as_u16()),
            None => "UNKNOWN".to_owned(),
        };
        if !self.access.audit(&self.caller, &AuditEvent::Change(&self.action, &result)) {
            let Caller { principal, address } = &self.caller;
            let Action { resource, detail, .. } = &self.action;
            info!(principal, %address, resource, detail, result, "a change was requested");
        }
    }
}

fn claimed_principal(request: &Request) -> Option<String> {
    let (user, _) = basic_credentials(request.header("authorization")?)?;
    Some(format!("User:{user}"))
}

/// Parses the header of basic authentication (RFC 7617), which allows no control characters.
pub(super) fn basic_credentials(header: &[u8]) -> Option<(String, Secret)> {
    let (scheme, encoded) = str::from_utf8(header).ok()?.split_once(' ')?;
    let decoded = Secret::new(BASE64_STANDARD.decode(encoded.trim()).ok()?);
    let text = str::from_utf8(decoded.expose()).ok()?;
    if !scheme.eq_ignore_ascii_case("Basic") || text.len() > ACCOUNT_BYTES_MAX || text.contains(char::is_control) {
        return None;
    }
    let (user, password) = text.split_once(':').filter(|(user, password)| !user.is_empty() && !password.is_empty())?;
    Some((user.to_owned(), Secret::new(password)))
}

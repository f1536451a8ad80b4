//! Decides whether new stores may replace those in use without locking anyone out.
//!
//! The trust stores of the others are unknown. So a new certificate must pass every check that is known to pass for
//! the current one, and a new trust store must have something in common with the current one.

use std::sync::Arc;

use jiff::Timestamp;
use rustls::pki_types::{CertificateDer, ServerName};

use crate::certificate::{self, REISSUE, Usage};
use crate::config::{Role, Stores};
use crate::verify::TrustStore;

/// The reason that new stores would lock out clients or brokers. The message includes the fix.
#[derive(Debug, thiserror::Error)]
#[error(transparent)]
pub struct Lockout(#[from] Reason);

#[derive(Debug, thiserror::Error)]
enum Reason {
    #[error(
        "the new certificate is not valid for {0}; issue it with all host names, or set ssl.allow.san.changes=true"
    )]
    LostHosts(String),
    #[error(
        "the new certificate has the subject {new}, so the ACLs for {old} would not apply; keep the subject, or set \
         ssl.allow.dn.changes=true"
    )]
    Subject { old: String, new: String },
    #[error(
        "the new certificate has the wrong key usage; issue it with keyUsage=digitalSignature and \
         extendedKeyUsage=serverAuth,clientAuth"
    )]
    KeyUsage,
    #[error("the new certificate is not X.509 version 3; {REISSUE}")]
    Version1,
    #[error("the new certificate is marked as an authority (CA:TRUE); issue it with basicConstraints=CA:FALSE")]
    Authority,
    #[error("in the new chain, {0}")]
    Issuer(String),
    #[error(
        "the new certificate from the issuer {0} is not trusted where the current one is; include its intermediate \
         certificates, or add a new authority to the trust stores first"
    )]
    Untrusted(String),
    #[error("the new trust store does not trust this certificate, whose issuer is {0}; keep that authority in it")]
    OwnIssuerRemoved(String),
    #[error(
        "the new trust store has none of the current certificates; add the new ones first, and remove the others when \
         they are no longer used"
    )]
    TrustReplaced,
    #[error(
        "the new trust store would reject the client {subject}, which has connected recently; keep its authority \
         {issuer} until that client has connected with another certificate"
    )]
    Client { subject: String, issuer: String },
}

impl Stores {
    /// Checks that those who can connect with these stores can also connect with `new`. Once the current certificate
    /// has expired, any replacement is better.
    ///
    /// # Errors
    ///
    /// Returns the first reason for which they could not.
    pub fn check_replacement(&self, new: &Self) -> Result<(), Lockout> {
        if self.expiry().is_some_and(|expiry| expiry.time < Timestamp::now().as_second().unsigned_abs()) {
            return Ok(());
        }
        if let (Some(old_leaf), Some(new_leaf)) = (self.chain().first(), new.chain().first())
            && self.chain() != new.chain()
        {
            self.check_leaf(old_leaf, new_leaf)?;
            self.role.usages().iter().try_for_each(|usage| self.check_issuer(new.chain(), *usage))?;
        }
        Ok(self.check_trust(new)?)
    }

    /// Checks that `new` accepts the chain of a client if these stores do. A certificate that was itself listed does not
    /// count, because its removal can only be meant to revoke it.
    ///
    /// # Errors
    ///
    /// Fails if the client would be rejected.
    pub fn check_client(&self, new: &Self, chain: &[CertificateDer<'static>]) -> Result<(), Lockout> {
        let (Some((old, new)), Some(leaf)) = (self.trust_stores(new), chain.first()) else { return Ok(()) };
        if old.listed.contains(leaf)
            || new.verify(chain, Usage::Client).is_ok()
            || old.verify(chain, Usage::Client).is_err()
        {
            return Ok(());
        }
        let subject = certificate::subject(leaf).unwrap_or_default();
        Err(Reason::Client { subject, issuer: certificate::issuer(leaf) }.into())
    }

    /// Returns the subjects of the certificates with which others are verified now, and not with `new`.
    pub fn no_longer_trusted(&self, new: &Self) -> Vec<String> {
        let Some((old, new)) = self.trust_stores(new) else { return Vec::new() };
        removed(old, new).filter_map(|it| certificate::subject(it).ok()).collect()
    }

    fn trust_stores<'a>(&'a self, new: &'a Self) -> Option<(&'a Arc<TrustStore>, &'a Arc<TrustStore>)> {
        if !self.verifies_others() {
            return None;
        }
        self.trust.as_ref().zip(new.trust.as_ref())
    }

    fn check_leaf(&self, old: &[u8], new: &[u8]) -> Result<(), Reason> {
        let loses = |holds: &dyn Fn(&[u8]) -> bool| holds(old) && !holds(new);
        if loses(&|it| !certificate::is_version_1(it)) {
            return Err(Reason::Version1);
        }
        if loses(&|it| !certificate::is_authority(it) || certificate::is_self_issued(it)) {
            return Err(Reason::Authority);
        }
        if self.role.usages().iter().any(|usage| loses(&|it| certificate::allows(it, *usage))) {
            return Err(Reason::KeyUsage);
        }
        // The subject of a listener's certificate is no principal, and that of a broker is checked against a list.
        if self.role == Role::Client {
            let [old, new] = [old, new].map(|it| certificate::subject(it).unwrap_or_default());
            if old != new && !self.settings.allows_subject_changes {
                return Err(Reason::Subject { old, new });
            }
        } else if !self.settings.allows_name_changes {
            let lost = lost_hosts(old, new);
            if !lost.is_empty() {
                return Err(Reason::LostHosts(lost.join(", ")));
            }
        }
        Ok(())
    }

    fn check_issuer(&self, new: &[CertificateDer<'static>], usage: Usage) -> Result<(), Reason> {
        let old = self.chain();
        let roots = old.iter().filter(|it| certificate::is_self_issued(it)).cloned().collect();
        let system = if usage == Usage::Server { TrustStore::system().ok() } else { None };
        let others = system.into_iter().chain([TrustStore::new(roots)]).map(Arc::new);
        let candidates = self.trust.clone().into_iter().chain(others);
        let trusting: Vec<_> = candidates.filter(|trust| trust.verify(old, usage).is_ok()).collect();
        // If the trust store accepts the current certificate, it is the best guess for the trust stores of the others.
        if trusting.first().is_some_and(|trust| trust.verify(new, usage).is_ok()) {
            return Ok(());
        }
        let issued = || new.iter().filter(|it| !certificate::is_self_issued(it));
        issued()
            .try_for_each(|it| certificate::check_validity(it))
            .map_err(|error| Reason::Issuer(error.to_string()))?;
        let top = old.iter().rfind(|it| !certificate::is_self_issued(it));
        if trusting.is_empty() && top.is_some_and(|top| issued().any(|it| certificate::have_same_issuer(it, top))) {
            return Ok(());
        }
        Err(Reason::Untrusted(certificate::issuer(&new[0])))
    }

    fn check_trust(&self, new: &Self) -> Result<(), Reason> {
        let Some((old_trust, new_trust)) = self.trust_stores(new) else { return Ok(()) };
        let is_dropped = |usage: &Usage| {
            old_trust.verify(self.chain(), *usage).is_ok() && new_trust.verify(new.chain(), *usage).is_err()
        };
        if let Some(leaf) = new.chain().first()
            && self.role.usages().iter().any(is_dropped)
        {
            return Err(Reason::OwnIssuerRemoved(certificate::issuer(leaf)));
        }
        let is_valid = |it: &&CertificateDer<'_>| certificate::check_validity(it).is_ok();
        let valid = old_trust.listed.iter().filter(is_valid).count();
        if valid > 0 && removed(old_trust, new_trust).filter(is_valid).count() == valid {
            return Err(Reason::TrustReplaced);
        }
        Ok(())
    }
}

/// An authority that was renewed with its subject and key still verifies what it issued before.
fn removed<'a>(old: &'a TrustStore, new: &TrustStore) -> impl Iterator<Item = &'a CertificateDer<'static>> {
    let identity = |it: &CertificateDer<'_>| (certificate::subject(it), certificate::public_key_info(it));
    let kept: Vec<_> = new.listed.iter().map(identity).collect();
    old.listed.iter().filter(move |it| !kept.contains(&identity(it)))
}

fn lost_hosts(old: &[u8], new: &[u8]) -> Vec<String> {
    let mut lost = certificate::hosts(old);
    let mut names = certificate::hosts(new);
    if lost.is_empty() {
        let is_host = |name: &String| ServerName::try_from(name.trim_start_matches("*.")).is_ok();
        lost.extend(certificate::fallback_host(old).filter(is_host));
        names.extend(certificate::fallback_host(new));
    }
    lost.retain(|host| !names.iter().any(|name| certificate::covers(name, host)));
    lost
}

//! Runs the SASL session of one connection, and the password checks and token checks that it asks for.

use std::net::SocketAddr;
use std::sync::Arc;

use bytes::Bytes;
use tidelog_protocol::security::Secret;
use tidelog_sasl::{Nonces, Outcome, PasswordCheck, Reply, ServerSession, Step, Verdict};
use tokio::sync::Semaphore;
use tokio::time::sleep;

use super::security::ListenerSecurity;
use crate::clock::Clock;
use crate::host::random;

pub(super) struct Authenticator {
    session: ServerSession,
    clock: Clock,
    security: Arc<ListenerSecurity>,
    peer: SocketAddr,
    /// The share of the client's address in the password checks.
    password_checks: Arc<Semaphore>,
}

impl Authenticator {
    /// Returns `None` if the listener does not use SASL.
    pub(super) fn new(security: &Arc<ListenerSecurity>, peer: SocketAddr, checks: &Arc<Semaphore>) -> Option<Self> {
        Some(Self {
            session: ServerSession::new(security.sasl.clone()?, Nonces::new(Secret::new(random::<32>()))),
            clock: Clock::start(),
            security: Arc::clone(security),
            peer,
            password_checks: Arc::clone(checks),
        })
    }

    /// Whether the frame is a request for the broker, from a client with a valid login.
    pub(super) fn admits(&self, frame: &[u8]) -> bool {
        self.session.admits(frame, self.clock.now().mono)
    }

    /// Returns the reply to a frame that the session does not admit.
    pub(super) async fn reply(&mut self, frame: Bytes) -> Box<Reply> {
        let mut step = self.session.receive(frame, &self.security.logins.users.current(), self.clock.now());
        loop {
            let verdict = match step {
                Step::Reply(reply) => return reply,
                Step::CheckPassword(check) => self.check_password(check).await,
                Step::VerifyToken(token) => self.verify_token(token).await,
                _ => unreachable!("the session does not admit the frame"),
            };
            let verdict = verdict.unwrap_or_else(|| Verdict::rejected("the node could not check the credentials"));
            step = self.session.resume(verdict, &self.security.logins.users.current(), self.clock.now());
        }
    }

    /// Like [`Self::reply`], after the first login. It also reports the outcome, and delays a failure.
    pub(super) async fn reauthenticate(&mut self, frame: Bytes) -> Box<Reply> {
        // A client that has logged in does not queue behind strangers from its address.
        self.password_checks = Arc::new(Semaphore::new(1));
        let reply = self.reply(frame).await;
        match &reply.outcome {
            Outcome::LoggedIn(login) => self.security.report_login(self.peer, &login.principal, Some(login.mechanism)),
            Outcome::Failed(failure) => {
                self.security.report_sasl_failure(self.peer, failure);
                sleep(self.security.logins.limits.failed_login_delay).await;
            }
            _ => {}
        }
        reply
    }

    async fn check_password(&self, check: PasswordCheck) -> Option<Verdict> {
        let logins = &self.security.logins;
        let _address_permit = self.password_checks.acquire().await.ok()?;
        let permit = Arc::clone(&logins.password_checks).acquire_owned().await.ok()?;
        let work = move || {
            // The computation cannot be cancelled, so it keeps the permit even if the connection closes.
            let _permit = permit;
            check.run()
        };
        logins.threads.spawn_blocking(work).await.ok()
    }

    async fn verify_token(&self, token: Secret) -> Option<Verdict> {
        Some(self.security.tokens.as_ref()?.verify(&token).await)
    }
}

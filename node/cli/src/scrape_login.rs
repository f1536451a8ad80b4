//! Decides who sees the metrics that name topics and groups, on the admin port of a broker that restricts its clients.
//!
//! These logins count: a client certificate that the port requires, an account of `--http-auth`, and the password of a
//! Kafka user who may describe the cluster.

use std::future::ready;
use std::sync::Arc;

use tidelog_client::Config;
use tidelog_console::Target;
use tidelog_rest_server::{CallerTarget, Logins};
use tidelog_server::admin::ScrapeLogin;
use tidelog_service::http::Guard;
use tidelog_service::tls::ServerTls;

use crate::services::Host;

/// `target` is where the console would check passwords.
pub(crate) fn new(host: &Host<'_>, target: Target) -> ScrapeLogin {
    if host.server.admin_tls().is_some_and(ServerTls::requires_certificate) {
        return Box::new(|_| Box::pin(ready(true)));
    }
    let access = host.server.access();
    let guard = Guard::new(None, host.rules.auth.accounts(), Vec::new());
    let users = target.has_kafka_login().then(|| {
        let (bootstrap, identity) = target.into_parts();
        let callers = CallerTarget { bootstrap, identity, has_acls: host.has_authorizer };
        Arc::new(Logins::new(&access, callers, &Config::new(Vec::new())))
    });
    Box::new(move |request| {
        let authorization = request.header("authorization");
        let verdict = guard.authenticate(authorization);
        match (&users, verdict) {
            (_, Ok(())) if guard.has_accounts() => Box::pin(ready(true)),
            (Some(users), _) => {
                let users = Arc::clone(users);
                let address = access.caller(request, &guard).address;
                let authorization = authorization.map(<[u8]>::to_vec);
                Box::pin(async move { users.may_see_names(address, authorization.as_deref()).await })
            }
            (None, Err(refusal)) => {
                let delay = access.refused("console", request, &refusal);
                Box::pin(async {
                    delay.await;
                    false
                })
            }
            (None, Ok(())) => Box::pin(ready(false)),
        }
    })
}

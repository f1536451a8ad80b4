//! Creates the [users of the other workloads](super::accounts), and changes them while their clients run.
//!
//! A change revokes or denies a right, deletes a user, replaces a password or sets a quota. About a second later, the
//! rights and users are restored and the clients get the new password. Quotas stay until the faults end.

use std::collections::BTreeSet;

use tidelog_client::{CallId, Config, Failure, Input, Outcome};
use tidelog_protocol::kafka::messages::{AlterUserScramCredentialsRequest, ScramCredentialUpsertion};
use tidelog_protocol::kafka::{RequestBody, ResponseBody};
use tidelog_protocol::rng::Rng;
use tidelog_protocol::security::{AclOperation, AclPermission, PatternType, ResourceType};

use super::accounts::{self, Grant, MECHANISM, SALTED_PASSWORDS, SALTS};
use super::{changes, one};
use crate::scenario::security::ITERATIONS;
use crate::scenario::{LoginSpec, SECOND, Scenario};
use crate::workload::program::{Program, WorkloadContext};
use crate::workload::raw_connections::RawConnections;
use crate::workload::shared_state::Passwords;

/// The time after which a restoration is sent again unless it has succeeded, in microseconds.
const RETRY_INTERVAL: u64 = SECOND / 2;
/// The quotas, in bytes per second. Zero removes one.
const RATES: [u32; 3] = [0, 8_000, 40_000];

#[derive(Debug)]
pub(super) struct AccountAdmin {
    spec: LoginSpec,
    brokers: u64,
    faults_end: u64,
    grants: Vec<Grant>,
    config: Config,
    rng: Rng,
    /// A request is tagged with the number of its restoration, or with 0.
    connections: RawConnections<u64>,
    /// The passwords that the cluster is meant to have.
    passwords: Passwords,
    /// The quotas that were ever set, as user and key.
    quotas: BTreeSet<(&'static str, &'static str)>,
    /// The number of the latest restoration, and how many of its requests have yet to succeed.
    restoration: (u64, usize),
    is_restored: bool,
    /// Whether the latest restoration began after all other requests had completed, and after the faults.
    is_final: bool,
    is_draining: bool,
}

fn has_succeeded(response: &ResponseBody) -> bool {
    match response {
        ResponseBody::CreateAcls(it) => it.results.iter().all(|it| it.error_code == 0),
        ResponseBody::DeleteAcls(it) => it.filter_results.iter().all(|it| it.error_code == 0),
        ResponseBody::AlterUserScramCredentials(it) => it.results.iter().all(|it| it.error_code == 0),
        ResponseBody::AlterClientQuotas(it) => it.entries.iter().all(|it| it.error_code == 0),
        _ => false,
    }
}

impl AccountAdmin {
    pub(super) fn new(scenario: &Scenario, spec: LoginSpec, (config, rng): (Config, Rng)) -> Self {
        Self {
            spec,
            brokers: scenario.brokers.into(),
            faults_end: scenario.chaos,
            grants: accounts::grants(scenario),
            config,
            rng,
            connections: RawConnections::named("account-admin"),
            passwords: Passwords::default(),
            quotas: BTreeSet::new(),
            restoration: (0, 0),
            is_restored: false,
            is_final: false,
            is_draining: false,
        }
    }

    fn set_passwords(&self, users: impl IntoIterator<Item = &'static str>) -> RequestBody {
        let upsertion = |user: &str| {
            let nth = self.passwords.of(user);
            ScramCredentialUpsertion {
                name: user.to_owned(),
                mechanism: MECHANISM.code(),
                iterations: ITERATIONS.cast_signed(),
                salt: SALTS[nth].into(),
                salted_password: SALTED_PASSWORDS[nth].clone(),
            }
        };
        AlterUserScramCredentialsRequest {
            upsertions: users.into_iter().map(upsertion).collect(),
            ..Default::default()
        }
        .into()
    }

    fn restore(&self, now: u64) -> Vec<RequestBody> {
        let acls = self.grants.iter().map(|Grant { user, operation, pattern: (resource, pattern, name) }| {
            changes::acl(user, AclPermission::Allow, *operation, (*resource, *pattern, name))
        });
        let mut requests =
            vec![changes::create_acls(acls), changes::delete_acls(None, AclPermission::Deny, AclOperation::Any)];
        if self.spec.scram {
            requests.push(self.set_passwords(BTreeSet::from_iter(self.grants.iter().map(|grant| grant.user))));
        }
        if now >= self.faults_end {
            requests.extend(self.quotas.iter().map(|(user, key)| changes::set_quota(user, key, 0)));
        }
        requests
    }

    fn draw_change(&mut self) -> Option<RequestBody> {
        let Grant { user, operation, pattern: (resource, _, name) } = self.rng.pick(&self.grants)?.clone();
        Some(match self.rng.below(if self.spec.scram { 8 } else { 5 }) {
            0 | 1 if resource != ResourceType::Cluster => {
                // The mirror would copy a denial that names its topic literally, and so make it last.
                let pattern = if name == "*" { PatternType::Literal } else { PatternType::Prefixed };
                let denial = changes::acl(user, AclPermission::Deny, operation, (resource, pattern, &name));
                changes::create_acls([denial].into_iter())
            }
            0..=3 => changes::delete_acls(Some(user), AclPermission::Allow, operation),
            4 => {
                let key = one(&mut self.rng, &[changes::PRODUCE_QUOTA, changes::FETCH_QUOTA]);
                self.quotas.insert((user, key));
                changes::set_quota(user, key, one(&mut self.rng, &RATES))
            }
            5 => changes::delete_user(user, MECHANISM),
            _ => {
                self.passwords.change(user);
                self.set_passwords([user])
            }
        })
    }

    fn send(&mut self, requests: &[RequestBody], tag: u64, cx: &mut WorkloadContext<'_>) {
        let conn = self.connections.get_or_open(self.rng.between(1, self.brokers) as i32, &mut cx.net_effects);
        for request in requests {
            self.connections.send(conn, *request.api_key().served().end(), request, tag, &mut cx.net_effects);
        }
    }
}

impl Program for AccountAdmin {
    fn label(&self) -> String {
        "account admin".to_owned()
    }

    fn config(&self) -> Config {
        self.config.clone()
    }

    fn is_raw(&self) -> bool {
        true
    }

    fn wake(&mut self, cx: &mut WorkloadContext<'_>) {
        if self.idle() {
            return self.connections.close_all(&mut cx.net_effects);
        }
        cx.wake = Some(cx.now + RETRY_INTERVAL);
        cx.shared.passwords = self.passwords.clone();
        if self.is_draining && self.connections.has_pending() {
            return;
        }
        if !self.is_restored || self.is_draining {
            let requests = self.restore(cx.now);
            self.restoration = (self.restoration.0 + 1, requests.len());
            (self.is_restored, self.is_final) = (false, self.is_draining);
            self.send(&requests, self.restoration.0, cx);
        } else if cx.now < self.faults_end
            && self.spec.changes > 0
            && self.rng.below(self.spec.changes) < RETRY_INTERVAL
            && let Some(change) = self.draw_change()
        {
            self.is_restored = false;
            self.send(&[change], 0, cx);
            cx.shared.count_work("account_changed", 1);
            cx.wake = Some(cx.now + self.rng.between(SECOND / 20, 3 * SECOND / 2));
        }
    }

    fn on_network_input(&mut self, input: Input, cx: &mut WorkloadContext<'_>) {
        for (tag, response) in self.connections.handle(input, &mut cx.net_effects) {
            if tag == self.restoration.0 && has_succeeded(&response) {
                self.restoration.1 -= 1;
                self.is_restored = self.restoration.1 == 0;
            }
        }
    }

    fn completed(&mut self, _: CallId, _: Result<Outcome, Failure>, _: &mut WorkloadContext<'_>) {
        unreachable!("a raw program makes no calls")
    }

    fn restarted(&mut self, _: u64) -> Config {
        self.connections.reset();
        self.config()
    }

    fn drain(&mut self) {
        self.is_draining = true;
    }

    fn idle(&self) -> bool {
        self.grants.is_empty() || (self.is_final && self.is_restored)
    }

    fn waiting_for(&self) -> String {
        "the users and their rights to be restored".to_owned()
    }
}

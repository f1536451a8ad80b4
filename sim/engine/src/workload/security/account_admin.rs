//! Creates the [users of the other workloads](super::accounts), and changes them while their clients run.
//!
//! A change revokes or denies a right, deletes a user, replaces a password or sets a quota. About a second later, the
//! rights and users are restored and the clients get the new password. Quotas stay until the faults end.

use std::collections::BTreeSet;

use futures_util::future::join_all;
use tidelog_client::Config;
use tidelog_protocol::kafka::messages::{AlterUserScramCredentialsRequest, ScramCredentialUpsertion};
use tidelog_protocol::kafka::{RequestBody, ResponseBody};
use tidelog_protocol::rng::Rng;
use tidelog_protocol::security::{AclOperation, AclPermission, PatternType, ResourceType};

use super::accounts::{self, Grant, MECHANISM, SALTED_PASSWORDS, SALTS};
use super::{changes, one, send_to_any_broker};
use crate::scenario::security::ITERATIONS;
use crate::scenario::{LoginSpec, SECOND, Scenario};
use crate::workload::process::{Process, Workload};
use crate::workload::shared_state::Passwords;

/// The time after which a restoration is sent again unless it has succeeded, in microseconds.
const RETRY_INTERVAL: u64 = SECOND / 2;
/// The quotas, in bytes per second. Zero removes one.
const RATES: [u32; 3] = [0, 8_000, 40_000];

pub(super) fn workload(scenario: &Scenario, spec: LoginSpec, (config, rng): (Config, Rng)) -> Box<Workload> {
    let grants = accounts::grants(scenario);
    let admin = AccountAdmin {
        spec,
        brokers: scenario.brokers,
        faults_end: scenario.chaos,
        is_finished: grants.is_empty(),
        grants,
        rng,
        passwords: Passwords::default(),
        quotas: BTreeSet::new(),
        is_restored: false,
    };
    Workload::new("account admin", config, admin, AccountAdmin::run).connecting_as("account-admin", 9092)
}

struct AccountAdmin {
    spec: LoginSpec,
    brokers: u32,
    faults_end: u64,
    grants: Vec<Grant>,
    rng: Rng,
    /// The passwords that the cluster is meant to have.
    passwords: Passwords,
    /// The quotas that were ever set, as user and key.
    quotas: BTreeSet<(&'static str, &'static str)>,
    /// Whether a restoration has succeeded since the last change.
    is_restored: bool,
    /// Whether one has succeeded that began after the faults, and after all other requests had completed.
    is_finished: bool,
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
    async fn run(&mut self, process: Process) {
        process.waits_for("the users and their rights to be restored");
        while !self.is_finished {
            process.shared(|shared| shared.passwords = self.passwords.clone());
            if process.is_draining() {
                self.finish(&process).await;
            } else if self.is_restored {
                self.change(&process).await;
            } else {
                let pause = process.wait(RETRY_INTERVAL);
                self.is_restored = process.timeout(RETRY_INTERVAL, self.restore(&process)).await == Some(true);
                pause.await;
            }
        }
        process.close_connections();
    }

    /// Sometimes sends a change, and waits in any case.
    async fn change(&mut self, process: &Process) {
        if process.time() < self.faults_end
            && self.spec.changes > 0
            && self.rng.below(self.spec.changes) < RETRY_INTERVAL
            && let Some(change) = self.draw_change()
        {
            self.is_restored = false;
            send_to_any_broker(process, self.brokers, &[change], &mut self.rng);
            process.shared(|shared| shared.count_work("account_changed", 1));
            process.wait(self.rng.between(SECOND / 20, 3 * SECOND / 2)).await;
        } else {
            process.wait(RETRY_INTERVAL).await;
        }
    }

    /// Attempts the last restoration, and waits for the rest of the interval in which it ends.
    async fn finish(&mut self, process: &Process) {
        let began = process.time();
        // A pending request could take effect after the restoration.
        if process.connections().iter().all(|connection| connection.pending_requests() == 0) {
            self.is_finished = self.restore(process).await;
            process.set_unfinished(!self.is_finished);
        }
        process.wait(RETRY_INTERVAL - (process.time() - began) % RETRY_INTERVAL).await;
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

    /// Sends the requests that undo all changes, and returns whether all of them have succeeded.
    async fn restore(&mut self, process: &Process) -> bool {
        let acls = self.grants.iter().map(|Grant { user, operation, pattern: (resource, pattern, name) }| {
            changes::acl(user, AclPermission::Allow, *operation, (*resource, *pattern, name))
        });
        let mut requests =
            vec![changes::create_acls(acls), changes::delete_acls(None, AclPermission::Deny, AclOperation::Any)];
        if self.spec.scram {
            requests.push(self.set_passwords(BTreeSet::from_iter(self.grants.iter().map(|grant| grant.user))));
        }
        if process.time() >= self.faults_end {
            requests.extend(self.quotas.iter().map(|(user, key)| changes::set_quota(user, key, 0)));
        }
        let responses = join_all(send_to_any_broker(process, self.brokers, &requests, &mut self.rng)).await;
        responses.iter().all(|response| response.as_ref().is_some_and(has_succeeded))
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
}

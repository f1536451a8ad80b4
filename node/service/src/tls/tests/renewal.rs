//! Which stores may replace those in use.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use rcgen::{
    BasicConstraints, CertificateParams, CertifiedIssuer, DnType, ExtendedKeyUsagePurpose, IsCa, KeyPair,
    KeyUsagePurpose, SanType, date_time_ymd,
};
use tidelog_tls::{Role, Stores};

use super::{Authority, settings};

type Change = fn(&mut CertificateParams);

fn load(text: &str, role: Role) -> Stores {
    Stores::load(&settings(text).unwrap(), role).unwrap()
}

/// Returns the reason for refusing the replacement, or an empty text.
fn refusal(role: Role, old: &str, new: &str) -> String {
    load(old, role).check_replacement(&load(new, role)).err().map(|it| it.to_string()).unwrap_or_default()
}

#[track_caller]
fn assert_refused(role: Role, old: &str, new: &str, expected: &str) {
    let reason = refusal(role, old, new);
    assert!(reason.contains(expected), "expected {expected}: {reason}");
}

fn name(params: &mut CertificateParams, name: &str) {
    params.subject_alt_names.push(SanType::DnsName(name.try_into().unwrap()));
}

#[test]
fn listener_keeps_its_host_names_and_its_key_usage() {
    let ca = Authority::new();
    let old = ca.issue(|it| name(it, "a.example.com"));
    let accepted: [Change; 3] = [
        |it| name(it, "A.example.com"),
        |it| name(it, "*.example.com"),
        |it| {
            name(it, "a.example.com");
            name(it, "b.example.com");
            it.distinguished_name.push(DnType::CommonName, "other");
            it.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
        },
    ];
    for change in accepted {
        assert_eq!(refusal(Role::Server, &old, &ca.issue(change)), "");
    }
    let refused: [(Change, &str); 4] = [
        (|_| (), "not valid for a.example.com;"),
        (|it| it.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth], "wrong key usage"),
        (|it| it.key_usages = vec![KeyUsagePurpose::KeyEncipherment], "wrong key usage"),
        (|it| it.is_ca = IsCa::Ca(BasicConstraints::Unconstrained), "CA:TRUE"),
    ];
    for (change, expected) in refused {
        assert_refused(Role::Server, &old, &ca.issue(change), expected);
    }
    assert_eq!(refusal(Role::Server, &format!("{old}|allow.san.changes=true"), &ca.issue(|_| ())), "");
}

#[test]
fn client_keeps_its_principal() {
    let ca = Authority::new();
    let old = format!("{}|{}", ca.issue(|_| ()), ca.trust());
    let renamed = format!("{}|{}", ca.issue(|it| it.distinguished_name.push(DnType::CommonName, "b")), ca.trust());
    assert_refused(Role::Client, &old, &renamed, "the ACLs for CN=localhost");
    assert_eq!(refusal(Role::Client, &format!("{old}|allow.dn.changes=true"), &renamed), "");
}

#[test]
fn authority_changes_in_three_steps() {
    let first = Authority::new();
    let second = Authority::new();
    let old = first.issue(|_| ());
    let new = second.issue(|_| ());
    let both = first.trust() + second.0.pem().as_str();
    let steps = [(&old, &first.trust()), (&old, &both), (&new, &both), (&new, &second.trust())];
    let steps = steps.map(|(key, trust)| format!("{key}|{trust}|client.auth=required"));
    for role in [Role::Server, Role::Client, Role::Peer] {
        for pair in steps.windows(2) {
            assert_eq!(refusal(role, &pair[0], &pair[1]), "");
        }
        assert_refused(role, &steps[0], &steps[2], "add a new authority to the trust stores first");
        assert_refused(role, &steps[0], &steps[3], "add a new authority to the trust stores first");
        let dropped = format!("{old}|{}|client.auth=required", second.trust());
        assert_refused(role, &steps[1], &dropped, "keep that authority");
    }
    assert_eq!(load(&steps[2], Role::Peer).no_longer_trusted(&load(&steps[3], Role::Peer)).len(), 1);
}

#[test]
fn issuer_stays_the_same_without_a_trust_store() {
    let root = Authority::new();
    let middle = |name: &str| {
        let mut params = CertificateParams::default();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.distinguished_name.push(DnType::CommonName, name);
        params.use_authority_key_identifier_extension = true;
        Authority(CertifiedIssuer::signed_by(params, KeyPair::generate().unwrap(), &root.0).unwrap())
    };
    let full_chain = |issuer: &Authority| issuer.issue(|_| ()) + issuer.0.pem().as_str();
    let first = middle("first");
    let second = middle("second");
    assert_eq!(refusal(Role::Server, &full_chain(&first), &full_chain(&second)), "");
    assert_refused(Role::Server, &full_chain(&first), &first.issue(|_| ()), "intermediate certificates");
    // Both authorities have the same name.
    assert_refused(Role::Server, &root.issue(|_| ()), &Authority::new().issue(|_| ()), "is not trusted");
}

#[test]
fn trust_store_of_clients_is_not_replaced_at_once() {
    let key = Authority::new().issue(|_| ());
    let [old, new] = [Authority::new(), Authority::new()].map(|ca| format!("{key}|{}", ca.trust()));
    assert_eq!(refusal(Role::Server, &old, &new), "", "no client certificate is verified");
    let [old, new] = [old, new].map(|stores| stores + "|client.auth=requested");
    assert_refused(Role::Server, &old, &new, "none of the current certificates");
}

#[test]
fn authority_of_a_client_stays_but_its_own_certificate_may_be_removed() {
    let ca = Authority::new();
    let of_clients = Authority::new();
    let client = load(&format!("{}|{}", of_clients.issue(|_| ()), ca.trust()), Role::Client);
    let base = format!("client.auth=required|{}|{}", ca.issue(|_| ()), ca.trust());
    let check = |trusted: &str| {
        load(&format!("{base}{trusted}"), Role::Server).check_client(&load(&base, Role::Server), client.chain())
    };
    assert!(check(&of_clients.0.pem()).unwrap_err().to_string().contains("reject the client CN=localhost"));
    let listed = STANDARD.encode(&client.chain()[0]);
    assert!(check(&format!("-----BEGIN CERTIFICATE-----{listed}-----END CERTIFICATE-----")).is_ok());
}

#[test]
fn expiry_includes_the_authority_and_lifts_the_checks() {
    let mut params = CertificateParams::default();
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    params.not_after = date_time_ymd(2001, 9, 9);
    let expired = Authority(CertifiedIssuer::self_signed(params, KeyPair::generate().unwrap()).unwrap());
    let old = format!("{}|{}", expired.issue(|_| ()), expired.trust());
    assert_eq!(load(&old, Role::Server).expiry().unwrap().time, 999_993_600);
    assert_eq!(refusal(Role::Server, &old, &Authority::new().issue(|_| ())), "");
}

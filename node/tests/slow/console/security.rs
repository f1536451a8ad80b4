//! The pages for broker configs, users, ACLs and quotas.

use super::fixture::{Console, HOSTILE, HOSTILE_HTML};

/// The console acts as `User:ANONYMOUS`, who may do everything on a resource until it has an ACL.
const AUTHORIZER: [&str; 3] = [
    "--http-auth=none",
    "--config=authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "--config=allow.everyone.if.no.acl.found=true",
];

#[test]
fn broker_page_shows_sources_and_defaults_but_no_secret() {
    let rack = format!("--config=broker.rack={HOSTILE}");
    let console = Console::start(&["--config=ssl.key.password=sesame", "--config=log.retention.ms=60000", &rack]);
    console.run("partition throttle 1000", "");
    console.get("/").shows(200, "href=\"/broker?id=1\"");
    let get = |query: &str| console.get(&format!("/broker?id=1&{query}"));
    let names = |query: &str| get(query).between("<strong class=\"mono\">", "<");

    let all = get("").shows(200, HOSTILE_HTML).shows(200, ">hidden<");
    assert!(!all.text.contains("sesame") && !all.text.contains("<b>"));
    assert_eq!(names("q=sesame"), [""; 0]);
    get("q=log.retention.ms").shows(200, ">60000<").shows(200, ">604800000<").shows(200, ">set at startup<");
    get("q=leader.replication.throttled.rate").shows(200, ">dynamic, all brokers<");
    get("q=log.retention.bytes").shows(200, ">default<");
    assert_eq!(names("q=log.retention&changed=on"), ["log.retention.ms"]);
    console.get("/broker?id=7").shows(404, "Broker 7 is not running");
    console.get("/broker?id=x").shows(400, "expected a whole number");
}

#[test]
fn cluster_without_an_authorizer_says_so() {
    let console = Console::start(&[]);
    console.get("/security/acls").shows(200, "has no authorizer");
    console.get("/security/user?name=alice").shows(200, "has no authorizer").shows(200, "No quota applies");
    console.get("/security").shows(200, "No SCRAM users found").shows(200, "tidelog user create");
}

#[test]
fn user_page_has_the_acls_and_quotas_that_apply_and_names_stay_text() {
    let console = Console::start(&AUTHORIZER);
    console.run(&format!("user create {HOSTILE} --password-file=- --mechanism=SCRAM-SHA-512 --iterations=8192"), "pw");
    for line in [
        format!("acl add --allow-principal=User:{HOSTILE} --operation=Read --group={HOSTILE}").as_str(),
        "acl add --deny-principal=User:* --operation=Write --topic=pay --resource-pattern-type=prefixed",
        "acl add --allow-principal=User:CN=app --operation=Read --topic=orders",
        format!("quota set --user={HOSTILE} --client-id={HOSTILE} --producer-byte-rate=900").as_str(),
        format!("quota set --user={HOSTILE} --consumer-byte-rate=1000").as_str(),
        "quota set --user-defaults --producer-byte-rate=20 --consumer-byte-rate=30",
    ] {
        console.run(line, "");
    }
    let get = |path: &str| {
        let page = console.get(path).shows(200, "Security");
        assert!(!page.text.contains("<b>"), "{path}: {}", page.text);
        page
    };
    let resources = |path: &str| get(path).between("<td class=\"name mono\">", "<");
    let rates = |path: &str| get(path).between("<td class=\"number\">", " ");

    let users = get("/security").shows(200, HOSTILE_HTML).shows(200, ">8,192<");
    let user = format!("/security/user{}", users.between("href=\"/security/user", "\"")[0]);
    get(&user).shows(200, &format!("<h1>{HOSTILE_HTML}</h1>")).shows(200, "8,192 iterations");
    assert_eq!(resources(&user), ["pay".to_owned(), HOSTILE_HTML.replace("&amp;", "&")]);
    assert_eq!(rates(&user), ["900", "1,000", "20"]);
    assert_eq!(resources("/security/user?name=CN%3Dapp"), ["pay", "orders"]);
    assert_eq!(rates("/security/user?name=CN%3Dapp"), ["30", "20"]);

    get("/security?q=nobody").shows(200, "No SCRAM users found");
    assert_eq!(resources("/security/acls?q=cn%3D"), ["orders"]);
    assert_eq!(resources("/security/acls?type=Topic&sort=resource-name"), ["orders", "pay"]);
    assert_eq!(resources("/security/acls?type=Any&resource=payroll"), ["pay"]);
    get("/security/acls?resource=%22%3E%3Cb%3E&q=%22%3E%3Cb%3E").shows(200, "No ACLs found");
    console.get("/security/acls?type=Table").shows(400, "expected a resource type");
    assert_eq!(rates("/security/quotas?sort=-bytes-per-second"), ["1,000", "900", "30", "20"]);
    assert_eq!(rates("/security/quotas?q=default"), ["30", "20"]);
}

#[test]
fn user_without_rights_learns_which_one_is_missing() {
    let console = Console::start(&AUTHORIZER);
    console.run("user create alice --password-file=-", "pw");
    console.run("acl add --allow-principal=User:ANONYMOUS --operation=Alter --cluster", "");
    for path in ["/security/quotas", "/broker?id=1"] {
        console.get(path).shows(403, "operation DescribeConfigs on the cluster");
    }
    console.get("/security/user?name=alice").shows(200, "4,096 iterations").shows(200, "Quotas require the operation");

    console.run("acl add --deny-principal=User:ANONYMOUS --operation=Describe --cluster", "");
    for path in ["/security", "/security/acls", "/security/user?name=bob"] {
        let page = console.get(path).shows(403, "operation Describe on the cluster").shows(403, "tidelog acl add");
        assert!(!page.text.contains("alice") && !page.text.contains("kafka-cluster"), "{path}");
    }
}

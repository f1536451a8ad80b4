use base64::prelude::{BASE64_STANDARD, Engine};
use tidelog_testkit::{eventually, free_address};

use super::fixture::Node;
use crate::console::fixture::{Page, request};

fn send(node: &Node, account: &str, line: &str, form: &str) -> Page {
    request(node.admin, line, &format!("Authorization: Basic {}\r\n", BASE64_STANDARD.encode(account)), form)
}

#[test]
fn each_user_has_its_own_rights() {
    let node = Node::new();
    let rest = "tidelog.rest.auth=rest:rest-secret\nlisteners.https.ssl.keystore.location=broker.pem";
    node.write("worker", &format!("{}{rest}\nlisteners=https://{}", node.login("admin"), free_address()));
    let node = node.start("super.users=User:ANONYMOUS", "--connect worker");
    node.add_user("alice", &["--operation read --topic shared", "--operation describe --topic listed"]);
    node.ok("admin", "user alter alice --mechanism SCRAM-SHA-256 --password-file -", "alice-secret");
    for topic in ["shared", "listed", "payroll"] {
        node.ok("admin", &format!("produce {topic}"), &format!("in-{topic}\n"));
    }
    node.ok("admin", "consume payroll --group payroll --from-beginning --exit-at-end", "");
    let get = |user: &str, path: &str| send(&node, &format!("{user}:{user}-secret"), &format!("GET {path}"), "");

    request(node.admin, "GET /topics", "", "").shows(401, "Basic realm");
    get("rest", "/connectors").shows(401, "Kafka user");
    get("admin", "/topics").shows(200, "payroll");
    get("admin", "/groups").shows(200, "payroll");
    get("admin", "/").shows(200, "Controller quorum");
    get("admin", "/connectors").shows(200, "Connectors");
    send(&node, "admin:wrong", "GET /topics", "").shows(401, "Kafka user");

    for path in
        ["/", "/topics", "/groups", "/transactions", "/topic/partitions?name=shared", "/topic/groups?name=shared"]
    {
        assert!(!get("alice", path).shows(200, ">alice<").text.contains("payroll"), "{path}");
    }
    get("alice", "/topic?name=shared").shows(200, "in-shared");
    get("alice", "/topic/export?name=listed").shows(403, "may not read topic listed");
    for page in ["/topic", "/topic/partitions", "/topic/settings", "/topic/export", "/topic/groups", "/group"] {
        get("alice", &format!("{page}?name=payroll")).shows(403, "Access denied");
    }
    for path in ["/broker?id=0", "/security", "/security/acls", "/security/quotas", "/security/user?name=alice"] {
        get("admin", path).shows(200, ">admin<");
        get("alice", path).shows(403, "on the cluster");
    }
    let post = |path: &str, form| send(&node, "alice:alice-secret", &format!("POST {path}"), form);
    post("/topic/produce?name=shared", "value=x").shows(403, "Access denied");
    get("alice", "/connectors").shows(403, "Alter on the cluster");
    post("/connector?name=any", "do=pause").shows(403, "Alter on the cluster");

    node.ok("admin", "user delete alice", "");
    eventually(|| get("alice", "/topics").check(401, "Kafka user"));
    assert!(!node.log().contains("-secret"));
}

#[test]
fn schema_changes_need_the_rights_of_the_user() {
    let node = Node::new();
    node.write("registry", &node.login("admin"));
    let flags = format!("--schema-registry={} --schema-registry-config registry", free_address());
    let node = node.start("super.users=User:ANONYMOUS", &flags);
    node.add_user("alice", &["--operation write --topic own"]);
    let post = |user: &str, path: &str, form: &str| {
        send(&node, &format!("{user}:{user}-secret"), &format!("POST {path}"), form)
    };
    post("alice", "/schemas/new", "subject=own-value&schema=%22int%22").shows(303, "done=registered");
    post("alice", "/schemas/new", "subject=other-value&schema=%22int%22").shows(403, "User:alice is denied");
    post("alice", "/schema?name=own-value", "confirm=own-value&versions=all").shows(403, "Write on topic _schemas");
    post("admin", "/schema?name=own-value", "confirm=own-value&versions=all").shows(303, "done=deleted");
}

#[test]
fn shared_identity_must_be_configured_explicitly() {
    let node = Node::new();
    node.write("console", "security.protocol=SSL\nssl.truststore.location=ca.crt\nssl.keystore.location=app.pem");
    node.write("accounts", "operator:operator-secret");
    let node = node.start("", "--console-config console --http-auth accounts");
    node.ok("admin", "produce t", "in-t\n");
    let get = || send(&node, "operator:operator-secret", "GET /topic?name=t", "");
    get().shows(403, "may not read topic t");
    node.ok("admin", "acl add --allow-principal User:CN=app --topic t", "");
    get().shows(200, "in-t");
    send(&node, "admin:admin-secret", "GET /", "").shows(401, "--http-auth");
}

//! Named profiles: their files, and their precedence over other sources of client properties.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::PathBuf;

use tidelog_testkit::{Scratch, free_address};

use super::Cluster;
use crate::common::tidelog;

/// A user whose home directory is temporary.
struct User {
    home: Scratch,
}

impl User {
    /// Runs a command line that may start with variables. Returns its stdout, or its stderr if it fails.
    fn run(&self, line: &str) -> Result<String, String> {
        let mut command = tidelog();
        command.env("TIDELOG_CONFIG_DIR", "").env("HOME", self.home.path()).current_dir(self.home.path());
        for word in line.split(' ') {
            match word.split_once('=') {
                Some((name, value)) if name.starts_with("TIDELOG_") => command.env(name, value),
                _ => command.arg(word),
            };
        }
        let output = command.output();
        let text = |bytes| String::from_utf8(bytes).expect("text");
        if output.status.success() { Ok(text(output.stdout)) } else { Err(text(output.stderr)) }
    }

    #[track_caller]
    fn prints(&self, line: &str) -> String {
        self.run(line).expect(line)
    }

    #[track_caller]
    fn fails(&self, line: &str, reason: &str) {
        let stderr = self.run(line).expect_err(line);
        assert!(stderr.contains(reason), "{line}: {stderr}");
    }

    fn file(&self, profile: &str) -> PathBuf {
        self.home.join(&format!(".config/tidelog/profiles/{profile}.properties"))
    }
}

#[test]
fn profiles_select_the_cluster_in_the_documented_order() {
    let cluster = Cluster::start();
    let address = cluster.address.as_str();
    let user = User { home: Scratch::new() };
    user.prints(&format!("profile create good --set brokers={address} --use"));
    user.prints("topic create orders");

    // A command that reads this profile fails before it connects.
    let broken = format!("bootstrap.servers={address}\nsecurity.protocol=WRONG\n");
    fs::write(user.file("broken"), broken).expect("the directory exists");
    fs::copy(user.file("good"), user.home.join("good.properties")).expect("the profile exists");
    user.fails("TIDELOG_PROFILE=broken topic ls", "broken.properties: security.protocol=WRONG");
    user.prints("profile use broken");
    user.fails("topic ls", "security.protocol=WRONG");
    user.fails(&format!("topic ls --profile broken -b {address}"), "security.protocol=WRONG");
    for line in [
        "TIDELOG_PROFILE=good topic ls",
        "TIDELOG_PROFILE=broken TIDELOG_COMMAND_CONFIG=good.properties topic ls",
        "TIDELOG_COMMAND_CONFIG=missing.properties topic ls --profile good",
        "topic ls -F good.properties",
        "topic ls -X security.protocol=PLAINTEXT",
        format!("topic ls -b {address}").as_str(),
        format!("topic ls -X bootstrap.servers={address}").as_str(),
    ] {
        assert_eq!(user.prints(line), "orders\n", "{line}");
    }
    user.fails("topic ls --profile good -F good.properties", "cannot be used with");
    user.fails("topic ls --profile other", "profile other does not exist");
    user.fails("connector --profile other ls", "profile other does not exist");
    assert_eq!(user.prints("profile ls"), format!("broken  {address}  *\ngood  {address}\n"));
    user.prints("profile rm broken");
    user.fails("profile current", "no profile is in use");

    let edited = format!("\u{feff}bootstrap.servers = {address} \r\n# My laptop\r\nclient.id: me");
    let utf16: Vec<u8> = edited.encode_utf16().flat_map(u16::to_le_bytes).collect();
    for bytes in [edited.into_bytes(), utf16] {
        fs::write(user.file("edited"), bytes).expect("the directory exists");
        fs::write(user.home.join(".config/tidelog/current-profile"), "\u{feff}edited\r\n")
            .expect("the directory exists");
        assert_eq!(user.prints("topic ls"), "orders\n");
        user.prints("profile set client.id you");
        user.fails("profile set good client.id=other", "--profile NAME");
        let text = fs::read_to_string(user.file("edited")).expect("the profile is UTF-8");
        assert_eq!(text, format!("bootstrap.servers = {address} \n# My laptop\nclient.id=you\n"));
    }
}

#[test]
fn current_profile_applies_only_to_its_own_registry() {
    let cluster = Cluster::start();
    let user = User { home: Scratch::new() };
    let own = format!("https://{}", free_address());
    let other = format!("https://{}", free_address());
    // A command that uses this profile for a registry fails before it connects.
    let registry = format!("-X schema.registry.url={own} -X schema.registry.ssl.ca.location=/missing/ca.crt");
    user.prints(&format!("profile create prod -b {} {registry} --use", cluster.address));
    user.prints("topic create empty");
    user.fails("consume empty -e --schema-registry", "/missing/ca.crt");
    user.fails(&format!("consume empty -e --schema-registry {own}"), "/missing/ca.crt");
    user.fails(&format!("consume empty -e --schema-registry {other} --profile prod"), "/missing/ca.crt");
    user.prints(&format!("consume empty -e --schema-registry {other}"));
    user.prints(&format!("consume empty -e --schema-registry -X schema.registry.url={other}"));
    user.prints(&format!("TIDELOG_SCHEMA_REGISTRY_URL={other} consume empty -e --schema-registry"));
}

#[test]
fn profile_without_brokers_does_not_mean_this_machine() {
    let user = User { home: Scratch::new() };
    user.prints("profile create empty --use");
    for line in ["topic ls", "sql -e ;", "connector ls", "schema ls"] {
        user.fails(line, "profile empty names no brokers");
    }
}

#[test]
fn profile_names_the_services_of_its_cluster() {
    let user = User { home: Scratch::new() };
    user.prints(&format!("profile create other -b {} --use", free_address()));
    fs::write(user.home.join("a.sql"), "CREATE STREAM a (n INT) WITH (KAFKA_TOPIC='a', VALUE_FORMAT='JSON');")
        .expect("a file");
    for (key, line) in [
        ("sql.url", "sql -f a.sql"),
        ("sql.url", "apply -f a.sql --sql-url"),
        ("connect.url", "connector ls"),
        ("schema.registry.url", "schema ls"),
    ] {
        let address = free_address().to_string();
        user.prints(&format!("profile set {key}=http://{address}"));
        user.fails(line, &address);
        let named = free_address().to_string();
        let flag = if line.starts_with("apply") { "" } else { " --url" };
        user.fails(&format!("{line}{flag} http://{named}"), &named);
    }
}

#[test]
fn profile_is_private_and_its_secrets_are_not_shown() {
    let user = User { home: Scratch::new() };
    fs::write(user.home.join("client.properties"), "ssl.ca.location=ca.crt\nclient.id=me\n").expect("a file");
    user.prints("profile create prod -F client.properties -b localhost -X sasl.password=hunter2");
    user.prints("profile unset client.id --profile prod");
    let file = user.file("prod");
    for (path, mode) in [(file.as_path(), 0o600), (file.parent().expect("a directory"), 0o700)] {
        assert_eq!(fs::metadata(path).expect("it exists").permissions().mode() & 0o777, mode, "{path:?}");
    }
    let trust = fs::canonicalize(user.home.path()).expect("the directory exists").join("ca.crt");
    let expected = format!(
        "# {}\nbootstrap.servers=localhost:9092\nsasl.password=(hidden)\nssl.ca.location={}\n",
        file.display(),
        trust.display()
    );
    assert_eq!(user.prints("profile show prod"), expected);

    let before = fs::read_to_string(&file).expect("the profile exists");
    assert!(before.contains("sasl.password=hunter2\n"), "{before}");
    user.fails("profile create prod", "already exists");
    user.fails("profile create ../prod", "starts with a letter or digit");
    user.fails("profile set client.id=me brokers=localhost:port --profile prod", "invalid port");
    assert_eq!(fs::read_to_string(&file).expect("the profile exists"), before);
}

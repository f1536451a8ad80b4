//! `plugin.json`.

use std::path::Path;

use serde_json::{Value as Json, json};
use tidelog_sdk::protocol::{Capability, Manifest, ManifestError, check_version};

/// Parses a minimal manifest in which `field` is set.
fn with(field: &str, value: Json) -> Result<Manifest, ManifestError> {
    let mut json = json!({
        "name": "demo", "version": "1.0.0", "license": "MIT", "protocol": 1,
        "command": ["python3", "./main.py", "-v"],
        "connectors": [{"class": "a.B", "type": "sink"}],
    });
    json[field] = value;
    Manifest::parse(json.to_string().as_bytes())
}

#[test]
fn invalid_fields_are_named() {
    let sink = |field: &str, value: Json| json!([{"class": "a.B", "type": "sink", field: value}]);
    for (field, value, expected) in [
        ("name", json!("../up"), "invalid plugin name \"../up\""),
        ("version", json!("1.0"), "invalid version \"1.0\""),
        ("license", json!(" "), "license is empty"),
        ("description", json!("a\nb"), "invalid description"),
        ("protocol", json!(2), "uses protocol 2"),
        ("platform", json!("linux"), "invalid platform"),
        ("command", json!([]), "command is empty"),
        ("command", json!(["./../x"]), "invalid path \"./../x\" in command"),
        ("files", json!(["/etc"]), "invalid path \"/etc\" in files"),
        ("tests", json!([{"config": {}, "files": {"../a": ""}}]), "invalid path \"../a\" in tests"),
        ("connectors", sink("aliases", json!(["a.B"])), "class a.B is declared twice"),
        ("connectors", sink("max_tasks", json!(0)), "max_tasks of a.B"),
        ("connectors", sink("capabilities", json!(["replay"])), "only for a source"),
        ("connectors", sink("keys", json!([{"name": "k"}, {"name": "k"}])), "key k of a.B is declared twice"),
        ("connectors", sink("keys", json!([{"name": "k", "required": true, "default": ""}])), "has a default"),
    ] {
        let error = with(field, value).unwrap_err().to_string();
        assert!(error.contains(expected), "{error}");
    }
}

#[test]
fn versions_are_semantic() {
    for valid in ["0.0.0", "1.20.3-rc.1", "1.0.0-a-b+build.5"] {
        assert_eq!(check_version(valid), Ok(()));
    }
    for invalid in ["", "1", "v1.0.0", "01.0.0", "1.0.0.0", "1.0.0-", "1.0.0-a/b", "1.0.0+..", "1.+0.0"] {
        assert!(check_version(invalid).is_err(), "{invalid}");
    }
}

#[test]
fn command_resolves_only_paths_that_start_with_a_dot() {
    let command = with("files", json!([])).unwrap().command_in(Path::new("/opt/demo")).unwrap();
    assert_eq!(command.get_program(), "python3");
    assert_eq!(command.get_args().collect::<Vec<_>>(), ["/opt/demo/main.py", "-v"]);
    assert_eq!(command.get_current_dir(), None);
}

#[test]
fn refresh_replaces_descriptors_and_keeps_unknown_fields() {
    let mut manifest = with("homepage", json!("here")).unwrap();
    assert_eq!(manifest.refresh(br#"[{"class": "a.B", "type": "sink", "keys": []}]"#), Ok(false));
    let described = br#"[{"class": "a.B", "type": "sink", "capabilities": ["own_flush", "later"]}]"#;
    assert_eq!(manifest.refresh(described), Ok(true));
    assert!(manifest.refresh(b"[]").is_err());

    let rewritten = Manifest::parse(format!("\u{feff}{}", manifest.to_json()).as_bytes()).unwrap();
    assert_eq!(rewritten.other["homepage"], "here");
    assert_eq!(rewritten.connectors[0].capabilities, [Capability::OwnFlush, Capability::Unknown("later".to_owned())]);
}

#[test]
fn test_case_gets_its_temporary_directory() {
    let case = json!({"config": {"file": "${tmp}/out"}, "output": "${tmp}/out"});
    let manifest = with("tests", json!([case, {"class": "a.C", "config": {}}])).unwrap();
    let (case, tmp) = (&manifest.tests[0], Path::new("/t"));
    assert_eq!(case.config_in(tmp)["file"], "/t/out");
    assert_eq!(case.output_in(tmp).unwrap(), Path::new("/t/out"));
    assert_eq!(manifest.tested_by(case).unwrap().class, "a.B");
    assert!(manifest.tested_by(&manifest.tests[1]).is_err());
}

//! `tidelog plugin new`. `.ci/package` also builds the Rust projects.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Output;

use tidelog_sdk::protocol::{DESCRIBE_FLAG, Manifest};
use tidelog_testkit::{Command, Scratch};

use crate::common::tidelog;

fn new(scratch: &Scratch, args: &[&str]) -> Output {
    tidelog().current_dir(scratch.path()).args(["plugin", "new"]).args(args).output()
}

fn succeeded(output: Output) -> Vec<u8> {
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    output.stdout
}

fn read_manifest(project: &Path) -> Manifest {
    Manifest::parse(&fs::read(project.join("plugin.json")).unwrap()).unwrap()
}

/// Returns the text of all files below `root`, by their relative paths.
fn read_tree(root: &Path) -> BTreeMap<PathBuf, String> {
    let (mut pending, mut files) = (vec![root.to_owned()], BTreeMap::new());
    while let Some(path) = pending.pop() {
        if path.is_dir() {
            pending.extend(fs::read_dir(path).unwrap().map(|entry| entry.unwrap().path()));
        } else {
            files.insert(path.strip_prefix(root).unwrap().to_owned(), fs::read_to_string(&path).unwrap());
        }
    }
    files
}

#[test]
fn python_projects_pass_their_tests_and_match_their_manifests() {
    let scratch = Scratch::new();
    for (name, direction, class) in
        [("my_weather", "--source", "example.MyWeatherSource"), ("s3-sink", "--sink", "example.S3Sink")]
    {
        let printed = succeeded(new(&scratch, &[name, "--python", direction]));
        assert!(String::from_utf8_lossy(&printed).contains(class));
        let project = scratch.join(name);
        succeeded(Command::new("python3").args(["-m", "unittest"]).current_dir(&project).output());

        let mut manifest = read_manifest(&project);
        assert_eq!((&*manifest.name, &*manifest.connectors[0].class), (name, class));
        let described = succeeded(Command::from(manifest.command_in(&project).unwrap()).arg(DESCRIBE_FLAG).output());
        assert_eq!(manifest.refresh(&described), Ok(false));
    }
}

#[test]
fn archive_has_the_imported_modules_and_other_files_are_named() {
    let scratch = Scratch::new();
    succeeded(new(&scratch, &["demo", "--python", "--source"]));
    let project = scratch.join("demo");
    let connector = fs::read_to_string(project.join("connector.py")).unwrap();
    for (path, text) in [
        ("connector.py", &*connector.replace("import zlib", "import zlib, rows as r  # import unused")),
        ("rows.py", "def load():\n    from shop.tables import NAMES\n"),
        ("shop/__init__.py", ""),
        ("shop/tables.py", "from . import columns\nimport limits\nNAMES = []\n"),
        ("shop/columns.py", ""),
        ("shop/schema.sql", ""),
        ("limits.py", ""),
        ("unused.py", ""),
        ("data/token.txt", ""),
    ] {
        fs::create_dir_all(project.join(path).parent().unwrap()).unwrap();
        fs::write(project.join(path), text).unwrap();
    }
    for line in ["plugin pack demo", "plugin test demo --only handshake"] {
        let output = tidelog().current_dir(scratch.path()).args(line.split(' ')).output();
        let log = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.success() && log.contains("leaves out data, shop/schema.sql, unused.py: list"), "{log}");
    }
    let archive = flate2::read::GzDecoder::new(fs::File::open(scratch.join("demo-0.1.0.tar.gz")).unwrap());
    let mut archive = tar::Archive::new(archive);
    let names: Vec<_> =
        archive.entries().unwrap().map(|it| it.unwrap().path().unwrap().display().to_string()).collect();
    assert_eq!(
        names.join(" "),
        "plugin.json README.md connector.py limits.py rows.py shop/__init__.py shop/columns.py shop/tables.py \
         tidelog_connect.py"
    );
}

#[test]
fn rust_project_has_the_whole_sdk_and_its_own_names() {
    let scratch = Scratch::new();
    succeeded(new(&scratch, &["sink", "--rust", "--sink"]));
    let (project, sdk) = (scratch.join("sink"), Path::new(env!("CARGO_MANIFEST_DIR")).join("sdk/src"));
    let (copied, original) = (read_tree(&project.join("tidelog-sdk/src")), read_tree(&sdk));
    assert_eq!(copied.keys().collect::<Vec<_>>(), original.keys().collect::<Vec<_>>());

    let (manifest, files) = (read_manifest(&project), read_tree(&project));
    assert_eq!(manifest.command, ["./target/release/sink"]);
    assert_eq!(manifest.connectors[0].class, "example.SinkSink");
    assert!(files[Path::new("Cargo.toml")].contains("name = \"sink\""));
    assert!(files[Path::new("src/main.rs")].contains("run_sink::<SinkSink>"));
}

#[test]
fn bad_names_and_existing_directories_change_nothing() {
    let scratch = Scratch::new();
    fs::create_dir(scratch.join("taken")).unwrap();
    fs::write(scratch.join("taken/notes"), "mine").unwrap();
    for (args, expected) in [
        (&["taken", "--python", "--sink"][..], "./taken already exists"),
        (&["taken/inner", "--python", "--sink"], "invalid plugin name \"taken/inner\""),
        (&["Météo", "--python", "--sink"], "lowercase letters"),
        (&["", "--python", "--sink"], "invalid plugin name \"\""),
        (&["build", "--rust", "--sink"], "cargo cannot build a plugin named \"build\""),
        (&["fine", "--sink"], "--rust|--python"),
        (&["fine", "--rust", "--sink", "--source"], "cannot be used with"),
    ] {
        let output = new(&scratch, args);
        let printed = String::from_utf8_lossy(&output.stderr);
        assert!(!output.status.success() && printed.contains(expected), "{args:?}: {printed}");
    }
    assert_eq!(read_tree(scratch.path()), [("taken/notes".into(), "mine".to_owned())].into());
}

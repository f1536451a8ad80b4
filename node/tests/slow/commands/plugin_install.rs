//! `tidelog plugin pack`, `install`, `uninstall`, `list`, `search` and `describe`.

use std::fs::{self, File};
use std::io::{BufRead, BufReader, Write};
use std::net::{TcpListener, TcpStream};
use std::os::unix::fs::PermissionsExt as _;
use std::path::PathBuf;

use flate2::Compression;
use flate2::write::GzEncoder;
use serde_json::{Value, json};
use tar::EntryType::{self, Directory, Fifo, GNULongName, Link, Regular, Symlink};
use tidelog_testkit::{Command, Scratch, accept, eventually};

use crate::common::tidelog;

/// A working directory, in which `installed` is the plugin directory.
struct Fixture(Scratch);

fn descriptors() -> Value {
    json!([{"class": "acme.Sink", "type": "sink", "keys": [{"name": "url", "required": true, "doc": "The server."}]}])
}

fn manifest(version: &str) -> Value {
    json!({
        "name": "acme", "version": version, "description": "Writes to Acme.", "license": "MIT", "protocol": 1,
        "command": ["sh", "./run.sh"], "connectors": descriptors(),
    })
}

impl Fixture {
    fn new() -> Self {
        Self(Scratch::new())
    }

    fn write(&self, name: &str, content: impl AsRef<[u8]>) {
        let path = self.0.join(name);
        fs::create_dir_all(path.parent().expect("a parent")).expect("the directory is writable");
        fs::write(path, content).expect("the directory is writable");
    }

    fn read(&self, name: &str) -> Vec<u8> {
        fs::read(self.0.join(name)).unwrap_or_else(|error| panic!("{name}: {error}"))
    }

    fn write_project(&self, dir: &str, manifest: &Value) {
        self.write(&format!("{dir}/plugin.json"), manifest.to_string());
        self.write(&format!("{dir}/run.sh"), format!("echo '{}'", descriptors()));
    }

    /// Adds these versions to `hub/index.json`.
    fn publish(&self, versions: &[&str]) {
        for version in versions {
            self.write_project("project", &manifest(version));
            self.ok("pack project --output hub --update-index");
        }
    }

    fn edit_index(&self, edit: impl FnOnce(&mut Value)) {
        let mut index: Value = serde_json::from_slice(&self.read("hub/index.json")).expect("JSON");
        edit(&mut index["plugins"]);
        self.write("hub/index.json", index.to_string());
    }

    fn command(&self, line: &str) -> Command {
        let mut command = tidelog();
        command.arg("plugin").args(line.split(' ')).current_dir(self.0.path());
        command.env("TIDELOG_PLUGIN_DIR", "installed");
        command
    }

    /// Runs a command that must exit with `status`, and returns its stdout and stderr.
    fn run(&self, line: &str, status: i32) -> (String, String) {
        let output = self.command(line).output();
        let [stdout, stderr] = [output.stdout, output.stderr].map(|bytes| String::from_utf8(bytes).expect("text"));
        assert_eq!(output.status.code(), Some(status), "{line}: {stdout}{stderr}");
        (stdout, stderr)
    }

    fn ok(&self, line: &str) -> String {
        self.run(line, 0).0
    }

    /// Checks that a command fails with `expected` in its message, and installs nothing.
    fn assert_fails(&self, line: &str, expected: &str) {
        let before = self.paths("installed");
        let (_, stderr) = self.run(line, 1);
        assert!(stderr.contains(expected), "no {expected:?} in {stderr}");
        assert_eq!(self.paths("installed"), before, "{stderr}");
    }

    /// Lists everything below `dir`, except the lock file.
    fn paths(&self, dir: &str) -> Vec<String> {
        let (mut found, mut pending) = (Vec::new(), vec![self.0.join(dir)]);
        while let Some(next) = pending.pop() {
            let entries = fs::read_dir(next).into_iter().flatten().map(|entry| entry.expect("an entry").path());
            let entries: Vec<PathBuf> = entries.filter(|path| !path.ends_with(".lock")).collect();
            found.extend(
                entries.iter().map(|it| it.strip_prefix(self.0.join(dir)).expect("below").display().to_string()),
            );
            pending.extend(entries);
        }
        found.sort();
        found
    }
}

fn assert_contains(text: &str, parts: &[&str]) {
    parts.iter().for_each(|part| assert!(text.contains(part), "no {part:?} in {text}"));
}

#[test]
fn archive_depends_only_on_the_files_that_the_plugin_needs() {
    let fixture = Fixture::new();
    for dir in ["one", "two"] {
        fixture.write_project(dir, &manifest("1.0.0"));
        fixture.write(&format!("{dir}/lib/{}", "long".repeat(40)), "data");
    }
    for litter in [".git/HEAD", "target/debug/x", "lib/__pycache__/x.pyc", "run.sh~", "acme-0.9.0.tar.gz"] {
        fixture.write(&format!("two/{litter}"), "litter");
    }
    let script = File::open(fixture.0.join("two/run.sh")).expect("the file exists");
    script.set_modified(std::time::UNIX_EPOCH).expect("the file is ours");
    script.set_permissions(fs::Permissions::from_mode(0o600)).expect("the file is ours");

    let entry = fixture.ok("pack one --output a");
    assert_eq!(entry, fixture.ok("pack two --output b"));
    let archive = fixture.read("a/acme-1.0.0.tar.gz");
    assert_eq!(archive, fixture.read("b/acme-1.0.0.tar.gz"));
    let digest = ring::digest::digest(&ring::digest::SHA256, &archive);
    let sha256 = hex::encode(digest);
    let expected = json!({"any": {"url": "acme-1.0.0.tar.gz", "size": archive.len(), "sha256": sha256}});
    assert_eq!(serde_json::from_str::<Value>(&entry).expect("JSON")["archives"], expected);

    assert_contains(
        &fixture.ok("describe a/acme-1.0.0.tar.gz"),
        &["acme 1.0.0\n", "MIT", "sink acme.Sink", "(required)"],
    );
    let printed = fixture.ok(&format!("install a/acme-1.0.0.tar.gz --sha256 {}", sha256.to_uppercase()));
    assert_contains(&printed, &["installed acme 1.0.0 in installed/acme/1.0.0\n", "license  MIT\n", "(verified)"]);
    let long = format!("lib/{}", "long".repeat(40));
    assert_eq!(fixture.paths("installed/acme/1.0.0"), [".archive-sha256", "lib", &long, "plugin.json", "run.sh"]);
}

#[test]
fn directory_is_built_and_packed_but_an_archive_runs_nothing() {
    let (fixture, mut project) = (Fixture::new(), manifest("1.0.0"));
    project["build"] = json!(["sh", "-c", "echo building; mkdir -p target; cp run.sh target/run.sh"]);
    (project["command"], project["platform"]) = (json!(["sh", "./target/run.sh"]), json!("native"));
    (project["files"], project["connectors"]) = (json!(["LICENSE"]), json!([]));
    fixture.write_project("acme", &project);
    fixture.assert_fails("install acme", "could not read acme/LICENSE");
    fixture.write("COPYING", "terms");
    std::os::unix::fs::symlink("../COPYING", fixture.0.join("acme/LICENSE")).expect("the directory is writable");

    let result: Value = serde_json::from_str(&fixture.ok("install acme --json")).expect("only JSON is on stdout");
    assert_eq!((&result["classes"], &result["verified"]), (&json!(["acme.Sink"]), &json!(false)));
    assert_eq!(fixture.read("installed/acme/1.0.0/LICENSE"), b"terms");
    let installed: Value = serde_json::from_slice(&fixture.read("installed/acme/1.0.0/plugin.json")).expect("JSON");
    assert_eq!(installed["platform"], tidelog_sdk::protocol::native_platform());

    let mut failing = manifest("2.0.0");
    failing["build"] = json!(["false"]);
    fixture.write_project("failing", &failing);
    fixture.assert_fails("install ./failing", "`false` failed");
    fixture.write("x.tar.gz", archive(&failing, "", &[]));
    fixture.ok("install x.tar.gz");
}

#[test]
fn install_chooses_the_newest_compatible_release() {
    let fixture = Fixture::new();
    fixture.publish(&["1.10.0", "1.9.0", "1.9.0", "2.0.0-rc.1", "3.0.0", "4.0.0"]);
    fixture.edit_index(|entries| {
        assert_eq!(entries.as_array().map(Vec::len), Some(5), "packing a version again replaces its entry");
        entries[3]["protocol"] = json!(2);
        entries[4]["archives"] = json!({"other-machine": entries[4]["archives"]["any"]});
    });
    assert_contains(&fixture.ok("search ACME.sink writes --index hub"), &["acme  1.10.0   MIT      Writes to Acme.\n"]);
    assert_contains(&fixture.ok("describe acme --index hub"), &["acme 1.10.0\n", "4.0.0 (MIT), has no archive for"]);
    assert_contains(&fixture.ok("install acme --index hub/index.json"), &["installed acme 1.10.0", "(verified)"]);
    assert_contains(&fixture.run("install acme@1.9.0 --index hub", 0).1, &["workers load the newer acme 1.10.0"]);
    assert_contains(&fixture.ok("list"), &["acme  1.10.0  ", "acme  1.9.0 (unused)  MIT      acme.Sink\n"]);
    assert_contains(&fixture.ok("describe acme"), &["installed  1.9.0 in ", "url  string  (required)  The server.\n"]);

    fixture.assert_fails("install acme@3.0.0 --index hub", "needs plugin protocol 2");
    fixture.assert_fails("install acme@5.0.0 --index hub", "choose one of 4.0.0, 3.0.0, 1.10.0, 1.9.0, 2.0.0-rc.1");
    fixture.assert_fails("install acne --index hub", "did you mean acme?");
    fixture.assert_fails("install project --index hub", "write ./project for the directory");
    fixture.assert_fails("search debezium --index hub", "Java connectors");
    fixture.assert_fails("search --index project/plugin.json", "is not a plugin index");

    assert_eq!(fixture.ok("uninstall acme@1.10.0"), "uninstalled acme 1.10.0\n");
    fixture.assert_fails("uninstall acme@1.10.0", "is not installed");
    fixture.assert_fails("uninstall ../hub", "invalid plugin name");
    fixture.assert_fails("uninstall project --plugin-dir .", "is a plugin's own directory");
    assert_eq!(fixture.ok("uninstall acme"), "uninstalled acme 1.9.0\n");
    assert!(fixture.paths("installed").is_empty());
}

#[test]
fn installed_version_is_replaced_only_on_request() {
    let fixture = Fixture::new();
    fixture.write_project("project", &manifest("1.0.0"));
    fixture.write("project/old", "");
    fixture.ok("install ./project");
    assert_contains(&fixture.ok("install ./project"), &["is already installed"]);
    fs::rename(fixture.0.join("project/old"), fixture.0.join("project/new")).expect("the directory is writable");
    fixture.assert_fails("install ./project", "--force");
    fixture.ok("install ./project --force");
    assert_eq!(fixture.paths("installed/acme/1.0.0"), [".archive-sha256", "new", "plugin.json", "run.sh"]);
    assert!(!fixture.0.join("installed/.staging").exists());
}

#[test]
fn archive_must_match_its_entry() {
    let fixture = Fixture::new();
    fixture.publish(&["1.0.0"]);
    let index = fixture.read("hub/index.json");
    for (pointer, value, expected) in [
        ("/0/archives/any/sha256", json!("0".repeat(64)), "the archive's SHA-256 is"),
        ("/0/archives/any/sha256", json!(""), "skipping entry 1"),
        ("/0/archives/any/size", json!(10), "has more than 10 bytes"),
        ("/0/archives/any/size", json!(1_000_000), "the index states 1000000"),
        ("/0/archives/any/url", json!("absent.tar.gz"), "could not read hub/absent.tar.gz"),
        ("/0/version", json!("1.0.1"), "states the version 1.0.1, but the plugin has 1.0.0"),
        ("/0/version", json!("../1.0.0"), "skipping entry 1"),
        ("/0/license", json!("\u{1b}[2J0BSD"), "states the license \\u001b[2J0BSD, but the plugin has MIT"),
    ] {
        fixture.write("hub/index.json", &index);
        fixture.edit_index(|entries| *entries.pointer_mut(pointer).expect("the field exists") = value);
        fixture.assert_fails("install acme --index hub", expected);
    }
    assert_contains(&fixture.ok("search --index hub"), &["\\u001b[2J0BSD"]);
    fixture.assert_fails(&format!("install hub/acme-1.0.0.tar.gz --sha256 {}", "0".repeat(64)), "was expected");
}

/// An entry of a tar file: its type, path, stated size and content.
type RawEntry<'a> = (EntryType, &'a str, u64, &'a [u8]);

/// Returns an archive of a plugin below `prefix`, followed by `more`. Nothing is checked, and all files are setuid.
fn archive(manifest: &Value, prefix: &str, more: &[RawEntry<'_>]) -> Vec<u8> {
    let (text, paths) = (manifest.to_string(), ["plugin.json", "run.sh"].map(|name| format!("{prefix}{name}")));
    let plugin = [(Regular, &*paths[0], text.len() as u64, text.as_bytes()), (Regular, &*paths[1], 0, &b""[..])];
    let mut tar = tar::Builder::new(GzEncoder::new(Vec::new(), Compression::fast()));
    for (kind, path, size, content) in plugin.iter().chain(more) {
        let mut header = tar::Header::new_gnu();
        header.as_old_mut().name[..path.len()].copy_from_slice(path.as_bytes());
        header.set_entry_type(*kind);
        header.set_size(*size);
        header.set_mode(0o6777);
        header.set_cksum();
        tar.append(&header, *content).expect("a Vec accepts writes");
    }
    tar.into_inner().and_then(GzEncoder::finish).expect("a Vec accepts writes")
}

#[test]
fn unsafe_or_damaged_archive_installs_nothing() {
    let fixture = Fixture::new();
    let (outside, long_name) = (fixture.0.join("outside").display().to_string(), vec![b'a'; 1 << 20]);
    let with = |kind, path: &str| archive(&manifest("1.0.0"), "", &[(kind, path, 0, b"")]);
    let with_field = |key: &str, value: Value| {
        let mut manifest = manifest("1.0.0");
        manifest[key] = value;
        archive(&manifest, "", &[])
    };
    let names: Vec<String> = (0..10_000).map(|number| number.to_string()).collect();
    let many: Vec<RawEntry<'_>> = names.iter().map(|name| (Regular, name.as_str(), 0, &b""[..])).collect();
    let valid = with(Regular, "valid");
    let mut wrong_crc = valid.clone();
    wrong_crc[valid.len() - 6] ^= 1;
    for (bytes, expected) in [
        (with(Regular, "../../../outside"), "has .. in its path"),
        (with(Regular, &outside), "has an absolute path"),
        (with(Symlink, "link"), "is a link"),
        (with(Link, "link"), "is a link"),
        (with(Fifo, "pipe"), "is neither a regular file nor a directory"),
        (with(Regular, "./plugin.json"), "occurs twice"),
        (with(Regular, "run.sh/x"), "for a file and for a directory"),
        (with(Directory, ".archive-sha256"), "could not write"),
        (archive(&manifest("1.0.0"), "", &many), "more than 10000 files"),
        (archive(&manifest("1.0.0"), "", &[(Regular, "huge", 1 << 30, b"")]), "unpacks to more than"),
        (archive(&manifest("1.0.0"), "", &[(GNULongName, "name", 1 << 20, &long_name)]), "too large"),
        (archive(&manifest("1.0.0"), "", &[(Regular, "short", 1 << 20, b"x")]), "damaged or truncated"),
        (archive(&manifest("1.0.0"), "a/b/", &[]), "has no plugin.json"),
        (archive(&manifest("1.0.0"), "a/b/", &[(Regular, "a/x.jar", 0, b"")]), "Java connectors"),
        (valid[..valid.len() / 2].to_vec(), "damaged or truncated"),
        (wrong_crc, "damaged or truncated"),
        (b"<html>".to_vec(), "not a .tar.gz"),
        (with_field("name", json!("../outside")), "invalid plugin name"),
        (with_field("version", json!("../../outside")), "invalid version"),
        (with_field("platform", json!("other-machine")), "is built for other-machine"),
        (with_field("command", json!(["./absent"])), "lacks ./absent"),
        (with_field("connectors", json!([])), "lists no connectors"),
    ] {
        fixture.write("x.tar.gz", bytes);
        fixture.assert_fails("install x.tar.gz", expected);
    }
    assert_eq!(fixture.paths(""), ["installed", "x.tar.gz"]);
}

#[test]
fn archive_from_tar_installs_without_its_special_permissions() {
    let fixture = Fixture::new();
    for (version, prefix) in [("1.0.0", "./"), ("2.0.0", "acme/")] {
        fixture.write("x.tgz", archive(&manifest(version), prefix, &[(Directory, prefix, 0, b"")]));
        fixture.ok("install x.tgz");
        let script =
            fs::metadata(fixture.0.join(&format!("installed/acme/{version}/run.sh"))).expect("it is installed");
        assert_eq!(script.permissions().mode() & 0o7722, 0o700);
    }
}

/// Accepts a request for `path`, and sends the head of a response with a body of `length` bytes.
fn respond(listener: &TcpListener, path: &str, status: &str, length: usize) -> TcpStream {
    let mut stream = accept(listener);
    let head: Vec<_> = BufReader::new(&stream).lines().map_while(Result::ok).take_while(|it| !it.is_empty()).collect();
    assert_eq!(head[0], format!("GET {path} HTTP/1.1"));
    write!(stream, "HTTP/1.1 {status}\r\nConnection: close\r\nContent-Length: {length}\r\n\r\n").expect("it is open");
    stream
}

#[test]
fn download_follows_redirects_and_a_kill_leaves_nothing_installed() {
    let fixture = Fixture::new();
    fixture.publish(&["1.0.0"]);
    let (index, archive) = (fixture.read("hub/index.json"), fixture.read("hub/acme-1.0.0.tar.gz"));
    let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
    let line = format!("install acme --index http://{}/old/", listener.local_addr().expect("an address"));
    let start_download = || {
        let child = fixture.command(&line).spawn();
        respond(&listener, "/old/index.json", "302 Found\r\nLocation: ../new/index.json", 0);
        respond(&listener, "/new/index.json", "200 OK", index.len()).write_all(&index).expect("it is open");
        let mut download = respond(&listener, "/new/acme-1.0.0.tar.gz", "200 OK", archive.len());
        download.write_all(&archive[..100]).expect("it is open");
        (child, download)
    };

    let (mut child, _download) = start_download();
    eventually(|| fs::metadata(fixture.0.join("installed/.staging/archive.tar.gz")));
    child.kill();
    assert_eq!(fixture.ok("list"), "");

    let (mut child, mut download) = start_download();
    download.write_all(&archive[100..]).expect("it is open");
    assert!(child.wait().success());
    assert_eq!(fixture.paths("installed")[..2], ["acme", "acme/1.0.0"]);
}

#[test]
fn only_a_local_index_can_name_a_project_to_build() {
    let fixture = Fixture::new();
    fixture.write_project("hub/acme", &manifest("1.0.0"));
    let entry = json!({"name": "acme", "version": "1.0.0", "license": "MIT", "protocol": 1, "source": "acme"});
    let index = json!({"plugins": [entry]}).to_string();
    fixture.write("hub/index.json", format!("\u{feff}// Examples\r\n{index}\r\n"));
    let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
    let url = format!("http://{}/", listener.local_addr().expect("an address"));
    let server = std::thread::spawn(move || {
        respond(&listener, "/index.json", "200 OK", index.len()).write_all(index.as_bytes()).expect("it is open");
        respond(&listener, "/index.json", "404 Not Found", 0);
    });
    fixture.assert_fails(&format!("install acme --index {url}"), "has no archive for");
    fixture.assert_fails(&format!("install acme --index {url}"), "returned HTTP 404");
    fixture.assert_fails(&format!("install {url}acme.tar.gz"), "needs a checksum");
    server.join().expect("the server ran");
    assert_contains(&fixture.ok("install acme --index hub"), &["installed acme 1.0.0"]);
}

#[test]
fn example_installs_from_the_index_of_the_repository() {
    let (fixture, index) = (Fixture::new(), concat!(env!("CARGO_MANIFEST_DIR"), "/plugins"));
    let output = fixture.command("install directory-source --index").arg(index).output();
    assert!(output.status.success(), "{output:?}");
    assert_contains(&fixture.ok("describe directory-source"), &["source example.DirectorySource\n"]);
}

//! `tidelog plugin new`: creates a project from an example plugin, with a copy of the SDK.
//!
//! node/cli/templates/README.md explains where the embedded files come from.

use std::fs;
use std::io::{self, Write};
use std::path::Path;

use clap::{ArgGroup, Args};
use tidelog_sdk::protocol::check_name;

use crate::error::CommandError;
use crate::output::stdout;

/// Embeds files of a directory of this package, as pairs of a path and a text.
macro_rules! embed {
    ($directory:literal: $($path:literal),+) => {
        &[$(($path, include_str!(concat!("../../", $directory, "/", $path)))),+]
    };
}

type Files = &'static [(&'static str, &'static str)];

const PYTHON_SDK: Files = embed!("templates/directory-source": "tidelog_connect.py");
const RUST_SDK: Files = embed!("templates/sdk":
    "batch.rs", "config.rs", "error.rs", "lib.rs", "link.rs", "plugin.rs", "record.rs", "sink.rs", "source.rs",
    "testing.rs",
    "value.rs", "protocol/descriptor.rs", "protocol/frame.rs", "protocol/manifest.rs", "protocol/message.rs",
    "protocol/mod.rs", "protocol/rows.rs"
);
const RUST_SDK_MANIFEST: &str = include_str!("../../templates/sdk.toml");
const RUST_PROJECT_MANIFEST: &str = include_str!("../../templates/project.toml");

/// Cargo refuses programs named like its own directories, and the project already has a package `tidelog-sdk`.
const RESERVED_IN_RUST: [&str; 5] = ["build", "deps", "examples", "incremental", "tidelog-sdk"];

/// Arguments of `tidelog plugin new`.
#[derive(Clone, Debug, Args)]
#[command(group(ArgGroup::new("language").required(true)), group(ArgGroup::new("direction").required(true)))]
pub(crate) struct NewArgs {
    /// Name of the plugin, and of the directory to create in the current one
    pub(crate) name: String,
    /// Write the connector in Rust
    #[arg(long, group = "language")]
    pub(crate) rust: bool,
    /// Write the connector in Python
    #[arg(long, group = "language")]
    pub(crate) python: bool,
    /// Start from a source, which reads an external system and writes to topics
    #[arg(long, group = "direction")]
    pub(crate) source: bool,
    /// Start from a sink, which reads topics and writes to an external system
    #[arg(long, group = "direction")]
    pub(crate) sink: bool,
}

/// An example plugin.
struct Template {
    /// The names of the plugin and of its connector's type, which are replaced in all files.
    name: &'static str,
    type_name: &'static str,
    files: Files,
}

impl NewArgs {
    fn template(&self) -> Template {
        let (name, type_name, files): (_, _, Files) = match (self.rust, self.source) {
            (true, true) => (
                "file-source",
                "FileSource",
                embed!("templates/file-source": "src/main.rs", "plugin.json", "README.md"),
            ),
            (true, false) => {
                ("file-sink", "FileSink", embed!("templates/file-sink": "src/main.rs", "plugin.json", "README.md"))
            }
            (false, true) => (
                "directory-source",
                "DirectorySource",
                embed!("templates/directory-source": "connector.py", "test_connector.py", "plugin.json", "README.md"),
            ),
            (false, false) => (
                "directory-sink",
                "DirectorySink",
                embed!("templates/directory-sink": "connector.py", "test_connector.py", "plugin.json", "README.md"),
            ),
        };
        Template { name, type_name, files }
    }

    /// Returns the name of the connector's type: `WeatherSource` for a source named `weather` or `weather-source`.
    fn type_name(&self) -> String {
        let capitalize = |word: &str| word[..1].to_uppercase() + &word[1..];
        let stem: String = self.name.split(['-', '_']).filter(|word| !word.is_empty()).map(capitalize).collect();
        let suffix = if self.source { "Source" } else { "Sink" };
        if stem.ends_with(suffix) && stem != suffix { stem } else { stem + suffix }
    }

    /// Returns the paths and texts of the project's files.
    fn files(&self) -> Vec<(String, String)> {
        let (template, type_name) = (self.template(), self.type_name());
        let rename = |text: &str| text.replace(template.type_name, &type_name).replace(template.name, &self.name);
        let mut files: Vec<_> = template.files.iter().map(|&(path, text)| (path.to_owned(), rename(text))).collect();
        let mut add = |path: &str, text: &str| files.push((path.to_owned(), text.to_owned()));
        if self.rust {
            add(".gitignore", "/target/\n/*.tar.gz\n");
            add("Cargo.toml", &RUST_PROJECT_MANIFEST.replace("PLUGIN_NAME", &self.name));
            add("tidelog-sdk/Cargo.toml", &RUST_SDK_MANIFEST.replace("SDK_VERSION", env!("CARGO_PKG_VERSION")));
            RUST_SDK.iter().for_each(|(path, text)| add(&format!("tidelog-sdk/src/{path}"), text));
        } else {
            add(".gitignore", "__pycache__/\n/*.tar.gz\n");
            PYTHON_SDK.iter().for_each(|(path, text)| add(path, text));
        }
        files
    }
}

pub(super) fn run(args: &NewArgs) -> Result<(), CommandError> {
    let name = &args.name;
    check_name(name).map_err(|error| error.to_string())?;
    if args.rust && RESERVED_IN_RUST.contains(&name.as_str()) {
        return Err(format!("cargo cannot build a plugin named {name:?}: choose another name").into());
    }
    let directory = Path::new(name);
    fs::create_dir(directory).map_err(|error| match error.kind() {
        io::ErrorKind::AlreadyExists => format!("./{name} already exists: choose another name, or remove it first"),
        _ => format!("cannot create ./{name} ({error}): run the command in a directory that you can write to"),
    })?;
    if let Err(error) = write_files(directory, &args.files()) {
        // The directory is new, so it holds nothing of the user's.
        let _ = fs::remove_dir_all(directory);
        return Err(format!("cannot write to ./{name} ({error}): fix the cause and run the command again").into());
    }

    let mut out = stdout();
    writeln!(out, "Created ./{name} with the connector example.{}.", args.type_name())?;
    writeln!(out, "Edit {name}/{}, and check it with:", if args.rust { "src/main.rs" } else { "connector.py" })?;
    writeln!(out, "  tidelog plugin test {name}")?;
    Ok(out.flush()?)
}

fn write_files(directory: &Path, files: &[(String, String)]) -> io::Result<()> {
    for (path, text) in files {
        let path = directory.join(path);
        fs::create_dir_all(path.parent().unwrap_or(directory))?;
        fs::write(path, text)?;
    }
    Ok(())
}

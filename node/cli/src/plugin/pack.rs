//! `tidelog plugin pack`: builds a plugin and writes its archive.

use std::fs;
use std::path::{Path, PathBuf};

use clap::Args;
use serde_json::json;
use tidelog_service::info;

use crate::client::print_result;
use crate::error::CommandError;
use tidelog_worker::plugins::index::{self, Entry, INDEX_FILE};
use tidelog_worker::plugins::pack::Package;
use tidelog_worker::plugins::{project, replace_file};

/// Arguments of `tidelog plugin pack`.
#[derive(Clone, Debug, Args)]
pub(crate) struct PackArgs {
    /// Directory of the plugin, with its plugin.json
    #[arg(value_name = "DIR", default_value = ".")]
    dir: PathBuf,
    /// Write the archive to this directory
    #[arg(short, long, value_name = "DIR", default_value = ".")]
    output: PathBuf,
    /// Add the archive to index.json in the output directory, and create that file if it is missing
    #[arg(long)]
    update_index: bool,
}

/// Builds the project in `dir` and selects its files.
pub(super) fn build(dir: &Path) -> Result<Package, String> {
    let manifest = project::prepare(dir).map_err(|error| error.to_string())?;
    let package = Package::new(dir, manifest).map_err(|error| error.to_string())?;
    package.warn_of_omissions();
    Ok(package)
}

pub(super) fn run(args: &PackArgs) -> Result<(), CommandError> {
    let output = args.output.display();
    if args.output.to_string_lossy().ends_with(".tar.gz") {
        return Err(
            format!("--output {output} is invalid: pass a directory, in which the archive gets its name").into()
        );
    }
    let package = build(&args.dir)?;
    fs::create_dir_all(&args.output).map_err(|error| format!("could not create {output} ({error}): check --output"))?;
    let file = args.output.join(package.file_name());
    let checksum = replace_file(&file, |out| package.write(out));
    let checksum = checksum.map_err(|error| format!("{}: {error}", file.display()))?;
    info!("wrote {}", file.display());
    let entry = Entry::of_archive(&package.manifest, package.file_name(), checksum);
    if args.update_index {
        let index = args.output.join(INDEX_FILE);
        index::add_entry(&index, &entry).map_err(|error| error.to_string())?;
        info!("added {} {} to {}", entry.name, entry.version, index.display());
    }
    print_result(true, &json!(entry), "")
}

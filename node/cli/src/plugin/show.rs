//! `tidelog plugin list`, `search` and `describe`. They run no code of a plugin.

use std::fs::File;
use std::io::{self, Write};
use std::path::Path;

use clap::Args;
use serde_json::{Value as Json, json};
use tidelog_sdk::protocol::{Descriptor, Manifest};
use tidelog_service::{info, warn};

use super::flags::{DirFlags, IndexFlags, is_name, name_and_version, not_in_index};
use crate::client::print_json;
use crate::error::CommandError;
use crate::output;
use tidelog_worker::plugins::index::{Entry, Index};
use tidelog_worker::plugins::{Installed, archive, discovery, read_manifest};

/// Arguments of `tidelog plugin list`.
#[derive(Clone, Debug, Args)]
pub(crate) struct ListArgs {
    #[command(flatten)]
    dir: DirFlags,
    /// Print one JSON object per line
    #[arg(long)]
    json: bool,
}

/// Arguments of `tidelog plugin search`.
#[derive(Clone, Debug, Args)]
pub(crate) struct SearchArgs {
    /// Show the plugins that have all these words in their name, description or classes [default: all plugins]
    #[arg(value_name = "TEXT")]
    words: Vec<String>,
    #[command(flatten)]
    index: IndexFlags,
    /// Print one JSON object per line
    #[arg(long)]
    json: bool,
}

/// Arguments of `tidelog plugin describe`.
#[derive(Clone, Debug, Args)]
pub(crate) struct DescribeArgs {
    /// NAME or NAME@VERSION of a plugin that is installed or in the index, or the path of an archive or directory
    #[arg(value_name = "PLUGIN")]
    plugin: String,
    #[command(flatten)]
    index: IndexFlags,
    #[command(flatten)]
    dir: DirFlags,
    /// Print one JSON object per line
    #[arg(long)]
    json: bool,
}

/// Returns all versions of all plugins in `root`, and logs what was skipped.
fn installed_versions(root: &Path) -> Vec<Installed> {
    let mut warnings = Vec::new();
    let roots = root.exists().then(|| root.to_owned()).into_iter().chain(discovery::bundled());
    let plugins: Vec<_> = roots.flat_map(|root| discovery::all_versions(&root, &mut warnings)).collect();
    warnings.iter().for_each(|warning| warn!("{warning}"));
    plugins
}

pub(super) fn list(args: &ListArgs) -> Result<(), CommandError> {
    let root = args.dir.dir()?;
    let (plugins, mut rows, mut out) = (installed_versions(&root), Vec::new(), output::stdout());
    if plugins.is_empty() {
        info!("no plugins are installed in {}: find some with `tidelog plugin search`", root.display());
    }
    for (at, plugin) in plugins.iter().enumerate() {
        let Entry { name, version, description, license, classes, .. } = Entry::of(&plugin.manifest);
        let is_newest = at == 0 || plugins[at - 1].manifest.name != name;
        if args.json {
            let value = json!({
                "name": name, "version": version, "description": description, "license": license, "classes": classes,
                "dir": plugin.dir.to_string_lossy(), "newest": is_newest,
            });
            print_json(&mut out, &value)?;
        } else {
            rows.push([
                name,
                if is_newest { version } else { format!("{version} (unused)") },
                license,
                classes.join(", "),
            ]);
        }
    }
    if !rows.is_empty() {
        output::print_table(&mut out, ["NAME", "VERSION", "LICENSE", "CLASSES"], rows)?;
    }
    Ok(out.flush()?)
}

pub(super) fn search(args: &SearchArgs) -> Result<(), CommandError> {
    let (index, query) = (args.index.read()?, args.words.join(" "));
    let is_match = |entry: &&Entry| {
        let text = format!("{} {} {}", entry.name, entry.description, entry.classes.join(" ")).to_lowercase();
        query.to_lowercase().split_whitespace().all(|word| text.contains(word))
    };
    let plugins = index.entries.chunk_by(|left, right| left.name == right.name);
    let plugins = plugins.filter_map(|versions| Index::preferred(&versions.iter().collect::<Vec<_>>()));
    let found: Vec<&Entry> = plugins.filter(is_match).collect();
    if found.is_empty() {
        return Err(CommandError::Failed(format!(
            "no plugin in the index {} matches {query:?}: try other words or another --index, or run a Java connector \
             as \"Java connectors\" in docs/connect/plugins.md shows",
            index.location
        )));
    }
    let mut out = output::stdout();
    if args.json {
        found.iter().try_for_each(|entry| print_json(&mut out, &entry_json(entry)))?;
    } else {
        let row = |entry: &Entry| {
            let Entry { name, version, license, description, .. } = entry.clone();
            [name, version, license, entry.obstacle().map(|why| format!("({why}) ")).unwrap_or_default() + &description]
        };
        output::print_table(
            &mut out,
            ["NAME", "VERSION", "LICENSE", "DESCRIPTION"],
            found.into_iter().map(row).collect(),
        )?;
    }
    Ok(out.flush()?)
}

fn entry_json(entry: &Entry) -> Json {
    let mut value = json!(entry);
    value["compatible"] = json!(entry.obstacle().is_none());
    value
}

/// The details of a plugin to display.
struct Description {
    summary: Entry,
    /// Empty if only the index has the plugin.
    connectors: Vec<Descriptor>,
    installed: Vec<Installed>,
    available: Vec<Entry>,
}

impl Description {
    fn of(manifest: &Manifest) -> Self {
        let (summary, connectors) = (Entry::of(manifest), manifest.connectors.clone());
        Self { summary, connectors, installed: Vec::new(), available: Vec::new() }
    }

    fn of_path(path: &Path) -> Result<Self, String> {
        if path.is_dir() {
            return Ok(Self::of(&read_manifest(path).map_err(|error| error.to_string())?));
        }
        let shown = path.display();
        let file = File::open(path).map_err(|error| format!("could not read {shown} ({error}): check the path"))?;
        Ok(Self::of(&archive::inspect(file).map_err(|error| format!("cannot describe {shown}: {error}"))?.manifest))
    }

    fn of_name(args: &DescribeArgs) -> Result<Self, String> {
        let (name, version) = name_and_version(&args.plugin)?;
        let is_wanted = |found: &str| version.as_ref().is_none_or(|version| version.to_string() == found);
        let mut installed = installed_versions(&args.dir.dir()?);
        installed.retain(|plugin| plugin.manifest.name == name && is_wanted(&plugin.manifest.version));
        let index = args.index.read();
        let mut available = index.as_ref().map(|index| index.versions(name)).unwrap_or_default();
        available.retain(|entry| is_wanted(&entry.version));
        let description = match (installed.first(), Index::preferred(&available), &index) {
            (Some(newest), ..) => Self::of(&newest.manifest),
            (None, Some(entry), _) => {
                Self { summary: entry.clone(), connectors: Vec::new(), installed: Vec::new(), available: Vec::new() }
            }
            (None, None, Ok(index)) => return Err(not_installed(&args.plugin, &not_in_index(index, &args.plugin))),
            (None, None, Err(why)) => return Err(not_installed(&args.plugin, why)),
        };
        if let (Err(why), Some(_)) = (&index, args.index.configured()) {
            warn!("{why}");
        }
        Ok(Self { installed, available: available.into_iter().cloned().collect(), ..description })
    }

    fn to_json(&self) -> Json {
        let Entry { name, version, description, license, classes, .. } = &self.summary;
        let installed = |it: &Installed| json!({"version": it.manifest.version, "dir": it.dir.to_string_lossy()});
        json!({
            "name": name, "version": version, "description": description, "license": license, "classes": classes,
            "connectors": self.connectors,
            "installed": self.installed.iter().map(installed).collect::<Vec<_>>(),
            "available": self.available.iter().map(entry_json).collect::<Vec<_>>(),
        })
    }

    fn print(&self, out: &mut impl Write) -> io::Result<()> {
        let Entry { name, version, description, license, classes, .. } = &self.summary;
        writeln!(out, "{name} {version}")?;
        if !description.is_empty() {
            writeln!(out, "  {description}")?;
        }
        writeln!(out, "  license    {license}")?;
        writeln!(out, "  classes    {}", classes.join(", "))?;
        for plugin in &self.installed {
            writeln!(out, "  installed  {} in {}", plugin.manifest.version, plugin.dir.display())?;
        }
        for entry in &self.available {
            let origin = entry.obstacle().unwrap_or_else(|| match entry.archive() {
                Some(archive) => format!("{} bytes, sha256 {}", archive.size, archive.sha256),
                None => "built from source".to_owned(),
            });
            writeln!(out, "  available  {} ({}), {origin}", entry.version, entry.license)?;
        }
        for connector in &self.connectors {
            writeln!(out)?;
            writeln!(out, "{} {}", connector.kind.name(), connector.class)?;
            let rows = connector.keys.iter().map(|key| {
                let default =
                    if key.required { "(required)".to_owned() } else { key.default.clone().unwrap_or_default() };
                let kind = json!(key.kind).as_str().unwrap_or_default().to_owned();
                [format!("  {}", key.name), kind, default, key.doc.clone()]
            });
            output::print_table(out, ["  KEY", "TYPE", "DEFAULT", "DESCRIPTION"], rows.collect())?;
        }
        Ok(())
    }
}

fn not_installed(plugin: &str, why_not_in_index: &str) -> String {
    format!("{plugin} is not installed, and {why_not_in_index}")
}

pub(super) fn describe(args: &DescribeArgs) -> Result<(), CommandError> {
    let description = match is_name(&args.plugin) {
        true => Description::of_name(args)?,
        false => Description::of_path(Path::new(&args.plugin))?,
    };
    let mut out = output::stdout();
    match args.json {
        true => print_json(&mut out, &description.to_json())?,
        false => description.print(&mut out)?,
    }
    Ok(out.flush()?)
}

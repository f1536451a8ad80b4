//! `compare`: pairs the runs in result folders of `lab` by seed, and reports their differences.

use std::error::Error;
use std::path::Path;

use tidelog_sim::lab::compare::{self, Folder};

use super::args::Compare;
use super::out;

/// The size limit of a `runs.csv`.
const RUNS_MIB_MAX: u64 = 1_024;

pub(crate) fn compare(args: &Compare) -> Result<u8, Box<dyn Error>> {
    let baseline = read(&args.baseline)?;
    let other = args.other.as_deref().map(read).transpose()?;
    let (comparisons, notes) = match (&args.points[..], &other) {
        ([from, to], _) => (vec![other.as_ref().unwrap_or(&baseline).compare_named(&baseline, from, to)?], Vec::new()),
        (_, Some(other)) => other.compare_with(&baseline)?,
        (_, None) => (baseline.compare_points()?, Vec::new()),
    };
    for comparison in &comparisons {
        print!("{comparison}");
    }
    for note in &notes {
        println!("note: {note}");
    }
    if let Some(directory) = &args.output {
        std::fs::create_dir_all(directory).map_err(|error| format!("{}: {error}", directory.display()))?;
        out::write(&directory.join("comparison.csv"), &compare::differences_csv(&comparisons))?;
        out::write(&directory.join("comparison.html"), &compare::comparison_page(&comparisons, &notes))?;
        println!("wrote comparison.html and comparison.csv to {}", directory.display());
    }
    Ok(0)
}

fn read(path: &Path) -> Result<Folder, Box<dyn Error>> {
    let file = if path.is_dir() { path.join("runs.csv") } else { path.to_owned() };
    let hint = "pass a folder that `tidelog-sim lab` wrote, or its runs.csv as CSV";
    let text =
        out::read_at_most(&file, RUNS_MIB_MAX).map_err(|error| format!("{}: {error}; {hint}", file.display()))?;
    Ok(Folder::parse(&path.display().to_string(), &text).map_err(|error| format!("{}: {error}", file.display()))?)
}

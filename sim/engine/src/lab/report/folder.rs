//! Reads the `runs.csv` of a result folder, which any release may have written, and compares its points.
//!
//! Columns are found by their names, so their order does not matter, and unknown ones are ignored.

use std::fmt;

use super::comparison::Comparison;
use super::samples::{Quantity, Sample};
use super::spreadsheet::{self, Row, SEPARATORS};
use crate::scenario::lab::KEYS;
use crate::scenario::lab::error::quoted;
use crate::scenario::lab::measures::Measure;

/// The most points that a message lists.
const LISTED_MAX: usize = 8;
/// Spreadsheets keep 15 digits of a number.
const EXACT_MAX: f64 = 1e15;
const EXPECTED_COUNT: &str = "expected a whole number without a unit or thousands separators, such as `1200`";
const EXPECTED_DURATION: &str =
    "expected a number with a decimal point, and without a unit or thousands separators, such as `1200.5`";

/// The reason that results cannot be read or compared.
#[derive(Debug)]
pub struct CompareError {
    /// The line of `runs.csv`, or 0.
    line: usize,
    message: String,
}

impl CompareError {
    fn new(line: usize, message: String) -> Self {
        Self { line, message }
    }
}

impl fmt::Display for CompareError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.line > 0 {
            write!(f, "line {}: ", self.line)?;
        }
        f.write_str(&tidelog_text::escape(&self.message))
    }
}

impl std::error::Error for CompareError {}

/// The results in one folder.
#[derive(Debug)]
pub struct Folder {
    name: String,
    samples: Vec<Sample>,
    /// The [identity](Columns::identity) of each point.
    identities: Vec<Vec<String>>,
}

impl Folder {
    /// Parses a `runs.csv`. `name` stands for the folder in all output.
    ///
    /// # Errors
    ///
    /// If the text has no header or no runs, or if a row is not that of a run.
    pub fn parse(name: &str, text: &str) -> Result<Self, CompareError> {
        for separator in SEPARATORS {
            let rows = spreadsheet::rows(text, separator);
            for (position, header) in rows.iter().enumerate() {
                if let Some(columns) = Columns::find(header)? {
                    let runs: Vec<Row> = rows[position + 1..].iter().map(|row| columns.padded(row)).collect();
                    return Self::read(name, &columns, &runs);
                }
            }
        }
        let message = "no row has the columns `seed` and `verdict`; pass results that `tidelog-sim lab` wrote";
        Err(CompareError::new(0, message.to_owned()))
    }

    fn read(name: &str, columns: &Columns<'_>, rows: &[Row]) -> Result<Self, CompareError> {
        let mut folder = Self { name: tidelog_text::escape(name).into(), samples: Vec::new(), identities: Vec::new() };
        for row in rows {
            // Files that were joined repeat their header.
            if row.cells == columns.header.cells {
                continue;
            }
            columns.check_width(row)?;
            let seed = columns.seed(row)?;
            let identity = columns.identity(row);
            let point = folder.position(&identity).unwrap_or(folder.samples.len());
            if point == folder.samples.len() {
                folder.samples.push(Sample { settings: columns.settings(row), runs: Vec::new() });
                folder.identities.push(identity);
            }
            let sample = &mut folder.samples[point];
            let Err(position) = sample.position(seed) else {
                let problem = "occurs twice at one point; remove one row, or restore the columns of the swept keys";
                return Err(CompareError::new(row.line, format!("the seed {seed} {problem}")));
            };
            sample.runs.insert(position, (seed, columns.values(row)?));
        }
        if folder.samples.is_empty() {
            return Err(CompareError::new(0, "the file has no runs; run `tidelog-sim lab` again".to_owned()));
        }
        Ok(folder)
    }

    fn position(&self, identity: &[String]) -> Option<usize> {
        self.identities.iter().rposition(|known| known == identity)
    }

    /// Compares the points of this folder with each other, as `lab` does.
    ///
    /// # Errors
    ///
    /// If no two points differ in exactly one key.
    pub fn compare_points(&self) -> Result<Vec<Comparison>, CompareError> {
        let all = Comparison::of_sweep(&self.samples, &self.quantities_with(self));
        if all.is_empty() {
            let next = if self.samples.len() == 1 { "pass a second folder" } else { "choose two with --points" };
            return Err(CompareError::new(0, format!("{}; {next}", self.describe_points())));
        }
        Ok(all)
    }

    /// Compares each point with the same point of `baseline`. Also returns a note on each point that has no partner.
    ///
    /// # Errors
    ///
    /// If the folders share no point, or if two points share no seed.
    pub fn compare_with(&self, baseline: &Self) -> Result<(Vec<Comparison>, Vec<String>), CompareError> {
        let quantities = self.quantities_with(baseline);
        if let ([from], [to]) = (&baseline.samples[..], &self.samples[..]) {
            return Ok((vec![self.pair(baseline, from, to, &quantities)?], Vec::new()));
        }
        let mut all = Vec::new();
        for (sample, identity) in self.samples.iter().zip(&self.identities) {
            if let Some(point) = baseline.position(identity) {
                all.push(self.pair(baseline, &baseline.samples[point], sample, &quantities)?);
            }
        }
        if all.is_empty() {
            let points = format!("{}, and {}", baseline.describe_points(), self.describe_points());
            return Err(CompareError::new(0, format!("no point is in both: {points}; choose two with --points")));
        }
        let mut notes = Vec::new();
        for (folder, other) in [(baseline, self), (self, baseline)] {
            for (sample, identity) in folder.samples.iter().zip(&folder.identities) {
                if other.position(identity).is_none() {
                    notes.push(format!("Only {} has the point {}.", folder.name, sample.name_parts().join(", ")));
                }
            }
        }
        Ok((all, notes))
    }

    /// Compares the point `to` of this folder with the point `from` of `baseline`, which may be the same folder.
    ///
    /// # Errors
    ///
    /// If a point is unknown, or if the two share no seed.
    pub fn compare_named(&self, baseline: &Self, from: &str, to: &str) -> Result<Comparison, CompareError> {
        self.pair(baseline, baseline.named(from)?, self.named(to)?, &self.quantities_with(baseline))
    }

    fn quantities_with(&self, other: &Self) -> Vec<Quantity> {
        Quantity::all_of(&[&self.samples, &other.samples])
    }

    fn pair(&self, baseline: &Self, from: &Sample, to: &Sample, all: &[Quantity]) -> Result<Comparison, CompareError> {
        let mut comparison = Comparison::new(from, to, all);
        if baseline.name != self.name || comparison.point.is_empty() {
            comparison.baseline.insert(0, baseline.name.clone());
            comparison.point.insert(0, self.name.clone());
        }
        if comparison.seeds < from.runs.len() + to.runs.len() {
            return Ok(comparison);
        }
        let [first, second] = [(&comparison.baseline, from), (&comparison.point, to)].map(|(name, sample)| {
            format!(
                "{} has the seeds {} to {}",
                name.join(", "),
                sample.runs[0].0,
                sample.runs[sample.runs.len() - 1].0
            )
        });
        Err(CompareError::new(0, format!("no seed is in both: {first}, and {second}; run both with the same --seed")))
    }

    /// Finds a point by its name or by its values, whatever their spaces. The only point has any name.
    fn named(&self, name: &str) -> Result<&Sample, CompareError> {
        let wanted = name.replace(' ', "");
        for sample in &self.samples {
            let values: Vec<&str> = sample.settings.iter().map(|(_, value)| value.as_str()).collect();
            let names = [sample.name_parts().join(","), values.join(",")];
            if values.is_empty() || names.iter().any(|known| known.replace(' ', "") == wanted) {
                return Ok(sample);
            }
        }
        Err(CompareError::new(0, format!("unknown point {}; {}", quoted(name), self.describe_points())))
    }

    fn describe_points(&self) -> String {
        let mut names = Vec::new();
        for sample in self.samples.iter().take(LISTED_MAX) {
            names.push(format!("`{}`", sample.name_parts().join(", ")));
        }
        match self.samples.len() {
            1 if self.samples[0].settings.is_empty() => format!("{} has one point and no sweep", self.name),
            1 => format!("{} has only the point {}", self.name, names[0]),
            ..=LISTED_MAX => format!("{} has the points {}", self.name, names.join(", ")),
            count => format!("{} has {count} points, such as {}", self.name, names.join(", ")),
        }
    }
}

/// The positions of the known columns.
struct Columns<'a> {
    header: &'a Row,
    seed: usize,
    verdict: usize,
    keys: Vec<usize>,
    measures: Vec<(Measure, usize)>,
}

impl<'a> Columns<'a> {
    /// Returns `None` if the row is not the header.
    fn find(header: &'a Row) -> Result<Option<Self>, CompareError> {
        let names: Vec<String> = header.cells.iter().map(|cell| normalized(cell)).collect();
        let position = |name: &str| names.iter().position(|known| *known == normalized(name));
        let (Some(seed), Some(verdict)) = (position("seed"), position("verdict")) else { return Ok(None) };
        let mut columns = Self { header, seed, verdict, keys: Vec::new(), measures: Vec::new() };
        for (column, name) in names.iter().enumerate() {
            let measure = Measure::ALL.iter().find(|measure| normalized(&measure.column()) == *name);
            if let Some(measure) = measure {
                columns.measures.push((*measure, column));
            } else if KEYS.iter().any(|key| name.split('.').next() == Some(&normalized(key))) {
                columns.keys.push(column);
            } else if name != "seed" && name != "verdict" {
                continue;
            }
            if position(name) != Some(column) {
                let message = format!("the column {} occurs twice; remove one", quoted(&header.cells[column]));
                return Err(CompareError::new(header.line, message));
            }
        }
        if columns.measures.is_empty() {
            return Err(CompareError::new(header.line, "no column is a measure, such as `latency_p99_ms`".to_owned()));
        }
        Ok(Some(columns))
    }

    /// Restores the empty fields after the replay command, which a spreadsheet may leave out.
    fn padded(&self, row: &Row) -> Row {
        let mut cells = row.cells.clone();
        let replay = self.header.cells.iter().position(|name| name == "replay");
        if replay.is_some_and(|replay| self.verdict < replay && replay < cells.len()) {
            cells.resize(cells.len().max(self.header.cells.len()), String::new());
        }
        Row { line: row.line, cells }
    }

    fn check_width(&self, row: &Row) -> Result<(), CompareError> {
        let expected = self.header.cells.iter().rposition(|cell| !cell.is_empty()).map_or(0, |last| last + 1);
        let found = row.cells.len();
        if found >= expected && row.cells.iter().skip(self.header.cells.len()).all(String::is_empty) {
            return Ok(());
        }
        let message = format!("the header has {expected} fields, and this row has {found}; repair or remove the row");
        Err(CompareError::new(row.line, message))
    }

    fn invalid(&self, row: &Row, column: usize, problem: &str) -> CompareError {
        let name = quoted(&self.header.cells[column]);
        CompareError::new(
            row.line,
            format!("invalid value {} in the column {name}: {problem}", quoted(&row.cells[column])),
        )
    }

    fn seed(&self, row: &Row) -> Result<u64, CompareError> {
        let cell = &row.cells[self.seed];
        match (cell.parse(), spreadsheet::whole_number(cell)) {
            (Ok(seed), _) => Ok(seed),
            (_, Some(seed)) if seed >= EXACT_MAX => {
                Err(self.invalid(row, self.seed, "a spreadsheet has rounded it; use the file that `lab` wrote"))
            }
            (_, Some(seed)) => Ok(seed as u64),
            _ => Err(self.invalid(row, self.seed, &format!("{EXPECTED_COUNT}; remove the row if it is not a run"))),
        }
    }

    fn settings(&self, row: &Row) -> Vec<(String, String)> {
        self.keys.iter().map(|key| (self.header.cells[*key].clone(), row.cells[*key].clone())).collect()
    }

    /// Returns the swept keys and values in a form that a spreadsheet does not change.
    fn identity(&self, row: &Row) -> Vec<String> {
        let mut identity = Vec::new();
        for (key, value) in self.settings(row) {
            let value = match spreadsheet::number(&value) {
                Some(number) if number < EXACT_MAX => number.to_string(),
                _ if matches!(value.to_lowercase().as_str(), "true" | "false") => value.to_lowercase(),
                _ => value,
            };
            identity.push(format!("{}={value}", normalized(&key)));
        }
        identity.sort_unstable();
        identity
    }

    /// Returns the value of each measure. A run has none unless it passed or failed an expectation.
    fn values(&self, row: &Row) -> Result<Vec<Option<u64>>, CompareError> {
        let mut values = vec![None; Measure::ALL.len()];
        match row.cells[self.verdict].to_lowercase().as_str() {
            "pass" | "expectation" => {}
            "invariant" | "history" | "liveness" | "panic" | "nondeterminism" | "vacuous" | "policy" => {
                return Ok(values);
            }
            _ => return Err(self.invalid(row, self.verdict, "expected a verdict, such as `pass`")),
        }
        for &(measure, column) in &self.measures {
            let cell = &row.cells[column];
            if cell.is_empty() {
                continue;
            }
            let value = if measure.is_duration() {
                let millis = spreadsheet::number(cell).ok_or_else(|| self.invalid(row, column, EXPECTED_DURATION))?;
                (millis * 1_000.0).round()
            } else {
                spreadsheet::whole_number(cell).ok_or_else(|| self.invalid(row, column, EXPECTED_COUNT))?
            };
            values[measure as usize] = Some(value as u64);
        }
        Ok(values)
    }
}

/// Returns the name of a column without the differences of case, spaces and brackets.
fn normalized(name: &str) -> String {
    name.to_lowercase().replace([' ', '_', '(', ')', '\u{a0}'], "")
}

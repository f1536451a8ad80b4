//! A lab file with its sweep expanded.

use crate::scenario::lab::LabSpec;
use crate::scenario::lab::document::{Item, Value};
use crate::scenario::lab::error::{LabError, quoted};
use crate::scenario::lab::section::Section;
use crate::scenario::lab::values;

/// The most combinations of swept values.
const POINTS_MAX: usize = 1_000;
/// The number of seeds of a file that states none.
const SEEDS_DEFAULT: u64 = 10;

/// The runs that a lab file describes: each of its points with each seed.
#[derive(Clone, Debug)]
pub struct Experiment {
    keys: Vec<String>,
    points: Vec<Point>,
    /// The number of values of the first key.
    first_key_values: usize,
    seeds: Option<u64>,
}

/// One combination of swept values.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Point {
    /// The value of each of the [swept keys](Experiment::keys), spelled as an override.
    pub values: Vec<String>,
    /// The file's settings with these values.
    pub spec: LabSpec,
}

impl Experiment {
    /// The most seeds of an experiment.
    pub const SEEDS_MAX: u64 = 100_000;

    /// Parses a lab file and validates all its points. Each override is a dotted path and a value, in which a string
    /// needs no quotes. A key with an override is not swept.
    ///
    /// # Errors
    ///
    /// Returns the first mistake.
    pub fn parse(text: &str, overrides: &[(String, String)]) -> Result<Self, LabError> {
        let mut document = Item::parse_file(text)?;
        if document.entries().is_empty() {
            return Err(LabError::new(0, "the file is empty; start with a table such as [topic.orders]"));
        }
        let sweep = document.take("sweep").unwrap_or(Item::empty_table(0));
        let mut axes = axes(&sweep)?;
        axes.retain(|(key, _)| overrides.iter().all(|(path, _)| path != key));
        for (path, value) in overrides {
            if let Some((key, _)) = axes.iter().find(|(key, _)| path.starts_with(&format!("{key}."))) {
                let key = quoted(key);
                let message = format!("cannot set {}: the sweep replaces all of {key}; set {key} first", quoted(path));
                return Err(LabError::new(sweep.line, message));
            }
            document.set(path, Item::parse_argument(value))?;
        }
        let seeds: Option<u64> = Section::root(&document, &mut Vec::new())
            .optional("seeds", |text| values::integer(text, 1, Self::SEEDS_MAX.cast_signed()))?;
        document.take("seeds");
        let count = axes.iter().try_fold(1_usize, |count, (_, values)| count.checked_mul(values.len()));
        let Some(count) = count.filter(|count| *count <= POINTS_MAX) else {
            return Err(LabError::new(sweep.line, format!("the sweep has more than {POINTS_MAX} combinations")));
        };
        let points = (0..count).map(|number| point(&document, &axes, number)).collect::<Result<_, _>>()?;
        let first_key_values = axes.first().map_or(1, |(_, values)| values.len());
        Ok(Self { keys: axes.into_iter().map(|(key, _)| key).collect(), points, first_key_values, seeds })
    }

    /// Returns the dotted paths of the swept keys, in the order of the file.
    pub fn keys(&self) -> &[String] {
        &self.keys
    }

    /// Returns the points. The last key changes fastest. A file without a sweep has one point.
    pub fn points(&self) -> &[Point] {
        &self.points
    }

    pub(super) fn first_key_values(&self) -> usize {
        self.first_key_values
    }

    /// Returns the number of seeds that each point runs with.
    pub fn seeds(&self) -> u64 {
        self.seeds.unwrap_or(SEEDS_DEFAULT)
    }

    /// Returns the number of seeds, if the file or an override states one.
    pub fn stated_seeds(&self) -> Option<u64> {
        self.seeds
    }
}

/// A swept key and its values.
type Axis<'a> = (String, &'a [Item]);

fn axes(sweep: &Item) -> Result<Vec<Axis<'_>>, LabError> {
    if !matches!(sweep.value, Value::Table(_)) {
        return Err(LabError::new(sweep.line, "`sweep` must be a table; write [sweep]"));
    }
    let mut axes: Vec<Axis<'_>> = Vec::new();
    for (key, item) in sweep.flattened() {
        let problem = match &item.value {
            _ if axes.iter().any(|(known, _)| *known == key) => "occurs twice",
            _ if axes.iter().any(|(known, _)| known.starts_with(&format!("{key}.")) && !key.contains("config.")) => {
                "replaces the table of an earlier swept key; put it first"
            }
            Value::List(values) if !values.is_empty() => {
                axes.push((key, values));
                continue;
            }
            _ => "needs a list of values, such as [1, 2]",
        };
        return Err(LabError::new(item.line, format!("the swept key {} {problem}", quoted(&key))));
    }
    Ok(axes)
}

fn point(document: &Item, axes: &[Axis<'_>], number: usize) -> Result<Point, LabError> {
    let mut document = document.clone();
    let mut stride: usize = axes.iter().map(|(_, values)| values.len()).product();
    let mut values = Vec::new();
    for (key, choices) in axes {
        stride /= choices.len();
        let value = &choices[number / stride % choices.len()];
        document.set(key, value.clone())?;
        values.push(value.to_argument());
    }
    match LabSpec::new(document) {
        Ok(spec) => Ok(Point { values, spec }),
        // The first point was valid, so the swept values are the cause, even if the mistake is in another line.
        Err(error) if number > 0 => {
            let pairs = axes.iter().zip(&values).map(|((key, _), value)| quoted(&format!("{key}={value}")));
            Err(error.with_suffix(&format!(" (in the sweep, at {})", pairs.collect::<Vec<_>>().join(", "))))
        }
        Err(error) => Err(error),
    }
}

//! A lab file with its sweep expanded. The tables `[point.NAME]` act as the values of one more swept key, `point`.

use crate::scenario::lab::LabSpec;
use crate::scenario::lab::document::{Item, Value};
use crate::scenario::lab::error::{LabError, quoted, suggestion};
use crate::scenario::lab::section::Section;
use crate::scenario::lab::values;

/// The key whose values are the names of the points.
pub(super) const POINT_KEY: &str = "point";
/// The most characters in the name of a point.
const NAME_MAX: usize = 80;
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
    /// needs no quotes. A key with an override is not swept. One that a named point sets needs an override of `point`.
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
        let named = document.take(POINT_KEY);
        let mut variants = match &named {
            Some(named) => named_variants(&document, named, &axes)?,
            None => vec![Variant { name: None, changes: Vec::new(), document }],
        };
        if let Some((_, name)) = overrides.iter().rfind(|(path, _)| path == POINT_KEY) {
            variants = vec![choose(variants, name)?];
        }
        axes.retain(|(key, _)| overrides.iter().all(|(path, _)| path != key));
        for (path, value) in overrides.iter().filter(|(path, _)| path != POINT_KEY) {
            if let Some((key, _)) = axes.iter().find(|(key, _)| is_within(path, key)) {
                let key = quoted(key);
                let message = format!("cannot set {}: the sweep replaces all of {key}; set {key} first", quoted(path));
                return Err(LabError::new(sweep.line, message));
            }
            variants.iter().try_for_each(|variant| variant.check_override(path))?;
            for variant in &mut variants {
                variant.document.set(path, Item::parse_argument(value))?;
            }
        }
        let seeds: Option<u64> = Section::root(&variants[0].document, &mut Vec::new())
            .optional("seeds", |text| values::integer(text, 1, Self::SEEDS_MAX.cast_signed()))?;
        let count = axes.iter().try_fold(variants.len(), |count, (_, values)| count.checked_mul(values.len()));
        let Some(count) = count.filter(|count| *count <= POINTS_MAX) else {
            return Err(LabError::new(sweep.line, format!("the sweep has more than {POINTS_MAX} combinations")));
        };
        let points = (0..count).map(|number| point(&variants, &axes, number)).collect::<Result<_, _>>()?;
        let first_key_values = axes.first().map_or(variants.len(), |(_, values)| values.len());
        let mut keys: Vec<String> = axes.into_iter().map(|(key, _)| key).collect();
        if variants[0].name.is_some() {
            keys.push(POINT_KEY.to_owned());
        }
        Ok(Self { keys, points, first_key_values, seeds })
    }

    /// Returns the dotted paths of the swept keys, in the order of the file. If points have names, `point` is last.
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

/// The file with the keys of one `[point.NAME]`.
struct Variant {
    /// `None` if the file has no such table, or an override has chosen one.
    name: Option<String>,
    /// The path and the line of each key that the point sets.
    changes: Vec<(String, usize)>,
    document: Item,
}

impl Variant {
    /// Refuses an override that could remove the difference between this point and the others.
    fn check_override(&self, path: &str) -> Result<(), LabError> {
        let Some(name) = &self.name else { return Ok(()) };
        let Some((key, line)) = self.changes.iter().find(|(key, _)| is_within(path, key) || is_within(key, path))
        else {
            return Ok(());
        };
        let problem = format!("cannot set {}: the point {} sets {}", quoted(path), quoted(name), quoted(key));
        Err(LabError::new(*line, format!("{problem}; change it there, or choose one point with `point=NAME`")))
    }
}

/// Whether a dotted path is `key`, or a part of it.
fn is_within(path: &str, key: &str) -> bool {
    path.strip_prefix(key).is_some_and(|rest| rest.is_empty() || rest.starts_with('.'))
}

fn named_variants(document: &Item, named: &Item, axes: &[Axis<'_>]) -> Result<Vec<Variant>, LabError> {
    if !(1..=POINTS_MAX).contains(&named.entries().len()) {
        let message = format!("`point` needs 1 to {POINTS_MAX} tables with names; write [point.NAME]");
        return Err(LabError::new(named.line, message));
    }
    let mut variants = Vec::new();
    for (name, table) in named.entries() {
        let fail = |line, problem: &str| Err(LabError::new(line, format!("the point {} {problem}", quoted(name))));
        if !matches!(table.value, Value::Table(_)) {
            return fail(table.line, "must be a table of the keys that it changes; write [point.NAME]");
        }
        if name.trim().is_empty() || name.chars().count() > NAME_MAX || name.contains(char::is_control) {
            return fail(table.line, &format!("needs a name of 1 to {NAME_MAX} printable characters"));
        }
        if let Some(line) = line_of_empty_table(table) {
            return fail(line, "has an empty table, which changes nothing; set its keys, or remove it");
        }
        let mut document = document.clone();
        let mut changes = Vec::new();
        for (path, value) in table.flattened() {
            if path == "seeds" {
                return fail(value.line, "cannot set `seeds`, because all points use the same seeds");
            }
            if let Some((key, _)) = axes.iter().find(|(key, _)| is_within(&path, key)) {
                return fail(value.line, &format!("sets {}, which the sweep replaces; remove one", quoted(key)));
            }
            document.set(&path, value.clone())?;
            changes.push((path, value.line));
        }
        variants.push(Variant { name: Some(name.clone()), changes, document });
    }
    Ok(variants)
}

fn line_of_empty_table(table: &Item) -> Option<usize> {
    table.entries().iter().find_map(|(_, item)| match &item.value {
        Value::Table(entries) if entries.is_empty() => Some(item.line),
        _ => line_of_empty_table(item),
    })
}

fn choose(variants: Vec<Variant>, name: &str) -> Result<Variant, LabError> {
    let mut names = Vec::new();
    for variant in variants {
        if variant.name.as_deref() == Some(name) {
            return Ok(Variant { name: None, ..variant });
        }
        names.extend(variant.name);
    }
    Err(LabError::new(0, format!("unknown point {}; {}", quoted(name), suggestion(name, &names))))
}

fn point(variants: &[Variant], axes: &[Axis<'_>], number: usize) -> Result<Point, LabError> {
    let variant = &variants[number % variants.len()];
    let mut document = variant.document.clone();
    document.take("seeds");
    let mut stride: usize = axes.iter().map(|(_, values)| values.len()).product();
    let mut values = Vec::new();
    for (key, choices) in axes {
        stride /= choices.len();
        let value = &choices[number / variants.len() / stride % choices.len()];
        document.set(key, value.clone())?;
        values.push(value.to_argument());
    }
    values.extend(variant.name.clone());
    match LabSpec::new(document) {
        Ok(spec) => Ok(Point { values, spec }),
        // The first point was valid, so the swept values are the cause, even if the mistake is in another line.
        Err(error) if number > 0 => {
            let keys = axes.iter().map(|(key, _)| key.as_str()).chain([POINT_KEY]);
            let pairs = keys.zip(&values).map(|(key, value)| quoted(&format!("{key}={value}")));
            Err(error.with_suffix(&format!(" (in the sweep, at {})", pairs.collect::<Vec<_>>().join(", "))))
        }
        Err(error) => Err(error),
    }
}

//! Reads CSV as spreadsheets save it: with any usual separator, but only with decimal points.

/// The separators of fields, in the order in which they are tried.
pub(super) const SEPARATORS: [char; 4] = [',', ';', '\t', '|'];

/// A row and its first line, from 1.
#[derive(Debug)]
pub(super) struct Row {
    pub(super) line: usize,
    pub(super) cells: Vec<String>,
}

/// Splits text into rows of trimmed cells, and leaves out the empty rows.
pub(super) fn rows(text: &str, separator: char) -> Vec<Row> {
    let text = text.replace("\r\n", "\n").replace('\r', "\n") + "\n";
    let mut rows = Vec::new();
    let mut line = 1;
    let mut row = Row { line, cells: Vec::new() };
    let mut cell = String::new();
    let mut is_quoted = false;
    let mut characters = text.chars();
    while let Some(character) = characters.next() {
        line += usize::from(character == '\n');
        let is_last = characters.as_str().is_empty();
        if character == '"' && is_quoted && characters.as_str().starts_with('"') {
            cell.extend(characters.next());
        } else if character == '"' && (is_quoted || cell.trim().is_empty()) {
            is_quoted = !is_quoted;
        } else if (is_quoted && !is_last) || (character != separator && character != '\n') {
            cell.push(character);
        } else {
            row.cells.push(unguarded(cell.trim()).to_owned());
            cell.clear();
            if character == '\n' {
                let ended = std::mem::replace(&mut row, Row { line, cells: Vec::new() });
                if !ended.cells.iter().all(String::is_empty) {
                    rows.push(ended);
                }
            }
        }
    }
    rows
}

/// Removes the apostrophe that keeps a spreadsheet from taking text for a formula.
fn unguarded(cell: &str) -> &str {
    cell.strip_prefix('\'').filter(|rest| rest.starts_with(['=', '+', '-', '@'])).unwrap_or(cell)
}

/// Parses a number that is not negative. It may have a decimal point and an exponent.
pub(super) fn number(cell: &str) -> Option<f64> {
    if !cell.starts_with(|first: char| first.is_ascii_digit()) {
        return None;
    }
    cell.parse().ok().filter(|number| *number < u64::MAX as f64)
}

/// Parses a [`number`] without a fraction, such as `2`, `2.0` or `2E+03`.
pub(super) fn whole_number(cell: &str) -> Option<f64> {
    // `2.000` is two thousand in many locales.
    if cell.ends_with(".000") {
        return None;
    }
    number(cell).filter(|number| number.fract() == 0.0)
}

//! Reads CSV as spreadsheets save it: with any usual separator, and with the numbers of any usual locale.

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

/// Parses a number that is not negative. It may have an exponent, and its whole digits may be in groups of three.
pub(super) fn number(cell: &str, decimal_mark: char) -> Option<f64> {
    let (whole, fraction) = cell.split_once(decimal_mark).unwrap_or((cell, ""));
    let groups: Vec<&str> = whole.split([',', '.', ' ', '\'', '’', '\u{a0}', '\u{202f}']).collect();
    let starts_well = (1..=3).contains(&groups[0].len()) && !groups[0].starts_with('0');
    let is_grouped_well = groups.len() == 1 || (starts_well && groups[1..].iter().all(|group| group.len() == 3));
    if !is_grouped_well || !cell.starts_with(|first: char| first.is_ascii_digit()) {
        return None;
    }
    let point = if fraction.is_empty() { "" } else { "." };
    format!("{}{point}{fraction}", groups.concat()).parse().ok().filter(|number| *number < u64::MAX as f64)
}

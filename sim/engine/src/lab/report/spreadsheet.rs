//! Reads CSV as spreadsheets save it: with any usual separator, but only with decimal points.

/// The separators of fields, in the order in which they are tried.
pub(super) const SEPARATORS: [u8; 4] = *b",;\t|";

/// A row and its first line, from 1.
#[derive(Debug)]
pub(super) struct Row {
    pub(super) line: usize,
    pub(super) cells: Vec<String>,
}

/// Splits text into rows of trimmed cells, and leaves out the empty rows.
pub(super) fn rows(text: &str, separator: u8) -> Vec<Row> {
    // The reader counts only LF as a line end.
    let text = text.replace("\r\n", "\n").replace('\r', "\n");
    let mut reader =
        csv::ReaderBuilder::new().delimiter(separator).has_headers(false).flexible(true).from_reader(text.as_bytes());
    let mut rows = Vec::new();
    for record in reader.records() {
        let record = record.expect("the text is UTF-8, and rows may have any width");
        let cells: Vec<String> = record.iter().map(|cell| unguarded(cell.trim()).to_owned()).collect();
        if cells.iter().all(String::is_empty) {
            continue;
        }
        // A record's position is before the empty lines that the reader has skipped.
        let start = record.position().expect("the reader sets the position");
        let skipped = text.as_bytes()[start.byte() as usize..].iter().take_while(|byte| **byte == b'\n').count();
        rows.push(Row { line: start.line() as usize + skipped, cells });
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

//! Builds a Markdown page, and compares it with the committed file. `sim/src/cli/reference` links to this file.

use std::fs;
use std::path::Path;

use super::UPDATE_COMMAND;

/// A Markdown page, as a list of blocks.
pub(super) struct Page(Vec<String>);

impl Page {
    /// Starts a page. `source` is the path of the code that a contributor must edit to change it.
    pub(super) fn new(title: &str, source: &str) -> Self {
        Self(vec![format!("# {title}"), format!("<!-- Generated from {source}. To update: {UPDATE_COMMAND} -->")])
    }

    /// Appends a heading, paragraph or code block.
    pub(super) fn block(&mut self, markdown: impl Into<String>) {
        self.0.push(markdown.into());
    }

    /// Appends a table whose cells are Markdown. Appends nothing if there are no rows.
    pub(super) fn table<const N: usize>(&mut self, header: [&str; N], rows: impl IntoIterator<Item = [String; N]>) {
        let line = |cells: [String; N]| {
            format!("| {} |", cells.map(|cell| cell.replace('|', "\\|").replace('\n', " ")).join(" | "))
        };
        let rows: Vec<String> = rows.into_iter().map(line).collect();
        if !rows.is_empty() {
            self.block(format!("{}\n|{}\n{}", line(header.map(str::to_owned)), "---|".repeat(N), rows.join("\n")));
        }
    }

    /// Compares the page with `docs/reference/<file>`, or writes that file if `TIDELOG_UPDATE_DOCS` is 1.
    pub(super) fn check(self, file: &str) {
        let directory = Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs/reference");
        let (path, rendered) = (directory.join(file), self.0.join("\n\n") + "\n");
        if std::env::var_os("TIDELOG_UPDATE_DOCS").is_some_and(|value| value == "1") {
            fs::create_dir_all(directory).expect("docs/reference can be created");
            fs::write(path, rendered).expect("the page can be written");
            return;
        }
        let committed = fs::read_to_string(path).unwrap_or_default();
        let line = 1 + rendered.lines().zip(committed.lines()).take_while(|(new, old)| new == old).count();
        assert!(
            rendered == committed,
            "docs/reference/{file} is missing or differs from the code at line {line}. To write it, run: \
             {UPDATE_COMMAND}"
        );
    }
}

pub(super) fn code(text: &str) -> String {
    format!("`{text}`")
}

/// Converts plain text to Markdown. Text between backticks stays a code span.
pub(super) fn escape(text: &str) -> String {
    let (mut escaped, mut in_code) = (String::new(), false);
    for c in text.chars() {
        in_code ^= c == '`';
        if !in_code && matches!(c, '\\' | '*' | '<' | '[' | '~') {
            escaped.push('\\');
        }
        escaped.push(c);
    }
    escaped
}

#[test]
fn special_characters_are_escaped_outside_code_spans() {
    assert_eq!(escape(r"%s\n <b> `[::]\n` *"), r"%s\\n \<b> `[::]\n` \*");
}

//! Changes single properties in the text of a properties file, and keeps its comments and other lines.

use tidelog_config::properties;

use tidelog_service::client::ClientProperties;

/// Returns `text` with a property set to `value`, or removed. A property is replaced under all of its names.
pub(super) fn with_property(text: &str, key: &str, value: Option<&str>) -> String {
    let is_key =
        |(name, _): &(String, String)| ClientProperties::canonical_key(name) == ClientProperties::canonical_key(key);
    let mut line = value.map(|value| format!("{key}={}\n", escape(value)));
    let mut edited = String::new();
    for entry in entries(text) {
        if properties::parse(&entry).iter().any(is_key) {
            edited.extend(line.take());
        } else {
            edited.push_str(&entry);
        }
    }
    edited.extend(line);
    edited
}

/// Splits text into comments, blank lines and properties. Each ends with a line feed that does not continue it.
fn entries(text: &str) -> Vec<String> {
    let mut entries = Vec::new();
    let mut entry = String::new();
    for line in tidelog_text::lines(text) {
        // As in the parser, a comment cannot be continued, and a lone backslash does not start a property.
        let is_skipped = entry.is_empty() && (line.starts_with(['#', '!']) || line == "\\");
        entry.push_str(line);
        entry.push('\n');
        if is_skipped || line.bytes().rev().take_while(|byte| *byte == b'\\').count().is_multiple_of(2) {
            entries.push(std::mem::take(&mut entry));
        }
    }
    if !entry.is_empty() {
        entries.push(entry + "\n");
    }
    entries
}

fn escape(value: &str) -> String {
    value.replace('\\', r"\\").replace('\n', r"\n").replace('\r', r"\r")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn property_is_replaced_in_place_under_any_of_its_names() {
        let text = "# brokers \\\r\nmetadata.broker.list = a,\\\r\n  b\r\nclient.id: me\r\nbootstrap.servers=c";
        let edited = with_property(text, "bootstrap.servers", Some("d"));
        assert_eq!(edited, "# brokers \\\nbootstrap.servers=d\nclient.id: me\n");
        assert_eq!(with_property(&edited, "client.id", None), "# brokers \\\nbootstrap.servers=d\n");
    }

    #[test]
    fn any_value_is_read_back_even_after_an_unfinished_line() {
        let value = "=p\\u:#\r\nsecurity.protocol=PLAINTEXT\\";
        let parsed = properties::read(&with_property("client.id=me\\", "sasl.password", Some(value)));
        let expected = [("client.id", "me"), ("sasl.password", value)];
        assert_eq!(parsed, Ok(expected.map(|(key, value)| (key.to_owned(), value.to_owned())).to_vec()));
    }
}

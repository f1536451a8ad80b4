//! Settings files as Java reads them and as editors save them.

use tidelog_config::properties;
use tidelog_connect::{ConnectorConfig, Settings, WorkerConfig};
use tidelog_providers::Providers;

#[test]
fn properties_match_java_for_all_line_ends() {
    let text = "a=1\n\\\n# comment \\\nb : two \\\n   # words\n\u{c}c\\ d\t\\u0041\\\\u\\\n\ne=\\";
    let expected = [("a", "1"), ("b", "two # words"), ("c d", "A\\u"), ("e", "")];
    let expected = expected.map(|(key, value)| (key.to_owned(), value.to_owned()));
    for end in ["\n", "\r\n", "\r"] {
        assert_eq!(properties::read(&text.replace('\n', end)).as_deref(), Ok(&expected[..]), "{end:?}");
    }
}

#[test]
fn edited_files_give_the_same_settings() {
    for text in [
        "\u{feff}name=a\r\u{feff}url=http://h/#x",
        "\u{feff}{\"name\": \"a\", \"url\": \"http://h/#x\"}",
        "# title\r\n{\r\n\u{a0}\"name\": \"a\", // unique\r\n\"config\": {\"url\": \"http://h/#x\",},\r\n}",
    ] {
        assert_eq!(Settings::read(text), Settings::read("name=a\nurl=http://h/#x"), "{text}");
    }
}

#[test]
fn errors_name_the_cause() {
    let sink = "name=a\nconnector.class=FileStreamSink";
    for (text, cause) in [
        ("name=a\nfile=C:\\users\\me", r"line 2 has a \u without four hexadecimal digits"),
        ("{“name”: “a”}", "straight double quotes"),
        ("[{\"name\": \"a\"}]", "JSON array"),
        ("```json\n{}\n```", "Markdown code block"),
        ("Name=a", "is Name a misspelling of name?"),
        ("name=a\nconector.class=FileStreamSink", "is conector.class a misspelling of connector.class?"),
        (&format!("{sink}\ntopic=t"), "is topic a misspelling of topics?"),
        (&format!("{sink}\ntopics=t\nconsumer.override.max.pol.records=1"), "mean consumer.override.max.poll.records?"),
    ] {
        let read = Settings::read(text).and_then(|settings| ConnectorConfig::read(&settings, &Providers::default()));
        assert!(read.as_ref().is_err_and(|error| error.contains(cause)), "{text}: {read:?}");
    }
}

#[test]
fn bootstrap_servers_may_have_listener_names() {
    let servers = |list: &str| {
        WorkerConfig::read(&Settings::read(&format!("bootstrap.servers={list}"))?).map(|(config, _)| config.bootstrap)
    };
    assert_eq!(servers("PLAINTEXT://a:1, INTERNAL://[::1]:2"), Ok(vec![("a".to_owned(), 1), ("::1".to_owned(), 2)]));
    assert!(servers("SASL_SSL://a:1").is_err_and(|error| error.contains("SASL_SSL:// is not supported")));
}

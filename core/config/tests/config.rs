//! Reading settings, their errors, and the secrets that errors must not show.

use tidelog_config::definition::{Importance, Key, Type, nearest};
use tidelog_config::secret::{has_password, is_secret_key};
use tidelog_config::{ConfigError, Reader};

#[test]
fn every_mistake_is_reported_once() {
    let settings = Reader::new([("a", "maybe"), ("n", "11"), ("mode", "x"), ("tpoic", "t")]);
    settings.flag("a");
    settings.reject("a", "is wrong again");
    settings.number("n", 1..=10);
    settings.choice("mode", &[("p", 1), ("q", 2), ("r", 3)]);
    settings.required("topic");
    assert_eq!(
        settings.finish(()).unwrap_err().to_string(),
        "a=maybe is invalid: must be true or false; n=11 is invalid: must be an integer between 1 and 10; \
         mode=x is invalid: must be p, q or r; topic is missing: add topic=...; is tpoic a misspelling of topic?"
    );
}

#[test]
fn values_are_trimmed_and_choices_ignore_case() {
    let settings = Reader::new([("a", " TRUE "), ("n", " +7"), ("list", " x, ,y ,")]);
    assert_eq!((settings.flag("a"), settings.number("n", 0..=9), settings.list("list")), (true, 7, vec!["x", "y"]));
    assert_eq!((settings.exact("a"), settings.finish(())), (Some(" TRUE "), Ok(())));
}

#[test]
fn empty_value_selects_the_default_except_in_a_nested_reader() {
    const KEYS: [Key; 1] = [Key::new("a", Type::String, Importance::Low, "").or("default")];
    let settings = Reader::new([("a", " "), ("x.a", "")]);
    assert_eq!(settings.with_defaults(&KEYS).get("a"), Some("default"));
    assert_eq!(settings.nested("x.").with_defaults(&KEYS).get("a"), Some(""));
    assert_eq!(settings.nested("y.").with_defaults(&KEYS).get("a"), Some("default"));
}

#[test]
fn number_of_errors_is_bounded() {
    let settings = Reader::new([]);
    (0..1_000).for_each(|nth| _ = settings.required(&nth.to_string()));
    assert_eq!(settings.errors().iter().count(), 100);
}

#[test]
fn nearest_matches_typos_but_not_unrelated_names() {
    let known = ["topic", "file", "batch.size"];
    assert_eq!(nearest("topics", &known), Some("topic"));
    assert_eq!(nearest("btach.size", &known), Some("batch.size"));
    assert_eq!(nearest("BATCH_SIZE", &known), Some("batch.size"));
    assert_eq!(nearest("database", &known), None);
}

#[test]
fn error_has_its_key_value_and_hint() {
    let error = ConfigError::of_value("acks", "a: b", "is invalid: must be all");
    assert_eq!((error.key(), error.value(), error.hint()), ("acks", Some("a: b"), Some("must be all")));
    assert_eq!(error.to_string(), "acks=a: b is invalid: must be all");
}

#[test]
fn secret_values_are_never_shown() {
    for (key, value) in [("db.password", "hush"), ("url", "https://user:hush@host")] {
        for error in [ConfigError::of_value(key, value, "is bad"), ConfigError::invalid_value(key, value, "bad")] {
            assert!(!format!("{error} {error:?}").contains("hush"), "{error:?}");
        }
    }
}

#[test]
fn misspelled_password_key_is_secret() {
    assert_eq!(["mqtt.pasword", "mqtt.pass", "mqtt.port"].map(is_secret_key), [true, true, false]);
}

#[test]
fn urls_with_credentials_are_secret() {
    for url in ["jdbc:postgresql://db/shop?user=a&Password=b", "tcp://a,tcp://u:p,w@b:1883", "https://h/?api_key=1"] {
        assert!(has_password(url), "{url}");
    }
    for other in ["jdbc:mysql://user@db:3306/shop?ssl=true", "https://h:1/token/a@b", "a&password=b"] {
        assert!(!has_password(other), "{other}");
    }
}

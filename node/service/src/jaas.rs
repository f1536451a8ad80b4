//! Parses JAAS configurations: the value of `sasl.jaas.config`, and files of named sections.
//!
//! Errors never quote the text, because it holds passwords.

use std::collections::BTreeMap;

use tidelog_protocol::security::Secret;
use tidelog_tls::TlsSettings;

const USAGE: &str = r#"expected a form like `LoginModuleClass required username="alice" password="secret";`"#;

/// A login module and its options.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct LoginModule {
    pub class: String,
    pub options: BTreeMap<String, Secret>,
}

impl LoginModule {
    /// Whether [`take_tls_settings`] would find any.
    pub fn has_tls_options(&self) -> bool {
        self.options.keys().any(|name| is_tls_option(name))
    }
}

fn is_tls_option(name: &str) -> bool {
    name.starts_with("ssl.")
}

/// Removes and parses the `ssl.*` options, with which Kafka connects to an identity provider (KIP-768).
pub fn take_tls_settings(options: &mut BTreeMap<String, Secret>) -> Result<Option<TlsSettings>, String> {
    let mut found = BTreeMap::new();
    options.retain(|name, value| {
        if is_tls_option(name) {
            found.insert(name.clone(), String::from_utf8_lossy(value.expose()).into_owned());
        }
        !is_tls_option(name)
    });
    TlsSettings::parse(&found, &[""]).map(|tls| (tls != TlsSettings::default()).then_some(tls))
}

/// Returns the JAAS file that the options of a Java process name.
pub fn file_in_options(java_options: &str) -> Option<&str> {
    let (_, rest) = java_options.rsplit_once("-Djava.security.auth.login.config=")?;
    let file = rest.split_whitespace().next()?.trim_matches(['"', '\'', '=']);
    Some(file.strip_prefix("file://").or(file.strip_prefix("file:")).unwrap_or(file))
}

#[derive(PartialEq)]
enum Token {
    /// A bare word or a quoted string.
    Text(String),
    Symbol(char),
}

/// Parses the value of `sasl.jaas.config`, which has exactly one login module.
pub fn parse(text: &str) -> Result<LoginModule, String> {
    match <[_; 1]>::try_from(modules(&tokens(text)?)?) {
        Ok([module]) => Ok(module),
        Err(modules) => Err(format!("found {} login modules; {USAGE}", modules.len())),
    }
}

/// Parses a JAAS file into the login modules of each section.
pub fn parse_file(text: &str) -> Result<BTreeMap<String, Vec<LoginModule>>, String> {
    let tokens = tokens(text)?;
    let mut sections = BTreeMap::new();
    for section in tokens.split_inclusive(|token| *token == Token::Symbol('}')) {
        match section.strip_prefix(&[Token::Symbol(';')]).unwrap_or(section) {
            [] => {}
            [Token::Text(name), Token::Symbol('{'), body @ .., Token::Symbol('}')] => {
                sections.insert(name.clone(), modules(body)?);
            }
            _ => return Err("expected sections like `KafkaServer { ... };`".to_owned()),
        }
    }
    Ok(sections)
}

fn modules(tokens: &[Token]) -> Result<Vec<LoginModule>, String> {
    tokens.split_inclusive(|token| *token == Token::Symbol(';')).map(module).collect()
}

fn module(tokens: &[Token]) -> Result<LoginModule, String> {
    let tokens = tokens.strip_suffix(&[Token::Symbol(';')]).ok_or(format!("the final `;` is missing; {USAGE}"))?;
    let [Token::Text(class), Token::Text(flag), options @ ..] = tokens else { return Err(USAGE.to_owned()) };
    if !["required", "requisite", "sufficient", "optional"].iter().any(|known| known.eq_ignore_ascii_case(flag)) {
        return Err(format!("`required` is missing after the class; {USAGE}"));
    }
    let option = |(tokens, number): (&[Token], usize)| match tokens {
        [Token::Text(key), Token::Symbol('='), Token::Text(value)] => Ok((key.clone(), Secret::new(value.as_str()))),
        _ => Err(format!("option {number} is malformed; {USAGE}")),
    };
    Ok(LoginModule { class: class.clone(), options: options.chunks(3).zip(1..).map(option).collect::<Result<_, _>>()? })
}

fn tokens(text: &str) -> Result<Vec<Token>, String> {
    let (mut tokens, mut rest) = (Vec::new(), text.trim_start());
    while let Some(first) = rest.chars().next() {
        rest = match first {
            '/' if rest.starts_with("//") => rest.split_once(['\n', '\r']).map_or("", |(_, after)| after),
            '/' if rest.starts_with("/*") => rest.split_once("*/").ok_or("a comment is not closed")?.1,
            // The line continuation of a properties file, copied into an environment variable.
            '\\' if rest[1..].starts_with(char::is_whitespace) => &rest[1..],
            '=' | ';' | '{' | '}' => {
                tokens.push(Token::Symbol(first));
                &rest[1..]
            }
            '"' | '\'' => {
                let (value, after) = quoted(&rest[1..], first).ok_or(format!("a quote is not closed; {USAGE}"))?;
                tokens.push(Token::Text(value));
                after
            }
            _ => {
                let end = rest.find(|it: char| it.is_whitespace() || "=;{}\"'".contains(it)).unwrap_or(rest.len());
                tokens.push(Token::Text(rest[..end].to_owned()));
                &rest[end..]
            }
        }
        .trim_start();
    }
    Ok(tokens)
}

/// Returns the string up to the closing `quote`, and the text after it.
fn quoted(text: &str, quote: char) -> Option<(String, &str)> {
    let (mut value, mut characters) = (String::new(), text.chars());
    loop {
        value.push(match characters.next()? {
            '\\' => match characters.next()? {
                'a' => '\x07',
                'b' => '\x08',
                'f' => '\x0c',
                'v' => '\x0b',
                first @ '0'..='7' => octal(first, &mut characters),
                'n' => '\n',
                'r' => '\r',
                't' => '\t',
                other => other,
            },
            end if end == quote => return Some((value, characters.as_str())),
            other => other,
        });
    }
}

/// Reads the rest of an octal escape, which has up to three digits and fits in a byte.
fn octal(first: char, rest: &mut std::str::Chars<'_>) -> char {
    let mut code = first as u8 - b'0';
    for _ in 0..if code <= 3 { 2 } else { 1 } {
        let Some(digit @ '0'..='7') = rest.clone().next() else { break };
        code = code * 8 + (digit as u8 - b'0');
        rest.next();
    }
    code.into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn options_may_be_quoted_escaped_and_commented() {
        let module = parse("a.B Required /* c */ user=é \\\n pass = \"x;\\\"//\" 'user_a@b'='' ; // d").expect("valid");
        let options = [("user", "é"), ("pass", "x;\"//"), ("user_a@b", "")];
        let options = options.map(|(key, value)| (key.to_owned(), Secret::new(value))).into();
        assert_eq!(module, LoginModule { class: "a.B".to_owned(), options });
    }

    #[test]
    fn escapes_are_those_of_java() {
        let module = parse(r#"A required p="\1011\400\7\b\q";"#).expect("valid");
        assert_eq!(module.options["p"], Secret::new("A1 0\x07\x08q"));
    }

    #[test]
    fn errors_do_not_quote_the_text() {
        for text in [
            "hunter2",
            "A hunter2;",
            "A required p=hunter2",
            "A required p=\"hunter2;",
            "A required p=a hunter2;",
            "A required; hunter2 required;",
            "",
        ] {
            assert!(!parse(text).expect_err(text).contains("hunter2"), "{text}");
        }
    }

    #[test]
    fn file_has_sections_with_several_modules() {
        let sections = parse_file("KafkaServer {\n A required a=\"}\";\n B required;\n};\nClient{};").expect("valid");
        assert_eq!((sections["KafkaServer"].len(), sections["Client"].len()), (2, 0));
        assert!(parse_file("KafkaServer { A required;").is_err());
    }
}

//! Parses JAAS configurations: the value of `sasl.jaas.config`, and files of named sections.
//!
//! Errors never quote the text, because it holds passwords.

use std::collections::BTreeMap;

use tidelog_protocol::security::Secret;

const USAGE: &str = r#"expected a form like `LoginModuleClass required username="alice" password="secret";`"#;

/// A login module and its options.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct LoginModule {
    pub class: String,
    pub options: BTreeMap<String, Secret>,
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

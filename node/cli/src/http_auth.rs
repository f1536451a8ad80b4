//! The flag `--http-auth`, which says how callers of the HTTP services log in.

use std::path::Path;

use tidelog_service::text_file::{self, FileError};

/// The value of `--http-auth` that accepts Kafka passwords even without HTTPS.
pub(super) const KAFKA_LOGIN: &str = "kafka";

/// The value of `--http-auth`.
pub(super) enum HttpAuth {
    Unset,
    None,
    Kafka,
    /// Each as `USER:PASSWORD`.
    Accounts(Vec<String>),
}

impl HttpAuth {
    /// An error never quotes the file, or a value that may be an account.
    pub(super) fn read(value: Option<&Path>) -> Result<Self, String> {
        let file = match value {
            None => return Ok(Self::Unset),
            Some(value) if value == Path::new("none") => return Ok(Self::None),
            Some(value) if value == Path::new(KAFKA_LOGIN) => return Ok(Self::Kafka),
            Some(file) => file,
        };
        let text = text_file::read(file).map_err(|error| match error {
            FileError::Unreadable(_, error) if file.to_string_lossy().contains(':') => format!(
                "--http-auth: could not read the file ({error}): write USER:PASSWORD into a file, and pass its path"
            ),
            error => format!("--http-auth: {error}"),
        })?;
        let accounts = tidelog_text::content_lines(&text).map(|(line, number)| {
            account(line).map_err(|why| format!("--http-auth: {}, line {number}: {why}", file.display()))
        });
        match accounts.collect::<Result<Vec<_>, _>>()? {
            none if none.is_empty() => {
                Err(format!("--http-auth: {} has no USER:PASSWORD line: add one", file.display()))
            }
            accounts => Ok(Self::Accounts(accounts)),
        }
    }

    pub(super) fn accounts(&self) -> Vec<String> {
        if let Self::Accounts(accounts) = self { accounts.clone() } else { Vec::new() }
    }
}

fn account(line: &str) -> Result<String, &'static str> {
    const HASH_PREFIXES: [&str; 7] = ["$apr1$", "$2a$", "$2b$", "$2y$", "$5$", "$6$", "{SHA}"];
    match line.split_once(':').map(|(user, password)| (user.trim(), password.trim())) {
        None | Some(("", _) | (_, "")) => Err("expected USER:PASSWORD"),
        Some((_, password)) if HASH_PREFIXES.iter().any(|prefix| password.starts_with(prefix)) => {
            Err("hashed passwords are not supported: write the password itself")
        }
        Some((user, password)) => Ok(format!("{user}:{password}")),
    }
}

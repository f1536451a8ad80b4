//! Parses the parts of `jdbc:` URLs. An error never quotes the address or a password.

use std::collections::BTreeMap;
use std::str::FromStr;
use std::time::Duration;

use percent_encoding::percent_decode_str;

pub(super) fn decode(text: &str) -> Result<String, String> {
    percent_decode_str(text).decode_utf8().map(Into::into).map_err(|_| "has an escape that is not UTF-8".to_owned())
}

pub(super) struct Address {
    /// At least one host, each with its port.
    pub(super) servers: Vec<(String, u16)>,
    pub(super) database: Option<String>,
}

impl Address {
    /// Parses `//HOST[:PORT][,HOST[:PORT]]...[/DATABASE]` or `DATABASE`.
    pub(super) fn parse(text: &str, default_port: u16) -> Result<Self, String> {
        let (servers, database) = match text.strip_prefix("//") {
            Some(rest) => rest.split_once('/').unwrap_or((rest, "")),
            None => ("", text.trim_start_matches('/')),
        };
        if text.contains('@') {
            return Err("has credentials before the host: use connection.user and connection.password".to_owned());
        }
        // The server would quote the properties, including a password, as the name of an unknown database.
        if text.contains([';', '&']) && text.contains('=') {
            return Err("has properties in its address: write them as ?NAME=VALUE&NAME=VALUE".to_owned());
        }
        if servers.contains('(') || database.contains("://") {
            return Err("must name its servers as //HOST:PORT,HOST:PORT".to_owned());
        }
        let server = |server: &str| {
            let (host, port) = match server.rsplit_once(':') {
                Some((host, port)) if !server.ends_with(']') => {
                    (host, port.parse().map_err(|_| "has an invalid port")?)
                }
                _ => (server, default_port),
            };
            Ok((if host.is_empty() { "localhost" } else { host.trim_matches(['[', ']']) }.to_owned(), port))
        };
        let servers = servers.split(',').map(str::trim).map(server).collect::<Result<_, String>>()?;
        Ok(Self { servers, database: Some(decode(database)?).filter(|name| !name.is_empty()) })
    }
}

/// The driver properties that have not been read yet.
pub(super) struct Properties(pub(super) BTreeMap<String, String>);

impl Properties {
    pub(super) fn take(&mut self, name: &str) -> Option<String> {
        self.0.remove(name).filter(|value| !value.is_empty())
    }

    pub(super) fn parse<T: FromStr>(&mut self, name: &str) -> Result<Option<T>, String> {
        self.take(name).map(|value| value.to_lowercase().parse().map_err(|_| invalid(name, &value))).transpose()
    }

    /// Reads a property that has one of a few values, in any case, and returns the listed spelling.
    pub(super) fn one_of(&mut self, name: &str, values: &[&'static str]) -> Result<Option<&'static str>, String> {
        let Some(value) = self.take(name) else { return Ok(None) };
        let found = values.iter().find(|known| known.eq_ignore_ascii_case(&value));
        found.map(|known| Some(*known)).ok_or_else(|| format!("{}: use {}", invalid(name, &value), values.join(", ")))
    }

    /// Like [`Self::one_of`], but returns what the value stands for.
    pub(super) fn choice<T: Copy>(&mut self, name: &str, choices: &[(&'static str, T)]) -> Result<Option<T>, String> {
        let chosen = self.one_of(name, &choices.iter().map(|(value, _)| *value).collect::<Vec<_>>())?;
        Ok(choices.iter().find(|(value, _)| Some(*value) == chosen).map(|(_, meaning)| *meaning))
    }

    /// Reads a timeout. JDBC's 0 for no limit counts as not set.
    pub(super) fn timeout(&mut self, name: &str, unit: Duration) -> Result<Option<Duration>, String> {
        Ok(self.parse::<u32>(name)?.filter(|count| *count > 0).map(|count| unit * count))
    }

    /// Drops the properties in a list that is separated by white space.
    pub(super) fn ignore(&mut self, names: &str) {
        self.0.retain(|name, _| !names.split_whitespace().any(|ignored| ignored == name));
    }
}

fn invalid(name: &str, value: &str) -> String {
    format!("the value {value:?} of the driver property {name} is not supported")
}

//! `tidelog user`: manages SCRAM credentials. The password is salted here, and never sent to a broker.

use std::io::{self, IsTerminal as _, Write as _};
use std::path::{Path, PathBuf};

use clap::builder::NonEmptyStringValueParser;
use clap::{Args, Subcommand};
use serde_json::json;
use tidelog_client::{SecurityOperation, call};
use tidelog_protocol::security::{ScramMechanism, Secret};
use tidelog_sasl::salt_password;

use super::client::{ClientArgs, print_json, print_result, request, run_security};
use super::error::CommandError;
use super::output::{self, Rows};
use tidelog_service::client::Driver;
use tidelog_service::host::random;
use tidelog_service::text_file;

pub(super) const ITERATIONS_MIN: u32 = 4_096;

/// Arguments of `tidelog user`.
#[derive(Clone, Debug, Args)]
pub(crate) struct UserArgs {
    #[command(subcommand)]
    command: UserCommand,
}

#[derive(Clone, Debug, Subcommand)]
enum UserCommand {
    /// Create a user who can log in with SCRAM or PLAIN
    Create {
        /// Succeed without changing anything if the user exists
        #[arg(long)]
        if_not_exists: bool,
        #[command(flatten)]
        args: PasswordArgs,
    },
    /// Replace a user's password
    Alter(PasswordArgs),
    /// List the users and their mechanisms
    #[command(visible_alias = "ls")]
    List(ClientArgs),
    /// Delete a user; its ACLs and quotas are kept
    #[command(visible_alias = "rm")]
    Delete {
        /// User name
        #[arg(value_name = "NAME", value_parser = NonEmptyStringValueParser::new())]
        name: String,
        /// Succeed if the user does not exist
        #[arg(long)]
        if_exists: bool,
        #[command(flatten)]
        client: ClientArgs,
    },
}

#[derive(Clone, Debug, Args)]
struct PasswordArgs {
    /// User name, without `User:`
    #[arg(value_name = "NAME", value_parser = user_name)]
    name: String,
    /// Read the password from this file, or from stdin if it is `-`
    #[arg(long, value_name = "FILE")]
    password_file: PathBuf,
    /// Store a credential only for SCRAM-SHA-256 or only for SCRAM-SHA-512 [default: both]
    #[arg(long, value_name = "MECHANISM", value_parser = mechanism)]
    mechanism: Option<ScramMechanism>,
    /// Hash the password this many times, from 4096 to 16384
    #[arg(long, value_name = "N", default_value_t = ITERATIONS_MIN)]
    #[arg(value_parser = clap::value_parser!(u32).range(i64::from(ITERATIONS_MIN)..=16_384))]
    iterations: u32,
    #[command(flatten)]
    client: ClientArgs,
}

impl PasswordArgs {
    /// Returns the mechanisms and the iterations of the new credentials.
    fn form(&self) -> (&[ScramMechanism], u32) {
        (self.mechanism.as_ref().map_or(ScramMechanism::ALL, std::slice::from_ref), self.iterations)
    }
}

/// Refuses a principal, which is easily passed in place of a user name and would match no login.
pub(super) fn user_name(text: &str) -> Result<String, String> {
    match text.strip_prefix("User:") {
        Some(name) => Err(format!("expected a user name, not a principal: pass {name}")),
        None if text.is_empty() => Err("the name must not be empty".to_owned()),
        None => Ok(text.to_owned()),
    }
}

fn mechanism(text: &str) -> Result<ScramMechanism, &'static str> {
    let found = ScramMechanism::ALL.iter().find(|it| it.name().eq_ignore_ascii_case(text));
    found.copied().ok_or("must be SCRAM-SHA-256 or SCRAM-SHA-512")
}

pub(super) fn run(args: UserArgs) -> Result<(), CommandError> {
    match args.command {
        UserCommand::Create { if_not_exists, args } => {
            let (PasswordArgs { name, client, .. }, password) = (&args, read_password(&args.password_file)?);
            client.run(client.config(), async |mut driver| {
                let action = format!("create user {name}");
                match request(&mut driver, &action, call::describe_users()).await?.contains_key(name) {
                    true if if_not_exists => return report(client, name, ("created", false), "already exists"),
                    true => Err(format!("user {name} already exists: change its password with `tidelog user alter`"))?,
                    false => set_password(&mut driver, &action, name, args.form(), &password).await?,
                }
                report(client, name, ("created", true), "created")
            })
        }
        UserCommand::Alter(args) => {
            let (PasswordArgs { name, client, .. }, password) = (&args, read_password(&args.password_file)?);
            client.run(client.config(), async |mut driver| {
                let action = format!("alter user {name}");
                let mut users = request(&mut driver, &action, call::describe_users()).await?;
                let old = users.remove(name).ok_or_else(|| no_user(name))?;
                set_password(&mut driver, &action, name, args.form(), &password).await?;
                // A credential for the other mechanism would keep the old password valid.
                let outdated = old.into_keys().filter(|it| args.mechanism.is_some_and(|kept| kept != *it));
                delete(&mut driver, &action, name, outdated).await?;
                report(client, name, ("altered", true), "has a new password")
            })
        }
        UserCommand::List(client) => client.run(client.config(), async |mut it| list(&mut it, client.json).await),
        UserCommand::Delete { name, if_exists, client } => client.run(client.config(), async |mut driver| {
            let action = format!("delete user {name}");
            match request(&mut driver, &action, call::describe_users()).await?.remove(&name) {
                None if if_exists => return report(&client, &name, ("deleted", false), "does not exist"),
                None => Err(no_user(&name))?,
                Some(credentials) => delete(&mut driver, &action, &name, credentials.into_keys()).await?,
            }
            report(&client, &name, ("deleted", true), "deleted")
        }),
    }
}

fn no_user(name: &str) -> String {
    format!("user {name} does not exist: list the users with `tidelog user list`")
}

fn report(client: &ClientArgs, name: &str, (key, done): (&str, bool), text: &str) -> Result<(), CommandError> {
    print_result(client.json, &json!({"user": name, key: done}), &format!("user {name} {text}"))
}

pub(super) fn read_password(file: &Path) -> Result<Secret, String> {
    let password = match file == Path::new("-") {
        true if io::stdin().is_terminal() => {
            return Err("--password-file - would show the password on the terminal: pipe it in instead".to_owned());
        }
        true => text_file::read_password_from(io::stdin(), Path::new("stdin")),
        false => text_file::read_password(file),
    };
    password.map_err(|error| format!("--password-file: {error}"))
}

/// Sends one request for each mechanism, because Kafka allows a user only once in a request.
pub(super) async fn set_password(
    driver: &mut Driver,
    action: &str,
    user: &str,
    (mechanisms, iterations): (&[ScramMechanism], u32),
    password: &Secret,
) -> Result<(), CommandError> {
    for &mechanism in mechanisms {
        let user = user.to_owned();
        let salt = random::<32>().to_vec();
        let salted_password = salt_password(mechanism, password, &salt, iterations);
        let set = SecurityOperation::SetCredential { user, mechanism, iterations, salt: salt.into(), salted_password };
        run_security(driver, &format!("{action} for {}", mechanism.name()), set).await?;
    }
    Ok(())
}

async fn delete(
    driver: &mut Driver,
    action: &str,
    user: &str,
    mechanisms: impl Iterator<Item = ScramMechanism>,
) -> Result<(), CommandError> {
    for mechanism in mechanisms {
        run_security(driver, action, SecurityOperation::DeleteCredential { user: user.to_owned(), mechanism }).await?;
    }
    Ok(())
}

async fn list(driver: &mut Driver, json: bool) -> Result<(), CommandError> {
    let users = request(driver, "list the users", call::describe_users()).await?;
    let mut out = output::stdout();
    let mut rows = Rows::new(["USER", "MECHANISMS"]);
    for (name, credentials) in users {
        if json {
            let all = credentials.iter().map(|(it, count)| json!({"mechanism": it.name(), "iterations": count}));
            print_json(&mut out, &json!({"user": name, "credentials": all.collect::<Vec<_>>()}))?;
        } else {
            let all = credentials.iter().map(|(it, count)| format!("{} ({count} iterations)", it.name()));
            let all = all.collect::<Vec<_>>().join("  ");
            rows.push(format!("{name}  {all}"), [&name, &all]);
        }
    }
    rows.print(&mut out)?;
    Ok(out.flush()?)
}

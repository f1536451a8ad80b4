//! Finds the credentials for S3, in the order of the AWS SDK for Java. Files are read for each request, so that a new
//! key takes effect at once.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, ErrorKind, Read as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use object_store::CredentialProvider;
use object_store::aws::AwsCredential;
use tidelog_config::properties;

use crate::config::{AWS_FILE, AWS_KEY, AWS_SECRET, AWS_TOKEN, AwsLogin};
use crate::keys::{InvalidKeys, Keys};
use crate::{Error, variable};

const FILE_BYTES_MAX: u64 = 1024 * 1024;

/// Where an access key comes from.
pub(crate) enum Source {
    Keys(Keys),
    File(PathBuf),
    Profile,
}

impl AwsLogin {
    /// Returns the source of the keys, and what to check if they are refused. Without a source, the machine has a role.
    pub(crate) fn source(&self, settings: &str) -> Result<(Option<Source>, String), Error> {
        match self {
            Self::Keys(keys) => {
                return Ok((Some(Source::Keys(keys.clone())), format!("{settings}{AWS_KEY} and its secret")));
            }
            Self::File(file) => {
                return Ok((Some(Source::File(file.clone())), format!("the key in {settings}{AWS_FILE}")));
            }
            Self::Default => {}
        }
        let keys = Keys::read(["AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", "AWS_SESSION_TOKEN"], variable);
        if let Some(keys) = keys.map_err(|it| Error::Failed(format!("the variable {} {}", it.name, it.problem)))? {
            return Ok((Some(Source::Keys(keys)), "the variables AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY".into()));
        }
        if variable("AWS_WEB_IDENTITY_TOKEN_FILE").is_none() && shared_profile()?.is_some() {
            return Ok((Some(Source::Profile), format!("the key of the AWS profile {}", profile_name())));
        }
        Ok((None, format!("the machine's role, or set {settings}{AWS_KEY} and {settings}{AWS_SECRET}")))
    }
}

impl Source {
    fn keys(&self) -> Result<Keys, Error> {
        let missing = |place: &str| Error::Failed(format!("{place} has no access key"));
        match self {
            Self::Keys(keys) => Ok(keys.clone()),
            Self::Profile => shared_profile()?.ok_or_else(|| missing("the AWS profile")),
            Self::File(file) => {
                let text = read(file).map_err(|error| unreadable(file, &error))?;
                let place = file.display().to_string();
                let settings: BTreeMap<_, _> = properties::parse(&text).into_iter().collect();
                let get = |name: &str| {
                    let spellings = [format!("rsm.config.{name}"), name.replacen("storage.", "", 1)];
                    spellings.iter().find_map(|key| Some(settings.get(key)?.trim().to_owned()))
                };
                match Keys::read([AWS_KEY, AWS_SECRET, AWS_TOKEN], get).map_err(|it| it.within(&place))? {
                    Some(keys) => Ok(keys),
                    None => profile_keys(&section(&text, &profile_name()), &place)?.ok_or_else(|| missing(&place)),
                }
            }
        }
    }
}

impl InvalidKeys {
    fn within(&self, place: &str) -> Error {
        Error::Failed(format!("in {place}, {} {}", self.name.trim_start_matches("storage."), self.problem))
    }
}

impl std::fmt::Debug for Source {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Source").finish_non_exhaustive()
    }
}

#[async_trait::async_trait]
impl CredentialProvider for Source {
    type Credential = AwsCredential;

    async fn get_credential(&self) -> object_store::Result<Arc<AwsCredential>> {
        self.keys().map(|keys| keys.0).map_err(|it| object_store::Error::Generic { store: "S3", source: it.into() })
    }
}

fn profile_name() -> String {
    variable("AWS_PROFILE").unwrap_or_else(|| "default".to_owned())
}

/// Returns the key of the selected profile in `~/.aws`. Only the profile `default` may lack one.
fn shared_profile() -> Result<Option<Keys>, Error> {
    let name = profile_name();
    let mut entries = BTreeMap::new();
    for (path_variable, file) in [("AWS_CONFIG_FILE", "config"), ("AWS_SHARED_CREDENTIALS_FILE", "credentials")] {
        let in_home = || Some(format!("{}/.aws/{file}", variable("HOME")?));
        let Some(file) = variable(path_variable).or_else(in_home).map(PathBuf::from) else { continue };
        match read(&file) {
            Ok(text) => entries.extend(section(&text, &name)),
            // A service often has a home that it cannot enter.
            Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::PermissionDenied) => {}
            Err(error) => return Err(unreadable(&file, &error)),
        }
    }
    match profile_keys(&entries, &format!("the AWS profile {name}"))? {
        None if name != "default" => {
            Err(Error::Failed(format!("found no access key for AWS_PROFILE={name}: check ~/.aws/credentials")))
        }
        keys => Ok(keys),
    }
}

fn profile_keys(entries: &BTreeMap<String, String>, place: &str) -> Result<Option<Keys>, Error> {
    let names = ["aws_access_key_id", "aws_secret_access_key", "aws_session_token"];
    let keys = Keys::read(names, |name| entries.get(name).cloned()).map_err(|it| it.within(place))?;
    let needs_tool = |name: &str| name.starts_with("sso_") || matches!(name, "credential_process" | "login_session");
    match entries.keys().find(|name| *name == "role_arn" || (keys.is_none() && needs_tool(name))) {
        Some(name) => Err(Error::Failed(format!(
            "{place} has {name}, which is not supported: give the machine a role, or use the keys that \
             `aws configure export-credentials` prints"
        ))),
        None => Ok(keys),
    }
}

/// Returns the entries of a profile in the text of an INI file.
fn section(text: &str, profile: &str) -> BTreeMap<String, String> {
    let mut entries = BTreeMap::new();
    let mut is_selected = false;
    for line in tidelog_text::lines(text).map(str::trim).filter(|line| !line.starts_with(['#', ';'])) {
        let line = [" #", " ;", "\t#", "\t;"].iter().fold(line, |line, start| line.split(start).next().unwrap_or(line));
        if let Some((title, _)) = line.strip_prefix('[').and_then(|rest| rest.split_once(']')) {
            is_selected = title.trim().strip_prefix("profile ").unwrap_or(title).trim() == profile;
        } else if is_selected && let Some((name, value)) = line.split_once(['=', ':']) {
            entries.insert(name.trim().to_ascii_lowercase(), value.trim().to_owned());
        }
    }
    entries
}

/// Reads a file of credentials.
pub(crate) fn read(file: &Path) -> io::Result<String> {
    let mut bytes = Vec::new();
    if File::open(file)?.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes)? as u64 > FILE_BYTES_MAX {
        return Err(ErrorKind::FileTooLarge.into());
    }
    tidelog_text::decode(&bytes).map_err(io::Error::other)
}

pub(crate) fn unreadable(file: &Path, error: &io::Error) -> Error {
    Error::Failed(format!("cannot read the credentials in {}: {error}", file.display()))
}

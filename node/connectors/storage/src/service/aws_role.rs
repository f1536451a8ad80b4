//! Temporary credentials from the `AssumeRole` request of the AWS Security Token Service (STS).

use std::sync::Arc;
use std::time::{Duration, Instant};

use object_store::CredentialProvider;
use object_store::aws::{AwsAuthorizer, AwsCredential, AwsCredentialProvider};
use object_store::client::HttpService as _;
use tidelog_connectors_common::settings::{Reader, password, string};
use tidelog_http::http::Request;
use tidelog_sdk::Key;
use tidelog_store::transport::{Transport, xml_text};
use tokio::sync::Mutex;

use super::network::parse_url;
use super::url_name;

const ARN: &str = "s3.credentials.provider.sts.role.arn";
const SESSION: &str = "s3.credentials.provider.sts.role.session.name";
const EXTERNAL_ID: &str = "s3.credentials.provider.sts.role.external.id";
const URL: &str = "tidelog.sts.url";
/// Half the default duration of a session.
const RENEWAL_INTERVAL: Duration = Duration::from_secs(1800);

#[derive(Debug)]
pub(super) struct Role {
    url: String,
    region: String,
    form: String,
}

impl Role {
    pub(super) fn keys() -> [Key; 4] {
        [
            string(ARN, "A role to assume, using the other credentials."),
            string(SESSION, "The name of the role's session.").default_value("tidelog"),
            password(EXTERNAL_ID, "The external id that the role requires."),
            string(URL, "The address of STS. The default is that of s3.region."),
        ]
    }

    pub(super) fn read(config: &Reader<'_>) -> Option<Self> {
        let known = ["s3.credentials.provider.class", ARN, SESSION, EXTERNAL_ID];
        let is_unknown = |key: &str| key.starts_with("s3.credentials.provider.") && !known.contains(&key);
        for (key, _) in config.iter().filter(|(key, _)| is_unknown(key) && config.get(key).is_some()) {
            config.fail(key, format!("this setting is not supported: use aws.access.key.id or {ARN}"));
        }
        let is_required = config.get("s3.credentials.provider.class").is_some_and(|it| it.contains("AwsAssumeRole"));
        if !is_required && config.get(ARN).is_none() {
            return None;
        }
        let region = url_name(config, "s3.region");
        let default = format!("https://sts.{region}.amazonaws.com");
        let url = config.ok(parse_url(URL, config.get(URL).unwrap_or(&default)));
        let form = url::form_urlencoded::Serializer::new(String::new())
            .extend_pairs([("Action", "AssumeRole"), ("Version", "2011-06-15")])
            .extend_pairs([("RoleArn", config.required(ARN)), ("RoleSessionName", config.required(SESSION))])
            .extend_pairs(config.get(EXTERNAL_ID).map(|id| ("ExternalId", id)))
            .finish();
        Some(Self { url: url?.into(), region, form })
    }

    pub(super) fn provider(self, caller: AwsCredentialProvider, transport: Transport) -> AwsCredentialProvider {
        Arc::new(Provider { role: self, caller, transport, session: Mutex::default() })
    }
}

#[derive(Debug)]
struct Provider {
    role: Role,
    caller: AwsCredentialProvider,
    transport: Transport,
    session: Mutex<Option<(Instant, Arc<AwsCredential>)>>,
}

impl Provider {
    async fn assume(&self) -> Result<AwsCredential, Box<dyn std::error::Error + Send + Sync>> {
        let (Role { url, region, form }, caller) = (&self.role, self.caller.get_credential().await?);
        let request = Request::post(url).header("content-type", "application/x-www-form-urlencoded");
        let mut request = request.body(form.clone().into())?;
        AwsAuthorizer::new(&caller, "sts", region).try_authorize(&mut request, None)?;
        let (head, body) = self.transport.call(request).await?.into_parts();
        let body = body.bytes().await?;
        let body = String::from_utf8_lossy(&body);
        let field = |name| {
            let text: String = xml_text(&body, name)?.split_ascii_whitespace().collect();
            text.chars().all(|it| it.is_ascii_graphic()).then_some(text)
        };
        if let [Some(key_id), Some(secret_key), token] = ["AccessKeyId", "SecretAccessKey", "SessionToken"].map(field) {
            return Ok(AwsCredential { key_id, secret_key, token });
        }
        // Later lines may repeat the request with its token. `Cloud` classifies the error by its status and code.
        let [code, message] =
            ["Code", "Message"].map(|name| xml_text(&body, name).and_then(|it| it.lines().next()).unwrap_or(""));
        Err(format!("cannot assume the role at {url}: status code: {}: <Code>{code}</Code> {message}", head.status)
            .into())
    }
}

#[async_trait::async_trait]
impl CredentialProvider for Provider {
    type Credential = AwsCredential;

    async fn get_credential(&self) -> object_store::Result<Arc<AwsCredential>> {
        let mut session = self.session.lock().await;
        if let Some((_, credential)) = session.as_ref().filter(|(start, _)| start.elapsed() < RENEWAL_INTERVAL) {
            return Ok(Arc::clone(credential));
        }
        let credential = self.assume().await.map_err(|source| object_store::Error::Generic { store: "STS", source })?;
        Ok(Arc::clone(&session.insert((Instant::now(), Arc::new(credential))).1))
    }
}

//! Amazon S3, and S3-compatible stores.

use object_store::ClientOptions;
use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey, Checksum, S3CopyIfNotExists};
use tidelog_connectors_common::settings::{Compatibility, Reader, boolean, list, password, string};
use tidelog_http::http::{HeaderMap, HeaderValue};
use tidelog_sdk::{Error, Key, Result};
use url::Url;

use super::aws_role::Role;
use super::network::{self, Network};
use super::{Service, header_text, url_name};
use crate::store::Store;
use crate::store::cloud::Cloud;

const ACLS: [&str; 7] = [
    "private",
    "public-read",
    "public-read-write",
    "authenticated-read",
    "aws-exec-read",
    "bucket-owner-read",
    "bucket-owner-full-control",
];
/// Prefixes of the Java credential providers that have an equivalent here.
const PROVIDERS: [&str; 7] = [
    "AwsAssumeRole",
    "Default",
    "EnvironmentVariable",
    "WebIdentityToken",
    "Container",
    "EC2Container",
    "InstanceProfile",
];

/// Settings by their names in `object_store`.
type Options = Vec<(&'static str, String)>;

pub(crate) struct S3 {
    network: Network,
    endpoint: Option<Url>,
    credentials: Options,
    role: Option<Role>,
    options: Options,
    acl: Option<&'static str>,
    is_conditional: bool,
    tags: Option<Vec<(String, String)>>,
}

impl Service for S3 {
    const SINK: &[&str] = &["io.confluent.connect.s3.S3SinkConnector"];
    const SOURCE: &[&str] = &["io.confluent.connect.s3.source.S3SourceConnector"];
    const PREFIX: &str = "s3.";
    const COMPATIBILITY: Compatibility = Compatibility {
        ignored: &[
            "max.files.scan.limit",
            "s3.elastic.buffer.enable",
            "s3.elastic.buffer.init.capacity",
            "s3.http.send.expect.continue",
            "s3.object.behavior.on.tagging.error",
            "s3.part.retries",
            "s3.part.size",
            "s3.retry.backoff.ms",
            "s3.wan.mode",
        ],
        fixed: &[("s3.schema.partition.affix.type", "NONE")],
        refused: &[],
    };

    fn keys() -> Vec<Key> {
        let mut keys = vec![
            string("s3.bucket.name", "The bucket, which must exist.").required(),
            string("s3.region", "The region of the bucket.").default_value("us-west-2"),
            string("aws.access.key.id", "The access key. Without it, the worker's variables or its role are used."),
            password("aws.secret.access.key", "The secret of the access key."),
            password("aws.session.token", "The token of a temporary access key."),
            string("s3.credentials.provider.class", "Accepted if it reads variables or uses a role."),
            boolean("s3.path.style.access.enabled", true, "Whether the bucket is in the path, and not in the host."),
            string("s3.ssea.name", "The server-side encryption: AES256, aws:kms or aws:kms:dsse."),
            string("s3.sse.kms.key.id", "The KMS key for server-side encryption."),
            password("s3.sse.customer.key", "Your own key for server-side encryption, in base64."),
            string("s3.acl.canned", "The canned ACL of new objects."),
            boolean("s3.send.digest", false, "Whether to send a SHA-256 checksum, which Object Lock requires."),
            boolean("s3.object.tagging", false, "Whether to tag objects with their offsets and their record count."),
            list("s3.object.tagging.key.value.pairs", "More tags, each as KEY:VALUE."),
            boolean(
                "enable.conditional.writes",
                true,
                "The sink refuses a server that ignores If-None-Match. With false it accepts one, but a \
                 former task that \
             is still running can then duplicate or overwrite records.",
            ),
        ];
        keys.extend(Role::keys());
        Network::keys("s3.", keys)
    }

    fn read(config: &Reader<'_>) -> Self {
        let (bucket, mut endpoint) = (url_name(config, "s3.bucket.name"), network::endpoint(config));
        let is_in_host = !config.flag("s3.path.style.access.enabled");
        if let Some(url) = endpoint.as_mut().filter(|_| is_in_host) {
            let host = url.domain().map(|domain| format!("{bucket}.{domain}"));
            if url.set_host(host.as_deref()).is_err() && config.is_valid(&["s3.bucket.name"]) {
                config.fail("s3.path.style.access.enabled", "false needs a host name in store.url");
            }
        }
        let mut options = encryption(config);
        options.extend([("bucket", bucket), ("region", url_name(config, "s3.region"))]);
        options.push(("virtual_hosted_style_request", is_in_host.to_string()));
        options.extend(config.flag("s3.send.digest").then(|| ("checksum_algorithm", Checksum::SHA256.to_string())));
        Self {
            network: Network::read(config, "s3."),
            endpoint,
            credentials: credentials(config),
            role: Role::read(config),
            options,
            acl: config.optional_choice("s3.acl.canned", &ACLS.map(|acl| (acl, acl))),
            is_conditional: config.flag("enable.conditional.writes"),
            tags: config.flag("s3.object.tagging").then(|| tags(config)),
        }
    }

    fn open(self) -> Result<Box<dyn Store>> {
        let mut builder =
            if self.credentials.is_empty() { AmazonS3Builder::from_env() } else { AmazonS3Builder::new() };
        for (key, value) in self.credentials.into_iter().chain(self.options) {
            builder = builder.with_config(key.parse()?, value);
        }
        if let Some(url) = &self.endpoint {
            builder = builder.with_config(AmazonS3ConfigKey::S3Endpoint, url.as_str().trim_end_matches('/'));
        }
        if let Some(acl) = self.acl {
            let mut headers = HeaderMap::new();
            headers.insert("x-amz-acl", HeaderValue::from_static(acl));
            builder = builder.with_client_options(ClientOptions::new().with_default_headers(headers));
        }
        let transport = self.network.open(self.endpoint.as_ref())?;
        builder = builder.with_http_connector(transport.clone()).with_retry(network::retries());
        if let Some(role) = self.role {
            let caller = builder.clone().build().map_err(Error::config)?.credentials().clone();
            builder = builder.with_credentials(role.provider(caller, transport));
        }
        builder = builder.with_copy_if_not_exists(S3CopyIfNotExists::Header("if-none-match".into(), "*".into()));
        let mut store = Cloud::new(builder.with_disable_bulk_delete(true).build().map_err(Error::config)?)?;
        // The library cannot set tags on a copy.
        store.can_copy = self.is_conditional && self.tags.is_none();
        (store.is_conditional, store.tags) = (self.is_conditional, self.tags);
        Ok(Box::new(store))
    }
}

fn credentials(config: &Reader<'_>) -> Options {
    let provider = config.get("s3.credentials.provider.class").and_then(|class| class.rsplit('.').next());
    if let Some(class) = provider.filter(|class| !PROVIDERS.iter().any(|known| class.starts_with(known))) {
        let message = format!("{class} is not supported: give a role to the worker, or set aws.access.key.id");
        config.fail("s3.credentials.provider.class", message);
    }
    let mut options = Options::new();
    options.extend(header_text(config, "aws.access.key.id").map(|id| ("access_key_id", id)));
    options.extend(header_text(config, "aws.session.token").map(|token| ("token", token)));
    if !options.is_empty() || config.get("aws.secret.access.key").is_some() {
        config.required("aws.access.key.id");
        options.push(("secret_access_key", config.required("aws.secret.access.key").to_owned()));
    }
    options
}

fn encryption(config: &Reader<'_>) -> Options {
    let (kms_key, own_key) = (header_text(config, "s3.sse.kms.key.id"), header_text(config, "s3.sse.customer.key"));
    let (kind, key) = match (config.get("s3.ssea.name"), kms_key, own_key) {
        (None, None, None) => return Options::new(),
        (Some(kind @ "AES256"), None, None) => (kind, None),
        (None | Some("AES256"), None, Some(key)) => ("sse-c", Some(("sse_customer_key_base64", key))),
        (kind @ (None | Some("aws:kms" | "aws:kms:dsse")), key, None) => {
            (kind.unwrap_or("aws:kms"), key.map(|key| ("sse_kms_key_id", key)))
        }
        _ => {
            let message = "use AES256 with an optional customer key, or aws:kms[:dsse] with an optional KMS key";
            config.fail("s3.ssea.name", message);
            return Options::new();
        }
    };
    key.into_iter().chain([("server_side_encryption", kind.to_owned())]).collect()
}

fn tags(config: &Reader<'_>) -> Vec<(String, String)> {
    const KEY: &str = "s3.object.tagging.key.value.pairs";
    let pair = |text: &str| text.split_once(':').map(|(key, value)| (key.to_owned(), value.to_owned()));
    let tags: Option<Vec<_>> = config.list(KEY).into_iter().map(pair).collect();
    // S3 allows ten tags, and the sink sets three.
    let tags = tags.filter(|tags| tags.len() <= 7).ok_or("list at most 7 tags, each as KEY:VALUE");
    config.ok_at(KEY, tags).unwrap_or_default()
}

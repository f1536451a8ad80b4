//! The library's client for a bucket, built from its settings, the environment and files of credentials.

use std::ops::Range;
use std::path::Path;
use std::pin::pin;
use std::sync::{Arc, LazyLock};
use std::task::{Context, Poll, Wake};
use std::thread::{self, Thread};
use std::time::Duration;

use bytes::Bytes;
use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey, Checksum};
use object_store::azure::{AzureConfigKey, MicrosoftAzureBuilder};
use object_store::client::HttpClient;
use object_store::gcp::GoogleCloudStorageBuilder;
use object_store::list::PaginatedListStore;
use object_store::path::Path as ObjectPath;
use object_store::{ObjectStore, PutOptions, RetryConfig, UpdateVersion};
use tidelog_http::{Proxies, Tls};
use url::Url;

use crate::azure_delete::AzureDelete;
use crate::checksum::Signer;
use crate::config::{self, AwsLogin, Bucket, GcsLogin, Service};
use crate::download::download;
use crate::failure::{Guard, METADATA_VARIABLES, is_in_cloud};
use crate::refusal::{AZURE_PERMISSIONS, GCS_PERMISSIONS, Hints, S3_PERMISSIONS};
use crate::transport::Transport;
use crate::{BoxError, CALLS_MAX, Error, OBJECT_BYTES_MAX, aws, library_variables, variable};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// The longest wait for a response, and the longest pause in its body.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(30);

pub(crate) trait Objects: ObjectStore + PaginatedListStore {}

impl<T: ObjectStore + PaginatedListStore> Objects for T {}

pub(crate) struct Client {
    pub(crate) objects: Box<dyn Objects>,
    pub(crate) azure_delete: Option<AzureDelete>,
    pub(crate) signer: Signer,
    /// Whether the server is a cloud's own, which documents that it refuses a body that does not match `Content-MD5`.
    pub(crate) verifies_md5: bool,
}

impl Client {
    pub(crate) fn build(bucket: &Bucket) -> Result<Self, BoxError> {
        match &bucket.service {
            Service::S3 { region, path_style, login, .. } => s3(bucket, region.clone(), *path_style, login),
            Service::Gcs(login) => gcs(bucket, login),
            Service::Azure { account, key, sas } => azure(bucket, account, key.as_deref(), sas.as_deref()),
        }
    }

    /// Returns the content of an object, or a range of it, and its version.
    pub(crate) fn get(&self, name: &str, range: Option<Range<u64>>) -> Result<(Bytes, UpdateVersion), BoxError> {
        let (bytes, meta) = block_on(download(&*self.objects, &ObjectPath::parse(name)?, range))?;
        Ok((bytes, UpdateVersion { e_tag: meta.e_tag, version: meta.version }))
    }

    /// Sends one PUT, and returns the ETag of the response.
    pub(crate) fn put(
        &self,
        name: &str,
        bytes: Bytes,
        mut options: PutOptions,
        md5: Option<&[u8]>,
    ) -> Result<String, BoxError> {
        let own = md5.map(|md5| self.signer.prepare(md5, &mut options)).transpose()?.flatten();
        let objects = own.as_ref().map_or(&*self.objects, |own| own as &dyn Objects);
        Ok(block_on(objects.put_opts(&ObjectPath::parse(name)?, bytes.into(), options))?.e_tag.unwrap_or_default())
    }
}

/// Runs a future of the library. It needs no runtime, because the transport blocks and nothing is retried: it waits
/// only for another thread that renews the credentials.
pub(crate) fn block_on<T>(future: impl Future<Output = T>) -> T {
    struct Unpark(Thread);
    impl Wake for Unpark {
        fn wake(self: Arc<Self>) {
            self.0.unpark();
        }
    }
    let waker = Arc::new(Unpark(thread::current())).into();
    let mut future = pin!(future);
    loop {
        match future.as_mut().poll(&mut Context::from_waker(&waker)) {
            Poll::Ready(output) => return output,
            Poll::Pending => thread::park(),
        }
    }
}

fn guard(bucket_url: Url, hints: Hints) -> Guard {
    // Parsing the system's certificates is slow, and a store on plain HTTP needs none.
    let config = LazyLock::new(|| tidelog_tls::client_config(&Default::default()).map(Arc::new));
    let tls = Tls::new(move || config.clone());
    let client =
        tidelog_http::Client::for_threads(CALLS_MAX, Proxies::from_env(), &tls, CONNECT_TIMEOUT, RESPONSE_TIMEOUT);
    let transport = Transport::new(client, bucket_url.host_str().map(str::to_owned), OBJECT_BYTES_MAX, || ());
    Guard { transport, bucket_url, hints }
}

fn verifies_md5(endpoint: &Url) -> bool {
    let host = endpoint.host_str().unwrap_or_default();
    // The machines and load balancers of AWS's customers have its domain too.
    is_in_cloud(host) && (!host.contains(".amazonaws.") || host.split('.').any(|it| matches!(it, "s3" | "s3-fips")))
}

fn one_attempt() -> RetryConfig {
    RetryConfig { max_retries: 0, ..RetryConfig::default() }
}

fn without_slash(url: &Url) -> &str {
    url.as_str().trim_end_matches('/')
}

fn in_path(endpoint: &Url, bucket: &Bucket) -> Result<Url, url::ParseError> {
    Url::parse(&format!("{}/{}", without_slash(endpoint), bucket.name))
}

fn s3(bucket: &Bucket, region: Option<String>, path_style: Option<bool>, login: &AwsLogin) -> Result<Client, BoxError> {
    let settings = &bucket.settings;
    let region = region.or_else(|| variable("AWS_REGION")).or_else(|| variable("AWS_DEFAULT_REGION"));
    let region = region.unwrap_or_else(|| "us-east-1".to_owned());
    let suffix = if region.starts_with("cn-") { ".cn" } else { "" };
    let custom = bucket.endpoint.as_ref().map(Url::to_string);
    let custom = custom.or_else(|| variable("AWS_ENDPOINT_URL_S3")).or_else(|| variable("AWS_ENDPOINT_URL"));
    // The wildcard certificate of AWS does not cover a bucket with dots.
    let path_style = path_style.unwrap_or(custom.is_some() || bucket.name.contains('.'));
    let endpoint = config::parse_url(&custom.unwrap_or_else(|| format!("https://s3.{region}.amazonaws.com{suffix}")));
    let Some(mut endpoint) = endpoint.filter(|url| config::is_plain(&region) && url.has_host()) else {
        return Err(Error::Failed("the variable AWS_REGION or AWS_ENDPOINT_URL is invalid".to_owned()).into());
    };
    let is_in_host = !path_style && endpoint.domain().is_some();
    if is_in_host {
        endpoint.set_host(Some(&format!("{}.{}", bucket.name, endpoint.domain().unwrap_or_default())))?;
    }
    let (source, credentials) = login.source(settings)?;
    let hints = Hints {
        bucket: format!("{settings}{}", config::S3_BUCKET),
        endpoint: format!("{settings}{} and {settings}{}", config::S3_ENDPOINT, config::S3_REGION),
        credentials,
        permissions: S3_PERMISSIONS,
    };
    let mut builder = library_variables("AWS_")
        .fold(AmazonS3Builder::new(), |builder, (key, value)| builder.with_config(key, value))
        .with_bucket_name(&bucket.name)
        .with_region(region)
        .with_config(AmazonS3ConfigKey::S3Endpoint, without_slash(&endpoint))
        .with_virtual_hosted_style_request(is_in_host)
        // GCS lacks bulk deletion, and its S3 interface is in use too.
        .with_disable_bulk_delete(true)
        .with_retry(one_attempt())
        .with_http_connector(guard(if is_in_host { endpoint.clone() } else { in_path(&endpoint, bucket)? }, hints));
    if let Some(url) = variable(METADATA_VARIABLES[0]) {
        builder = builder.with_metadata_endpoint(url.trim_end_matches('/'));
    }
    if let Some(source) = source {
        builder = builder.with_credentials(Arc::new(source));
    }
    // This checksum is sent only to a server that refuses `Content-MD5`, such as a directory bucket.
    let store = builder.clone().with_checksum_algorithm(Checksum::SHA256).build()?;
    let signer = Signer::S3(Box::new(builder.with_credentials(store.credentials().clone())));
    Ok(Client { objects: Box::new(store), azure_delete: None, signer, verifies_md5: verifies_md5(&endpoint) })
}

fn gcs(bucket: &Bucket, login: &GcsLogin) -> Result<Client, BoxError> {
    let settings = &bucket.settings;
    // A bulk deletion goes to the JSON API, whose absence would look like that of the object.
    let builder = GoogleCloudStorageBuilder::new().with_disable_bulk_delete(true);
    let (builder, credentials) = match login {
        GcsLogin::Json(key) => (builder.with_service_account_key(key), format!("{settings}{}", config::GCS_JSON)),
        GcsLogin::File(file) => (with_gcs_file(builder, file)?, format!("{settings}{}", config::GCS_PATH)),
        // The library signs uploads in any case, so it gets an empty token, which the guard removes.
        GcsLogin::Anonymous => (builder.with_bearer_token(""), format!("{settings}{}", config::GCS_DEFAULT)),
        GcsLogin::Default => match variable("GOOGLE_APPLICATION_CREDENTIALS") {
            Some(file) => (with_gcs_file(builder, &file)?, "the variable GOOGLE_APPLICATION_CREDENTIALS".to_owned()),
            None => (builder, format!("the machine's service account, or set {settings}{}", config::GCS_PATH)),
        },
    };
    let endpoint = bucket.endpoint.clone().map_or_else(|| Url::parse("https://storage.googleapis.com"), Ok)?;
    let hints = Hints {
        bucket: format!("{settings}{}", config::GCS_BUCKET),
        endpoint: format!("{settings}{}", config::GCS_ENDPOINT),
        credentials: credentials.clone(),
        permissions: GCS_PERMISSIONS,
    };
    // The library percent-encodes the bucket's name in some requests, so the guard gets only the endpoint.
    let builder = builder.with_http_connector(guard(endpoint.clone(), hints)).with_retry(one_attempt());
    let store = builder.with_bucket_name(&bucket.name).with_base_url(without_slash(&endpoint)).build();
    // The library's message may quote the key.
    let store =
        store.map_err(|_| Error::Failed(format!("found no valid key of a service account; check {credentials}")))?;
    Ok(Client {
        objects: Box::new(store),
        azure_delete: None,
        signer: Signer::Gcs,
        verifies_md5: verifies_md5(&endpoint),
    })
}

/// Uses a file with a service account's key, a user's credentials, or only an access token.
fn with_gcs_file(builder: GoogleCloudStorageBuilder, file: &str) -> Result<GoogleCloudStorageBuilder, Error> {
    let text = aws::read(Path::new(file)).map_err(|error| aws::unreadable(Path::new(file), &error))?;
    let json = text.parse::<serde_json::Value>().unwrap_or_default();
    Ok(match json["access_token"].as_str() {
        Some(token) => builder.with_bearer_token(token.trim()),
        None if json["private_key"].is_string() => builder.with_service_account_key(text),
        None => builder.with_application_credentials(file),
    })
}

fn azure(bucket: &Bucket, account: &str, key: Option<&str>, sas: Option<&str>) -> Result<Client, BoxError> {
    let settings = &bucket.settings;
    let builder = MicrosoftAzureBuilder::new();
    let (builder, credentials) = match (key, sas) {
        (Some(key), _) => (builder.with_access_key(key), "the account's name and key, and this machine's clock".into()),
        (_, Some(sas)) => (builder.with_config(AzureConfigKey::SasKey, sas), "the shared access signature".into()),
        _ => (
            library_variables("AZURE_")
                .chain(variable(METADATA_VARIABLES[2]).map(|url| (AzureConfigKey::MsiEndpoint, url)))
                .fold(builder, |builder, (key, value)| builder.with_config(key, value)),
            format!("the machine's identity, or set {settings}{}", config::AZURE_KEY),
        ),
    };
    let endpoint = bucket.endpoint.as_ref().expect("the settings of Azure always yield an endpoint");
    let hints = Hints {
        bucket: format!("{settings}{}", config::AZURE_CONTAINER),
        endpoint: format!("the account's name and {settings}{}", config::AZURE_ENDPOINT),
        credentials,
        permissions: AZURE_PERMISSIONS,
    };
    let container_url = in_path(endpoint, bucket)?;
    let guard = guard(container_url.clone(), hints);
    let store = builder
        .with_account(account)
        .with_container_name(&bucket.name)
        .with_endpoint(without_slash(endpoint).to_owned())
        .with_use_emulator(false)
        .with_retry(one_attempt())
        .with_http_connector(guard.clone())
        .build()?;
    let delete = AzureDelete::new(HttpClient::new(guard), &store, account.to_owned(), container_url.into());
    let signer = Signer::Azure { credentials: store.credentials().clone(), account: account.to_owned() };
    Ok(Client { objects: Box::new(store), azure_delete: Some(delete), signer, verifies_md5: verifies_md5(endpoint) })
}

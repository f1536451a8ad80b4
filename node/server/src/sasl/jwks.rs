//! Keeps the identity provider's signing keys up to date. While the provider is down, the last keys stay in use.

use std::io::Read;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, RecvTimeoutError, SyncSender, sync_channel};
use std::time::{Duration, Instant};

use tidelog_protocol::security::Secret;
use tidelog_protocol::time;
use tidelog_sasl::Verdict;
use tidelog_service::{info, warn};
use tokio::sync::{oneshot, watch};
use url::Url;

use super::jwt::{SigningKey, Token, parse_keys};
use super::settings::OAuthSettings;
use crate::text_file;
use crate::tls::{ClientTls, Watched};
use crate::web::{Download, UreqClient};

const SETTING: &str = "sasl.oauthbearer.jwks.endpoint.url";
/// The shortest interval between fetches for unknown key ids, and the interval between retries.
const REFETCH_INTERVAL: Duration = Duration::from_secs(10);
const REFRESH_INTERVAL_MIN: Duration = Duration::from_secs(1);
const FETCH_TIMEOUT: time::Duration = time::Duration::from_secs(5);
const REDIRECTS_MAX: usize = 3;
const KEY_SET_BYTES_MAX: u64 = 1024 * 1024;
/// The most logins that wait for a fetch. Any others use the current keys.
const WAITERS_MAX: usize = 4096;

type Keys = Arc<Vec<SigningKey>>;

/// Verifies the bearer tokens of one listener.
pub(crate) struct TokenVerifier {
    settings: OAuthSettings,
    source: Source,
}

enum Source {
    File(Watched<Vec<SigningKey>>),
    Provider {
        keys: watch::Receiver<Keys>,
        /// Asks for a fetch. The fetcher drops the message when the keys are as fresh as they may be.
        refetch: SyncSender<oneshot::Sender<()>>,
    },
}

impl TokenVerifier {
    /// Fails on an invalid URL or file, but does not wait for the provider.
    pub(crate) fn start(settings: &OAuthSettings) -> Result<Self, String> {
        let invalid = || format!("invalid {SETTING}: expected https://HOST/PATH, http://HOST/PATH or file:/PATH");
        let url = Url::parse(&settings.jwks_url).map_err(|_| invalid())?;
        let source = match url.scheme() {
            "file" => watch_file(url.to_file_path().map_err(|()| invalid())?)?,
            "http" | "https" => start_fetcher(settings)?,
            _ => return Err(invalid()),
        };
        Ok(Self { settings: settings.clone(), source })
    }

    pub(crate) async fn verify(&self, token: &Secret) -> Verdict {
        match Token::parse(token.expose()) {
            Ok(token) => token.verify(&self.keys_for(&token).await, &self.settings).unwrap_or_else(Verdict::rejected),
            Err(reason) => Verdict::rejected(reason),
        }
    }

    async fn keys_for(&self, token: &Token<'_>) -> Keys {
        match &self.source {
            Source::File(keys) => keys.get(),
            Source::Provider { keys, refetch } => {
                let is_known = keys.borrow().iter().any(|key| token.names(key));
                let (waiter, fetched) = oneshot::channel();
                if !is_known && refetch.try_send(waiter).is_ok() {
                    let _ = fetched.await;
                }
                Arc::clone(&keys.borrow())
            }
        }
    }
}

fn watch_file(file: PathBuf) -> Result<Source, String> {
    let keys = Watched::load(vec![file.clone()], move || {
        let json = text_file::read(&file).map_err(|error| format!("invalid {SETTING}: {error}"))?;
        parse_keys(&json).map_err(|why| format!("invalid {SETTING}: {}: {why}", file.display()))
    });
    keys.map(Source::File)
}

fn start_fetcher(settings: &OAuthSettings) -> Result<Source, String> {
    let tls = settings.tls.as_ref().map(ClientTls::load).transpose()?;
    let client = UreqClient::with_optional_tls(tls, FETCH_TIMEOUT, FETCH_TIMEOUT);
    let (publisher, keys) = watch::channel(Keys::default());
    let (refetch, waiters) = sync_channel(WAITERS_MAX);
    let mut fetcher = Fetcher { client, url: settings.jwks_url.clone(), publisher, last_result: None };
    let refresh = settings.refresh.max(REFRESH_INTERVAL_MIN);
    let thread = std::thread::Builder::new().name("jwks".to_owned()).spawn(move || fetcher.run(refresh, &waiters));
    thread.map_err(|error| format!("could not start the thread that fetches {SETTING} ({error})"))?;
    Ok(Source::Provider { keys, refetch })
}

struct Fetcher {
    client: UreqClient,
    url: String,
    publisher: watch::Sender<Keys>,
    /// The number of keys, or the error. Only a change is logged.
    last_result: Option<Result<usize, String>>,
}

impl Fetcher {
    /// Runs until the verifier is dropped.
    fn run(&mut self, refresh: Duration, waiters: &Receiver<oneshot::Sender<()>>) {
        let mut next_refetch = Instant::now();
        let mut waiter = None;
        loop {
            let pause = if self.update() { refresh } else { refresh.min(REFETCH_INTERVAL) };
            let fetched = Instant::now();
            if waiter.take().is_some() {
                next_refetch = fetched + REFETCH_INTERVAL;
            }
            waiters.try_iter().take(WAITERS_MAX).for_each(drop);
            while waiter.is_none() && fetched.elapsed() < pause {
                match waiters.recv_timeout(pause.saturating_sub(fetched.elapsed())) {
                    Ok(next) => waiter = (Instant::now() >= next_refetch).then_some(next),
                    Err(RecvTimeoutError::Timeout) => {}
                    Err(RecvTimeoutError::Disconnected) => return,
                }
            }
        }
    }

    /// Fetches and publishes the keys. Returns whether that succeeded.
    fn update(&mut self) -> bool {
        let result = self.fetch().map(|keys| {
            let count = keys.len();
            self.publisher.send_replace(Arc::new(keys));
            count
        });
        match &result {
            _ if self.last_result.as_ref() == Some(&result) => {}
            Ok(keys) => info!(keys, "fetched the signing keys from {SETTING}"),
            Err(error) => warn!(error, "cannot fetch {SETTING}; keeping the known signing keys and retrying"),
        }
        self.last_result.insert(result).is_ok()
    }

    /// Like Java, this follows only redirects that keep the scheme.
    fn download(&self) -> Result<Download, String> {
        let mut url = Url::parse(&self.url).map_err(|error| error.to_string())?;
        let mut response = self.client.download(&self.url, false)?;
        for _ in 0..REDIRECTS_MAX {
            if !(300..400).contains(&response.code) {
                break;
            }
            match response.location.as_deref().and_then(|location| url.join(location).ok()) {
                Some(next) if next.scheme() == url.scheme() => url = next,
                _ => break,
            }
            response = self.client.download(url.as_str(), false)?;
        }
        Ok(response)
    }

    fn fetch(&self) -> Result<Vec<SigningKey>, String> {
        let response = self.download()?;
        if response.code != 200 {
            return Err(format!("the server responded with status {}", response.code));
        }
        let mut json = String::new();
        response.body.take(KEY_SET_BYTES_MAX + 1).read_to_string(&mut json).map_err(|error| error.to_string())?;
        if json.len() as u64 > KEY_SET_BYTES_MAX {
            return Err(format!("the key set is larger than {KEY_SET_BYTES_MAX} bytes"));
        }
        parse_keys(json.trim_start_matches('\u{feff}'))
    }
}

//! Replaces `sasl::jwks`, because a simulated machine has no HTTP client.

use tidelog_protocol::security::Secret;
use tidelog_sasl::Verdict;

use crate::sasl::settings::OAuthSettings;

pub(crate) enum TokenVerifier {}

impl TokenVerifier {
    pub(crate) fn start(_: &OAuthSettings) -> Result<Self, String> {
        Err("simulated nodes do not support OAUTHBEARER".to_owned())
    }

    pub(crate) async fn verify(&self, _: &Secret) -> Verdict {
        match *self {}
    }
}

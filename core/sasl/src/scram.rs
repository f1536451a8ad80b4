//! The server side of SCRAM.

use base64::prelude::{BASE64_STANDARD, Engine};
use tidelog_protocol::security::{ScramCredential, ScramMechanism, Secret};

use crate::keys::{hash, sign, xor};
use crate::messages::{ClientFinal, ClientFirst};
use crate::step::WRONG_PASSWORD;

/// The server's state between the client's two messages.
#[derive(Clone, Debug)]
pub(crate) struct Challenge {
    pub(crate) mechanism: ScramMechanism,
    pub(crate) verifier: ScramCredential,
    header: String,
    client_nonce: String,
    /// The client's nonce followed by the server's.
    nonce: String,
    /// The first two parts of `AuthMessage`.
    transcript: String,
}

impl Challenge {
    /// Returns the challenge and `server-first-message`.
    pub(crate) fn new(
        mechanism: ScramMechanism,
        verifier: ScramCredential,
        first: &ClientFirst<'_>,
        server_nonce: &str,
    ) -> (Self, Secret) {
        let nonce = format!("{}{server_nonce}", first.nonce);
        let message = format!("r={nonce},s={},i={}", BASE64_STANDARD.encode(&verifier.salt), verifier.iterations);
        let transcript = format!("{},{message}", first.bare);
        let (header, client_nonce) = (first.header.to_owned(), first.nonce.to_owned());
        (Self { mechanism, verifier, header, client_nonce, nonce, transcript }, Secret::new(message))
    }

    /// Verifies the client's proof, and returns `server-final-message`.
    pub(crate) fn verify(&self, last: &ClientFinal<'_>) -> Result<Secret, &'static str> {
        // librdkafka before 2.6.1 sends its own nonce twice (librdkafka issue 4895).
        if last.nonce != self.nonce && last.nonce.strip_prefix(&self.client_nonce) != Some(&self.nonce) {
            return Err("the client returned a different nonce");
        }
        if last.channel_binding != self.header.as_bytes() {
            return Err("the channel binding differs from the GS2 header");
        }
        let transcript = format!("{},{}", self.transcript, last.without_proof);
        let client_key = xor(&last.proof, &sign(self.mechanism, &self.verifier.stored_key, transcript.as_bytes()));
        if last.proof.expose().len() != self.mechanism.key_bytes()
            || hash(self.mechanism, &client_key) != self.verifier.stored_key
        {
            return Err(WRONG_PASSWORD);
        }
        let signature = sign(self.mechanism, &self.verifier.server_key, transcript.as_bytes());
        Ok(Secret::new(format!("v={}", BASE64_STANDARD.encode(signature.expose()))))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::client::{ClientError, ClientExchange, Credentials};
    use crate::keys::{Keys, credential, salt_password};

    // The example of RFC 7677, section 3.
    const SHA256: ScramMechanism = ScramMechanism::Sha256;
    const CLIENT_NONCE: &str = "rOprNGfwEbeRWgbNEkqO";
    const SERVER_NONCE: &str = "%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0";
    const SALT: &str = "W22ZaJ0SNY7soEsUEjb6gQ==";
    const PROOF: &str = "dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ=";
    const SIGNATURE: &str = "6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4=";

    fn start() -> (ClientExchange, Challenge, Secret) {
        let password = Secret::new("pencil");
        let verifier = credential(SHA256, &password, &BASE64_STANDARD.decode(SALT).unwrap(), 4096);
        let credentials = Credentials::Scram { mechanism: SHA256, user: "user".into(), password };
        let (client, first) = ClientExchange::start(&credentials, &BASE64_STANDARD.decode(CLIENT_NONCE).unwrap());
        assert_eq!(first, Secret::new(format!("n,,n=user,r={CLIENT_NONCE}")));
        let first = ClientFirst::parse(first.expose()).unwrap();
        let (challenge, message) = Challenge::new(SHA256, verifier, &first, SERVER_NONCE);
        (client, challenge, message)
    }

    #[test]
    fn both_sides_match_rfc_7677() {
        let (mut client, challenge, message) = start();
        assert_eq!(message, Secret::new(format!("r={CLIENT_NONCE}{SERVER_NONCE},s={SALT},i=4096")));
        let last = client.receive(message.expose()).unwrap().unwrap();
        assert_eq!(last, Secret::new(format!("c=biws,r={CLIENT_NONCE}{SERVER_NONCE},p={PROOF}")));
        let signature = challenge.verify(&ClientFinal::parse(last.expose()).unwrap()).unwrap();
        assert_eq!(signature, Secret::new(format!("v={SIGNATURE}")));
        assert_eq!(client.clone().receive(format!("v={PROOF}").as_bytes()), Err(ClientError::ServerSignature));
        assert_eq!(client.receive(signature.expose()), Ok(None));
    }

    #[test]
    fn correct_proof_needs_the_servers_nonce_or_the_librdkafka_form() {
        let (_, challenge, _) = start();
        let keys = Keys::derive(SHA256, &salt_password(SHA256, &Secret::new("pencil"), &challenge.verifier.salt, 4096));
        for (without_proof, accepted) in [
            (format!("c=biws,r={CLIENT_NONCE}{CLIENT_NONCE}{SERVER_NONCE}"), true),
            (format!("c=biws,r=x{CLIENT_NONCE}{SERVER_NONCE}"), false),
            (format!("c=biws,r={CLIENT_NONCE}"), false),
            (format!("c=biws,r={SERVER_NONCE}"), false),
            (format!("c=eSws,r={CLIENT_NONCE}{SERVER_NONCE}"), false),
        ] {
            let transcript = format!("{},{without_proof}", challenge.transcript);
            let proof = xor(&keys.client, &sign(SHA256, &keys.stored, transcript.as_bytes()));
            let last = format!("{without_proof},p={}", BASE64_STANDARD.encode(proof.expose()));
            assert_eq!(challenge.verify(&ClientFinal::parse(last.as_bytes()).unwrap()).is_ok(), accepted, "{last}");
        }
    }

    #[test]
    fn client_refuses_a_foreign_nonce_and_unusual_iteration_counts() {
        let (client, ..) = start();
        let receive = |message: String| client.clone().receive(message.as_bytes());
        assert!(matches!(receive(format!("r=other,s={SALT},i=4096")), Err(ClientError::Malformed(_))));
        for count in [1, u32::MAX] {
            assert_eq!(receive(format!("r={CLIENT_NONCE}x,s={SALT},i={count}")), Err(ClientError::Iterations(count)));
        }
    }
}

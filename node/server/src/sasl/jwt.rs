//! Verifies JSON Web Tokens (RFC 7519) against a set of public keys (RFC 7517). An error never quotes the token.

use base64::Engine as _;
use base64::alphabet::URL_SAFE;
use base64::engine::general_purpose::{GeneralPurpose, NO_PAD};
use jsonwebtoken::errors::ErrorKind;
use jsonwebtoken::{Algorithm, DecodingKey, Header, Validation, decode, decode_header, get_current_timestamp};
use serde_json::Value;
use tidelog_protocol::time::Timestamp;
use tidelog_sasl::Verdict;

use super::settings::{OAuthSettings, RESERVED_USER};
use super::signatures::install_provider;

const TOKEN_BYTES_MAX: usize = 512 * 1024;

const BASE64: GeneralPurpose = GeneralPurpose::new(&URL_SAFE, NO_PAD);

const NOT_A_JWT: &str = "the token is not a JWT with an RSA, ES256, ES384 or EdDSA signature";

/// A public key for signatures.
pub(super) struct SigningKey {
    id: Option<String>,
    algorithm: Option<Algorithm>,
    key: DecodingKey,
}

/// Parses a key set. It skips symmetric keys, encryption keys and unknown types (RFC 7517, section 5).
pub(super) fn parse_keys(json: &str) -> Result<Vec<SigningKey>, String> {
    let set: Value = serde_json::from_str(json).map_err(|error| format!("the key set is not JSON ({error})"))?;
    let keys = set["keys"].as_array().ok_or("the key set has no \"keys\": use the provider's jwks_uri")?;
    Ok(keys.iter().filter_map(parse_key).collect())
}

fn parse_key(jwk: &Value) -> Option<SigningKey> {
    let field = |name| jwk[name].as_str();
    // Some providers use the standard alphabet of Base64, or its padding.
    let bytes = |name| BASE64.decode(field(name)?.trim_end_matches('=').replace('+', "-").replace('/', "_")).ok();
    // Providers that are written in Java may add a zero for the sign, or drop the leading zeros of a coordinate.
    let number = |name| Some(bytes(name)?.into_iter().skip_while(|digit| *digit == 0).collect::<Vec<u8>>());
    let key = match (field("use").unwrap_or("sig"), field("kty")?) {
        ("sig", "RSA") => DecodingKey::from_rsa_raw_components(&number("n")?, &number("e")?),
        ("sig", "EC") => {
            let mut point = vec![4];
            for digits in [number("x")?, number("y")?] {
                let length: usize = if field("crv") == Some("P-384") { 48 } else { 32 };
                point.extend(std::iter::repeat_n(0, length.checked_sub(digits.len())?).chain(digits));
            }
            DecodingKey::from_ec_der(&point)
        }
        ("sig", "OKP") => DecodingKey::from_ed_der(&bytes("x")?),
        _ => return None,
    };
    let algorithm = field("alg").map(str::parse).transpose().ok()?;
    Some(SigningKey { id: field("kid").map(str::to_owned), algorithm, key })
}

/// A token that has not been verified.
pub(super) struct Token<'a> {
    text: &'a str,
    header: Header,
}

impl<'a> Token<'a> {
    pub(super) fn parse(bytes: &'a [u8]) -> Result<Self, &'static str> {
        if bytes.len() > TOKEN_BYTES_MAX {
            return Err("the token is larger than 512 KiB");
        }
        let text = str::from_utf8(bytes).map_err(|_| NOT_A_JWT)?;
        let header = decode_header(text).map_err(|_| NOT_A_JWT)?;
        match header.alg {
            Algorithm::HS256 | Algorithm::HS384 | Algorithm::HS512 => Err(NOT_A_JWT),
            _ => Ok(Self { text, header }),
        }
    }

    /// Whether `key` may have signed this token.
    pub(super) fn names(&self, key: &SigningKey) -> bool {
        (self.header.kid.is_none() || self.header.kid == key.id) && key.algorithm.is_none_or(|it| it == self.header.alg)
    }

    pub(super) fn verify(&self, keys: &[SigningKey], settings: &OAuthSettings) -> Result<Verdict, String> {
        let now = get_current_timestamp();
        let mut validation = Validation::new(self.header.alg);
        if let Some(issuer) = &settings.issuer {
            validation.required_spec_claims.insert("iss".to_owned());
            validation.set_issuer(&[issuer]);
        }
        // Without audiences, the library rejects a token that names one, as Kafka does.
        if !settings.audiences.is_empty() {
            validation.required_spec_claims.insert("aud".to_owned());
            validation.set_audience(&settings.audiences);
        }
        validation.validate_aud = !settings.allows_any_audience;
        validation.validate_nbf = true;
        // The library subtracts the leeway from the current time.
        validation.leeway = settings.clock_skew.as_secs().min(now / 2);
        let claims = self.claims(keys, &validation)?;
        let claim = &settings.subject_claim;
        let subject = claims[claim].as_str().filter(|subject| !subject.trim().is_empty());
        let subject = subject.ok_or_else(|| format!("the token has no {claim:?} claim with a user name"))?;
        if settings.reserved_user.as_deref() == Some(subject) {
            return Err(RESERVED_USER.to_owned());
        }
        let expires = claims["exp"].as_f64().unwrap_or_default() as u64;
        // A token that is valid only because of the clock skew lasts for the rest of the skew.
        let expires = if expires > now { expires } else { expires + validation.leeway };
        Ok(Verdict::valid_token(subject, Timestamp(expires.saturating_mul(1_000).try_into().unwrap_or(i64::MAX))))
    }

    fn claims(&self, keys: &[SigningKey], validation: &Validation) -> Result<Value, String> {
        install_provider();
        let mut reason = "the token's signing key is not among those from sasl.oauthbearer.jwks.endpoint.url";
        for key in keys.iter().filter(|key| self.names(key)) {
            match decode(self.text, &key.key, validation).map_err(jsonwebtoken::errors::Error::into_kind) {
                Ok(token) => return Ok(token.claims),
                Err(ErrorKind::InvalidSignature | ErrorKind::InvalidAlgorithm) => {
                    reason = "the token's signature is wrong";
                }
                Err(error) => return Err(explain(&error)),
            }
        }
        Err(reason.to_owned())
    }
}

fn explain(error: &ErrorKind) -> String {
    match error {
        ErrorKind::MissingRequiredClaim(claim) => format!("the token has no valid {claim:?} claim"),
        ErrorKind::ExpiredSignature => "the token has expired".to_owned(),
        ErrorKind::ImmatureSignature => "the token is not valid yet: check the clocks".to_owned(),
        ErrorKind::InvalidIssuer => "the token's issuer is not sasl.oauthbearer.expected.issuer".to_owned(),
        ErrorKind::InvalidAudience => "the token's audience is not in sasl.oauthbearer.expected.audience".to_owned(),
        _ => NOT_A_JWT.to_owned(),
    }
}

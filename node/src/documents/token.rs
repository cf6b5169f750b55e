//! The tokens of the hub's clients: JSON Web Tokens (RFC 7519) that are signed with HS256.
//!
//! ```text
//! {"alg": "HS256"} . {"prefix": "lists/", "access": "write", "exp": 1800000000} . signature
//! ```
//!
//! There is one algorithm, and nothing is parsed before the signature is verified. So the header cannot
//! choose how a token is checked, and strangers never reach the JSON parser.

use std::io;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD as BASE64;
use rejoin_net::{Access, Grant};
use ring::hmac;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

/// The least size of a key, as RFC 7518 requires it. A token allows guessing the key offline.
const MIN_KEY_BYTES: usize = 32;
/// The largest token. It is verified each time that a document is opened.
const MAX_TOKEN_BYTES: usize = 4 << 10;
const HEADER: &str = r#"{"alg":"HS256","typ":"JWT"}"#;

/// The reason why the file that `--access-key` names cannot be used.
#[derive(Debug, thiserror::Error)]
pub(crate) enum KeyError {
    #[error("--access-key {path}: {}. Create a key with `openssl rand -hex 32 > {path}`", .1, path = .0.display())]
    Unreadable(PathBuf, io::Error),
    #[error(
        "--access-key {path}: a key needs at least {MIN_KEY_BYTES} bytes. Create one with `openssl rand -hex 32 > \
         {path}`",
        path = .0.display()
    )]
    Short(PathBuf),
}

/// The key that signs and verifies tokens.
pub(crate) struct AccessKey(hmac::Key);

/// The claims of a token. Others, such as `sub`, are ignored.
#[derive(Serialize, Deserialize)]
pub(crate) struct Claims {
    /// The beginning of the names of the documents. A token has either this or a name.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) prefix: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) name: Option<String>,
    pub(crate) access: Permission,
    /// The expiry, in seconds since the Unix epoch. Some libraries write a fraction.
    pub(crate) exp: Option<serde_json::Number>,
    /// The time before which the token is not valid.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) nbf: Option<serde_json::Number>,
}

#[derive(Clone, Copy, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Permission {
    Read,
    Write,
}

#[derive(Deserialize)]
struct Header {
    alg: String,
}

impl AccessKey {
    /// Reads the key in a file. White space around it does not count.
    pub(crate) fn read(path: &Path) -> Result<Self, KeyError> {
        let text = std::fs::read(path).map_err(|error| KeyError::Unreadable(path.into(), error))?;
        let key = text.trim_ascii();
        (key.len() >= MIN_KEY_BYTES).then(|| AccessKey::new(key)).ok_or_else(|| KeyError::Short(path.into()))
    }

    fn new(key: &[u8]) -> Self {
        AccessKey(hmac::Key::new(hmac::HMAC_SHA256, key))
    }

    /// Returns a token with these claims.
    pub(crate) fn sign(&self, claims: &Claims) -> String {
        self.sign_json(HEADER, &serde_json::to_string(claims).unwrap_or_default())
    }

    fn sign_json(&self, header: &str, claims: &str) -> String {
        let signed = format!("{}.{}", BASE64.encode(header), BASE64.encode(claims));
        format!("{signed}.{}", BASE64.encode(hmac::sign(&self.0, signed.as_bytes())))
    }

    /// Returns the access that a token gives to a document. The hub compares the expiry with its clock.
    pub(super) fn check(&self, token: &str, document: &str) -> Option<Grant> {
        // A token from a file ends with a line break.
        let Claims { prefix, name, access, exp, nbf } = self.verify(token.trim_ascii())?;
        let is_covered = match (prefix, name) {
            (Some(prefix), None) => document.starts_with(&prefix),
            (None, Some(name)) => document == name,
            _ => false,
        };
        let has_begun = nbf.is_none_or(|nbf| time(&nbf).is_some_and(|nbf| nbf <= SystemTime::now()));
        let access = match access {
            Permission::Read => Access::Read,
            Permission::Write => Access::Write,
        };
        (is_covered && has_begun).then_some(access.until(time(&exp?)?))
    }

    fn verify(&self, token: &str) -> Option<Claims> {
        let (signed, signature) = token.rsplit_once('.').filter(|_| token.len() <= MAX_TOKEN_BYTES)?;
        hmac::verify(&self.0, signed.as_bytes(), &BASE64.decode(signature).ok()?).ok()?;
        let (header, claims) = signed.split_once('.')?;
        decode(claims).filter(|_| decode(header).is_some_and(|Header { alg }| alg == "HS256"))
    }
}

fn decode<T: DeserializeOwned>(part: &str) -> Option<T> {
    serde_json::from_slice(&BASE64.decode(part).ok()?).ok()
}

fn time(seconds: &serde_json::Number) -> Option<SystemTime> {
    UNIX_EPOCH.checked_add(Duration::try_from_secs_f64(seconds.as_f64()?).ok()?)
}

#[cfg(test)]
mod tests {
    use super::*;

    const KEY: &[u8] = b"0123456789abcdef0123456789abcdef";
    const CLAIMS: &str = r#"{"prefix":"lists/","access":"write","exp":4000000000}"#;

    fn until(access: Access, seconds: u64) -> Grant {
        access.until(UNIX_EPOCH + Duration::from_secs(seconds))
    }

    #[test]
    fn a_token_of_another_library_is_accepted() {
        // PyJWT: jwt.encode({"sub": "ada", "prefix": "lists/", "access": "write", "exp": 4000000000}, KEY)
        let token = "eyJhbGciOiJIUzI1NiIsInR5cCI6IkpXVCJ9.\
            eyJzdWIiOiJhZGEiLCJwcmVmaXgiOiJsaXN0cy8iLCJhY2Nlc3MiOiJ3cml0ZSIsImV4cCI6NDAwMDAwMDAwMH0.\
            MBc1VEjp17BANB7WwvL1LkCvC1Z3mFaeqpheD_kjZnQ";
        assert_eq!(AccessKey::new(KEY).check(token, "lists/a"), Some(until(Access::Write, 4_000_000_000)));
    }

    #[test]
    fn the_claims_decide_the_access() {
        let key = AccessKey::new(KEY);
        for (claims, grant) in [
            (r#""prefix":"lists/","access":"write","exp":9"#, Some(until(Access::Write, 9))),
            (r#""prefix":"","access":"read","exp":9.0,"nbf":1"#, Some(until(Access::Read, 9))),
            (r#""name":"lists/ada","access":"read","exp":9"#, Some(until(Access::Read, 9))),
            (r#""name":"lists/","access":"read","exp":9"#, None),
            (r#""prefix":"lists/b","access":"read","exp":9"#, None),
            (r#""prefix":"","name":"other","access":"read","exp":9"#, None),
            (r#""access":"read","exp":9"#, None),
            (r#""prefix":"","exp":9"#, None),
            (r#""prefix":"","access":"all","exp":9"#, None),
            (r#""prefix":"","access":"read""#, None),
            (r#""prefix":"","access":"read","exp":-1"#, None),
            (r#""prefix":"","access":"read","exp":1e300"#, None),
            (r#""prefix":"","access":"read","exp":9e9,"nbf":8e9"#, None),
        ] {
            assert_eq!(
                key.check(&key.sign_json(HEADER, &format!("{{{claims}}}")), "lists/ada"),
                grant,
                "{claims}"
            );
        }
    }

    #[test]
    fn a_token_without_the_right_signature_is_refused() {
        let key = AccessKey::new(KEY);
        let (token, none) = (key.sign_json(HEADER, CLAIMS), key.sign_json(r#"{"alg":"none"}"#, CLAIMS));
        assert!(key.check(&format!("{token}\n"), "lists/a").is_some());
        let unsigned = |token: &str| token[..=token.rfind('.').unwrap()].to_owned();
        let other = AccessKey::new(b"another key").sign_json(HEADER, CLAIMS);
        let cut = (0..token.len()).map(|len| token[..len].to_owned());
        let changed = (0..token.len()).map(|at| {
            format!("{}{}{}", &token[..at], if &token[at..=at] == "A" { 'B' } else { 'A' }, &token[at + 1..])
        });
        for forged in [unsigned(&none), none, other].into_iter().chain(cut).chain(changed) {
            assert_eq!(key.check(&forged, "lists/a"), None, "{forged}");
        }
    }
}

//! JSON Web Tokens with etcd's claims, signed and verified by the libraries that TLS uses.
//!
//! One more claim, `login`, ties a token to the password that it was issued for. The revision alone cannot: it goes back
//! with a restore, and then counts other changes.
//!
//! The flag alone chooses the algorithm. No part of a token is parsed before its signature is verified.

use std::fmt;
use std::time::Duration;

use aws_lc_rs::digest::{SHA256, digest};
use aws_lc_rs::hmac;
use aws_lc_rs::signature::{self, UnparsedPublicKey, VerificationAlgorithm};
use base64::Engine;
use base64::prelude::BASE64_URL_SAFE_NO_PAD as BASE64;
use certificates::{PemBlocks, tls_provider};
use der::Decode;
use der::asn1::{AnyRef, BitStringRef, UintRef};
use rustls::SignatureScheme;
use rustls::pki_types::SubjectPublicKeyInfoDer;
use rustls::pki_types::pem::PemObject;
use rustls::sign::Signer;
use serde_json::{Value, json};
use storage::access::{Access, AccessError, Caller, Judged};

/// A longer token is refused without being hashed.
const TOKEN_BYTES_MAX: usize = 16 << 10;

/// An algorithm with its keys.
pub struct JwtKeys {
    method: String,
    material: KeyMaterial,
}

enum KeyMaterial {
    Secret(hmac::Key),
    /// Without a signer, the server only accepts tokens that others sign.
    Pair(Option<Box<dyn Signer>>, UnparsedPublicKey<Vec<u8>>),
}

/// The content of a genuine token.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct TokenClaims {
    pub(super) caller: Caller,
    /// `None` in a simple token, and in the JWT of another issuer.
    pub(super) login: Option<LoginMark>,
}

/// Stands for one setting of a password. It reveals nothing: the hash that it is made of has a secret, random salt.
type LoginMark = [u8; 16];

fn login_mark(access: &Access, user: &str) -> Option<LoginMark> {
    let hash = access.user(user).ok()?.password.as_ref()?;
    digest(&SHA256, &hash.0).as_ref().first_chunk().copied()
}

impl JwtKeys {
    /// From the contents of the key files. The error is one line.
    pub fn new(method: &str, private: Option<&[u8]>, public: Option<&[u8]>) -> Result<JwtKeys, String> {
        let secret = |algorithm| {
            let secret = private.filter(|secret| !secret.is_empty()).ok_or("priv-key is missing or empty")?;
            Ok(KeyMaterial::Secret(hmac::Key::new(algorithm, secret)))
        };
        let pair = |scheme, algorithm| key_pair(scheme, algorithm, private, public);
        let material = match method {
            "HS256" => secret(hmac::HMAC_SHA256),
            "HS384" => secret(hmac::HMAC_SHA384),
            "HS512" => secret(hmac::HMAC_SHA512),
            "RS256" => pair(SignatureScheme::RSA_PKCS1_SHA256, &signature::RSA_PKCS1_2048_8192_SHA256),
            "RS384" => pair(SignatureScheme::RSA_PKCS1_SHA384, &signature::RSA_PKCS1_2048_8192_SHA384),
            "RS512" => pair(SignatureScheme::RSA_PKCS1_SHA512, &signature::RSA_PKCS1_2048_8192_SHA512),
            "PS256" => pair(SignatureScheme::RSA_PSS_SHA256, &signature::RSA_PSS_2048_8192_SHA256),
            "PS384" => pair(SignatureScheme::RSA_PSS_SHA384, &signature::RSA_PSS_2048_8192_SHA384),
            "PS512" => pair(SignatureScheme::RSA_PSS_SHA512, &signature::RSA_PSS_2048_8192_SHA512),
            "ES256" => pair(SignatureScheme::ECDSA_NISTP256_SHA256, &signature::ECDSA_P256_SHA256_FIXED),
            "ES384" => pair(SignatureScheme::ECDSA_NISTP384_SHA384, &signature::ECDSA_P384_SHA384_FIXED),
            "ES512" => pair(SignatureScheme::ECDSA_NISTP521_SHA512, &signature::ECDSA_P521_SHA512_FIXED),
            "EdDSA" => pair(SignatureScheme::ED25519, &signature::ED25519),
            _ => Err("sign-method must be HS, RS, PS or ES with 256, 384 or 512, or EdDSA"),
        };
        Ok(JwtKeys { method: method.to_owned(), material: material? })
    }

    /// A token that expires at a time since 1970; `None` without a private key.
    pub(super) fn sign(&self, user: &str, access: &Access, expires: Duration) -> Option<String> {
        let header = json!({"alg": self.method, "typ": "JWT"});
        let login = BASE64.encode(login_mark(access, user)?);
        let claims = json!({"exp": expires.as_secs(), "login": login, "revision": access.revision(), "username": user});
        let signed = [header, claims].map(|part| BASE64.encode(part.to_string())).join(".");
        let signature = match &self.material {
            KeyMaterial::Secret(key) => hmac::sign(key, signed.as_bytes()).as_ref().to_vec(),
            KeyMaterial::Pair(signer, _) => signer.as_ref()?.sign(signed.as_bytes()).ok()?,
        };
        let signature = match self.method.as_str() {
            "ES256" => side_by_side(&signature, 32)?,
            "ES384" => side_by_side(&signature, 48)?,
            "ES512" => side_by_side(&signature, 66)?,
            _ => signature,
        };
        Some(format!("{signed}.{}", BASE64.encode(signature)))
    }

    /// The claims and the expiry of a token that is genuine and valid at `now`.
    pub(super) fn verify(&self, token: &str, now: Duration) -> Option<(TokenClaims, Duration)> {
        let (signed, signature) = token.rsplit_once('.').filter(|_| token.len() <= TOKEN_BYTES_MAX)?;
        let signature = BASE64.decode(signature).ok()?;
        match &self.material {
            KeyMaterial::Secret(key) => hmac::verify(key, signed.as_bytes(), &signature).ok()?,
            KeyMaterial::Pair(_, public) => public.verify(signed.as_bytes(), &signature).ok()?,
        }
        let parse = |part: &str| serde_json::from_slice::<Value>(&BASE64.decode(part).ok()?).ok();
        let (header, claims) = signed.split_once('.')?;
        let header = parse(header)?;
        let claims = parse(claims)?;
        let time = |name: &str, absent| match claims.get(name) {
            Some(seconds) => Duration::try_from_secs_f64(seconds.as_f64()?).ok(),
            None => Some(absent),
        };
        let valid = time("nbf", Duration::ZERO)?..time("exp", Duration::MAX)?;
        let caller = Caller::Signed(claims.get("username")?.as_str()?.into(), claims.get("revision")?.as_u64()?);
        let login = claims.get("login").and_then(|login| BASE64.decode(login.as_str()?).ok()?.try_into().ok());
        (*header.get("alg")? == self.method && valid.contains(&now))
            .then_some((TokenClaims { caller, login }, valid.end))
    }

    /// Refuses a token of users and roles that this store never had, or has no longer. A server that signs nothing
    /// takes any later revision: its issuer need not know the count.
    pub(super) fn check_origin(&self, claims: &TokenClaims, access: &Access) -> Judged<()> {
        let signs = !matches!(self.material, KeyMaterial::Pair(None, _));
        let is_ahead = signs && matches!(claims.caller, Caller::Signed(_, revision) if revision > access.revision());
        let has_other_password = claims.login.is_some() && claims.login != login_mark(access, claims.caller.name());
        if is_ahead || has_other_password { Err(AccessError::OldRevision) } else { Ok(()) }
    }
}

fn key_pair(
    scheme: SignatureScheme,
    algorithm: &'static dyn VerificationAlgorithm,
    private: Option<&[u8]>,
    public: Option<&[u8]>,
) -> Result<KeyMaterial, &'static str> {
    let given =
        public.map(|pem| public_key(pem).ok_or("pub-key is no public key or certificate in PEM")).transpose()?;
    let Some(private) = private else {
        let given = given.ok_or("priv-key and pub-key are missing")?;
        return Ok(KeyMaterial::Pair(None, UnparsedPublicKey::new(algorithm, given)));
    };
    let key = PemBlocks::parse(private).private_key().ok_or("priv-key is no unencrypted private key in PEM")?;
    let key = tls_provider()
        .key_provider
        .load_private_key(key)
        .map_err(|_| "priv-key must be RSA of 2048 to 8192 bits, P-256, P-384, P-521 or Ed25519")?;
    let signer = key.choose_scheme(&[scheme]).ok_or("priv-key does not suit sign-method")?;
    let own = key.public_key().and_then(|info| key_bits(&info));
    let own = own.filter(|own| given.is_none_or(|given| given == *own)).ok_or("pub-key does not belong to priv-key")?;
    Ok(KeyMaterial::Pair(Some(signer), UnparsedPublicKey::new(algorithm, own)))
}

fn public_key(pem: &[u8]) -> Option<Vec<u8>> {
    let blocks = PemBlocks::parse(pem);
    match blocks.certificates().first() {
        Some(certificate) => key_bits(&webpki::EndEntityCert::try_from(certificate).ok()?.subject_public_key_info()),
        None => blocks.rsa_public_key().or_else(|| key_bits(&SubjectPublicKeyInfoDer::from_pem_slice(pem).ok()?)),
    }
}

/// The key within a SubjectPublicKeyInfo.
fn key_bits(info: &[u8]) -> Option<Vec<u8>> {
    let parts = Vec::<AnyRef<'_>>::from_der(info).ok()?;
    Some(parts.get(1)?.decode_as::<BitStringRef<'_>>().ok()?.raw_bytes().to_vec())
}

/// TLS writes the two numbers of an ECDSA signature in DER, a JWT with `width` bytes each.
fn side_by_side(der: &[u8], width: usize) -> Option<Vec<u8>> {
    let numbers = Vec::<UintRef<'_>>::from_der(der).ok()?;
    let padded = |bytes: &[u8]| [vec![0; width].as_slice(), bytes].concat().split_off(bytes.len());
    Some(numbers.iter().map(UintRef::as_bytes).flat_map(padded).collect())
}

impl fmt::Debug for JwtKeys {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("JwtKeys").field("method", &self.method).finish_non_exhaustive()
    }
}

#[cfg(test)]
pub(super) mod tests {
    use storage::access::{PasswordHash, User};

    use super::*;

    /// The users `ann` and `bob`, both with this hash.
    pub(crate) fn users(revision: u64, hash: &'static str) -> Access {
        let user = User::new(Some(PasswordHash(hash.into())), Default::default());
        Access::new(true, revision, ["ann", "bob"].map(|name| (name.to_owned(), user.clone())), [])
    }

    #[test]
    fn an_rsa_public_key_may_have_the_form_of_pkcs1() {
        let pair = rcgen::KeyPair::generate_for(&rcgen::PKCS_RSA_SHA256).expect("a key");
        let encoded = base64::Engine::encode(&base64::prelude::BASE64_STANDARD, pair.public_key_raw());
        let public = format!("-----BEGIN RSA PUBLIC KEY-----\n{encoded}\n-----END RSA PUBLIC KEY-----\n");
        JwtKeys::new("RS256", Some(pair.serialize_pem().as_bytes()), Some(public.as_bytes())).expect("keys that match");
    }

    #[test]
    fn the_public_key_accepts_a_token_until_it_expires_and_no_altered_one() {
        let now = Duration::from_secs(10);
        let expires = Duration::from_secs(20);
        let methods = [
            ("ES256", &rcgen::PKCS_ECDSA_P256_SHA256),
            ("ES512", &rcgen::PKCS_ECDSA_P521_SHA512),
            ("EdDSA", &rcgen::PKCS_ED25519),
        ];
        for (method, algorithm) in methods {
            let [pair, other] = [(); 2].map(|()| rcgen::KeyPair::generate_for(algorithm).expect("a key"));
            let private = pair.serialize_pem();
            let public = pair.public_key_pem();
            let signing = JwtKeys::new(method, Some(private.as_bytes()), None).expect("keys");
            let verifying = JwtKeys::new(method, None, Some(public.as_bytes())).expect("keys");
            let access = users(7, "hash");
            let token = signing.sign("ann", &access, expires).expect("a token");
            let claims = TokenClaims { caller: Caller::Signed("ann".into(), 7), login: login_mark(&access, "ann") };
            assert_eq!(verifying.verify(&token, now), Some((claims, expires)));
            assert_eq!((verifying.verify(&token, expires), verifying.sign("ann", &access, expires)), (None, None));
            for at in 0..token.len() {
                let (head, tail) = token.split_at(at);
                assert_eq!([head, &format!("{head}A{tail}")].map(|bad| verifying.verify(bad, now)), [None, None]);
            }
            assert!(JwtKeys::new(method, Some(other.serialize_pem().as_bytes()), Some(public.as_bytes())).is_err());
            assert!(JwtKeys::new("RS256", Some(private.as_bytes()), None).is_err());
        }
        assert!(JwtKeys::new("none", Some(b"secret"), None).is_err());
    }
}

//! Issues tokens and finds their callers. `storage::access` decides whether a login is still valid.

use std::collections::HashMap;
use std::fmt;
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

use aws_lc_rs::rand::{SystemRandom, generate};
use parking_lot::{Mutex, MutexGuard};
use rpc_wire::status;
use storage::MemberId;
use storage::access::{Access, AccessError, Caller, Judged};
use tonic::Status;

use super::jwt::{JwtKeys, TokenClaims};

/// The tokens that are kept. At the limit the user with the most tokens loses the older half.
const KEPT_MAX: usize = 100_000;

/// The kind and the lifetime of tokens.
#[derive(Clone, Debug)]
pub struct TokenSettings {
    /// `None` means simple tokens: random text, which the members keep in memory.
    pub jwt: Option<Arc<JwtKeys>>,
    /// Counts from the last use of a simple token, and from the signing of a JWT.
    pub ttl: Duration,
}

/// All simple tokens, and the JWTs that were verified before.
pub struct Tokens {
    settings: TokenSettings,
    issuer: MemberId,
    begun: Instant,
    kept: Mutex<HashMap<Box<str>, KeptToken>>,
}

struct KeptToken {
    claims: TokenClaims,
    /// On the clock of `Tokens::now`.
    expires: Duration,
    /// A client has shown it since the last `take_used`.
    is_used: bool,
}

impl KeptToken {
    /// A revoked token stays until it would have expired, so that no member brings it back.
    fn is_revoked(&self) -> bool {
        self.claims.caller == Caller::Nobody
    }
}

impl Tokens {
    pub fn new(settings: TokenSettings, issuer: MemberId) -> Tokens {
        Tokens { settings, issuer, begun: Instant::now(), kept: Mutex::default() }
    }

    /// A token for a user who gave the password that these users and roles have. Signing takes up to milliseconds.
    pub(crate) fn issue(&self, user: &str, access: &Access) -> Result<String, Status> {
        if let Some(keys) = &self.settings.jwt {
            let expires = self.now().saturating_add(self.settings.ttl);
            return keys.sign(user, access, expires).ok_or_else(status::cannot_sign);
        }
        self.issue_simple(Caller::LoggedIn(user.into(), access.revision()))
    }

    /// A simple token in place of a new JWT. A session needs one, because a signature cannot be revoked for good.
    pub fn revocable(&self, token: &str) -> Result<String, Status> {
        match self.caller(token) {
            Some(Caller::Signed(user, revision)) => self.issue_simple(Caller::LoggedIn(user, revision)),
            _ => Ok(token.to_owned()),
        }
    }

    fn issue_simple(&self, caller: Caller) -> Result<String, Status> {
        let random: [u8; 16] = generate(&SystemRandom::new()).map_err(|_| status::stopped())?.expose();
        // etcd's shape: 16 letters, a dot, a number. The number tells members of version 0.2 whom to ask.
        let letters = random.map(|byte| char::from((b'A' + (byte >> 1) % 26) | (byte & 1) << 5));
        let token = format!("{}.{}", String::from_iter(letters), self.issuer.0);
        self.adopt(&token, caller);
        Ok(token)
    }

    /// The caller of a token that is genuine and has not expired.
    pub fn caller(&self, token: &str) -> Option<Caller> {
        self.claims_at(token, self.now()).map(|claims| claims.caller)
    }

    /// The simple tokens that were used since the last call, with their callers.
    pub fn take_used(&self) -> Vec<(String, Caller)> {
        let mut kept = self.lock();
        let used = kept.iter_mut().filter_map(|(token, kept)| {
            std::mem::take(&mut kept.is_used).then(|| (token.to_string(), kept.claims.caller.clone()))
        });
        used.collect()
    }

    /// The lifetime of a token.
    pub fn ttl(&self) -> Duration {
        self.settings.ttl
    }

    /// The same, if the token stems from these users and roles. Errors: `LoginVoid`, `OldRevision`.
    pub(super) fn caller_among(&self, token: &str, access: &Access) -> Judged<Caller> {
        let claims = self.claims_at(token, self.now()).ok_or(AccessError::LoginVoid)?;
        self.settings.jwt.as_ref().map_or(Ok(()), |keys| keys.check_origin(&claims, access))?;
        Ok(claims.caller)
    }

    /// True if this process has seen the token, and it has not expired here.
    pub fn is_kept(&self, token: &str) -> bool {
        self.lock().get(token).is_some_and(|kept| self.now() < kept.expires)
    }

    /// True if a token has the shape of a simple one.
    pub fn is_simple(token: &str) -> bool {
        token.split_once('.').is_some_and(|(letters, number)| letters.len() == 16 && number.parse::<u64>().is_ok())
    }

    /// Keeps a simple token that a member has confirmed. `Nobody` revokes it.
    pub fn adopt(&self, token: &str, caller: Caller) {
        let now = self.now();
        let claims = TokenClaims { caller, login: None };
        self.keep(token, KeptToken { claims, expires: now.saturating_add(self.settings.ttl), is_used: false }, now);
    }

    fn claims_at(&self, token: &str, now: Duration) -> Option<TokenClaims> {
        if let Some(kept) = self.lock().get_mut(token).filter(|kept| now < kept.expires) {
            if kept.is_revoked() {
                return None;
            }
            if !matches!(kept.claims.caller, Caller::Signed(..)) {
                kept.expires = now.saturating_add(self.settings.ttl);
                kept.is_used = true;
            }
            return Some(kept.claims.clone());
        }
        let (claims, expires) = self.settings.jwt.as_ref()?.verify(token, now)?;
        self.keep(token, KeptToken { claims: claims.clone(), expires, is_used: false }, now);
        Some(claims)
    }

    fn keep(&self, token: &str, new: KeptToken, now: Duration) {
        let mut kept = self.lock();
        if kept.get(token).is_some_and(KeptToken::is_revoked) {
            return;
        }

        // Before the table grows, so that the cost per token is constant.
        if kept.len() == kept.capacity() {
            kept.retain(|_, kept| now < kept.expires);
        }
        if kept.len() >= KEPT_MAX {
            evict(&mut kept);
        }
        kept.insert(token.into(), new);
    }

    /// A JWT names a time of the wall clock. Simple tokens use the monotonic clock.
    fn now(&self) -> Duration {
        match self.settings.jwt {
            Some(_) => SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default(),
            None => self.begun.elapsed(),
        }
    }

    fn lock(&self) -> MutexGuard<'_, HashMap<Box<str>, KeptToken>> {
        self.kept.lock()
    }
}

fn evict(kept: &mut HashMap<Box<str>, KeptToken>) {
    let mut by_user: HashMap<&str, Vec<Duration>> = HashMap::new();
    kept.values().for_each(|kept| by_user.entry(kept.claims.caller.name()).or_default().push(kept.expires));
    let Some((user, mut times)) = by_user.into_iter().max_by_key(|(_, times)| times.len()) else { return };
    let user = user.to_owned();
    let middle = times.len() / 2;
    let (_, median, _) = times.select_nth_unstable(middle);
    kept.retain(|_, kept| kept.expires > *median || kept.claims.caller.name() != user);
}

impl fmt::Debug for Tokens {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Tokens").finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::jwt::tests::users;

    const TTL: Duration = Duration::from_secs(3600);

    #[test]
    fn each_use_prolongs_a_simple_token_and_no_jwt() {
        let signed = Arc::new(JwtKeys::new("HS256", Some(b"secret"), None).expect("a key"));
        for (jwt, expected) in [(None, [true, true, false]), (Some(signed), [true, false, false])] {
            let tokens = Tokens::new(TokenSettings { jwt, ttl: TTL }, MemberId(1));
            let token = tokens.issue("ann", &users(7, "hash")).expect("a token");
            let now = tokens.now();
            assert_eq!(
                [3, 6, 11].map(|quarters| tokens.claims_at(&token, now + TTL / 4 * quarters).is_some()),
                expected
            );
            assert_eq!(tokens.caller(&format!("x{token}")), None);
        }
    }

    #[test]
    fn a_jwt_holds_only_among_the_users_that_it_was_signed_for() {
        let keys = Arc::new(JwtKeys::new("HS256", Some(b"secret"), None).expect("a key"));
        let tokens = Tokens::new(TokenSettings { jwt: Some(keys), ttl: TTL }, MemberId(1));
        let token = tokens.issue("ann", &users(7, "old")).expect("a token");
        assert_eq!(tokens.caller_among(&token, &users(7, "old")), Ok(Caller::Signed("ann".into(), 7)));
        for other in [users(6, "old"), users(6, "new"), users(7, "new"), Access::new(true, 7, [], [])] {
            assert_eq!(tokens.caller_among(&token, &other), Err(AccessError::OldRevision));
        }
    }

    #[test]
    fn a_revoked_token_stays_void_although_a_member_tells_of_it() {
        let signed = Arc::new(JwtKeys::new("HS256", Some(b"secret"), None).expect("a key"));
        for jwt in [None, Some(signed)] {
            let tokens = Tokens::new(TokenSettings { jwt, ttl: TTL }, MemberId(1));
            let token = tokens.revocable(&tokens.issue("ann", &users(7, "hash")).expect("a token")).expect("a token");
            assert!(Tokens::is_simple(&token));
            let ann = tokens.caller(&token).expect("it is valid");
            tokens.adopt(&token, Caller::Nobody);
            tokens.adopt(&token, ann);
            assert_eq!((tokens.caller(&token), tokens.take_used()), (None, vec![]));
        }
    }

    #[test]
    fn only_the_use_of_a_token_is_told_to_others() {
        let tokens = Tokens::new(TokenSettings { jwt: None, ttl: TTL }, MemberId(1));
        let ann = Caller::LoggedIn("ann".into(), 7);
        tokens.adopt("told", ann.clone());
        assert_eq!(tokens.take_used(), []);
        tokens.caller("told");
        assert_eq!([tokens.take_used(), tokens.take_used()], [vec![("told".to_owned(), ann)], vec![]]);
    }

    #[test]
    fn a_user_with_endless_logins_logs_nobody_else_out() {
        let tokens = Tokens::new(TokenSettings { jwt: None, ttl: TTL }, MemberId(1));
        let access = users(7, "hash");
        let quiet = tokens.issue("ann", &access).expect("a token");
        (0..KEPT_MAX + 10).for_each(|_| drop(tokens.issue("bob", &access)));
        assert!(tokens.lock().len() < KEPT_MAX);
        assert_eq!(tokens.caller(&quiet), Some(Caller::LoggedIn("ann".into(), 7)));
    }
}

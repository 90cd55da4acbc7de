//! Issues tokens and finds their callers. `storage::access` decides whether a login still holds.

use std::collections::HashMap;
use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant, SystemTime};

use ring::rand::{SystemRandom, generate};
use storage::MemberId;
use storage::access::Caller;
use tonic::Status;

use super::jwt::JwtKeys;
use crate::wire::status;

/// The tokens that are kept. At the limit the user with the most tokens loses the older half.
const KEPT_MAX: usize = 100_000;

/// The kind and the lifetime of tokens.
#[derive(Clone, Debug)]
pub(crate) struct TokenSettings {
    /// `None` means simple tokens: random text, known to the member that issued it.
    pub(crate) jwt: Option<Arc<JwtKeys>>,
    /// Counts from the last use of a simple token, and from the signing of a JWT.
    pub(crate) ttl: Duration,
}

/// All simple tokens, or the JWTs that were verified before.
pub(crate) struct Tokens {
    settings: TokenSettings,
    issuer: MemberId,
    begun: Instant,
    kept: Mutex<HashMap<Box<str>, KeptToken>>,
}

struct KeptToken {
    caller: Caller,
    /// On the clock of `Tokens::now`.
    expires: Duration,
}

impl Tokens {
    pub(crate) fn new(settings: TokenSettings, issuer: MemberId) -> Tokens {
        Tokens { settings, issuer, begun: Instant::now(), kept: Mutex::default() }
    }

    /// A token for a user who gave the password at this revision of users and roles. Signing takes up to milliseconds.
    pub(crate) fn issue(&self, user: &str, revision: u64) -> Result<String, Status> {
        let now = self.now();
        let expires = now.saturating_add(self.settings.ttl);
        if let Some(keys) = &self.settings.jwt {
            return keys.sign(user, revision, expires).ok_or_else(status::cannot_sign);
        }
        let random: [u8; 16] = generate(&SystemRandom::new()).map_err(|_| status::stopped())?.expose();
        // etcd's shape: 16 letters, a dot, a number. The number tells other members whom to ask.
        let letters = random.map(|byte| char::from((b'A' + (byte >> 1) % 26) | (byte & 1) << 5));
        let token = format!("{}.{}", String::from_iter(letters), self.issuer.0);
        self.keep(&token, KeptToken { caller: Caller::LoggedIn(user.into(), revision), expires }, now);
        Ok(token)
    }

    /// The caller of a token that is genuine and has not expired.
    pub(crate) fn caller(&self, token: &str) -> Option<Caller> {
        self.caller_at(token, self.now())
    }

    /// True if this process has seen the token, and it has not expired here.
    pub(crate) fn is_kept(&self, token: &str) -> bool {
        self.lock().get(token).is_some_and(|kept| self.now() < kept.expires)
    }

    /// The member that a simple token names, unless it is this one.
    pub(crate) fn other_issuer(&self, token: &str) -> Option<MemberId> {
        let (_, number) = token.split_once('.').filter(|_| self.settings.jwt.is_none())?;
        Some(MemberId(number.parse().ok()?)).filter(|issuer| *issuer != self.issuer)
    }

    /// Keeps a simple token that its issuer has confirmed.
    pub(crate) fn adopt(&self, token: &str, caller: Caller) {
        let now = self.now();
        self.keep(token, KeptToken { caller, expires: now.saturating_add(self.settings.ttl) }, now);
    }

    fn caller_at(&self, token: &str, now: Duration) -> Option<Caller> {
        if let Some(kept) = self.lock().get_mut(token).filter(|kept| now < kept.expires) {
            if self.settings.jwt.is_none() {
                kept.expires = now.saturating_add(self.settings.ttl);
            }
            return Some(kept.caller.clone());
        }
        let (caller, expires) = self.settings.jwt.as_ref()?.verify(token, now)?;
        self.keep(token, KeptToken { caller: caller.clone(), expires }, now);
        Some(caller)
    }

    fn keep(&self, token: &str, new: KeptToken, now: Duration) {
        let mut kept = self.lock();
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
        self.kept.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn evict(kept: &mut HashMap<Box<str>, KeptToken>) {
    let mut by_user: HashMap<&str, Vec<Duration>> = HashMap::new();
    kept.values().for_each(|kept| by_user.entry(kept.caller.name()).or_default().push(kept.expires));
    let Some((user, mut times)) = by_user.into_iter().max_by_key(|(_, times)| times.len()) else { return };
    let (user, middle) = (user.to_owned(), times.len() / 2);
    let (_, median, _) = times.select_nth_unstable(middle);
    kept.retain(|_, kept| kept.expires > *median || kept.caller.name() != user);
}

impl fmt::Debug for Tokens {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Tokens").finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TTL: Duration = Duration::from_secs(3600);

    #[test]
    fn each_use_prolongs_a_simple_token_and_no_jwt() {
        let signed = Arc::new(JwtKeys::new("HS256", Some(b"secret"), None).expect("a key"));
        for (jwt, expected) in [(None, [true, true, false]), (Some(signed), [true, false, false])] {
            let tokens = Tokens::new(TokenSettings { jwt, ttl: TTL }, MemberId(1));
            let (token, now) = (tokens.issue("ann", 7).expect("a token"), tokens.now());
            assert_eq!(
                [3, 6, 11].map(|quarters| tokens.caller_at(&token, now + TTL / 4 * quarters).is_some()),
                expected
            );
            assert_eq!(tokens.caller(&format!("x{token}")), None);
        }
    }

    #[test]
    fn a_user_with_endless_logins_logs_nobody_else_out() {
        let tokens = Tokens::new(TokenSettings { jwt: None, ttl: TTL }, MemberId(1));
        let quiet = tokens.issue("ann", 7).expect("a token");
        (0..KEPT_MAX + 10).for_each(|_| drop(tokens.issue("bob", 7)));
        assert!(tokens.lock().len() < KEPT_MAX);
        assert_eq!(tokens.caller(&quiet), Some(Caller::LoggedIn("ann".into(), 7)));
    }
}

//! Hashes and checks passwords with bcrypt, on threads of their own.

use std::net::IpAddr;
use std::sync::{Arc, LazyLock};

use aws_lc_rs::rand::{SystemRandom, generate};
use rpc_net::threads::on_own_thread;
use rpc_wire::status;
use storage::access::{Access, PasswordHash};
use tokio::sync::Semaphore;
use tonic::Status;

use super::login_queues::LoginQueues;
use super::tokens::Tokens;

/// bcrypt reads no more of a password.
pub(super) const PASSWORD_BYTES_MAX: usize = 72;

static LOGIN_QUEUES: LazyLock<LoginQueues> = LazyLock::new(|| LoginQueues::new(checks_at_once()));
static CHECKING: LazyLock<Semaphore> = LazyLock::new(|| Semaphore::new(checks_at_once()));
/// New passwords do not wait behind logins.
static HASHING: Semaphore = Semaphore::const_new(1);

/// bcrypt at the cost of `--bcrypt-cost`.
#[derive(Clone, Copy, Debug)]
pub struct Passwords {
    pub cost: u32,
}

impl Passwords {
    /// The hash of a new password, as etcd stores it.
    pub async fn hash(self, password: String) -> Result<PasswordHash, Status> {
        if password.len() > PASSWORD_BYTES_MAX {
            return Err(status::password_too_long());
        }
        run_blocking(&HASHING, move || {
            let salt = generate(&SystemRandom::new()).map_err(|_| status::stopped())?.expose();
            let hash = bcrypt::hash_with_salt(password, self.cost, salt).map_err(|_| status::stopped())?;
            Ok(PasswordHash(hash.format_for_version(bcrypt::Version::TwoA).into()))
        })
        .await
    }

    /// True if this is a hash of the password. It does not wait behind logins.
    pub async fn matches(hash: PasswordHash, password: String) -> Result<bool, Status> {
        let verify = move || str::from_utf8(&hash.0).is_ok_and(|hash| bcrypt::verify(&password, hash).unwrap_or(false));
        run_blocking(&HASHING, move || Ok(verify())).await
    }

    /// A token for the user, if the password is right.
    pub async fn log_in(
        self,
        access: Arc<Access>,
        tokens: Arc<Tokens>,
        name: String,
        password: String,
        host: Option<IpAddr>,
    ) -> Result<String, Status> {
        self.check(access, name, password, host, move |name, access| tokens.issue(name, access)).await
    }

    /// Runs `admit` if the password is right. A wrong name costs the same work as a wrong password.
    pub async fn check<T: Send + 'static>(
        self,
        access: Arc<Access>,
        name: String,
        password: String,
        host: Option<IpAddr>,
        admit: impl FnOnce(&str, &Access) -> Result<T, Status> + Send + 'static,
    ) -> Result<T, Status> {
        let permit = LOGIN_QUEUES.wait(&name, host);
        // A waiting login keeps little of a large request.
        let name = Some(name).filter(|name| access.user(name).is_ok()).unwrap_or_default();
        let mut password = password.into_bytes();
        password.truncate(PASSWORD_BYTES_MAX);
        password.shrink_to_fit();

        let _permit = permit.await?;
        run_blocking(&CHECKING, move || {
            let matches =
                |hash: &Option<PasswordHash>| bcrypt::verify(&password, str::from_utf8(&hash.as_ref()?.0).ok()?).ok();
            match access.user(&name).ok().and_then(|user| matches(&user.password)) {
                Some(true) => return admit(&name, &access),
                Some(false) => {}
                // Stored hashes may have another cost than the flag.
                None if access.users().any(|(_, user)| std::hint::black_box(matches(&user.password)).is_some()) => {}
                None => drop(std::hint::black_box(bcrypt::hash_with_salt(&password, self.cost, [0; 16]))),
            }
            Err(status::login_failed())
        })
        .await
    }
}

/// Anybody can attempt a login, so logins get half of the cores at most.
fn checks_at_once() -> usize {
    std::thread::available_parallelism().map_or(1, |cores| cores.get().div_ceil(2))
}

async fn run_blocking<T: Send + 'static>(
    permits: &'static Semaphore,
    work: impl FnOnce() -> Result<T, Status> + Send + 'static,
) -> Result<T, Status> {
    on_own_thread(permits, work).await.map_err(|_| status::no_memory())?
}

//! etcdctl's flags and variables that lead to a server.

use std::path::PathBuf;

use clap::Args;
use rpc_wire::pb::etcdserverpb::AuthenticateRequest;
use tonic::metadata::AsciiMetadataValue;
use tools_undo::dial::{DialFlags, Target, Trust};

use super::password_prompt;
use super::timeouts::TimeoutFlags;
use crate::arguments::{WithSources, spelt};
use crate::error::CommandError;

const DEFAULT_ENDPOINT: &str = "127.0.0.1:2379";
pub(crate) const HEADING: &str = "Connection";

/// The flags of every command that calls a server.
pub(crate) type Connection = WithSources<ConnectionFlags>;

#[derive(Args, Clone)]
pub(crate) struct ConnectionFlags {
    /// Where the server listens; HOST:PORT means https if a certificate is given
    #[arg(long, env = "ETCDCTL_ENDPOINTS", hide_env_values = true, value_name = "URL,...", help_heading = HEADING)]
    #[arg(default_value = DEFAULT_ENDPOINT)]
    endpoints: Vec<String>,
    /// CA certificates that verify the server, in PEM; needed with https
    #[arg(long, env = "ETCDCTL_CACERT", hide_env_values = true, value_name = "FILE", help_heading = HEADING)]
    cacert: Option<String>,
    /// Certificate to show to the server, in PEM
    #[arg(long, env = "ETCDCTL_CERT", hide_env_values = true, value_name = "FILE", help_heading = HEADING)]
    cert: Option<String>,
    /// The private key of that certificate, in PEM
    #[arg(long = "key", env = "ETCDCTL_KEY", hide_env_values = true, value_name = "FILE", help_heading = HEADING)]
    private_key: Option<String>,
    #[command(flatten)]
    pub(super) login: LoginFlags,
    /// A token, in place of --user
    #[arg(long, env = "ETCDCTL_AUTH_JWT_TOKEN", hide_env_values = true, value_name = "TOKEN", help_heading = HEADING)]
    auth_jwt_token: Option<String>,
    #[command(flatten)]
    pub(crate) timeouts: TimeoutFlags,
    // Known only to be refused: a command that ignored it would talk to another server than etcdctl does.
    #[arg(long, env = "ETCDCTL_DISCOVERY_SRV", value_name = "DOMAIN", hide = true)]
    discovery_srv: Option<String>,
}

#[derive(Args, Clone)]
pub(crate) struct LoginFlags {
    /// The user, if authentication is enabled; asks for a missing password
    #[arg(long, env = "ETCDCTL_USER", hide_env_values = true, value_name = "NAME[:PASSWORD]", help_heading = HEADING)]
    user: Option<String>,
    /// The password; all of --user is then the name
    #[arg(long, env = "ETCDCTL_PASSWORD", hide_env_values = true, help_heading = HEADING)]
    password: Option<String>,
}

/// As in etcdctl, an empty value is none.
fn given(value: &Option<String>) -> Option<&str> {
    value.as_deref().filter(|text| !text.is_empty())
}

impl Connection {
    /// The endpoints in their order; one at least.
    pub(crate) fn targets(&self) -> Result<Vec<Target>, CommandError> {
        let trust = self.trust()?;
        if given(&self.discovery_srv).is_some() {
            return Err("--discovery-srv and ETCDCTL_DISCOVERY_SRV are not supported: use --endpoints instead".into());
        }

        let mut endpoints: Vec<&str> = self.endpoints.iter().flat_map(|list| text::flag::items(list)).collect();
        if endpoints.is_empty() {
            if self.was_typed("endpoints") {
                return Err("--endpoints is empty: name a server, as in --endpoints https://HOST:2379".into());
            }
            endpoints.push(DEFAULT_ENDPOINT);
        }
        endpoints.into_iter().map(|endpoint| Ok(Target::new(endpoint, &trust)?)).collect()
    }

    /// The same certificates and login, for other endpoints.
    pub(crate) fn at(&self, endpoints: &[String]) -> Connection {
        let mut other = self.clone();
        other.endpoints = endpoints.to_vec();
        other
    }

    fn trust(&self) -> Result<Trust, CommandError> {
        let own = match (given(&self.cert), given(&self.private_key)) {
            (Some(_), None) => return Err(CommandError::Usage("--cert needs --key or ETCDCTL_KEY".to_owned())),
            (None, Some(_)) => return Err(CommandError::Usage("--key needs --cert or ETCDCTL_CERT".to_owned())),
            (cert, key) => cert.map(PathBuf::from).zip(key.map(PathBuf::from)),
        };
        Ok(Trust { cacert: given(&self.cacert).map(PathBuf::from), own, flags: DialFlags::COMMANDS })
    }

    pub(crate) fn token(&self) -> Result<Option<AsciiMetadataValue>, CommandError> {
        let token = given(&self.auth_jwt_token).map(str::parse).transpose();
        token.map_err(|_| "--auth-jwt-token has characters that no token has".into())
    }

    /// The typed flags that lead a suggested command to the same server, without passwords and tokens.
    pub(crate) fn repeated(&self) -> String {
        spelt(self.typed().filter_map(|(name, value)| match name {
            "endpoints" | "cacert" | "cert" | "key" => Some((name, value)),
            "user" => Some((name, self.login.parts()?.0)),
            _ => None,
        }))
    }
}

impl LoginFlags {
    /// The user's name, and the password if one is given.
    fn parts(&self) -> Option<(&str, Option<&str>)> {
        let user = given(&self.user)?;
        Some(match (given(&self.password), user.split_once(':')) {
            (None, Some((name, password))) => (name, Some(password)),
            (password, _) => (user, password),
        })
    }

    pub(super) fn has_user(&self) -> bool {
        self.parts().is_some()
    }

    /// Asks the terminal for a missing password.
    pub(crate) fn request(&self) -> Result<Option<AuthenticateRequest>, CommandError> {
        let Some((name, password)) = self.parts() else { return Ok(None) };
        let password = match password {
            Some(password) => password,
            None => password_prompt::ask(name).map_err(|error| error.to_string())?,
        };
        Ok(Some(AuthenticateRequest { name: name.into(), password: password.into() }))
    }
}

//! The keys and the token of one test cluster, in the files that the apiserver and its clients read.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair};
use rustls::{ClientConfig, RootCertStore};
use serde_json::json;
use storage::{BoxError, Entropy, SystemEntropy};

#[derive(Clone, Debug)]
pub(super) struct Credentials {
    pub(super) kubeconfig: PathBuf,
    /// Those of the apiserver that name the files.
    pub(super) flags: Vec<String>,
    pub(super) token: String,
    pub(super) tls: Arc<ClientConfig>,
}

impl Credentials {
    pub(super) fn write(directory: &Path, address: SocketAddr) -> Result<Credentials, BoxError> {
        let mut params = CertificateParams::default();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.distinguished_name.push(DnType::CommonName, "Sternpost test CA");
        let ca = CertifiedIssuer::self_signed(params, KeyPair::generate()?)?;

        let key = KeyPair::generate()?;
        let certificate = CertificateParams::new([address.ip().to_string()])?.signed_by(&key, &ca)?;
        let token = format!("{:016x}{:016x}", SystemEntropy.next_u64(), SystemEntropy.next_u64());
        let accounts = KeyPair::generate()?;

        let write = |name: &str, text: String| {
            let path = directory.join(name);
            std::fs::write(&path, text).map(|()| path.display().to_string())
        };
        let flags = vec![
            format!("--tls-cert-file={}", write("apiserver.crt", certificate.pem())?),
            format!("--tls-private-key-file={}", write("apiserver.key", key.serialize_pem())?),
            format!("--service-account-key-file={}", write("accounts.pub", accounts.public_key_pem())?),
            format!("--service-account-signing-key-file={}", write("accounts.key", accounts.serialize_pem())?),
            format!("--token-auth-file={}", write("tokens.csv", format!("{token},admin,admin,system:masters\n"))?),
        ];

        let cluster =
            json!({"server": format!("https://{address}"), "certificate-authority": write("ca.crt", ca.pem())?});
        let config = json!({
            "apiVersion": "v1",
            "kind": "Config",
            "clusters": [{"name": "test", "cluster": cluster}],
            "users": [{"name": "admin", "user": {"token": token}}],
            "contexts": [{"name": "test", "context": {"cluster": "test", "user": "admin"}}],
            "current-context": "test",
        });
        let kubeconfig = write("kubeconfig", format!("{config:#}\n"))?.into();

        let mut roots = RootCertStore::empty();
        roots.add(ca.der().clone())?;
        let tls = ClientConfig::builder_with_provider(Arc::new(certificates::tls_provider()));
        let tls = tls.with_safe_default_protocol_versions()?.with_root_certificates(roots).with_no_client_auth();
        Ok(Credentials { kubeconfig, flags, token, tls: Arc::new(tls) })
    }
}

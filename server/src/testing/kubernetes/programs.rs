//! Finds the programs of Kubernetes where envtest looks for them, and on the `PATH`.

use std::env;
use std::path::{Path, PathBuf};

use super::KubernetesError;

const HOW_TO_GET: &str = "to get it, run `go install sigs.k8s.io/controller-runtime/tools/setup-envtest@latest` and \
                          `export KUBEBUILDER_ASSETS=$(setup-envtest use -p path)`; or put it on the PATH, from \
                          https://kubernetes.io/releases/download/ or conda-forge's kubernetes-server and kubernetes-client";

/// A variable that is set decides, so that a test never runs another version unasked.
pub(super) fn find(name: &str) -> Result<PathBuf, KubernetesError> {
    let variable = |name: &str| env::var_os(name).filter(|value| !value.is_empty());
    let own = variable(&format!("TEST_ASSET_{}", name.to_uppercase().replace('-', "_"))).map(PathBuf::from);
    if let Some(named) = own.or_else(|| variable("KUBEBUILDER_ASSETS").map(|assets| Path::new(&assets).join(name))) {
        return check(named);
    }

    let path = variable("PATH").unwrap_or_default();
    let mut candidates = env::split_paths(&path).chain(["/usr/local/kubebuilder/bin".into()]).map(|dir| dir.join(name));
    candidates.find(|candidate| candidate.is_file()).ok_or_else(|| {
        KubernetesError::MissingProgram(format!(
            "{name} is not on the PATH, and KUBEBUILDER_ASSETS is not set; {HOW_TO_GET}"
        ))
    })
}

pub(super) fn check(program: PathBuf) -> Result<PathBuf, KubernetesError> {
    let found = std::path::absolute(&program).ok().filter(|program| program.is_file());
    found.ok_or_else(|| KubernetesError::MissingProgram(format!("there is no {}; {HOW_TO_GET}", program.display())))
}

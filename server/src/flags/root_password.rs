//! The variables for the password of `root`. They have no flag, because every user of a machine can read a command line.

use rpc_auth::RootPassword;
use text::TypedFile;

use super::unknown_key::{typing_errors, variable_refusal};

const PASSWORD: &str = "ETCD_ROOT_PASSWORD";
const FILE: &str = "ETCD_ROOT_PASSWORD_FILE";

/// True for one of these variables.
pub(super) fn is_variable(name: &str) -> bool {
    [PASSWORD, FILE].contains(&name)
}

/// True for one of these variables, and for a name that was probably meant to be one.
pub(super) fn is_meant_by(name: &str) -> bool {
    let name = name.to_ascii_uppercase().replace('-', "_").replace("STERNPOST_", "ETCD_");
    [PASSWORD, FILE].iter().any(|known| typing_errors(&name, known).is_some())
        || ["ETCD_ROOT_PASS", "ETCD_ROOT_PW"].iter().any(|start| name.starts_with(start))
}

/// An empty variable counts as unset. The error is one line, without the password.
pub(super) fn read(variables: &[(String, String)]) -> Result<Option<RootPassword>, String> {
    let value = |wanted: &str| variables.iter().find(|(name, value)| name == wanted && !value.is_empty());
    let password = match (value(PASSWORD), value(FILE)) {
        (None, None) => {
            let misspelt = variables.iter().find(|(name, value)| is_meant_by(name) && !value.is_empty());
            return misspelt
                .map_or(Ok(None), |(name, _)| Err(variable_refusal(name, &format!("{PASSWORD} or {FILE}"))));
        }
        (Some(_), Some(_)) => return Err(format!("{PASSWORD} and {FILE} are both set: set one of the two")),
        (Some((_, text)), None) => RootPassword::new(text.clone()).map_err(|why| format!("{PASSWORD} {why}")),
        (None, Some((_, path))) => {
            let file =
                TypedFile::read(path.as_ref()).map_err(|error| format!("{FILE}: cannot read {path}: {error}"))?;
            let line = file.password().map_err(|error| format!("{FILE}: {path}: {error}"))?;
            RootPassword::new(line).map_err(|why| format!("{FILE}: the password in {path} {why}"))
        }
    };
    password.map(Some)
}

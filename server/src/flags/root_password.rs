//! The variables for the password of `root`. They have no flag, because every user of a machine can read a command line.

use archive::TypedFile;
use rpc_auth::RootPassword;

const PASSWORD: &str = "ETCD_ROOT_PASSWORD";
const FILE: &str = "ETCD_ROOT_PASSWORD_FILE";

/// True for one of these variables.
pub(super) fn is_variable(name: &str) -> bool {
    [PASSWORD, FILE].contains(&name)
}

/// An empty variable counts as unset. The error is one line, without the password.
pub(super) fn read(variables: &[(String, String)]) -> Result<Option<RootPassword>, String> {
    let value = |wanted: &str| variables.iter().find(|(name, value)| name == wanted && !value.is_empty());
    let password = match (value(PASSWORD), value(FILE)) {
        (None, None) => return Ok(None),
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

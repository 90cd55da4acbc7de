//! The password that a start gives the user `root`.

use std::fmt;

use super::passwords::PASSWORD_BYTES_MAX;

/// `Debug` hides it.
#[derive(Clone, PartialEq, Eq)]
pub struct RootPassword(String);

impl RootPassword {
    /// The error is the rest of a sentence about the password.
    pub fn new(text: String) -> Result<RootPassword, String> {
        match text.len() {
            0 => Err("is empty".to_owned()),
            1..=PASSWORD_BYTES_MAX => Ok(RootPassword(text)),
            bytes => Err(format!("has {bytes} bytes, and a password may have {PASSWORD_BYTES_MAX}")),
        }
    }

    pub fn reveal(&self) -> String {
        self.0.clone()
    }
}

impl fmt::Debug for RootPassword {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("RootPassword(..)")
    }
}

//! How a value becomes bytes.

use crate::keyspace::library::transaction::BoxError;

/// The format of stored objects; see [`Keyspace::objects_with`](crate::Keyspace::objects_with).
pub trait Encoding<T>: Send + Sync {
    /// The bytes of a value. A write that gives the stored bytes again changes nothing.
    fn encode(&self, value: &T) -> Result<Vec<u8>, BoxError>;
    /// The value of stored bytes.
    fn decode(&self, bytes: &[u8]) -> Result<T, BoxError>;
}

/// JSON through serde, which the commands `changes` and `diff` and the web UI can show.
#[cfg(feature = "json")]
#[derive(Clone, Copy, Debug, Default)]
pub struct Json;

#[cfg(feature = "json")]
impl<T: serde::Serialize + serde::de::DeserializeOwned> Encoding<T> for Json {
    fn encode(&self, value: &T) -> Result<Vec<u8>, BoxError> {
        Ok(serde_json::to_vec(value)?)
    }

    fn decode(&self, bytes: &[u8]) -> Result<T, BoxError> {
        Ok(serde_json::from_slice(bytes)?)
    }
}

//! Encodes all records and messages with bincode. For the network, it wraps the bytes in a packet.
//!
//! A packet is the length of its content (u32), the CRC-32 of the content (u32), both little-endian, and the content.

use bytes::{Buf, BytesMut};
use serde::Serialize;
use serde::de::DeserializeOwned;
use storage::Error;
use storage::wal::frame::LARGE_FRAME_LEN_MAX;

const HEAD_LEN: usize = 8;

fn config() -> impl bincode::config::Config {
    bincode::config::standard().with_limit::<LARGE_FRAME_LEN_MAX>()
}

pub(crate) fn encode(value: &impl Serialize, out: &mut Vec<u8>) {
    bincode::serde::encode_into_std_write(value, out, config()).expect("writing to memory cannot fail");
}

pub(crate) fn decode<T: DeserializeOwned>(location: &str, bytes: &[u8]) -> Result<T, Error> {
    match bincode::serde::decode_from_slice(bytes, config()) {
        Ok((value, used)) if used == bytes.len() => Ok(value),
        Ok((_, used)) => Err(Error::corrupt(location, format!("{used} of {} bytes are known", bytes.len()))),
        Err(error) => Err(Error::corrupt(location, error.to_string())),
    }
}

/// Encodes `value` as a packet for another member: length, CRC-32 and bincode content.
pub fn packet(value: &impl Serialize) -> Vec<u8> {
    let mut out = vec![0; HEAD_LEN];
    encode(value, &mut out);
    let (head, content) = out.split_at_mut(HEAD_LEN);
    let len = u32::try_from(content.len()).expect("a frame is far below 4 GiB");
    head.copy_from_slice([len, crc32fast::hash(content)].map(u32::to_le_bytes).as_flattened());
    out
}

/// Buffers the bytes received from another member, and splits them into packets.
#[derive(Debug, Default)]
pub struct PacketReader(BytesMut);

impl PacketReader {
    /// Appends received `bytes` to the buffer.
    pub fn push(&mut self, bytes: &[u8]) {
        self.0.extend_from_slice(bytes);
    }

    /// Removes and decodes the next packet. Returns `None` until all its bytes have arrived. Errors: `Corrupt`, also
    /// for a packet above `bytes_max`.
    pub fn take<T: DeserializeOwned>(&mut self, bytes_max: usize) -> Result<Option<T>, Error> {
        const LOCATION: &str = "a packet of another member";
        let Some((mut head, rest)) = self.0.split_at_checked(HEAD_LEN) else { return Ok(None) };
        let len = head.get_u32_le() as usize;
        let checksum = head.get_u32_le();
        if len > bytes_max {
            return Err(Error::corrupt(LOCATION, format!("{len} bytes, {bytes_max} allowed")));
        }
        let Some(content) = rest.get(..len) else { return Ok(None) };
        if crc32fast::hash(content) != checksum {
            return Err(Error::corrupt(LOCATION, "its checksum is wrong"));
        }
        let value = decode(LOCATION, content)?;
        self.0.advance(HEAD_LEN + len);
        if self.0.is_empty() {
            // Free the buffer, or the stream would keep the memory of its largest packet.
            self.0 = BytesMut::new();
        }
        Ok(Some(value))
    }
}

//! The chunks of a reply as one buffer, so that a decoder skips the fields that it does not know without copying them.

use std::collections::VecDeque;

use bytes::{Buf, Bytes};
use prost::Message;

use crate::Failure;

/// A gRPC message follows one byte for its compression and four for its length.
const PREFIX_BYTES: usize = 5;

#[derive(Default)]
pub(crate) struct Chunks {
    /// None of them is empty.
    queue: VecDeque<Bytes>,
    bytes: usize,
    /// The length of the next message, once its prefix is read.
    announced: Option<usize>,
}

impl Chunks {
    pub(crate) fn push(&mut self, chunk: Bytes) {
        if !chunk.is_empty() {
            self.bytes += chunk.len();
            self.queue.push_back(chunk);
        }
    }

    /// The next message and its length, if all of it has arrived. Errors: it is compressed or malformed.
    pub(crate) fn message<M: Message + Default>(&mut self) -> Result<Option<(M, usize)>, Failure> {
        if self.announced.is_none() && self.bytes >= PREFIX_BYTES {
            if self.get_u8() != 0 {
                return Err("a reply is compressed".into());
            }
            self.announced = Some(usize::try_from(self.get_u32())?);
        }

        let Some(length) = self.announced.take_if(|length| *length <= self.bytes) else { return Ok(None) };
        Ok(Some((M::decode(self.take(length))?, length)))
    }
}

impl Buf for Chunks {
    fn remaining(&self) -> usize {
        self.bytes
    }

    fn chunk(&self) -> &[u8] {
        self.queue.front().map_or(&[], |chunk| chunk)
    }

    fn advance(&mut self, mut bytes: usize) {
        assert!(bytes <= self.bytes, "a decoder checks a length before it skips");
        self.bytes -= bytes;

        while let Some(first) = self.queue.front_mut() {
            if bytes < first.len() {
                return first.advance(bytes);
            }
            bytes -= first.len();
            self.queue.pop_front();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::connection::framed;
    use crate::keys::mix;
    use crate::pb::mvccpb::KeyValue;

    /// The field behind the value of a `KeyValue`.
    #[derive(Message)]
    struct LeaseOnly {
        #[prost(int64, tag = "6")]
        lease: i64,
    }

    const LEASES: [i64; 4] = [-1, 0, 300, 1 << 40];

    fn stream() -> Vec<u8> {
        let kv = |(bytes, lease)| KeyValue { value: vec![0xff; bytes], lease, ..Default::default() };
        [200, 0, 1, 30].into_iter().zip(LEASES).map(kv).flat_map(|kv| framed(&kv).expect("short")).collect()
    }

    fn leases(stream: &[u8], chunk_bytes: usize) -> Option<Vec<i64>> {
        let mut chunks = Chunks::default();
        let mut leases = Vec::new();
        for chunk in stream.chunks(chunk_bytes) {
            chunks.push(Bytes::new());
            chunks.push(Bytes::copy_from_slice(chunk));
            while let Some((LeaseOnly { lease }, _)) = chunks.message().ok()? {
                leases.push(lease);
            }
        }
        Some(leases)
    }

    #[test]
    fn chunks_may_end_anywhere() {
        let stream = stream();
        for chunk_bytes in 1..=stream.len() {
            assert_eq!(leases(&stream, chunk_bytes), Some(LEASES.into()), "chunks of {chunk_bytes}");
        }
    }

    #[test]
    fn a_damaged_stream_reads_the_same_in_chunks_as_in_one_piece() {
        let mut refused = 0;
        for seed in 0..2000 {
            let [index, byte, chunk_bytes, ..] = mix(seed).to_le_bytes();
            let mut stream = stream();
            *stream.get_mut(usize::from(index)).expect("over 256 bytes") = byte;

            let whole = leases(&stream, stream.len());
            assert_eq!(leases(&stream, usize::from(chunk_bytes % 16) + 1), whole, "seed {seed}");
            refused += usize::from(whole.is_none());
        }
        assert!(refused > 0);
    }
}

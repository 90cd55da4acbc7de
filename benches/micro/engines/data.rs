//! The keys and values that all engines store.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::{Failure, Pair};

/// The prefix of the keys of the shape `Paths`.
pub(crate) const PREFIX: &str = "/registry/bench/";

#[derive(Clone, Copy)]
pub(crate) enum KeyShape {
    Paths,
    /// 32 hexadecimal digits.
    Hashes,
    /// Paths of 200 bytes that differ at their end.
    Long,
    /// Eight bytes, big-endian. Only these keys are written in ascending order.
    Numbers,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Values {
    /// So many bytes that do not compress.
    Random(usize),
    /// JSON of 3 to 8 kB.
    Pods,
}

#[derive(Clone, Copy)]
pub(crate) struct DataSet {
    pub(crate) keys: u64,
    pub(crate) shape: KeyShape,
    pub(crate) values: Values,
}

#[derive(Deserialize, Serialize)]
pub(crate) struct Pod {
    name: String,
    labels: BTreeMap<String, String>,
    pub(crate) containers: Vec<Container>,
}

#[derive(Deserialize, Serialize)]
pub(crate) struct Container {
    name: String,
    image: String,
    env: Vec<(String, String)>,
}

impl DataSet {
    pub(crate) fn name(self) -> String {
        match self.values {
            Values::Random(bytes) => format!("{bytes} B"),
            Values::Pods => "pods".to_owned(),
        }
    }

    /// All pairs, in the order of writing.
    pub(crate) fn pairs(self) -> Result<Vec<Pair>, Failure> {
        let mut numbers = Vec::from_iter(0..self.keys);
        if !matches!(self.shape, KeyShape::Numbers) {
            numbers.sort_by_key(|number| mix(*number));
        }
        numbers.into_iter().map(|number| Ok((self.key(number), self.value(number)?))).collect()
    }

    /// The keys of `count` gets, drawn at random.
    pub(crate) fn random_keys(self, count: u64) -> Vec<Vec<u8>> {
        (0..count).map(|turn| self.key(mix(turn) % self.keys)).collect()
    }

    /// Each key once, in another order than that of the writes.
    pub(crate) fn shuffled_keys(self) -> Vec<Vec<u8>> {
        let mut numbers = Vec::from_iter(0..self.keys);
        numbers.sort_by_key(|number| mix(!*number));
        numbers.into_iter().map(|number| self.key(number)).collect()
    }

    pub(crate) fn key(self, number: u64) -> Vec<u8> {
        match self.shape {
            KeyShape::Paths => format!("{PREFIX}{number:010}").into_bytes(),
            KeyShape::Hashes => format!("{:016x}{number:016x}", mix(number)).into_bytes(),
            KeyShape::Long => format!("{PREFIX}{number:0184}").into_bytes(),
            KeyShape::Numbers => number.to_be_bytes().to_vec(),
        }
    }

    pub(crate) fn value(self, number: u64) -> Result<Vec<u8>, Failure> {
        match self.values {
            Values::Random(bytes) => {
                Ok((0..).flat_map(|word| mix(mix(number) ^ word).to_le_bytes()).take(bytes).collect())
            }
            Values::Pods => Ok(serde_json::to_vec(&pod(number))?),
        }
    }
}

fn pod(number: u64) -> Pod {
    let setting =
        |name| (format!("SERVICE_{name:02}_ADDRESS"), format!("https://{:016x}.shop.svc", mix(number ^ name)));
    let container = |name| Container {
        name: format!("container-{name}"),
        image: format!("registry.example/shop/app-{}@sha256:{:064x}", number % 50, mix(number % 50)),
        env: (0..14).map(setting).collect(),
    };
    Pod {
        name: format!("app-{number}"),
        labels: (0..4).map(|label| (format!("example.com/label-{label}"), format!("value-{}", number % 7))).collect(),
        containers: (0..3 + mix(number) % 6).map(container).collect(),
    }
}

/// A number that looks random.
pub(crate) fn mix(number: u64) -> u64 {
    let mixed = (number ^ (number >> 31)).wrapping_add(1).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    let mixed = (mixed ^ (mixed >> 29)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    mixed ^ (mixed >> 32)
}

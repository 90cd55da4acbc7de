//! The low 64 bits of XXH3-128 without a seed, which is the checksum of redb's pages. redb does not export its own.

/// The key material that the algorithm prescribes.
const SECRET: [u8; 192] = *b"\
    \xb8\xfe\x6c\x39\x23\xa4\x4b\xbe\x7c\x01\x81\x2c\xf7\x21\xad\x1c\xde\xd4\x6d\xe9\x83\x90\x97\xdb\
    \x72\x40\xa4\xa4\xb7\xb3\x67\x1f\xcb\x79\xe6\x4e\xcc\xc0\xe5\x78\x82\x5a\xd0\x7d\xcc\xff\x72\x21\
    \xb8\x08\x46\x74\xf7\x43\x24\x8e\xe0\x35\x90\xe6\x81\x3a\x26\x4c\x3c\x28\x52\xbb\x91\xc3\x00\xcb\
    \x88\xd0\x65\x8b\x1b\x53\x2e\xa3\x71\x64\x48\x97\xa2\x0d\xf9\x4e\x38\x19\xef\x46\xa9\xde\xac\xd8\
    \xa8\xfa\x76\x3f\xe3\x9c\x34\x3f\xf9\xdc\xbb\xc7\xc7\x0b\x4f\x1d\x8a\x51\xe0\x4b\xcd\xb4\x59\x31\
    \xc8\x9f\x7e\xc9\xd9\x78\x73\x64\xea\xc5\xac\x83\x34\xd3\xeb\xc3\xc5\x81\xa0\xff\xfa\x13\x63\xeb\
    \x17\x0d\xdd\x51\xb7\xf0\xda\x49\xd3\x16\x55\x26\x29\xd4\x68\x9e\x2b\x16\xbe\x58\x7d\x47\xa1\xfc\
    \x8f\xf8\xb8\xd1\x7a\xd0\x31\xce\x45\xcb\x3a\x8f\x95\x16\x04\x28\xaf\xd7\xfb\xca\xbb\x4b\x40\x7e";

const PRIME32_1: u64 = 0x9e37_79b1;
const PRIME32_2: u64 = 0x85eb_ca77;
const PRIME32_3: u64 = 0xc2b2_ae3d;
const PRIME64_1: u64 = 0x9e37_79b1_85eb_ca87;
const PRIME64_2: u64 = 0xc2b2_ae3d_27d4_eb4f;
const PRIME64_3: u64 = 0x1656_67b1_9e37_79f9;
const PRIME64_4: u64 = 0x85eb_ca77_c2b2_ae63;
const PRIME64_5: u64 = 0x27d4_eb2f_1656_67c5;

const STRIPE_BYTES: usize = 64;
const STRIPES_PER_BLOCK: usize = 16;

/// The hash; `None` for up to 8 bytes, which no page is.
pub(super) fn low_half(data: &[u8]) -> Option<u64> {
    match data.len() {
        0..=8 => None,
        9..=16 => Some(tiny(data)),
        17..=128 => Some(short(data)),
        129..=240 => Some(medium(data)),
        _ => long(data),
    }
}

#[inline(always)]
fn word(bytes: &[u8], at: usize) -> u64 {
    let word = bytes.get(at..).and_then(<[u8]>::first_chunk).expect("the length chose the offsets");
    u64::from_le_bytes(*word)
}

/// The low and the high half of a product.
#[expect(clippy::cast_possible_truncation, reason = "both halves are kept")]
fn multiply(one: u64, other: u64) -> (u64, u64) {
    let product = u128::from(one) * u128::from(other);
    (product as u64, (product >> 64) as u64)
}

fn fold(one: u64, other: u64, secret_at: usize) -> u64 {
    let (low, high) = multiply(one ^ word(&SECRET, secret_at), other ^ word(&SECRET, secret_at + 8));
    low ^ high
}

fn avalanche(hash: u64) -> u64 {
    let hash = (hash ^ (hash >> 37)).wrapping_mul(0x1656_6791_9e37_79f9);
    hash ^ (hash >> 32)
}

fn tiny(data: &[u8]) -> u64 {
    let last = word(data, data.len() - 8);
    let (low, high) = multiply(word(data, 0) ^ last ^ word(&SECRET, 32) ^ word(&SECRET, 40), PRIME64_1);
    let keyed = last ^ word(&SECRET, 48) ^ word(&SECRET, 56);

    let low = low.wrapping_add((data.len() as u64 - 1) << 54);
    let high = high.wrapping_add(keyed).wrapping_add((keyed & 0xffff_ffff) * (PRIME32_2 - 1));
    avalanche((low ^ high.swap_bytes()).wrapping_mul(PRIME64_2))
}

/// Mixes the 16 bytes at each of two offsets into both sums.
fn mix(sums: &mut [u64; 2], data: &[u8], offsets: [usize; 2], secret_at: usize) {
    let [one, other] = offsets.map(|at| (word(data, at), word(data, at + 8)));
    let [low, high] = sums;
    *low = low.wrapping_add(fold(one.0, one.1, secret_at)) ^ other.0.wrapping_add(other.1);
    *high = high.wrapping_add(fold(other.0, other.1, secret_at + 16)) ^ one.0.wrapping_add(one.1);
}

fn short(data: &[u8]) -> u64 {
    let len = data.len();
    let mut sums = [(len as u64).wrapping_mul(PRIME64_1), 0];
    for round in (0..len.div_ceil(32)).rev() {
        mix(&mut sums, data, [16 * round, len - 16 * (round + 1)], 32 * round);
    }
    avalanche(sums[0].wrapping_add(sums[1]))
}

fn medium(data: &[u8]) -> u64 {
    let len = data.len();
    let mut sums = [(len as u64).wrapping_mul(PRIME64_1), 0];
    for at in (0..128).step_by(32) {
        mix(&mut sums, data, [at, at + 16], at);
    }

    sums = sums.map(avalanche);
    for at in (128..len - 31).step_by(32) {
        mix(&mut sums, data, [at, at + 16], at - 125);
    }
    mix(&mut sums, data, [len - 16, len - 32], 103);
    avalanche(sums[0].wrapping_add(sums[1]))
}

fn long(data: &[u8]) -> Option<u64> {
    let mut lanes = [PRIME32_3, PRIME64_1, PRIME64_2, PRIME64_3, PRIME64_4, PRIME32_2, PRIME64_5, PRIME32_1];
    let (stripes, _) = data.split_last()?.1.as_chunks::<STRIPE_BYTES>();
    for block in stripes.chunks(STRIPES_PER_BLOCK) {
        accumulate(&mut lanes, block, 0);
        if block.len() == STRIPES_PER_BLOCK {
            for (number, lane) in lanes.iter_mut().enumerate() {
                *lane = (*lane ^ (*lane >> 47) ^ word(&SECRET, 128 + 8 * number)).wrapping_mul(PRIME32_1);
            }
        }
    }
    accumulate(&mut lanes, std::slice::from_ref(data.last_chunk()?), 121);

    let mut hash = (data.len() as u64).wrapping_mul(PRIME64_1);
    for (number, [one, other]) in lanes.as_chunks().0.iter().enumerate() {
        hash = hash.wrapping_add(fold(*one, *other, 11 + 16 * number));
    }
    Some(avalanche(hash))
}

/// Products and plain words have sums of their own, so that the compiler can use vector registers.
#[inline(never)]
fn accumulate(lanes: &mut [u64; 8], stripes: &[[u8; STRIPE_BYTES]], secret_at: usize) {
    let mut products = *lanes;
    let mut words = [0_u64; 8];
    for (number, stripe) in stripes.iter().enumerate() {
        let secret = SECRET.get(secret_at + 8 * number..).and_then(<[u8]>::first_chunk::<STRIPE_BYTES>);
        let secret = secret.expect("the secret covers a block");
        for (lane, (product, sum)) in products.iter_mut().zip(&mut words).enumerate() {
            let plain = word(stripe, 8 * lane);
            let keyed = plain ^ word(secret, 8 * lane);
            *product = product.wrapping_add((keyed & 0xffff_ffff).wrapping_mul(keyed >> 32));
            *sum = sum.wrapping_add(plain);
        }
    }

    words.as_chunks_mut::<2>().0.iter_mut().for_each(|pair| pair.reverse());
    for (lane, (product, sum)) in lanes.iter_mut().zip(products.into_iter().zip(words)) {
        *lane = product.wrapping_add(sum);
    }
}

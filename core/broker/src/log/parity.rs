//! Lets a replica correct its state blob by itself.
//!
//! Only the blob says which files belong to a log, and no other replica has the same one. Without a correction, one
//! flipped bit on each replica would make all intact segments of a partition unreadable.
//!
//! A blob ends with parity bytes, which make the XOR of all its stripes zero. After damage, that XOR shows which bits
//! of a stripe have changed, and the blob's CRC tells which stripe it is. This corrects any run of damaged bytes up to
//! half a stripe, which is about 3 % of the blob.

use bytes::Bytes;

/// The number of whole stripes in a blob. Each adds two chances in 2^32 that other damage passes the CRC.
const STRIPES: usize = 17;

/// Returns the number of parity bytes for a blob with `len` other bytes. They span a stripe, even after a field header.
pub(super) fn len_for(len: usize) -> usize {
    len / (STRIPES - 1) + 2
}

fn xor_of_stripes(blob: &[u8]) -> Vec<u8> {
    let mut sum = vec![0; blob.len().div_ceil(STRIPES).max(1)];
    for stripe in blob.chunks(sum.len()) {
        for (sum, byte) in sum.iter_mut().zip(stripe) {
            *sum ^= byte;
        }
    }
    sum
}

/// Applies `sum` to the bytes that lie within one stripe's length from `start`.
fn apply(blob: &mut [u8], sum: &[u8], start: usize) {
    for (at, byte) in blob.iter_mut().enumerate().skip(start).take(sum.len()) {
        *byte ^= sum[at % sum.len()];
    }
}

/// Sets the parity bytes at the end of a blob.
pub(super) fn fill(blob: &mut [u8]) {
    let sum = xor_of_stripes(blob);
    apply(blob, &sum, blob.len() - sum.len());
}

/// Returns the blob as it was written, if it no longer has this CRC and the parity suffices.
pub(super) fn correct(blob: &[u8], crc: u32) -> Option<Bytes> {
    if crc32c::crc32c(blob) == crc {
        return None;
    }
    let sum = xor_of_stripes(blob);
    let mut corrected = blob.to_vec();
    // The attempts overlap, because the damage may cross the end of a stripe.
    for start in (0..blob.len()).step_by(sum.len().div_ceil(2)) {
        apply(&mut corrected, &sum, start);
        if crc32c::crc32c(&corrected) == crc {
            return Some(corrected.into());
        }
        apply(&mut corrected, &sum, start);
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_short_run_of_damage_is_corrected_and_nothing_else() {
        for len in [1, 15, 16, 17, 100, 452] {
            let body: Vec<u8> = (0..len + 3).map(|at| (at * 37 + 11) as u8).collect();
            let mut blob = [body.clone(), vec![0; len_for(len)]].concat();
            fill(&mut blob);
            assert!(blob.starts_with(&body));
            let crc = crc32c::crc32c(&blob);
            assert_eq!(correct(&blob, crc), None);
            for start in 0..blob.len() {
                let mut damaged = blob.clone();
                damaged.iter_mut().skip(start).take((blob.len() / 34).max(1)).for_each(|byte| *byte ^= 0x5A);
                assert_eq!(correct(&damaged, crc).as_deref(), Some(&blob[..]), "{len} bytes, at {start}");
                damaged[(start + blob.len() / 2) % blob.len()] ^= 1;
                assert_eq!(correct(&damaged, crc), None);
            }
        }
    }
}

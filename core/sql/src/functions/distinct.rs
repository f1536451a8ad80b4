//! Counts distinct values in bounded memory. The state is a sorted array of hashes while there are few, and then the
//! registers of a HyperLogLog sketch (Flajolet et al., 2007).

use std::sync::Arc;

use twox_hash::XxHash64;

use crate::binary;
use crate::value::Value;

const EXACT_MAX: usize = 1_000;
const INDEX_BITS: u32 = 13;
const REGISTERS: usize = 1 << INDEX_BITS;

pub(super) fn add(state: &mut Value, value: &Value) {
    if !value.is_null() {
        let mut bytes = Vec::new();
        binary::write(value, &mut bytes);
        add_hash(state, XxHash64::oneshot(0, &bytes).cast_signed());
    }
}

fn add_hash(state: &mut Value, hash: i64) {
    match state {
        Value::Bytes(registers) => {
            let hash = hash.cast_unsigned();
            let register = &mut Arc::make_mut(registers)[hash as usize % REGISTERS];
            *register = (*register).max((hash | (1 << (INDEX_BITS - 1))).leading_zeros() as u8 + 1);
        }
        Value::Array(hashes) => {
            let Err(position) = hashes.binary_search(&Value::BigInt(hash)) else { return };
            Arc::make_mut(hashes).insert(position, Value::BigInt(hash));
            if hashes.len() > EXACT_MAX {
                let hashes = std::mem::replace(state, Value::bytes(vec![0; REGISTERS]));
                merge(state, &hashes);
            }
        }
        _ => *state = Value::array(vec![Value::BigInt(hash)]),
    }
}

pub(super) fn merge(state: &mut Value, other: &Value) {
    match (&mut *state, other) {
        (Value::Bytes(registers), Value::Bytes(others)) => {
            Arc::make_mut(registers).iter_mut().zip(others.iter()).for_each(|(own, other)| *own = (*own).max(*other));
        }
        (_, Value::Bytes(_)) => {
            let hashes = std::mem::replace(state, other.clone());
            merge(state, &hashes);
        }
        _ => other.items().iter().for_each(|hash| add_hash(state, hash.as_i64())),
    }
}

pub(super) fn count(state: &Value) -> i64 {
    let Value::Bytes(registers) = state else { return state.items().len() as i64 };
    let size = REGISTERS as f64;
    let sum: f64 = registers.iter().map(|rank| 1.0 / (1_u64 << (*rank).min(63)) as f64).sum();
    let estimate = 0.7213 / (1.0 + 1.079 / size) * size * size / sum;
    let empty = registers.iter().filter(|rank| **rank == 0).count() as f64;
    let is_small = estimate <= 2.5 * size && empty > 0.0;
    libm::round(if is_small { size * libm::log(size / empty) } else { estimate }) as i64
}

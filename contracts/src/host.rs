//! The two system calls of a contract.

use borsh::{BorshDeserialize, BorshSerialize};

use crate::{Address, abi::Request, fail};

pub(crate) fn ask<T: BorshDeserialize>(request: &Request<Address>) -> T {
    decode(&exchange(&encode(request)))
}

pub(crate) fn encode(value: &impl BorshSerialize) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(128);
    value.serialize(&mut bytes).unwrap_or_else(|_| fail("a value cannot be encoded"));
    bytes
}

pub(crate) fn decode<T: BorshDeserialize>(bytes: &[u8]) -> T {
    borsh::from_slice(bytes).unwrap_or_else(|_| fail("a stored value has another type"))
}

#[cfg(target_arch = "wasm32")]
#[allow(unsafe_code)]
fn exchange(bytes: &[u8]) -> Vec<u8> {
    #[link(wasm_import_module = "netsplit")]
    unsafe extern "C" {
        fn request(bytes: *const u8, length: usize) -> usize;
        fn answer(into: *mut u8);
    }
    // SAFETY: the node reads `length` bytes, and writes as many as it has announced.
    unsafe {
        let mut reply = vec![0; request(bytes.as_ptr(), bytes.len())];
        if !reply.is_empty() {
            answer(reply.as_mut_ptr());
        }
        reply
    }
}

#[cfg(not(target_arch = "wasm32"))]
fn exchange(_: &[u8]) -> Vec<u8> {
    panic!("a contract runs in a node: build it for wasm32-unknown-unknown")
}

//! The values that a contract stores between calls. Each global and each map needs a name of its own.

use std::marker::PhantomData;

use borsh::{BorshDeserialize, BorshSerialize};

use crate::abi::Request;
use crate::host::{ask, decode, encode};

#[derive(Debug)]
pub struct Global<T>(Map<(), T>);

impl<T: BorshSerialize + BorshDeserialize> Global<T> {
    pub const fn named(name: &'static str) -> Self {
        Self(Map::named(name))
    }

    pub fn get(&self) -> Option<T> {
        self.0.get(&())
    }

    pub fn set(&self, value: &T) {
        self.0.set(&(), value);
    }

    pub fn remove(&self) {
        self.0.remove(&());
    }
}

#[derive(Debug)]
pub struct Map<K, T>(&'static str, PhantomData<(K, T)>);

impl<K: BorshSerialize, T: BorshSerialize + BorshDeserialize> Map<K, T> {
    pub const fn named(name: &'static str) -> Self {
        Self(name, PhantomData)
    }

    pub fn get(&self, key: &K) -> Option<T> {
        ask::<Option<Vec<u8>>>(&Request::Get { key: encode(&(self.0, key)) }).map(|bytes| decode(&bytes))
    }

    pub fn set(&self, key: &K, value: &T) {
        self.write(key, Some(encode(value)));
    }

    pub fn remove(&self, key: &K) {
        self.write(key, None);
    }

    fn write(&self, key: &K, value: Option<Vec<u8>>) {
        ask::<()>(&Request::Set { key: encode(&(self.0, key)), value });
    }
}

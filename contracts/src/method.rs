//! From plain functions to methods.

use crate::{Address, Value, abi::Request, fail, host::ask};

/// Makes functions the contract's methods: `export!(init(start), add(by), get());`. `init` runs once, at the deploy.
#[macro_export]
macro_rules! export {
    ($($method:ident($($argument:ident),*)),* $(,)?) => {$(
        const _: () = {
            #[allow(unsafe_code)]
            #[unsafe(export_name = stringify!($method))]
            extern "C" fn entry() {
                use $crate::method::*;
                let [$($argument),*] = arguments(stringify!($method($($argument),*)));
                Output::hand_over($method($(Argument::read($argument, stringify!($argument))),*));
            }
        };
    )*};
}

pub fn arguments<const N: usize>(signature: &str) -> [Value; N] {
    ask::<Vec<Value>>(&Request::Arguments)
        .try_into()
        .unwrap_or_else(|_| fail(&["the arguments are ", signature].concat()))
}

pub trait Argument {
    fn read(value: Value, name: &str) -> Self;
}

pub trait Output {
    fn hand_over(self);
}

impl Output for () {
    fn hand_over(self) {}
}

impl<T: Into<Value>> Output for T {
    fn hand_over(self) {
        ask::<()>(&Request::Return(self.into()));
    }
}

macro_rules! convert {
    ($type:ty, $variant:ident, $words:literal) => {
        impl From<$type> for Value {
            fn from(inner: $type) -> Self {
                Self::$variant(inner)
            }
        }

        impl Argument for $type {
            fn read(value: Value, name: &str) -> Self {
                let Value::$variant(inner) = value else { fail(&["`", name, "` must be ", $words].concat()) };
                inner
            }
        }
    };
}

convert!(u64, Number, "a number");
convert!(String, Text, "a text");
convert!(Address, Address, "an address");

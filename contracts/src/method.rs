//! Turns plain functions into the methods of a contract.

use std::panic::PanicHookInfo;

use crate::{Address, Value, abi::Request, context, fail, host::ask};

/// Makes functions the contract's methods: `export!(init(start), buy(count) payable, get());`.
///
/// `init` runs once, at the deploy. A call that sends money fails unless the method is marked `payable`.
#[macro_export]
macro_rules! export {
    (@payable) => { false };
    (@payable payable) => { true };
    ($($method:ident($($argument:ident),*) $($mark:ident)?),* $(,)?) => {$(
        const _: () = {
            #[allow(unsafe_code)]
            #[unsafe(export_name = stringify!($method))]
            extern "C" fn entry() {
                use $crate::method::*;
                $crate::method::begin(stringify!($method), $crate::export!(@payable $($mark)?));
                let [$($argument),*] = arguments(stringify!($method($($argument),*)));
                Output::hand_over(self::$method($(Argument::read($argument, stringify!($argument))),*));
            }
        };
    )*};
}

/// Prepares a call. [`export!`] runs this before each method.
#[doc(hidden)]
pub fn begin(method: &str, is_payable: bool) {
    std::panic::set_hook(Box::new(report_panic));
    // Read the context even in a payable method: the node refuses money unless the method has read it.
    let is_sent = context().sent.is_some_and(|sent| sent.units > 0);
    if is_sent && !is_payable {
        fail(&["`", method, "` takes no money: call it without sending any"].concat());
    }
}

fn report_panic(panic: &PanicHookInfo<'_>) {
    /// The limit on the message. A receipt shows no more, and the size of a request is limited.
    const MAX_BYTES: usize = 300;
    let message = panic.payload_as_str().unwrap_or("no message");
    let message = &message[..message.floor_char_boundary(MAX_BYTES)];
    match panic.location() {
        Some(place) => fail(&format!("it has panicked at {}:{}: {message}", place.file(), place.line())),
        None => fail(&format!("it has panicked: {message}")),
    }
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

//! The listener as a program.

use std::process::ExitCode;

use netsplit_interposer::{Config, serve};

fn main() -> ExitCode {
    match Config::from_args(std::env::args_os().skip(1)).and_then(|config| serve(&config)) {
        Ok(code) => code,
        Err(error) => {
            eprintln!("netsplit-interposer: {error}");
            ExitCode::FAILURE
        }
    }
}

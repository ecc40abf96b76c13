//! Classifies errors. This is the only module that decides which exit code an error results in.

use netsplit_backend::Refusal;
pub use netsplit_cli_base::errors::ChainFailed;
pub use netsplit_host::Usage;
use netsplit_plan::experiment::ExitCode;

/// Returns the exit code for an error. An error that is neither a usage error nor [`ChainFailed`] comes from
/// netsplit or the machine, and proves nothing about the chain.
pub fn exit_code(error: &anyhow::Error) -> ExitCode {
    if is_usage(error) {
        ExitCode::Usage
    } else if error.chain().any(<dyn std::error::Error>::is::<ChainFailed>) {
        ExitCode::Failed
    } else {
        ExitCode::Invalid
    }
}

/// Returns whether the error was found before anything was started, so that there is nothing to clean up.
pub fn is_usage(error: &anyhow::Error) -> bool {
    use netsplit_builtin::wallet::{Error, keys::KeyError};
    error.chain().any(|cause| {
        cause.is::<Usage>()
            || cause.is::<Refusal>()
            || cause.is::<KeyError>()
            || matches!(
                cause.downcast_ref(),
                Some(Error::Refused(_) | Error::NotFound(_) | Error::Replaced { .. })
            )
    })
}

/// Converts a gRPC status into an error with the supervisor's message. The status code only distinguishes
/// usage errors from other errors.
#[allow(clippy::needless_pass_by_value, reason = "the shape that map_err calls")]
pub fn from_status(status: tonic::Status) -> anyhow::Error {
    if supervisor_is_gone(&status) {
        return anyhow::Error::msg("the testnet's supervisor went away: see `netsplit.log` in its directory");
    }
    match status.code() {
        tonic::Code::InvalidArgument | tonic::Code::NotFound => Usage(status.message().to_owned()).into(),
        _ => anyhow::Error::msg(status.message().to_owned()),
    }
}

/// Returns whether the connection was lost, which means that the supervisor has exited or is exiting.
pub fn supervisor_is_gone(status: &tonic::Status) -> bool {
    status.code() == tonic::Code::Unavailable || std::error::Error::source(status).is_some()
}

#[cfg(test)]
mod tests {
    use anyhow::{Context as _, anyhow};

    use super::*;

    #[test]
    fn only_a_chain_that_failed_is_a_failure() {
        let full = std::io::Error::from(std::io::ErrorKind::StorageFull);
        for (error, code) in [
            (anyhow!("the supervisor went away"), ExitCode::Invalid),
            (anyhow::Error::new(full).context("cannot write"), ExitCode::Invalid),
            (from_status(tonic::Status::failed_precondition("not running yet")), ExitCode::Invalid),
            (from_status(tonic::Status::invalid_argument("no such node")), ExitCode::Usage),
            (Usage("no such file".to_owned()).into(), ExitCode::Usage),
            (Refusal { missing: "a right".to_owned(), fix: "ask".to_owned() }.into(), ExitCode::Usage),
            (ChainFailed("no transfer was finalized".to_owned()).into(), ExitCode::Failed),
        ] {
            assert_eq!(exit_code(&error), code, "{error:#}");
            let wrapped = Err::<(), _>(error).context("while something else was done").unwrap_err();
            assert_eq!(exit_code(&wrapped), code, "{wrapped:#}");
        }
    }
}

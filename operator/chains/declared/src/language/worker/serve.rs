//! The main loop of a worker process.

use std::io::{self, BufRead as _, BufWriter, Read, Write};

use borsh::{BorshDeserialize as _, BorshSerialize as _};
use nix::{
    sys::{
        prctl,
        resource::{RLIM_INFINITY, Resource, getrlimit, setrlimit},
    },
    time::ClockId,
};

use super::{Data, Job, JobKind, Limits};
use crate::{
    language::{
        evaluation::Evaluate,
        expression::Analyse,
        render::{Patch, Render, UsesNode},
    },
    variables::{Scope, Source, Variables},
};

/// Runs the jobs that arrive on standard input until it closes. A job that exceeds a limit ends the process.
pub fn run_worker() -> io::Result<()> {
    // Being ended by a limit is normal here, and must not leave a core dump.
    prctl::set_dumpable(false)?;
    set_limit(Resource::RLIMIT_CORE, 0)?;
    let mut input = io::stdin().lock();
    let mut output = BufWriter::new(io::stdout().lock());
    let mut variables = Variables::default();
    let mut size_at_rest = 0;
    while !input.fill_buf()?.is_empty() {
        // The testnet's variables do not count against the limit, but the job's own input does.
        set_limit(Resource::RLIMIT_AS, RLIM_INFINITY)?;
        if let Some(source) = Option::<Source>::deserialize_reader(&mut input)? {
            variables = Variables::from(source);
            // Measuring again would add the memory that earlier jobs have kept to each new limit.
            if size_at_rest == 0 {
                size_at_rest = address_space()?;
            }
        }
        let limits = Limits::deserialize_reader(&mut input)?;
        let used_seconds = ClockId::CLOCK_PROCESS_CPUTIME_ID.now()?.tv_sec().unsigned_abs() + 1;
        set_limit(Resource::RLIMIT_CPU, used_seconds + limits.seconds)?;
        set_limit(Resource::RLIMIT_AS, size_at_rest + limits.bytes as u64)?;
        let (node, own) = <(Option<usize>, Vec<(String, Data)>)>::deserialize_reader(&mut input)?;
        let own = own.into_iter().map(|(name, value)| (name.into(), value.0)).collect();
        let scope = Scope { variables: variables.clone(), node, own };
        match JobKind::deserialize_reader(&mut input)? {
            JobKind::Analyse => reply::<Analyse>(scope, &mut input, &mut output),
            JobKind::Evaluate => reply::<Evaluate>(scope, &mut input, &mut output),
            JobKind::Patch => reply::<Patch>(scope, &mut input, &mut output),
            JobKind::Render => reply::<Render>(scope, &mut input, &mut output),
            JobKind::UsesNode => reply::<UsesNode>(scope, &mut input, &mut output),
        }?;
    }
    Ok(())
}

fn reply<J: Job>(scope: Scope, input: &mut impl Read, output: &mut impl Write) -> io::Result<()> {
    J::deserialize_reader(input)?.run(scope).serialize(output)?;
    output.flush()
}

/// Sets a soft limit, which the next job can raise again.
fn set_limit(resource: Resource, limit: u64) -> nix::Result<()> {
    let (_, hard) = getrlimit(resource)?;
    setrlimit(resource, limit.min(hard), hard)
}

/// Returns the size of this process's address space in bytes.
fn address_space() -> io::Result<u64> {
    let status = std::fs::read_to_string("/proc/self/status")?;
    let field = status.lines().find_map(|line| line.strip_prefix("VmSize:")?.strip_suffix("kB"));
    let kibibytes = field.and_then(|field| field.trim().parse::<u64>().ok());
    kibibytes.map(|size| size << 10).ok_or_else(|| io::Error::other("/proc/self/status has no VmSize"))
}

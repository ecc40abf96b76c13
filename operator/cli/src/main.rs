//! `netsplit`: launch a test network, break it on purpose, get a verdict.
//!
//! # Where to change what
//!
//! * `cli.rs` and `cli/` define the commands, and `commands/` implements them. The parts that depend on where
//!   the testnet runs are in `local/` and in [`netsplit_cli_kubernetes`].
//! * [`netsplit_builtin_cli`] has the commands of the built-in chain.
//! * `folders.rs` and `commands/request.rs` find the files, experiments and testnets that a command line
//!   refers to.
//! * `preflight.rs` checks this machine before a testnet starts.
//! * `images.rs` decides whether a testnet runs in its images, and looks them up.
//! * `commands/run.rs` has `Run::on_new`, which makes one run on a new testnet for a command that makes many.
//! * `commands/suite/` decides what a suite checks first, and how it continues.
//! * `commands/search/` runs and saves a search.
//! * `commands/dry_run/` prints a dry run, and `commands/top/` draws `netsplit top`.
//! * `overrides.rs` decides when a `--set` counts as unused.
//! * `report_folder.rs` decides when a command withdraws the earlier report.
//! * `problem.rs` chooses the exit code.
//! * [`netsplit_cli_base`] defines the traits of the targets, prints text, and listens for signals.

// The standard library's print macros panic on write errors, and do not escape control characters.
#![deny(clippy::print_stdout, clippy::print_stderr)]

// This replaces the standard library's print macros in every module.
#[macro_use]
extern crate netsplit_cli_base;

mod chains;
mod checks;
mod cli;
mod commands;
mod documents;
mod examples;
mod folders;
mod images;
mod kept_reports;
mod local;
mod overrides;
mod preflight;
mod problem;
mod report_folder;
mod tail;

use std::process::ExitCode;

use anyhow::{Context as _, Result};
use netsplit_backend_kubernetes::echo;
use netsplit_builtin_cli::{files, init_contract, stake, wallet};
use netsplit_cli_base::{output, shutdown, targets, units};
use netsplit_cli_kubernetes::{AppliedChains, Kubernetes, pod_agent, pod_setup};
use tracing_subscriber::EnvFilter;

use crate::{
    cli::{ChainCommand, Cli, Command, Place, PlaceArgs},
    local::Local,
    problem::Usage,
    targets::Target,
};

fn main() -> ExitCode {
    netsplit_backend_local::raise_open_files();
    netsplit_declared::use_workers();
    let ended = match Cli::read() {
        Ok(cli) => dispatch(cli),
        Err(answer) => Ok(print_answer(&answer)),
    };
    match ended {
        Ok(code) if code == ExitCode::SUCCESS && output::is_incomplete() => {
            ExitCode::from(netsplit_plan::experiment::ExitCode::Invalid as u8)
        }
        Ok(code) => code,
        Err(error) => {
            eprintln!("error: {error:#}");
            ExitCode::from(problem::exit_code(&error) as u8)
        }
    }
}

/// Prints the help, version or error that the parser returned instead of a command.
fn print_answer(answer: &clap::Error) -> ExitCode {
    if answer.use_stderr() {
        // The error quotes the command line, so it has to be escaped by our own macro.
        eprint!("{answer}");
        if let Err(error) = report_folder::withdraw_unparsed() {
            eprintln!("error: {error}");
        }
        return ExitCode::from(netsplit_plan::experiment::ExitCode::Usage as u8);
    }
    output::note(answer.print());
    ExitCode::SUCCESS
}

fn dispatch(cli: Cli) -> Result<ExitCode> {
    match cli.command {
        // Namespaces can only be entered before the first thread starts.
        Command::Sandbox => netsplit_backend_local::run_sandbox().context("the sandbox failed")?,
        Command::Agent => netsplit_backend_local::run_agent().context("the link agent failed")?,
        Command::Watchdog => netsplit_backend_local::run_watchdog().context("the watchdog failed")?,
        Command::Evaluator => netsplit_declared::run_worker().context("the evaluator failed")?,
        Command::OrphanKiller => {
            netsplit_backend_local::run_orphan_killer().context("the orphan killer failed")?;
        }
        Command::Script { words } => netsplit_backend_local::run_subreaper(&words)?,
        Command::Launch { words } => return Ok(netsplit_backend_local::run_launcher(&words)?.into()),
        Command::Listener { words } => return Ok(netsplit_backend_local::run_listener(words)?),
        Command::Isolated { words } => return Err(netsplit_backend_local::run_isolated(&words).into()),
        Command::InstallShim { folder } => pod_agent::install_shim(&folder)?,
        Command::Operator(args) => {
            log_to_stderr();
            if let Some(bytes) = args.memory_limit {
                netsplit_declared::fit_into_memory(bytes);
            }
            runtime()?.block_on(netsplit_controller::run(args, chains::of))?;
        }
        Command::Supervisor { dir } => {
            log_to_stderr();
            runtime()?.block_on(netsplit_supervisor::run(&dir, chains::of))?;
        }
        Command::Patcher { folder } => {
            log_to_stderr();
            runtime()?.block_on(pod_agent::run_patcher(folder))?;
        }
        Command::PodAgent(args) => {
            log_to_stderr();
            runtime()?.block_on(pod_agent::run(args))?;
        }
        Command::PodEcho { address, ask: false } => runtime()?.block_on(echo::serve(address))?,
        Command::PodEcho { address, ask: true } => runtime()?.block_on(echo::ask(address))?,
        Command::PodSetup { address, max_bytes } => {
            runtime()?.block_on(pod_setup::run(address, max_bytes))?;
        }
        Command::JoinFiles { from, to, prefix } => {
            netsplit_backend_kubernetes::parts::join(&from, &to, &prefix.unwrap_or_default())?;
        }
        command => return dispatch_for_user(&cli.place, command),
    }
    Ok(ExitCode::SUCCESS)
}

fn dispatch_for_user(place: &PlaceArgs, command: Command) -> Result<ExitCode> {
    report_folder::withdraw(&command)?;
    shutdown::listen_as_first_process()?;
    images::choice::configure(place)?;
    if place.on == Place::Kubernetes {
        let is_dry_run = match &command {
            Command::Run(args) => args.dry_run,
            Command::Explore(args) => args.dry_run.is_some(),
            _ => false,
        };
        documents::use_applied_chains(AppliedChains::new(place.namespace.clone(), chains::of, is_dry_run));
    }
    match command {
        // These commands need no target.
        Command::Init(args) if args.contract => init_contract::run(&args.dir, args.force)?,
        Command::Init(args) => commands::init::run(&args)?,
        Command::Examples(args) => commands::examples::run(&args)?,
        Command::Chain(ChainCommand::List(args)) => commands::chain::list(args.json),
        Command::Chain(ChainCommand::Show { name }) => commands::chain::show(&name)?,
        Command::Images(args) => commands::images::run(&args)?,
        Command::Validate(args) => commands::validate::run(&args, place.on)?,
        Command::Compare(args) => {
            return commands::compare::run(&args).map(of_verdict);
        }
        Command::Schema => println!("{:#}", netsplit_spec::crd::json_schema()),
        Command::Completions(args) => commands::completions::run(&args),
        Command::Run(args) if args.dry_run => {
            // A dry run must work without a cluster, so it does not look for a running testnet there.
            let local = Local::default();
            let target = matches!(place.on, Place::Machine).then_some(&local as &dyn Target);
            runtime()?.block_on(commands::dry_run::run(target, &args))?;
        }
        Command::Explore(args) if args.dry_run.is_some() => commands::search::dry_run(&args)?,
        command => return runtime()?.block_on(dispatch_async(place, command)),
    }
    Ok(ExitCode::SUCCESS)
}

async fn dispatch_async(place: &PlaceArgs, command: Command) -> Result<ExitCode> {
    let target: Box<dyn Target> = match (place.on, &place.namespace) {
        (Place::Machine, Some(_)) => {
            return Err(Usage("--namespace is for --on kubernetes".to_owned()).into());
        }
        (Place::Machine, None) => {
            // Check the lease here, because the supervisor could report a malformed value only in its log.
            netsplit_supervisor::lease::here()?;
            Box::new(Local::default())
        }
        (Place::Kubernetes, namespace) => Box::new(Kubernetes::connect(namespace.clone(), chains::of).await?),
    };
    let target = &*target;
    match command {
        Command::Run(args) => {
            return commands::run::run(target, &args).await.map(of_verdict);
        }
        Command::Explore(args) => return commands::search::explore(target, &args).await.map(of_verdict),
        Command::Shrink(args) => return commands::search::shrink(target, &args).await.map(of_verdict),
        Command::CrashPoints(args) => {
            return commands::crash_points::run(target, &args).await.map(of_verdict);
        }
        Command::Sweep(args) => return Box::pin(commands::sweep::run(target, &args)).await.map(of_verdict),
        Command::Doctor(args) => {
            return commands::doctor::run(target, &args).await.map(of_verdict);
        }
        Command::Exec(args) => return commands::exec::run(target, &args).await,
        Command::Chain(ChainCommand::Check(args)) => commands::chain::check(target, &args).await?,
        Command::Up(args) => commands::up::run(target, &args).await?,
        Command::Stop(args) => commands::stop::run(target, &args).await?,
        Command::Start(args) => commands::start::run(target, &args).await?,
        Command::List(args) => commands::list::run(target, &args).await?,
        Command::Status(args) => commands::status::run(target, &args).await?,
        Command::Top(args) => commands::top::run(target, &args).await?,
        Command::Page(args) => commands::page::run(target, &args).await?,
        Command::Split(args) => commands::faults::split(target, &args).await?,
        Command::Cut(args) => commands::faults::cut(target, &args).await?,
        Command::Link(args) => commands::faults::link(target, &args).await?,
        Command::Pause(args) => commands::faults::pause(target, &args).await?,
        Command::Kill(args) => commands::faults::kill(target, &args).await?,
        Command::PowerOff(args) => commands::faults::power_off(target, &args).await?,
        Command::Links(args) => commands::links::run(target, &args).await?,
        Command::Heal(args) => commands::faults::heal(target, &args).await?,
        Command::Load(args) => commands::load::run(target, &args).await?,
        Command::Restart(args) => commands::restart::run(target, &args).await?,
        Command::Scale(args) => commands::scale::run(target, &args).await?,
        Command::Stake(args) => stake::run(target, &args).await?,
        Command::Wallet(args) => Box::pin(wallet::run(target, &args)).await?,
        Command::Files(args) => files::run(target, &args).await?,
        Command::Logs(args) => commands::logs::run(target, &args).await?,
        Command::Down(args) => commands::down::run(target, &args).await?,
        Command::Operator(_)
        | Command::Init(_)
        | Command::Examples(_)
        | Command::Images(_)
        | Command::Validate(_)
        | Command::Compare(_)
        | Command::Schema
        | Command::Chain(_)
        | Command::OrphanKiller
        | Command::Script { .. }
        | Command::Launch { .. }
        | Command::Listener { .. }
        | Command::Isolated { .. }
        | Command::InstallShim { .. }
        | Command::Completions(_)
        | Command::Patcher { .. }
        | Command::PodAgent(_)
        | Command::PodEcho { .. }
        | Command::PodSetup { .. }
        | Command::JoinFiles { .. }
        | Command::Supervisor { .. }
        | Command::Sandbox
        | Command::Agent
        | Command::Evaluator
        | Command::Watchdog => {
            unreachable!("dispatched before the runtime starts")
        }
    }
    Ok(ExitCode::SUCCESS)
}

fn of_verdict(code: netsplit_plan::experiment::ExitCode) -> ExitCode {
    ExitCode::from(code as u8)
}

fn runtime() -> Result<tokio::runtime::Runtime> {
    tokio::runtime::Builder::new_multi_thread()
        .worker_threads(2)
        .enable_all()
        .build()
        .context("cannot start the async runtime")
}

/// Sends the log of the supervisor, operator or pod agent to standard error. `NETSPLIT_LOG` or `RUST_LOG`
/// sets the filter.
fn log_to_stderr() {
    let filter = ["NETSPLIT_LOG", "RUST_LOG"].iter().find_map(|name| EnvFilter::try_from_env(name).ok());
    let filter = filter.unwrap_or_else(|| EnvFilter::new("info"));
    let log = tracing_subscriber::fmt().with_env_filter(filter).with_writer(std::io::stderr).with_ansi(false);
    // Otherwise a failed write would be reported to standard error as well, which would panic.
    log.log_internal_errors(false).init();
}

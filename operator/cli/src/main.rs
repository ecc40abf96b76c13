//! `netsplit`: launch a test network, break it on purpose, get a verdict.
//!
//! # Where to change what
//!
//! * `cli.rs` and `cli/` define the commands, and `commands/` implements them. The parts that depend on where
//!   the testnet runs are in `local/` and in [`netsplit_cli_kubernetes`], and `selection.rs` chooses between them.
//! * `processes.rs` defines and runs the operator and the hidden commands.
//! * [`netsplit_builtin_cli`] has the commands of the built-in chain.
//! * `folders.rs` and `commands/request.rs` find the files, experiments and testnets that a command line
//!   refers to.
//! * [`admission`] checks a testnet, and is the only way to launch it.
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
mod cli;
mod commands;
mod documents;
mod examples;
mod folders;
mod kept_reports;
mod local;
mod overrides;
mod problem;
mod processes;
mod report_folder;
mod selection;
mod tail;

use std::process::ExitCode;

use anyhow::{Context as _, Result};
use netsplit_builtin_cli::{files, init_contract, stake, wallet};
use netsplit_cli_base::{admission, checks, output, shutdown, targets, units};

use crate::{
    cli::{ChainCommand, Cli, Command, Offline, OnTarget},
    selection::Selected,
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

fn dispatch(Cli { place, command }: Cli) -> Result<ExitCode> {
    let select = |is_dry_run: bool| {
        shutdown::listen_as_first_process()?;
        anyhow::Ok(Selected::new(place, is_dry_run)?)
    };
    match command {
        Command::Process(process) => return process.run(),
        Command::Offline(command) => return offline(&select(false)?, command),
        Command::Chain(command) => {
            let selected = select(false)?;
            match command {
                ChainCommand::List(args) => commands::chain::list(args.json),
                ChainCommand::Show { name } => commands::chain::show(&name)?,
                ChainCommand::Check(args) => {
                    runtime()?.block_on(async {
                        commands::chain::check(&*selected.connect().await?, &args).await
                    })?;
                }
            }
        }
        Command::OnTarget(OnTarget::Explore(args)) if args.dry_run.is_some() => {
            commands::search::dry_run(select(true)?.rules(), &args)?;
        }
        Command::OnTarget(command) => {
            report_folder::withdraw(&command)?;
            if let OnTarget::Run(args) = &command
                && args.dry_run
            {
                let selected = select(true)?;
                runtime()?.block_on(commands::dry_run::run(
                    selected.rules(),
                    selected.unconnected(),
                    args,
                ))?;
            } else {
                let selected = select(false)?;
                return runtime()?.block_on(async { on_target(&*selected.connect().await?, command).await });
            }
        }
    }
    Ok(ExitCode::SUCCESS)
}

fn offline(selected: &Selected, command: Offline) -> Result<ExitCode> {
    match command {
        Offline::Init(args) if args.contract => init_contract::run(&args.dir, args.force)?,
        Offline::Init(args) => commands::init::run(&args)?,
        Offline::Examples(args) => commands::examples::run(&args)?,
        Offline::Images(args) => commands::images::run(&args)?,
        Offline::Validate(args) => commands::validate::run(selected.rules(), &args)?,
        Offline::Compare(args) => return commands::compare::run(&args).map(of_verdict),
        Offline::Schema => println!("{:#}", netsplit_spec::crd::json_schema()),
        Offline::Completions(args) => commands::completions::run(&args),
    }
    Ok(ExitCode::SUCCESS)
}

async fn on_target(target: &dyn Target, command: OnTarget) -> Result<ExitCode> {
    match command {
        OnTarget::Run(args) => {
            return commands::run::run(target, &args).await.map(of_verdict);
        }
        OnTarget::Explore(args) => return commands::search::explore(target, &args).await.map(of_verdict),
        OnTarget::Shrink(args) => return commands::search::shrink(target, &args).await.map(of_verdict),
        OnTarget::CrashPoints(args) => {
            return commands::crash_points::run(target, &args).await.map(of_verdict);
        }
        OnTarget::Sweep(args) => return Box::pin(commands::sweep::run(target, &args)).await.map(of_verdict),
        OnTarget::Doctor(args) => {
            return commands::doctor::run(target, &args).await.map(of_verdict);
        }
        OnTarget::Exec(args) => return commands::exec::run(target, &args).await,
        OnTarget::Up(args) => commands::up::run(target, &args).await?,
        OnTarget::Stop(args) => commands::stop::run(target, &args).await?,
        OnTarget::Start(args) => commands::start::run(target, &args).await?,
        OnTarget::List(args) => commands::list::run(target, &args).await?,
        OnTarget::Status(args) => commands::status::run(target, &args).await?,
        OnTarget::Top(args) => commands::top::run(target, &args).await?,
        OnTarget::Page(args) => commands::page::run(target, &args).await?,
        OnTarget::Split(args) => commands::faults::split(target, &args).await?,
        OnTarget::Cut(args) => commands::faults::cut(target, &args).await?,
        OnTarget::Link(args) => commands::faults::link(target, &args).await?,
        OnTarget::Pause(args) => commands::faults::pause(target, &args).await?,
        OnTarget::Kill(args) => commands::faults::kill(target, &args).await?,
        OnTarget::PowerOff(args) => commands::faults::power_off(target, &args).await?,
        OnTarget::Links(args) => commands::links::run(target, &args).await?,
        OnTarget::Heal(args) => commands::faults::heal(target, &args).await?,
        OnTarget::Load(args) => commands::load::run(target, &args).await?,
        OnTarget::Restart(args) => commands::restart::run(target, &args).await?,
        OnTarget::Scale(args) => commands::scale::run(target, &args).await?,
        OnTarget::Stake(args) => stake::run(target, &args).await?,
        OnTarget::Wallet(args) => Box::pin(wallet::run(target, &args)).await?,
        OnTarget::Files(args) => files::run(target, &args).await?,
        OnTarget::Logs(args) => commands::logs::run(target, &args).await?,
        OnTarget::Down(args) => commands::down::run(target, &args).await?,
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

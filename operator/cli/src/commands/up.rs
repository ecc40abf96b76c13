//! `netsplit up`: starts a testnet, or applies a file to a running one.

use std::{io::IsTerminal as _, time::Duration};

use anyhow::{Result, anyhow, bail};
use futures::TryStreamExt as _;
use netsplit_control::options::Observe;
use netsplit_proto::control::{Testnet as State, TestnetState};
use netsplit_spec::{Feature, Testnet};

use super::{
    apply::{self, Applied},
    page, screen, start,
    start_timeout::StartTimeout,
    status,
};
use crate::{
    admission::{Purpose, Up, admit},
    cli::UpArgs,
    documents::{self, Reader},
    output, overrides,
    problem::Usage,
    shutdown::{Interrupt, Interrupted, Signal},
    targets::{Found, Launched, Target, runs_already},
};

/// How often a foreground testnet prints its status if the output is not a terminal.
const REPORT_EVERY: Duration = Duration::from_secs(10);

pub async fn run(target: &dyn Target, args: &UpArgs) -> Result<()> {
    let file = documents::name(args.file());
    let reader = Reader { rules: target.rules(), set: args.set.overrides() };
    let testnet = documents::testnet(documents::read(args.file(), &reader)?, &file, args.testnet.as_deref())?;
    overrides::ensure_used(&reader.set, &overrides::origins(&testnet))?;
    target.check_observe(args.observe)?;
    let timeout = start::start_timeout(target, &testnet, args.timeout);
    let found = running(target, &testnet.name).await?;
    let was_running = found.is_some();
    if let Some(found) = found.filter(|_| !args.fresh) {
        if args.observe.is_given() && args.observe != found.handle.observed()? {
            let why = format!(
                "testnet `{0}` runs already, and {1} apply when it starts: `netsplit stop {0}`, then repeat this command",
                testnet.name,
                Observe::OPTIONS
            );
            return Err(Usage(why).into());
        }
        reader.rules.ensure_same_choice(&found.handle.current_spec().await?)?;
        return change(target, &found, &file, &testnet, timeout).await;
    }
    let launch = async |interrupt: &Interrupt| {
        let ready = async {
            let purpose = Purpose::Up(Up { fresh: args.fresh, observe: args.observe });
            let admitted = admit(target, testnet.clone(), purpose).await?;
            // The data is deleted only for a testnet that can start. Others may have taken the name during a pull.
            if was_running && running(target, &testnet.name).await?.is_some() {
                target.take_down(&testnet.name, false).await?;
            }
            anyhow::Ok(admitted)
        };
        interrupt.unless_signalled(ready).await??.launch(!args.detach, interrupt).await
    };
    bring_up(target, launch, timeout, args.detach).await
}

/// Returns the running testnet of this name, or fails if a run is using the name.
async fn running(target: &dyn Target, name: &str) -> Result<Option<Found>> {
    let found = target.get(name).await?.filter(Found::is_alive);
    if found.as_ref().is_some_and(|found| found.belongs_to_run) {
        bail!(
            "testnet `{name}` is in use by `netsplit run`: wait for that run to finish, or give your testnet another name"
        );
    }
    Ok(found)
}

/// Applies the file to the running testnet; fails if they do not differ.
async fn change(
    target: &dyn Target,
    found: &Found,
    file: &str,
    testnet: &Testnet,
    timeout: StartTimeout,
) -> Result<()> {
    match apply::with_file(found, file, testnet).await? {
        Applied::Nothing => bail!(runs_already(&target.command(), &testnet.name)),
        Applied::Live => {}
        Applied::Restart(mut launched) => {
            let advice = "The testnet still has its data: correct the file, and repeat this command";
            let started = start::first_final(target, &mut launched, timeout).await;
            started.map_err(|error| anyhow!("{error:#}\n{advice}"))?;
            warn_of_moved_addresses(&launched)?;
        }
    }
    println!("{} keeps running", testnet.name);
    Ok(())
}

/// Launches a testnet and waits for its first final block. Then returns if `detached` is set, and otherwise
/// shows the testnet until Ctrl-C.
pub async fn bring_up(
    target: &dyn Target,
    launch: impl AsyncFnOnce(&Interrupt) -> Result<Launched>,
    start_timeout: StartTimeout,
    detached: bool,
) -> Result<()> {
    let interrupt = Interrupt::catch(&[Signal::CtrlC])?;
    let mut launched = match launch(&interrupt).await {
        Ok(launched) => launched,
        Err(error) => match error.downcast_ref() {
            // Nothing was started, so there is nothing to clean up or report.
            Some(Interrupted(signal)) => signal.end_process(),
            None => return Err(error),
        },
    };
    let state = tokio::select! {
        state = start::first_final(target, &mut launched, start_timeout) => state,
        signal = interrupt.signalled() => Err(Interrupted(signal).into()),
    };
    let state = match state {
        Ok(state) => state,
        Err(error) => {
            interrupt.mark_shutting_down();
            if let Some(advice) = target.give_up(&launched, error.is::<Interrupted>()).await? {
                eprintln!("{advice}");
            }
            return Err(error);
        }
    };
    let resumed = match state.resumed_height {
        0 => String::new(),
        height => format!("resumed at height {height}, "),
    };
    let seconds = launched.since.elapsed().as_secs_f64();
    println!("{} is up: {resumed}first block final after {seconds:.1} s", state.name);
    warn_of_moved_addresses(&launched)?;
    // After Ctrl-C, the command exits without printing the addresses.
    if let Ok(addresses) = interrupt.unless_signalled(page::for_up(&*launched.handle)).await {
        println!("{addresses}");
    }
    if detached {
        interrupt.mark_shutting_down();
        let reports_peers = status::supports(&*launched.handle, Feature::Peers).await;
        print!("{}", status::text(&state, reports_peers));
        let takes_load = status::supports(&*launched.handle, Feature::Load).await;
        println!("\nnext: {}", next(&target.command(), &state.name, takes_load));
        return Ok(());
    }
    let watched = watch(&mut launched, state, &interrupt).await;
    interrupt.mark_shutting_down();
    eprintln!("{} {}", if launched.resumes { "stopping" } else { "taking down" }, launched.name);
    launched.handle.end().await?;
    watched
}

fn warn_of_moved_addresses(launched: &Launched) -> Result<()> {
    for moved in launched.handle.moved_addresses()? {
        eprintln!("warning: {moved}");
    }
    Ok(())
}

/// Returns the commands to suggest next. The experiment from `netsplit init` is suggested only for the
/// testnet `quickstart`, because it would start `quickstart` in addition to any other testnet.
fn next(command: &str, testnet: &str, takes_load: bool) -> String {
    let commands = match testnet {
        "quickstart" => format!("{command} run split-brain.yaml, or {command} down"),
        name if takes_load => format!("{command} load -t {name}, or {command} down -t {name}"),
        name => format!("{command} status -t {name}, or {command} down -t {name}"),
    };
    format!("{commands}, which deletes it with its data")
}

/// Shows the state until Ctrl-C.
async fn watch(launched: &mut Launched, first: State, interrupt: &Interrupt) -> Result<()> {
    let live = std::io::stdout().is_terminal();
    let hint = if launched.resumes {
        "Ctrl-C stops it, and keeps its data"
    } else {
        "Ctrl-C takes it down, and deletes its data"
    };
    let reports_peers = status::supports(&*launched.handle, Feature::Peers).await;
    let screen_text = |state: &State| format!("{}{hint}\n", status::text(state, reports_peers));
    let mut lines = draw(screen_text(&first), 0, live);
    let mut is_stopping = false;
    let mut reported = tokio::time::Instant::now();
    loop {
        tokio::select! {
            state = launched.states.try_next() => {
                let Some(state) = state? else {
                    // Another command, `stop` or `down`, has stopped the testnet.
                    anyhow::ensure!(is_stopping, "the testnet went away:\n{}", launched.handle.diagnosis().await);
                    return Ok(());
                };
                anyhow::ensure!(state.state() != TestnetState::Failed, "{}", state.problem);
                is_stopping = state.state() == TestnetState::Stopping;
                if live || reported.elapsed() >= REPORT_EVERY {
                    reported = tokio::time::Instant::now();
                    lines = draw(screen_text(&state), lines, live);
                }
            }
            _ = interrupt.signalled() => return Ok(()),
        }
    }
}

/// Prints the text over the last `lines` lines, and returns how many lines it took.
fn draw(mut text: String, lines: usize, live: bool) -> usize {
    if let Some(size) = screen::size(std::io::stdout()).filter(|_| live) {
        text = screen::fit(&text, size);
    }
    if live && lines > 0 {
        output::erase_lines(lines);
    }
    print!("{text}");
    text.lines().count()
}

//! `netsplit top`: shows the live page's snapshots in a terminal.

mod draw;
mod view;

use std::{
    io::{self, IsTerminal as _},
    ops::ControlFlow,
    pin::pin,
    time::Duration,
};

use anyhow::{Context as _, Result};
use futures::{StreamExt as _, stream};
use netsplit_live_view::snapshot::Snapshot;
use netsplit_report::table;
use ratatui::{
    DefaultTerminal,
    crossterm::event::{self, Event},
};
use tokio::{
    sync::mpsc,
    time::{Instant, sleep, timeout},
};

use self::view::View;
use crate::{
    cli::TopArgs,
    shutdown::{Interrupt, Signal},
    targets::{self, Handle, Page, Target},
};

const REFRESH: Duration = Duration::from_millis(500);
const ANSWER_TIMEOUT: Duration = Duration::from_secs(5);
/// How long one-off output waits for the CPU use, which takes two samples to compute.
const USAGE_DEADLINE: Duration = Duration::from_secs(4);
/// The number of key presses that can be queued while the screen is drawn.
const PENDING_KEYS: usize = 64;

pub async fn run(target: &dyn Target, args: &TopArgs) -> Result<()> {
    let handle = targets::find(target, args.name.name()).await?.handle;
    let page = handle.page().await?;
    let view = View::new(fetch(&page).await?, args.sort, args.filter.clone().unwrap_or_default());
    if args.json || !io::stdout().is_terminal() || !io::stdin().is_terminal() {
        return print_once(&page, view, args.json).await;
    }
    // Catch signals first, so that none of them leaves the terminal in raw mode.
    let interrupt = Interrupt::catch(&[Signal::CtrlC, Signal::Terminate])?;
    let mut terminal = ratatui::try_init().context("cannot set up the terminal")?;
    let ended = show(&mut terminal, &*handle, page, view, &interrupt).await;
    interrupt.mark_shutting_down();
    ratatui::try_restore().context("cannot restore the terminal: run `reset`")?;
    ended
}

async fn fetch(page: &Page) -> Result<Snapshot> {
    let path = format!("/api/testnets/{}", page.testnet);
    let text = async { netsplit_engine::http::get((page.connect)().await?, &path).await };
    let text = timeout(ANSWER_TIMEOUT, text).await.context("the testnet does not answer")?;
    serde_json::from_str(&text.context("cannot read the testnet")?)
        .context("the testnet is run by another version of netsplit")
}

async fn print_once(page: &Page, mut view: View, json: bool) -> Result<()> {
    let deadline = Instant::now() + USAGE_DEADLINE;
    while view.snapshot.usage.iter().all(Option::is_none) && Instant::now() < deadline {
        sleep(REFRESH / 2).await;
        view.snapshot = fetch(page).await?;
    }
    if json {
        println!("{}", serde_json::to_string_pretty(&view.snapshot)?);
        return Ok(());
    }
    let rows: Vec<_> = view.shown().into_iter().map(|node| view.cells(node)).collect();
    println!("{}{}", view.health().1, view.summary());
    print!("{}", table::render(&view::COLUMNS.map(|(title, _)| title), &rows));
    for (_, line) in view.troubles() {
        println!("{line}");
    }
    Ok(())
}

async fn show(
    terminal: &mut DefaultTerminal,
    handle: &dyn Handle,
    page: Page,
    mut view: View,
    interrupt: &Interrupt,
) -> Result<()> {
    let (keys, mut typed) = mpsc::channel(PENDING_KEYS);
    // This thread runs until the process exits.
    std::thread::spawn(move || while keys.blocking_send(event::read()).is_ok() {});
    let mut snapshots = pin!(stream::unfold(page, |page| async move {
        sleep(REFRESH).await;
        let fetched = fetch(&page).await;
        // After a failure, look up the page again, because another operator may have become the leader.
        let moved = if fetched.is_err() { timeout(REFRESH, handle.page()).await.ok() } else { None };
        Some((fetched, moved.and_then(Result::ok).unwrap_or(page)))
    }));
    loop {
        terminal.draw(|frame| draw::all(frame, &mut view))?;
        tokio::select! {
            Some(fetched) = snapshots.next() => view.update(fetched),
            Some(event) = typed.recv() => {
                if let Event::Key(key) = event? && view.press(key) == ControlFlow::Break(()) {
                    return Ok(());
                }
            }
            _ = interrupt.signalled() => return Ok(()),
        }
    }
}

//! `netsplit page`, and the addresses that `up` and `run` print.

use std::fmt::Write as _;

use anyhow::Result;

use crate::{
    cli::StatusArgs,
    targets::{self, Handle, Page, Target},
};

pub async fn run(target: &dyn Target, args: &StatusArgs) -> Result<()> {
    let page = targets::find(target, args.name.name()).await?.handle.page().await?;
    if args.json {
        println!("{}", serde_json::to_string_pretty(&page)?);
    } else {
        print!("{}", text(&page));
    }
    Ok(())
}

/// Returns all addresses for `up` to print. A testnet is usable without its page, so a failure becomes a line
/// of text rather than an error.
pub async fn for_up(handle: &dyn Handle) -> String {
    handle.page().await.map_or_else(|error| format!("no live page: {error:#}\n"), |page| text(&page))
}

/// Returns the page's address for `run` to print. The token is omitted, because a run's output often ends up
/// in a CI log.
pub async fn for_run(handle: &dyn Handle) -> String {
    match handle.page().await {
        Ok(Page { url, forward: Some(command), .. }) => format!("live page: {url}, after `{command}`"),
        Ok(Page { url, .. }) => format!("live page: {url}"),
        Err(error) => format!("no live page: {error:#}"),
    }
}

fn text(page: &Page) -> String {
    let access = page.token.as_ref().map_or_else(
        || " (read-only: you may not read its token)".to_owned(),
        |token| format!("#token={token}"),
    );
    let lines = [
        ("live page:", &Some(format!("{}{access}", page.url))),
        ("  after", &page.forward),
        ("targets:", &page.targets_file),
        ("Prometheus:", &page.prometheus),
        ("Grafana:", &page.grafana),
        ("  after", &page.grafana_command),
    ];
    let mut text = String::new();
    for (name, value) in lines {
        if let Some(value) = value {
            writeln!(text, "{name:<12}{value}").expect("a String takes it all");
        }
    }
    text
}

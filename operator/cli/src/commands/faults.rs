//! `netsplit split`, `cut`, `link`, `pause`, `kill`, `power-off` and `heal`: inject and heal manual faults.

use anyhow::Result;
use netsplit_control::quality;
use netsplit_proto::control::{AddFaultRequest, HealRequest, Quality, Selector, selector::Side};
use netsplit_spec::Links;

use crate::{
    cli::{CutArgs, HealArgs, LinkArgs, PowerOffArgs, QualityArgs, SplitArgs, SuspendArgs, TestnetArg},
    problem::Usage,
    targets::{self, Target},
    units,
};

pub async fn split(target: &dyn Target, args: &SplitArgs) -> Result<()> {
    let selector =
        Selector { partition: args.groups.iter().map(|group| side(group)).collect(), ..Selector::default() };
    add(target, &args.testnet, selector, None, args.duration).await
}

pub async fn cut(target: &dyn Target, args: &CutArgs) -> Result<()> {
    let selector = Selector {
        from: Some(side(&args.from)),
        to: Some(side(&args.to)),
        one_way: args.one_way,
        ..Selector::default()
    };
    add(target, &args.testnet, selector, None, args.duration).await
}

pub async fn link(target: &dyn Target, args: &LinkArgs) -> Result<()> {
    let selector = Selector {
        from: Some(side(&args.from)),
        to: Some(side(&args.to)),
        one_way: args.one_way,
        ..Selector::default()
    };
    add(target, &args.testnet, selector, Some(quality::to_proto(links(args.quality))), args.duration).await
}

pub async fn pause(target: &dyn Target, args: &SuspendArgs) -> Result<()> {
    let selector = Selector { pause: Some(side(&args.nodes)), ..Selector::default() };
    add(target, &args.testnet, selector, None, args.duration).await
}

pub async fn kill(target: &dyn Target, args: &SuspendArgs) -> Result<()> {
    let selector = Selector { kill: Some(side(&args.nodes)), ..Selector::default() };
    add(target, &args.testnet, selector, None, args.duration).await
}

pub async fn power_off(target: &dyn Target, args: &PowerOffArgs) -> Result<()> {
    let PowerOffArgs { suspend, torn } = args;
    let selector = Selector { power_off: Some(side(&suspend.nodes)), torn: *torn, ..Selector::default() };
    add(target, &suspend.testnet, selector, None, suspend.duration).await
}

fn links(args: QualityArgs) -> Links {
    Links {
        latency: args.latency.map(|latency| latency.0),
        jitter: args.jitter.map(|jitter| jitter.0),
        loss: args.loss.map(|share| share.0),
        rate: args.rate.map(|rate| rate.0),
        duplicate: args.duplicate.map(|share| share.0),
        reorder: args.reorder.map(|share| share.0),
        corrupt: args.corrupt.map(|share| share.0),
    }
}

async fn add(
    target: &dyn Target,
    testnet: &TestnetArg,
    selector: Selector,
    quality: Option<Quality>,
    lasts: Option<units::Duration>,
) -> Result<()> {
    // In the request, zero means that the fault lasts until it is healed.
    let for_ms = lasts.map_or(0, |lasts| lasts.0.as_millis() as u64);
    if lasts.is_some() && for_ms == 0 {
        let message = "--for must be at least 1ms: leave it out for a fault that lasts until you heal it";
        return Err(Usage(message.to_owned()).into());
    }
    let found = targets::find(target, testnet.testnet.as_deref()).await?;
    let done = if quality.is_some() { "changed" } else { "cut" };
    let request = AddFaultRequest { selector: Some(selector), for_ms, quality };
    let fault = found.handle.add_fault(request).await?;
    println!("{}: {}", fault.id, fault.description);
    match fault.links {
        0 => println!("{}: {}", fault.state(), fault.evidence),
        links => println!("{links} directed links {done}, {}: {}", fault.state(), fault.evidence),
    }
    match lasts {
        Some(_) => println!("heals by itself in {} s", for_ms.div_ceil(1000)),
        None => println!("lasts until `{} heal`", target.command()),
    }
    Ok(())
}

pub async fn heal(target: &dyn Target, args: &HealArgs) -> Result<()> {
    let selector = selector_to_heal(args)?;
    let found = targets::find(target, args.testnet.testnet.as_deref()).await?;
    let healed = found.handle.heal(HealRequest { selector }).await?;
    if healed.is_empty() {
        println!("no fault was active");
    }
    for fault in healed {
        let dropped = match fault.quality {
            None if fault.links > 0 => format!(" ({} packets had been dropped)", fault.dropped),
            _ => String::new(),
        };
        println!("healed {}: {}{dropped}", fault.id, fault.description);
    }
    Ok(())
}

/// Returns the selector of the fault to heal, or `None` to heal all manual faults. The selector ignores the
/// fault's effect and duration.
fn selector_to_heal(args: &HealArgs) -> Result<Option<Selector>, Usage> {
    let wrong = |sentence: &str| Err(Usage(sentence.to_owned()));
    let has_options = args.one_way || args.torn || args.duration.is_some() || !links(args.quality).is_empty();
    match args.groups.as_slice() {
        [] if has_options => wrong(
            "say which fault to heal by repeating its nodes, as in `netsplit heal FROM TO --one-way`, or \
             pass no arguments to heal all manual faults",
        ),
        [] => Ok(None),
        [nodes] if !args.one_way => Ok(Some(Selector { pause: Some(side(nodes)), ..Selector::default() })),
        [from, to] if args.one_way => Ok(Some(Selector {
            from: Some(side(from)),
            to: Some(side(to)),
            one_way: true,
            ..Selector::default()
        })),
        _ if args.one_way => wrong("a one-way fault has two arguments: FROM and TO"),
        groups => Ok(Some(Selector {
            partition: groups.iter().map(|group| side(group)).collect(),
            ..Selector::default()
        })),
    }
}

fn side(names: &str) -> Side {
    Side {
        nodes: names.split(',').map(str::trim).filter(|name| !name.is_empty()).map(str::to_owned).collect(),
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser as _;

    use super::*;
    use crate::cli::{Cli, Command, OnTarget};

    fn healed(arguments: &str) -> Result<Option<Selector>, String> {
        let line = format!("netsplit heal {arguments}");
        match Cli::try_parse_from(line.split_whitespace()).map_err(|error| error.to_string())?.command {
            Command::OnTarget(OnTarget::Heal(args)) => selector_to_heal(&args).map_err(|usage| usage.0),
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn the_line_that_made_a_fault_heals_it() {
        for (line, short) in [
            ("a,b c,d --for 20s", "a,b c,d"),
            ("a,b --torn --for 20s", "a,b"),
            ("a b --one-way -t net --for 20s", "a b --one-way"),
            ("a b --latency 80ms --jitter 1ms --loss 2% --rate 10mbit --for 30s", "a b"),
            ("a b --duplicate 1% --reorder 1% --corrupt 1%", "a b"),
        ] {
            let selector = healed(line).unwrap();
            assert!(selector.is_some(), "{line}");
            assert_eq!(selector, healed(short).unwrap());
        }
        assert_eq!(healed("").unwrap(), None);
    }

    #[test]
    fn options_alone_name_no_fault() {
        for line in ["--one-way", "--torn", "--for 20s", "--latency 80ms"] {
            assert!(healed(line).unwrap_err().contains("say which fault"), "{line}");
        }
        assert!(healed("a b c --one-way").unwrap_err().contains("two arguments"));
    }

    #[test]
    fn a_link_without_a_quality_is_no_fault() {
        let error = Cli::try_parse_from(["netsplit", "link", "a", "b"]).unwrap_err().to_string();
        assert!(error.contains("--latency"), "{error}");
    }
}

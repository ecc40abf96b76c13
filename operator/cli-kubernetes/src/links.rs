//! Reads the link counts and the worst links from a testnet's status.

use netsplit_cli_base::targets::Links;
use netsplit_control::quality;
use netsplit_proto::control::{Link, link::Measured};
use netsplit_spec::crd::{LinkStatus, LinksStatus};

pub fn read(status: LinksStatus) -> Links {
    let LinksStatus { total, measured, as_asked, cut, worst } = status;
    Links {
        total: total.unsigned_abs(),
        measured: measured.unsigned_abs(),
        as_asked: as_asked.unsigned_abs(),
        cut: cut.unsigned_abs(),
        listed: worst.into_iter().map(link).collect(),
    }
}

fn link(status: LinkStatus) -> Link {
    Link {
        from: status.from,
        to: status.to,
        asked: Some(quality::to_proto(status.asked)),
        measured: (!status.cut).then(|| Measured {
            latency_us: status.latency_us,
            sent: status.sent.unsigned_abs(),
            received: status.received.unsigned_abs(),
            ..Measured::default()
        }),
        problem: status.problem.unwrap_or_default(),
        cut: status.cut,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cut_link_is_marked_and_has_no_measures() {
        let link =
            |to: &str, cut| LinkStatus { from: "a".into(), to: to.into(), cut, ..LinkStatus::default() };
        let status = LinksStatus {
            total: 12,
            measured: 4,
            as_asked: 4,
            cut: 8,
            worst: vec![link("b", true), link("c", false)],
        };
        let links = read(status);
        assert_eq!((links.total, links.measured, links.as_asked, links.cut), (12, 4, 4, 8));
        let listed: Vec<_> = links.listed.iter().map(|link| (link.cut, link.measured.is_some())).collect();
        assert_eq!(listed, [(true, false), (false, true)]);
    }
}

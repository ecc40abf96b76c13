//! A testnet that a search keeps from one run to the next.

use netsplit_explore::Finding;
use netsplit_report::search::Folder;
use netsplit_spec::Testnet;

use crate::{
    commands::run,
    targets::{Launched, Target},
};

pub struct Kept {
    /// See [`Job::life`](netsplit_explore::Job::life).
    pub life: u32,
    pub slot: usize,
    pub testnet: Testnet,
    pub launched: Launched,
    /// The number of a finding, and the node whose folder is saved for it.
    pub wanted: Option<(u32, String)>,
}

impl Kept {
    /// Asks for the folder of the finding's node. A failure on an old testnet may never recur on a new one.
    pub fn want_data_of(&mut self, finding: Option<&Finding>) {
        self.wanted = finding.filter(|finding| !finding.is_known).and_then(|finding| {
            let crashed = finding.case.crash().and_then(|fault| fault.kind.of_nodes()?.1.first());
            let named = &finding.failure.facts.nodes;
            let node = crashed.filter(|node| named.is_empty() || named.contains(node)).or(named.first())?;
            Some((finding.number, node.clone()))
        });
    }

    /// Takes the testnet down, if there is one.
    pub async fn end(kept: Option<Self>, target: &dyn Target, folder: &Folder) {
        let Some(Self { launched, wanted, .. }) = kept else { return };
        let Some((number, node)) = wanted else { return run::take_down(launched).await };
        let Some(data) = target.node_folder(&launched.name, &node).transpose() else {
            return run::take_down(launched).await;
        };
        let save = async {
            // A copy of a running node's folder would not be consistent.
            target.take_down(&launched.name, true).await?;
            folder.keep_data(number, &node, &data?)
        };
        if let Err(error) = save.await {
            eprintln!("error: cannot keep the folder of {node} for finding {number}: {error:#}");
        }
        if let Err(error) = target.take_down(&launched.name, false).await {
            eprintln!("error: cannot take down {}: {error:#}", launched.name);
        }
    }
}

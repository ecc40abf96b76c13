//! This machine as a [`Place`] of the shared scenarios.

use std::{net::SocketAddr, path::PathBuf, time::Duration};

use netsplit_e2e::{Kind, Lab, NodeStatus, PATIENCE, programs};
use nix::unistd::{getegid, geteuid};

use crate::everywhere::Place;

pub struct Here {
    lab: Lab,
}

impl Here {
    pub fn new() -> Self {
        Self::of(Lab::new())
    }

    pub fn of(lab: Lab) -> Self {
        Self { lab }
    }
}

impl Place for Here {
    fn lab(&self) -> &Lab {
        &self.lab
    }

    fn limit(&self) -> Duration {
        PATIENCE
    }

    fn process(&self, testnet: &str, node: &str) -> i32 {
        self.lab.status(testnet).node(node).pid
    }

    fn find_process(&self, _testnet: &str, node: &str) -> Option<i32> {
        let mut nodes = self.lab.processes_of(Kind::Node).into_iter();
        nodes.find(|process| process.node.as_deref() == Some(node)).map(|process| process.pid)
    }

    fn http(&self, node: &NodeStatus) -> SocketAddr {
        node.http.parse().unwrap_or_else(|_| panic!("{} is an address", node.http))
    }

    fn api(&self, node: &NodeStatus) -> SocketAddr {
        node.api.parse().unwrap_or_else(|_| panic!("{} is an address", node.api))
    }

    fn admin_socket(&self, testnet: &str, node: &str) -> PathBuf {
        self.lab.state().join(testnet).join("nodes").join(node).join("data/admin.sock")
    }

    fn admin_rights(&self) -> (u32, u32, u32) {
        (0o600, geteuid().as_raw(), getegid().as_raw())
    }

    fn own_load_waits(&self, testnet: &str) -> bool {
        self.lab.status(testnet).load.is_none()
    }

    fn program(&self) -> String {
        programs().join("netsplit-node").display().to_string()
    }

    fn nothing_left(&self) {
        self.lab.assert_nothing_left();
    }
}

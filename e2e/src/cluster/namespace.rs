//! A namespace that belongs to one scenario.

use std::{
    process::Command,
    sync::atomic::{AtomicU32, Ordering},
};

use super::{Cluster, checked_stdout, run};

impl Cluster {
    /// Creates a namespace for one scenario. It is deleted with its contents when the returned value is
    /// dropped.
    pub fn namespace(&self, purpose: &str) -> Namespace<'_> {
        static NUMBER: AtomicU32 = AtomicU32::new(0);
        let number = NUMBER.fetch_add(1, Ordering::Relaxed);
        let name = format!("e2e-{purpose}-{}-{number}", std::process::id());
        self.ok(self.kubectl(&["create", "namespace", &name]));
        Namespace { cluster: self, name }
    }
}

/// A namespace of the cluster, for one scenario.
#[derive(Debug)]
pub struct Namespace<'a> {
    cluster: &'a Cluster,
    pub name: String,
}

impl Namespace<'_> {
    /// Builds a `kubectl` command for this namespace.
    pub fn kubectl(&self, arguments: &[&str]) -> Command {
        let mut command = self.cluster.kubectl(&["--namespace", &self.name]);
        command.args(arguments);
        command
    }

    /// Runs `kubectl` in this namespace, which must succeed; returns what it printed.
    pub fn ok(&self, arguments: &[&str]) -> String {
        self.cluster.ok(self.kubectl(arguments))
    }

    /// Applies objects in this namespace, which must be accepted.
    pub fn apply(&self, yaml: &str) -> String {
        let ended = run(&mut self.kubectl(&["apply", "-f", "-"]), Some(yaml));
        checked_stdout(&format!("kubectl apply of\n{yaml}"), &ended)
    }
}

impl Drop for Namespace<'_> {
    fn drop(&mut self) {
        if std::thread::panicking() {
            let seen = run(&mut self.kubectl(&["get", "all,events", "--output=wide"]), None);
            eprintln!("what was in {}:\n{}", self.name, String::from_utf8_lossy(&seen.stdout));
        }
        self.cluster.discard("namespace", &self.name);
    }
}

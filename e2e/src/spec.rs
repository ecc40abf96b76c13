//! Builds the YAML of the scenarios, which use small testnets and short faults.

use std::fmt::Write as _;

use serde_json::Value;

use crate::generous::GENEROUS;

/// Returns one YAML document with its separator, so that documents can be concatenated.
pub fn document(kind: &str, name: &str, spec: &Value) -> String {
    format!(
        "---\napiVersion: netsplit.dev/v1alpha1\nkind: {kind}\nmetadata: {{name: {name}}}\nspec: {spec}\n"
    )
}

/// A testnet, by default of four validators with a block time of 200 ms.
#[derive(Clone, Debug)]
pub struct Testnet {
    pub name: String,
    pub validators: u32,
    pub full: u32,
    pub topology: &'static str,
    /// The load in transfers per second, or 0 for no load.
    pub load: u32,
    /// The settings of every link, such as `latency: 10ms`. Links are not shaped if this is empty.
    pub links: &'static str,
    /// The value of `spec.chain`, such as `{cometbft: {}}`.
    pub chain: &'static str,
    /// The family of the nodes' addresses, such as `IPv6`. The default applies if this is empty.
    pub ip_family: &'static str,
}

impl Testnet {
    pub fn new(name: &str) -> Self {
        let name = name.to_owned();
        Self {
            name,
            validators: 4,
            full: 0,
            topology: "mesh",
            load: 0,
            links: "",
            chain: "netsplit",
            ip_family: "",
        }
    }

    pub fn yaml(&self) -> String {
        let Self { name, validators, full, topology, load, links, chain, ip_family } = self;
        let mut text = format!(
            "apiVersion: netsplit.dev/v1alpha1\nkind: Testnet\nmetadata: {{name: {name}}}\nspec:\n  \
             chain: {chain}\n  consensus: {{bft: {{blockTime: 200ms}}}}\n  topology: {topology}\n  nodes:\n    \
             - {{name: validator, role: validator, count: {validators}}}\n"
        );
        if !ip_family.is_empty() {
            text = text.replace("  nodes:\n", &format!("  ipFamily: {ip_family}\n  nodes:\n"));
        }
        if *full > 0 {
            writeln!(text, "    - {{name: full, role: full, count: {full}}}").expect("a String takes it all");
        }
        if *load > 0 {
            writeln!(text, "  load: {{transfersPerSecond: {load}/s}}").expect("a String takes it all");
        }
        if !links.is_empty() {
            writeln!(text, "  links: {{{links}}}").expect("a String takes it all");
        }
        text
    }
}

/// An experiment with a baseline of 2 s and one fault named `split`, which is a partition by default.
#[derive(Clone, Debug)]
pub struct Experiment {
    pub name: String,
    pub testnet: String,
    /// The fault's fields, such as `partition: [[a], [b]]`.
    pub fault: String,
    /// The fault's duration in seconds.
    pub lasts: u32,
    /// The expectations, such as `stall: {within: 1s}`.
    pub expect: Vec<String>,
}

impl Experiment {
    /// Returns a partition that lasts 4 s and has two validators on each side.
    pub fn halves(testnet: &str) -> Self {
        Self {
            name: "halves".to_owned(),
            testnet: testnet.to_owned(),
            fault: "partition: [[validator-0, validator-1], [validator-2, validator-3]]".to_owned(),
            lasts: 4,
            expect: Vec::new(),
        }
    }

    #[must_use]
    pub fn expect(mut self, expectation: &str) -> Self {
        self.expect.push(expectation.to_owned());
        self
    }

    /// Expects everything that a chain should do when it is split in halves, with a generous limit for its
    /// recovery.
    #[must_use]
    pub fn expect_all(self) -> Self {
        self.expect_all_within(GENEROUS)
    }

    /// Works like [`Self::expect_all`], with the specified limit for the recovery.
    #[must_use]
    pub fn expect_all_within(self, recovery: &str) -> Self {
        let expected = self.expect("stall: {within: 2s}").expect(&format!("recover: {{within: {recovery}}}"));
        expected.expect("agreement: {}").expect("validity: {}")
    }

    pub fn yaml(&self) -> String {
        let Self { name, testnet, fault, lasts, expect } = self;
        let mut text = format!(
            "apiVersion: netsplit.dev/v1alpha1\nkind: Experiment\nmetadata: {{name: {name}}}\nspec:\n  \
             testnet: {testnet}\n  baseline: 2s\n  settle: 1s\n  faults:\n    - name: split\n      at: 2s\n      \
             for: {lasts}s\n      {fault}\n  expect:\n"
        );
        for expectation in expect {
            writeln!(text, "    - {expectation}").expect("a String takes it all");
        }
        text
    }

    /// Returns the YAML of the testnet and this experiment, for a single file.
    pub fn with(&self, testnet: &Testnet) -> String {
        format!("{}---\n{}", testnet.yaml(), self.yaml())
    }
}

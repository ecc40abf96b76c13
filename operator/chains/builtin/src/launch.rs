//! Builds the genesis, and the files and the command of each node.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use netsplit_config::{
    API_PORT, AdminConfig, ApiConfig, Attack, ConsensusParams, FilesConfig, Genesis, GenesisAccount,
    GenesisValidator, HTTP_PORT, HttpConfig, LogConfig, MempoolLimits, NodeConfig, PEER_PORT, Problem,
    RetentionConfig, Role,
};
use netsplit_core::PROTOCOL_VERSION;
use netsplit_core::ledger::{Rules, StakeRules, WorkRules};
use netsplit_plan::{PlannedNode, TestnetPlan};
use netsplit_spec as spec;

use crate::accounts::{BALANCE, LoadWallet};
use crate::keys::{Purpose, delegator_key, derive, identity};
use crate::{Netsplit, peers};
use netsplit_chain_api::launch::{
    Additions, AdminPlace, ArtifactFile, ArtifactsError, Launch, NodeArtifacts, NodeHost, Pods, Port, Ports,
    Program, Protocol, Sidecar, Start, at_port, hosts_fit, is_own_file,
};
use netsplit_chain_api::load::Wallet;

const PROGRAM: &str = "netsplit-node";
const CONFIG_FILE: &str = "node.toml";
const GENESIS_FILE: &str = "genesis.json";
const NODE_KEY_FILE: &str = "node.key";
const VALIDATOR_KEY_FILE: &str = "validator.key";
const DATA_DIR: &str = "data";
const ADMIN_SOCKET: &str = "data/admin.sock";

const PUBLIC: u32 = 0o644;
const SECRET: u32 = 0o600;

/// The genesis time (2024-01-01). It is fixed so that the same plan gives the same chain, byte for byte. Any
/// time before the first block would do.
const GENESIS_TIME_MS: u64 = 1_704_067_200_000;

// The spec crate must not depend on the node's crates, so their constants are compared here.
const _: () = assert!(spec::MAX_VALIDATORS == netsplit_core::MAX_VALIDATORS as u64);
const _: () = assert!(spec::Testnet::NEWEST_RULES == PROTOCOL_VERSION);

/// The voting power of each validator in a testnet without staking.
const POWER: u64 = 1;
/// The combined hash rate of all miners, which takes a few percent of one core.
const HASHES_PER_SECOND: u64 = 20_000;
const MINING_REWARD: u64 = 1 << 20;
const STAKING_REWARD: u64 = 100;

/// Returns the program that the built-in chain's nodes run.
pub fn program() -> Program {
    let remedy = "put it in the same folder as netsplit, as `make install` does".to_owned();
    Program { name: PROGRAM.to_owned(), path: None, variable: None, remedy, knows_version: true }
}

impl Launch for Netsplit {
    fn programs(&self, plan: &TestnetPlan) -> Result<Vec<Program>, ArtifactsError> {
        let mut programs = BTreeMap::new();
        for node in plan.nodes.iter().filter(|node| node.ordinal == 0) {
            let Additions { program: own, sidecars, .. } = additions(plan, node)?;
            let named = |name: &String| Program::named(name, plan.folder.as_deref(), "Testnet");
            let main = own.as_ref().map_or_else(program, |own| Program { knows_version: true, ..named(own) });
            let all = sidecars.iter().filter_map(|sidecar| sidecar.command.first()).map(named).chain([main]);
            programs.extend(
                all.filter(|one| !is_own_file(plan, node, &one.name)).map(|one| (one.name.clone(), one)),
            );
        }
        Ok(programs.into_values().collect())
    }

    fn pods(&self) -> Result<Pods, String> {
        Ok(Pods::BuiltIn)
    }

    fn ports(&self, _: usize) -> Ports {
        // Sessions use TCP, and discovery uses UDP on the same port number.
        let peer = |protocol| Port { protocol, number: PEER_PORT };
        Ports {
            peer: vec![peer(Protocol::Tcp), peer(Protocol::Udp)],
            api: API_PORT,
            http: HTTP_PORT,
            metrics_path: Some("/metrics".to_owned()),
            are_known: true,
            ..Ports::default()
        }
    }

    fn build(&self, plan: &TestnetPlan, hosts: &[NodeHost]) -> Result<Vec<NodeArtifacts>, ArtifactsError> {
        hosts_fit(plan, hosts)?;
        let (genesis, _) = genesis(plan)?;
        // All nodes share one buffer, because with many accounts the genesis is most of what is written.
        let genesis = Bytes::from(genesis.to_json());
        plan.nodes.iter().map(|node| node_artifacts(plan, hosts, node, &genesis)).collect()
    }

    fn identity(&self, plan: &TestnetPlan, node: &PlannedNode) -> Option<String> {
        Some(identity(plan, node))
    }

    fn voter(&self, plan: &TestnetPlan, node: &PlannedNode) -> Option<String> {
        (node.role == spec::Role::Validator)
            .then(|| derive(plan.seed, Purpose::Validator, &node.name).public().to_string())
    }
}

/// Returns the accounts that the genesis funds for the load, with their keys.
pub fn load_wallet(plan: &TestnetPlan) -> Result<Arc<dyn Wallet>, ArtifactsError> {
    let (genesis, wallet) = genesis(plan)?;
    Ok(Arc::new(wallet.for_chain(genesis.hash())))
}

/// Returns the genesis of a plan, and the accounts that it funds.
fn genesis(plan: &TestnetPlan) -> Result<(Genesis, LoadWallet), ArtifactsError> {
    let rules = rules(plan);
    let is_staked = matches!(rules, Rules::Stake(_));
    if plan.validators().next().is_none() && !rules.is_work() {
        return Err(ArtifactsError::NoValidator { testnet: plan.name.clone() });
    }
    let validator = |node: &PlannedNode| GenesisValidator {
        address: derive(plan.seed, Purpose::Validator, &node.name).public(),
        power: if is_staked { node.stake.unwrap_or(spec::NodeGroup::DEFAULT_STAKE).into() } else { POWER },
        name: node.name.clone(),
    };
    let wallet = LoadWallet::of_plan(plan);
    let account = |address| GenesisAccount { address, balance: BALANCE };
    let mut genesis = Genesis {
        rules,
        chain_name: plan.name.clone(),
        genesis_time_ms: GENESIS_TIME_MS,
        protocol_version: plan.rules.unwrap_or(PROTOCOL_VERSION),
        activation_heights: BTreeMap::new(),
        consensus: consensus(plan),
        validators: plan.validators().map(validator).collect(),
        accounts: wallet.keys().iter().map(|key| account(key.public())).collect(),
    };
    if is_staked {
        genesis.accounts.extend(
            genesis
                .validators
                .iter()
                .map(|validator| validator.address)
                .chain([delegator_key(plan).public()])
                .map(account),
        );
    }
    if rules.is_work() {
        genesis.consensus.max_block_bytes = WorkRules::MAX_BLOCK_BYTES;
    }
    genesis.validate().map_err(|problems| invalid(plan, GENESIS_FILE, &problems))?;
    Ok((genesis, wallet))
}

fn rules(plan: &TestnetPlan) -> Rules {
    let ms = |time: Duration| time.as_millis() as u64;
    match plan.consensus {
        None | Some(spec::Consensus::Bft { .. }) => Rules::Fixed,
        Some(spec::Consensus::Dpos { validators, epoch, unbonding, .. }) => Rules::Stake(StakeRules {
            validators,
            epoch_ms: ms(epoch),
            unbonding_ms: ms(unbonding),
            reward: STAKING_REWARD,
        }),
        Some(spec::Consensus::Pow { block_time, final_depth, halving_blocks }) => Rules::Work(WorkRules {
            first_difficulty: (HASHES_PER_SECOND * ms(block_time) / 1000) as u32,
            final_depth: final_depth.into(),
            reward: MINING_REWARD,
            halving_blocks: halving_blocks.into(),
        }),
    }
}

fn consensus(plan: &TestnetPlan) -> ConsensusParams {
    let defaults = ConsensusParams::default();
    let millis = |given: Option<Duration>, default| given.map_or(default, |value| value.as_millis() as u64);
    ConsensusParams {
        block_time_ms: plan.block_time.as_millis() as u64,
        propose_timeout_ms: millis(plan.timeouts.propose, defaults.propose_timeout_ms),
        prevote_timeout_ms: millis(plan.timeouts.prevote, defaults.prevote_timeout_ms),
        precommit_timeout_ms: millis(plan.timeouts.precommit, defaults.precommit_timeout_ms),
        ..defaults
    }
}

fn node_artifacts(
    plan: &TestnetPlan,
    hosts: &[NodeHost],
    node: &PlannedNode,
    genesis: &Bytes,
) -> Result<NodeArtifacts, ArtifactsError> {
    let validates = node.role == spec::Role::Validator;
    let config = NodeConfig {
        name: node.name.clone(),
        roles: vec![match node.role {
            spec::Role::Validator => Role::Validator,
            spec::Role::Full => Role::Full,
            spec::Role::Light => Role::Light,
            spec::Role::Miner => Role::Miner,
        }],
        data_dir: DATA_DIR.into(),
        genesis_file: GENESIS_FILE.into(),
        node_key_file: NODE_KEY_FILE.into(),
        validator_key_file: validates.then(|| VALIDATOR_KEY_FILE.into()),
        hashes_per_second: node
            .hash_rate
            .map(|millionths| (HASHES_PER_SECOND * u64::from(millionths) / 1_000_000) as u32),
        peer: peers::config(plan, hosts, node)?,
        api: ApiConfig { listen: SocketAddr::new(hosts[node.index].bind, API_PORT) },
        http: HttpConfig { listen: SocketAddr::new(hosts[node.index].bind, HTTP_PORT) },
        mempool: MempoolLimits::default(),
        retention: RetentionConfig {
            blocks: plan.retention.map_or(RetentionConfig::default().blocks, |kept| kept.blocks),
            snapshot_lag: plan.snapshot_lag,
            ..RetentionConfig::default()
        },
        byzantine: attack(plan, hosts, &node.conduct),
        log: LogConfig::default(),
        files: plan.files.map(|limits| FilesConfig {
            disk_bytes: limits.disk.map(|size| size.0),
            upload_bits_per_second: limits.upload,
            download_bits_per_second: limits.download,
        }),
        admin: match &hosts[node.index].admin {
            AdminPlace::Nowhere => None,
            AdminPlace::OwnFolder => Some(AdminConfig { socket: ADMIN_SOCKET.into(), group: false }),
            AdminPlace::Shared(socket) => Some(AdminConfig { socket: socket.clone(), group: true }),
        },
    };
    config.validate().map_err(|problems| invalid(plan, CONFIG_FILE, &problems))?;

    let key = |purpose| Bytes::from(derive(plan.seed, purpose, &node.name).to_file_text());
    let file = |path: &str, bytes, mode| ArtifactFile { path: PathBuf::from(path), bytes, mode };
    let mut files = vec![
        file(GENESIS_FILE, genesis.clone(), PUBLIC),
        file(CONFIG_FILE, Bytes::from(config.to_toml()), PUBLIC),
        file(NODE_KEY_FILE, key(Purpose::Node), SECRET),
    ];
    if validates {
        files.push(file(VALIDATOR_KEY_FILE, key(Purpose::Validator), SECRET));
    }
    let command = [PROGRAM, "--config", CONFIG_FILE].map(String::from).to_vec();
    let admin_socket = config.admin.map(|admin| admin.socket);
    let usual = NodeArtifacts {
        node: node.name.clone(),
        files,
        command,
        environment: peers::environment(plan, node),
        admin_socket,
        start: Start::Direct,
        sidecars: Vec::new(),
    };
    Ok(usual.with(additions(plan, node)?))
}

/// Returns what the node's group adds. The built-in chain has no templates, so all values are used literally.
fn additions(plan: &TestnetPlan, node: &PlannedNode) -> Result<Additions, ArtifactsError> {
    let own = &node.software;
    let error_at = |field: String, problem: &str| ArtifactsError::Declared {
        place: format!("Testnet/{}: group `{}`: {field}", plan.name, node.group),
        problem: problem.to_owned(),
    };
    let file = |(path, file): (&String, &spec::declaration::ChainFile)| {
        let text = file.text.as_ref().or(file.template.as_ref());
        let text =
            text.ok_or_else(|| error_at(format!("files.{path}"), "the file that it names was not read"))?;
        Ok(ArtifactFile::given(path, file, text.clone()))
    };
    let sidecar = |(n, sidecar): (usize, &spec::Sidecar)| {
        let command = shlex::split(&sidecar.command).filter(|words| !words.is_empty());
        let wrong = || {
            error_at(format!("sidecars[{n}].command"), "names no program, or has a quote that is not closed")
        };
        Ok(Sidecar {
            name: sidecar.name.clone(),
            command: command.ok_or_else(wrong)?,
            port: sidecar.port,
            image: sidecar.image.clone().filter(|image| !image.is_empty()),
            init: Vec::new(),
        })
    };
    Ok(Additions {
        program: own.program.clone(),
        args: own.args.clone(),
        environment: own.env.clone().into_iter().collect(),
        files: own.files.iter().map(file).collect::<Result<_, _>>()?,
        sidecars: own.sidecars.iter().enumerate().map(sidecar).collect::<Result<_, _>>()?,
    })
}

fn attack(plan: &TestnetPlan, hosts: &[NodeHost], conduct: &spec::Conduct) -> Option<Attack> {
    let identities = conduct.identities.unwrap_or(spec::Attack::DEFAULT_IDENTITIES) as u16;
    Some(match conduct.byzantine? {
        spec::Attack::Equivocate => Attack::Equivocate,
        spec::Attack::Withhold => Attack::Withhold,
        spec::Attack::Flood => Attack::Flood,
        spec::Attack::Slow => Attack::Slow,
        spec::Attack::Lie => Attack::Lie,
        spec::Attack::Spy => Attack::Spy,
        spec::Attack::Selfish => Attack::Selfish,
        spec::Attack::Majority => Attack::Majority,
        spec::Attack::Leech => Attack::Leech,
        spec::Attack::Sybil => Attack::Sybil { identities },
        spec::Attack::Eclipse => {
            let victim = plan.node(conduct.victim.as_ref()?)?;
            Attack::Eclipse { identities, victim: at_port(&hosts[victim.index].host, PEER_PORT) }
        }
    })
}

fn invalid(plan: &TestnetPlan, file: &'static str, problems: &[Problem]) -> ArtifactsError {
    let problems = problems.iter().map(ToString::to_string).collect::<Vec<_>>().join("; ");
    ArtifactsError::Invalid { testnet: plan.name.clone(), file, problems }
}

//! Renders the step `ethereumGenesis`.

use std::{collections::BTreeMap, str::FromStr};

use netsplit_chain_api::{ArtifactsError, keys};
use netsplit_ethereum_genesis::{SettingsError, check, parse_accounts, parse_blob_schedule, parse_config};
use netsplit_ethereum_settings::{Account, Preset, Settings};
use netsplit_spec::EthereumGenesisStep;

use super::Renderer;
use crate::{genesis, images::optional_text, stake, transfers::Wallet};

/// Stored testnets depend on this text.
const SEED_CONTEXT: &str = "netsplit testnet v1 ethereum validator keys";
const DEFAULT_GAS_LIMIT: u64 = 60_000_000;

/// Returns the checked settings. `field` is the path of `ethereumGenesis`.
pub(super) fn settings(
    renderer: &Renderer<'_>,
    field: &str,
    step: &EthereumGenesisStep,
) -> Result<Settings, ArtifactsError> {
    let plan = renderer.plan;
    let fields = Fields { renderer, field };
    let genesis_time = genesis::time(plan).ok_or_else(|| {
        renderer.templates.error_at(field, "needs a genesis time: add `start: {within: 30s}` to the Chain")
    })?;
    let preset = fields.read("preset", step.preset.as_ref(), "`minimal` or `mainnet`", |text| {
        Preset::ALL.into_iter().find(|preset| preset.as_str() == text)
    })?;
    let preset = preset.unwrap_or(Preset::Minimal);
    let mut forks = BTreeMap::new();
    for (name, template) in &step.forks {
        let parse = |text: &str| if text == "never" { Some(None) } else { text.parse().ok().map(Some) };
        let epoch = fields.read(&format!("forks.{name}"), Some(template), "an epoch, or `never`", parse)?;
        forks.extend(epoch.map(|epoch| (name.clone(), epoch)));
    }
    let mut settings = Settings {
        preset,
        chain_id: (fields.number("chainId", Some(&step.chain_id))?)
            .ok_or_else(|| fields.error("chainId", "is empty: write a whole number"))?,
        genesis_time,
        // This is `blockSeconds`, because the execution layer's timestamps have no fractions.
        slot_seconds: (plan.block_time.as_millis() as u64).div_ceil(1_000),
        gas_limit: fields.number("gasLimit", step.gas_limit.as_ref())?.unwrap_or(DEFAULT_GAS_LIMIT),
        seed: keys::derive(plan.seed, SEED_CONTEXT, ""),
        stakes: plan.nodes.iter().map(stake::of).collect(),
        keys_per_stake: (fields.number("keysPerStake", step.keys_per_stake.as_ref())?)
            .unwrap_or(preset.slots_per_epoch()),
        forks,
        blob_schedule: fields.document("blobSchedule", step.blob_schedule.as_ref(), parse_blob_schedule)?,
        accounts: fields.document("accounts", step.accounts.as_ref(), parse_accounts)?,
        config: fields.document("config", step.config.as_ref(), parse_config)?,
    };
    if let Some(Wallet::Ethereum(wallet)) = renderer.shared.wallet() {
        if wallet.chain_id() != settings.chain_id {
            let problem = format!(
                "is {}, but `transfers.ethereum.chainId` is {}: write the same in both",
                settings.chain_id,
                wallet.chain_id()
            );
            return Err(fields.error("chainId", problem));
        }
        settings
            .accounts
            .extend(wallet.balances().map(|(address, wei)| (address.0, Account::with_balance(wei))));
    }
    check(&settings).map_err(|error| fields.error(error.field, error.problem))?;
    Ok(settings)
}

/// Renders the fields of one step. A field that is absent or empty has no value.
struct Fields<'a> {
    renderer: &'a Renderer<'a>,
    field: &'a str,
}

impl Fields<'_> {
    fn error(&self, name: &str, problem: impl Into<String>) -> ArtifactsError {
        self.renderer.templates.error_at(&format!("{}.{name}", self.field), problem)
    }

    fn text(&self, name: &str, template: Option<&String>) -> Result<Option<String>, ArtifactsError> {
        let Self { renderer, field } = self;
        let template = template.map(String::as_str);
        optional_text(&format!("{field}.{name}"), template, renderer.templates, &renderer.scope(None))
    }

    fn read<T>(
        &self,
        name: &str,
        template: Option<&String>,
        wanted: &str,
        parse: impl FnOnce(&str) -> Option<T>,
    ) -> Result<Option<T>, ArtifactsError> {
        let Some(text) = self.text(name, template)? else { return Ok(None) };
        parse(&text).map(Some).ok_or_else(|| self.error(name, format!("gives `{text:.60}`: write {wanted}")))
    }

    fn number<T: FromStr>(&self, name: &str, template: Option<&String>) -> Result<Option<T>, ArtifactsError> {
        self.read(name, template, "a whole number", |text| text.parse().ok())
    }

    fn document<T: Default>(
        &self,
        name: &str,
        template: Option<&String>,
        parse: fn(&str) -> Result<T, SettingsError>,
    ) -> Result<T, ArtifactsError> {
        let Some(text) = self.text(name, template)? else { return Ok(T::default()) };
        parse(&text).map_err(|error| self.error(name, error.problem))
    }
}

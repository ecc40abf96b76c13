//! The rules of this machine. They decide whether a testnet runs its images or the host's programs. The decision
//! covers the whole testnet, and is stored with it as [`Testnet::in_images`].

use std::{
    cell::Cell,
    path::{Path, PathBuf},
};

use clap::ValueEnum as _;
use netsplit_backend_local::is_program;
use netsplit_chain_api::{Catalog, Pods};
use netsplit_cli_base::rules::{FieldError, Rules};
use netsplit_plan::plan_testnet;
use netsplit_spec::{Experiment, NodeGroup, Problem, Runtime, Sidecar, Testnet, checks::Script};

use crate::{chains, cli::ImageMode, problem::Usage};

/// The advice that ends each refusal of an image.
const USE_HOST: &str = "pass `--images never` to run this machine's programs instead";
/// The number of images that a message names.
const NAMED_IMAGES: usize = 3;

#[derive(Debug, Default)]
pub struct MachineRules {
    /// The mode for new testnets.
    mode: ImageMode,
    /// Whether the mode comes from `--images`. Unlike the variable, the option also applies to existing testnets.
    is_option: bool,
    has_warned: Cell<bool>,
}

impl MachineRules {
    /// Takes the mode from `--images`, or else from the environment.
    pub fn new(option: Option<ImageMode>) -> Result<Self, Usage> {
        const NAME: &str = ImageMode::VARIABLE;
        let mode = match (option, std::env::var(NAME).ok().filter(|value| !value.is_empty())) {
            (Some(mode), _) => mode,
            (None, None) => ImageMode::Auto,
            (None, Some(value)) => ImageMode::from_str(&value, false)
                .map_err(|_| Usage(format!("{NAME} is `{value}`: write auto, always or never")))?,
        };
        Ok(Self { mode, is_option: option.is_some(), has_warned: Cell::new(false) })
    }

    /// Resolves a stopped testnet that resumes without a file. Only `--images` changes its decision.
    pub fn resolve_unchanged(&self, kept: Testnet) -> Result<Testnet, Usage> {
        let in_images = if self.is_option { decide(self.mode, &kept)? } else { kept.in_images };
        Ok(Testnet { in_images, ..kept })
    }

    /// Returns the mode for a testnet that exists. The variable can only leave it on the host.
    fn for_existing(&self, existing: &Testnet) -> ImageMode {
        let applies = self.is_option || (self.mode == ImageMode::Never && !existing.in_images);
        if applies { self.mode } else { ImageMode::Auto }
    }
}

impl Rules for MachineRules {
    fn catalog(&self) -> Catalog {
        chains::of
    }

    fn resolve(&self, document: Testnet, kept: Option<&Testnet>) -> Result<Testnet, Usage> {
        let (mode, testnet) = match kept {
            Some(kept) => (self.for_existing(kept), document.inheriting(kept)),
            None => (self.mode, document),
        };
        Ok(Testnet { in_images: decide(mode, &testnet)?, ..testnet })
    }

    fn runtime(&self, testnet: &Testnet) -> Runtime {
        Runtime::local(testnet)
    }

    fn script_error(&self, field: &str, script: &Script, folder: Option<&Path>) -> Option<FieldError> {
        let program = script.words().into_iter().next()?;
        let message = if program.contains('/') {
            let file: PathBuf = folder.unwrap_or(Path::new("")).join(&program).components().collect();
            match file.is_file() {
                true if is_program(&file) => return None,
                true => format!("{0} may not be run: `chmod +x {0}`", file.display()),
                false => {
                    format!(
                        "there is no program {}: paths are relative to the directory of this file",
                        file.display()
                    )
                }
            }
        } else {
            if which::which(&program).is_ok() {
                return None;
            }
            format!(
                "there is no program `{program}` on the PATH: for a program next to this file, \
                 write `./{program}`"
            )
        };
        Some(FieldError { field: format!("{field}.run"), message })
    }

    fn replaced_upgrades(&self, experiment: &Experiment, testnet: &Testnet) -> Vec<Problem> {
        if !is_declared_on_host(testnet) || self.mode == ImageMode::Never {
            return Vec::new();
        }
        let why = format!("needs the nodes to run in images: give every node an `image`, or {USE_HOST}");
        let document = format!("Experiment/{}", experiment.name);
        let replaced = experiment.upgrades().filter(|(_, to)| to.image.is_some() && to.program.is_some());
        replaced
            .map(|(n, _)| {
                experiment.origin.problem(&document, &format!("spec.faults[{n}].to.image"), why.clone())
            })
            .collect()
    }

    fn find_upgrades(&self, experiment: &Experiment, testnet: &Testnet) -> Result<(), Usage> {
        let found = netsplit_supervisor::upgrades::validate(experiment, testnet);
        found.map(drop).map_err(|error| Usage(format!("{error:#}")))
    }

    fn ensure_same_choice(&self, running: &Testnet) -> Result<(), Usage> {
        if decide(self.for_existing(running), running)? == running.in_images {
            return Ok(());
        }
        let name = &running.name;
        Err(Usage(if running.in_images {
            format!(
                "testnet `{name}` runs in its images, and `--images never` applies only when it starts: run `netsplit stop \
                 {name}`, then `netsplit start {name} --images never`"
            )
        } else {
            format!(
                "testnet `{name}` runs this machine's programs instead of its images: run `netsplit stop {name}`, then \
                 `netsplit start {name} --images always`, or pass `--images never` to use it as it is"
            )
        }))
    }

    fn overrides_images(&self, experiment: &Experiment, testnet: &Testnet) -> bool {
        self.mode == ImageMode::Never
            && is_declared_on_host(testnet)
            && (experiment.upgrades().any(|(_, to)| to.image.is_some())
                || named_images(testnet).is_ok_and(|named| !named.is_empty()))
    }

    fn warn(&self, testnet: &Testnet) -> Option<String> {
        if testnet.in_images || self.mode == ImageMode::Never {
            return None;
        }
        let warning = unused_images(testnet)?;
        if !self.has_warned.replace(true) {
            eprintln!("warning: {warning}");
        }
        Some(warning)
    }
}

/// Returns whether a testnet runs in its images.
fn decide(mode: ImageMode, testnet: &Testnet) -> Result<bool, Usage> {
    let refuse = |why: &str| Usage(format!("testnet `{}` cannot start: {why}", testnet.name));
    let is_declared = testnet.chain.is_declared();
    if mode == ImageMode::Never || (mode == ImageMode::Auto && !is_declared) {
        return Ok(false);
    }
    let named = named_images(testnet).map_err(|mistake| refuse(&mistake))?;
    let remedy =
        "add `image` to the Chain or to each group, or set the parameters that the Chain's `image` reads";
    match (is_declared, named.is_empty()) {
        (true, true) if mode == ImageMode::Always => {
            Err(refuse(&format!("`--images always` needs an image for every node: {remedy}")))
        }
        (_, true) => Ok(false),
        (true, false) if every_node_has_image(testnet) => Ok(true),
        (true, false) => Err(refuse(&format!(
            "it names images ({}), but not one for every node: {remedy}, or {USE_HOST}",
            netsplit_backend::first_few(&named, NAMED_IMAGES)
        ))),
        (false, false) => Err(refuse(
            "`--images always` needs a declared chain, because the built-in chain runs in images only on Kubernetes: \
             remove the groups' `image`, or pass `--images never`",
        )),
    }
}

fn is_declared_on_host(testnet: &Testnet) -> bool {
    testnet.chain.is_declared() && !testnet.in_images
}

/// Returns whether any `image` is written for the testnet. This renders nothing, so the image may still be empty.
fn may_name_images(testnet: &Testnet) -> bool {
    let in_sidecars = |sidecars: &[Sidecar]| sidecars.iter().any(|sidecar| sidecar.image.is_some());
    let in_group =
        |group: &NodeGroup| group.software.image.is_some() || in_sidecars(&group.software.sidecars);
    testnet.nodes.iter().any(in_group)
        || testnet.declarations().iter().any(|chain| {
            let mut steps = chain.setup.iter().flat_map(|setup| &setup.commands);
            chain.image.is_some()
                || in_sidecars(&chain.sidecars)
                || steps.any(|step| step.to_step().image.is_some())
        })
}

fn named_images(testnet: &Testnet) -> Result<Vec<String>, String> {
    if !may_name_images(testnet) {
        return Ok(Vec::new());
    }
    let plan = plan_testnet(testnet);
    let named = chains::of(&plan).and_then(|chain| chain.images(&plan));
    named.map(Vec::from_iter).map_err(|mistake| mistake.to_string())
}

fn every_node_has_image(testnet: &Testnet) -> bool {
    chains::of(&plan_testnet(testnet)).is_ok_and(|chain| matches!(chain.pods(), Ok(Pods::OwnImage { .. })))
}

/// Returns the lines that follow the error of a failed lookup. They say how to run without the image.
pub(super) fn advice_for_host(testnet: &Testnet) -> String {
    let hints = testnet.declarations().into_iter().filter_map(|chain| {
        Some(format!("\nto get the programs of the Chain `{}`: {}", chain.name, chain.install.as_ref()?))
    });
    format!("\nhint: {USE_HOST}{}", hints.collect::<Vec<_>>().concat())
}

/// Returns a warning if a testnet that runs the host's programs names images.
fn unused_images(testnet: &Testnet) -> Option<String> {
    // An error in a template is reported when the testnet starts.
    let unused = named_images(testnet).ok().filter(|named| !named.is_empty())?;
    let remedy = if testnet.chain.is_declared() {
        "`netsplit start --images always` uses them"
    } else {
        "the built-in chain runs in images only on Kubernetes"
    };
    let unused = netsplit_backend::first_few(&unused, NAMED_IMAGES);
    Some(format!("the nodes run this machine's programs, so their images are not used ({unused}): {remedy}"))
}

#[cfg(test)]
mod tests {
    use netsplit_spec::{Document, bundled};

    use super::*;

    const BUILT_IN: &str = "netsplit";
    const DECLARED: &str = "{name: cometbft}";

    /// Returns a testnet whose Chain has no image, and whose two groups have these fields.
    fn testnet(chain: &str, [a, b]: [&str; 2]) -> Testnet {
        let text = format!(
            "{{apiVersion: netsplit.dev/v1alpha1, kind: Testnet, metadata: {{name: t}}, spec: {{chain: {chain}, \
             blockTime: 1s, nodes: [{{name: a, count: 3, {a}}}, {{name: b, {b}}}]}}}}"
        );
        let Document::Testnet(testnet) = netsplit_spec::parse(&text, "t.yaml").unwrap().remove(0) else {
            panic!("it is a testnet")
        };
        let mut declaration = bundled::find("cometbft").unwrap().declaration();
        std::sync::Arc::make_mut(&mut declaration).image = None;
        Testnet { declaration: (chain == DECLARED).then_some(declaration), ..testnet }
    }

    #[test]
    fn auto_runs_each_named_image_of_a_declared_chain_or_refuses() {
        let auto = |chain, groups| decide(ImageMode::Auto, &testnet(chain, groups)).ok();
        assert_eq!(auto(DECLARED, ["image: a"; 2]), Some(true));
        assert_eq!(auto(DECLARED, ["image: a", ""]), None);
        assert_eq!(auto(DECLARED, ["", "sidecars: [{name: s, command: s, image: b}]"]), None);
        assert_eq!(auto(DECLARED, [""; 2]), Some(false));
        assert_eq!(auto(BUILT_IN, ["image: a"; 2]), Some(false));
        assert!(!decide(ImageMode::Never, &testnet(DECLARED, ["image: a", ""])).unwrap());
    }

    #[test]
    fn the_variable_does_not_take_an_existing_testnet_out_of_its_images() {
        let on_host = testnet(DECLARED, ["image: a"; 2]);
        let in_images = Testnet { in_images: true, ..on_host.clone() };
        let never = |is_option, existing| {
            MachineRules { mode: ImageMode::Never, is_option, ..MachineRules::default() }
                .for_existing(existing)
        };
        assert_eq!(never(false, &in_images), ImageMode::Auto);
        assert_eq!([never(true, &in_images), never(false, &on_host)], [ImageMode::Never; 2]);
        let auto = MachineRules::default();
        assert!(auto.ensure_same_choice(&on_host).unwrap_err().0.contains("instead of its images"));
        auto.ensure_same_choice(&in_images).unwrap();
    }

    #[test]
    fn always_never_runs_a_named_image_as_a_program_of_the_host() {
        let always = |chain, groups| decide(ImageMode::Always, &testnet(chain, groups)).ok();
        assert_eq!(always(DECLARED, ["image: a"; 2]), Some(true));
        assert_eq!(always(DECLARED, ["image: a", ""]), None);
        assert_eq!(always(DECLARED, [""; 2]), None);
        assert_eq!(always(BUILT_IN, [""; 2]), Some(false));
        assert_eq!(always(BUILT_IN, ["image: a", ""]), None);
    }

    #[test]
    fn only_unused_images_cause_a_warning() {
        let warning = |testnet: &Testnet| MachineRules::default().warn(testnet);
        let named = testnet(DECLARED, ["image: a", "sidecars: [{name: s, command: s, image: b}]"]);
        assert!(warning(&named).unwrap().ends_with("(a, b): `netsplit start --images always` uses them"));
        assert_eq!(warning(&Testnet { in_images: true, ..named }), None);
        assert_eq!(warning(&testnet(DECLARED, [""; 2])), None);
    }
}

//! Decides whether a testnet on this machine runs its images or the host's programs. The decision covers the whole
//! testnet, and is stored with it as [`Testnet::in_images`].

use std::sync::{Once, OnceLock};

use clap::ValueEnum as _;
use netsplit_backend_local::LocalConfig;
use netsplit_chain_api::{Pods, Program};
use netsplit_plan::plan_testnet;
use netsplit_spec::{Experiment, NodeGroup, Sidecar, Testnet};
use netsplit_supervisor::{programs, upgrades};

use super::Need;
use crate::{
    chains,
    cli::{ImageMode, Place, PlaceArgs},
    preflight,
    problem::Usage,
};

const VARIABLE: &str = "NETSPLIT_IMAGES";
/// The number of images that a warning names.
const NAMED_IMAGES: usize = 3;

static REQUESTED: OnceLock<Requested> = OnceLock::new();

#[derive(Clone, Copy, Default)]
struct Requested {
    /// The mode for new testnets.
    mode: ImageMode,
    /// Whether the mode comes from `--images`. Unlike the variable, the option also applies to existing testnets.
    is_option: bool,
}

/// Reads the mode of this command from `--images` or from the environment. Only the first call has an effect.
pub fn configure(place: &PlaceArgs) -> Result<(), Usage> {
    let variable = std::env::var(VARIABLE).ok().filter(|value| !value.is_empty());
    let mode = match (place.on, place.images, variable) {
        (Place::Kubernetes, Some(ImageMode::Never), _) => {
            return Err(Usage("--images never is for --on machine: pods always run their images".to_owned()));
        }
        (Place::Kubernetes, ..) | (Place::Machine, None, None) => ImageMode::Auto,
        (Place::Machine, Some(mode), _) => mode,
        (Place::Machine, None, Some(value)) => ImageMode::from_str(&value, false)
            .map_err(|_| Usage(format!("{VARIABLE} is `{value}`: write auto, always or never")))?,
    };
    REQUESTED.get_or_init(|| Requested { mode, is_option: place.images.is_some() });
    Ok(())
}

fn requested() -> Requested {
    REQUESTED.get().copied().unwrap_or_default()
}

/// Returns the mode that `--images` asks of an existing testnet, or `None` if it keeps its decision.
fn explicit_mode() -> Option<ImageMode> {
    let Requested { mode, is_option } = requested();
    (is_option && mode != ImageMode::Auto).then_some(mode)
}

/// Decides for a new testnet, on which these experiments will run.
pub fn for_new(mut testnet: Testnet, experiments: &[&Experiment], place: Place) -> Result<Testnet, Usage> {
    if place == Place::Machine {
        testnet.in_images = decide(requested().mode, &testnet, || host_obstacle(&testnet, experiments))?;
    }
    Ok(testnet)
}

/// Decides for a stopped testnet that resumes as `wanted`.
pub fn for_stopped(wanted: &Testnet, kept: &Testnet) -> Result<bool, Usage> {
    explicit_mode().map_or(Ok(kept.in_images), |mode| decide(mode, wanted, || None))
}

/// Returns whether [`ensure_same`] has anything to check.
pub fn is_explicit() -> bool {
    explicit_mode().is_some()
}

/// Fails if `--images` contradicts the decision of a running testnet.
pub fn ensure_same(running: &Testnet) -> Result<(), Usage> {
    if for_stopped(running, running)? == running.in_images {
        return Ok(());
    }
    let (how, mode) = if running.in_images {
        ("in its images", "never")
    } else {
        ("with this machine's programs", "always")
    };
    Err(Usage(format!(
        "testnet `{0}` runs {how}, and `--images {mode}` applies only when it starts: run `netsplit stop {0}`, then \
         `netsplit start {0} --images {mode}`",
        running.name
    )))
}

/// Decides for `netsplit validate`, whose result must not depend on which programs are installed.
pub fn for_validation(testnet: &Testnet, experiment: Option<&Experiment>) -> Result<Testnet, Usage> {
    let unfit = || netsplit_spec::fits(netsplit_spec::Place::OneMachine, testnet, experiment).err();
    let in_images = decide(requested().mode, testnet, || Some(Obstacle::Other(unfit()?.to_string())))?;
    Ok(Testnet { in_images, ..testnet.clone() })
}

/// The reason why a testnet cannot run with the host's programs.
enum Obstacle {
    /// The user has chosen a program with a variable, and so does not expect an image in its place.
    WrongVariable(String),
    Other(String),
}

/// Returns whether a testnet runs in its images. If neither way works, it chooses the host, whose checks say why.
fn decide(
    mode: ImageMode,
    testnet: &Testnet,
    obstacle: impl FnOnce() -> Option<Obstacle>,
) -> Result<bool, Usage> {
    let refuse = |why: &str| Err(Usage(format!("testnet `{}` cannot start: {why}", testnet.name)));
    match mode {
        ImageMode::Never => Ok(false),
        ImageMode::Auto if !testnet.chain.is_declared() || !may_name_images(testnet) => Ok(false),
        ImageMode::Auto => match obstacle() {
            Some(obstacle) if every_node_has_image(testnet) => match obstacle {
                Obstacle::WrongVariable(why) => refuse(&why),
                Obstacle::Other(_) => Ok(true),
            },
            _ => Ok(false),
        },
        ImageMode::Always => match named_images(testnet) {
            Err(mistake) => refuse(&mistake),
            Ok(named) if !testnet.chain.is_declared() && named.is_empty() => Ok(false),
            Ok(_) if !testnet.chain.is_declared() => refuse(
                "`--images always` needs a declared chain, because the built-in chain runs in images only on \
                 Kubernetes: remove the groups' `image`, or pass `--images never`",
            ),
            Ok(_) if every_node_has_image(testnet) => Ok(true),
            Ok(_) => refuse(
                "`--images always` needs an image for every node: add `image` to the Chain or to each group, or set \
                 the parameters that the Chain's `image` reads",
            ),
        },
    }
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

/// Runs the checks for the host's programs. A problem that images cannot solve either is no obstacle.
fn host_obstacle(testnet: &Testnet, experiments: &[&Experiment]) -> Option<Obstacle> {
    let testnet = Testnet { in_images: false, ..testnet.clone() };
    let check = |experiment: &&Experiment| {
        experiment.upgrades().next()?;
        let testnet = testnet.started_for(experiment);
        netsplit_spec::validate(experiment, &testnet).ok()?;
        upgrades::validate(experiment, &testnet).err()
    };
    let error = preflight::host_programs(&testnet).err().or_else(|| experiments.iter().find_map(check))?;
    let fits = |place| {
        let mut all = experiments.iter().map(|experiment| Some(*experiment)).chain([None]);
        all.all(|experiment| netsplit_spec::fits(place, &testnet, experiment).is_ok())
    };
    // Such a file names a local program, so the useful error is that this is missing.
    if fits(netsplit_spec::Place::OneMachine) && !fits(netsplit_spec::Place::Images) {
        return None;
    }
    let other = || Obstacle::Other(format!("{error:#}"));
    Some(wrong_variable(&testnet, experiments).map_or_else(other, Obstacle::WrongVariable))
}

/// Returns the error of a program whose variable does not lead to it.
fn wrong_variable(testnet: &Testnet, experiments: &[&Experiment]) -> Option<String> {
    let config = LocalConfig::new(".".into()).ok()?;
    let upgrades = experiments.iter().flat_map(|experiment| experiment.upgrades());
    let of_upgrades =
        upgrades.filter_map(|(_, to)| Some(Program::named(to.program.as_ref()?, None, "Experiment")));
    let mut given = chains::programs(testnet)
        .ok()?
        .into_iter()
        .chain(of_upgrades)
        .filter(chains::has_path_in_environment);
    given.find_map(|program| programs::find(&program, &config).err()).map(|error| format!("{error:#}"))
}

/// Returns the lines that follow the error of a failed pull. They say how to run without the image.
pub(super) fn why_not_host(testnet: &Testnet, need: Need<'_>) -> String {
    let experiments = if let Need::Upgrades(experiment) = need { vec![experiment] } else { Vec::new() };
    let why = match (requested().mode, host_obstacle(testnet, &experiments)) {
        (ImageMode::Always, _) => format!("`--images always` or {VARIABLE} asks for the images"),
        (_, Some(Obstacle::Other(why) | Obstacle::WrongVariable(why))) => why,
        (_, None) => "an upgrade needs images".to_owned(),
    };
    let hints = testnet
        .declarations()
        .into_iter()
        .filter_map(|chain| Some((chain.name.clone(), chain.install.clone()?)));
    // The error of a missing program has its Chain's hint already.
    let hints = hints.filter(|(_, hint)| !why.contains(hint));
    let hints = hints.map(|(chain, hint)| format!("\nto get the programs of the Chain `{chain}`: {hint}"));
    format!("\nthis machine's programs were not used: {why}{}", hints.collect::<Vec<_>>().concat())
}

/// Returns a hint for a testnet that cannot run the host's programs, and in which only some nodes have an image.
pub fn hint_for_host(testnet: &Testnet) -> Option<&'static str> {
    let is_open = requested().mode == ImageMode::Auto && testnet.chain.is_declared();
    (is_open && !named_images(testnet).ok()?.is_empty() && !every_node_has_image(testnet))
        .then_some("the testnet would run in its images if every node had one: add `image` to the Chain or to each group")
}

/// Returns the warning for a testnet on this machine whose images are not used, unless the user has asked for that.
fn warning(testnet: &Testnet) -> Option<String> {
    if testnet.in_images || requested().mode == ImageMode::Never {
        return None;
    }
    // An error in a template is reported when the testnet starts.
    let unused = named_images(testnet).ok().filter(|named| !named.is_empty())?;
    let remedy = if testnet.chain.is_declared() {
        "`--images always` uses them"
    } else {
        "the built-in chain runs in images only on Kubernetes"
    };
    let unused = netsplit_backend::first_few(&unused, NAMED_IMAGES);
    Some(format!("the nodes run this machine's programs, so their images are not used ({unused}): {remedy}"))
}

/// Returns the testnet's [`warning`] for a report. It also prints it, unless this command has printed one.
pub fn warn(testnet: &Testnet, place: Place) -> Option<String> {
    static PRINTED: Once = Once::new();
    let warning = (place == Place::Machine).then(|| warning(testnet))??;
    PRINTED.call_once(|| eprintln!("warning: {warning}"));
    Some(warning)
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
    fn auto_uses_images_only_if_the_host_cannot_run_the_testnet_and_every_node_has_one() {
        let missing = || Some(Obstacle::Other("missing".to_owned()));
        let all = testnet(DECLARED, ["image: a"; 2]);
        assert!(decide(ImageMode::Auto, &all, missing).unwrap());
        assert!(!decide(ImageMode::Auto, &all, || None).unwrap());
        assert!(!decide(ImageMode::Never, &all, missing).unwrap());
        assert!(!decide(ImageMode::Auto, &testnet(DECLARED, ["image: a", ""]), missing).unwrap());
        assert!(!decide(ImageMode::Auto, &testnet(BUILT_IN, ["image: a"; 2]), missing).unwrap());
        let unchecked = || unreachable!("a testnet without images is not checked");
        assert!(!decide(ImageMode::Auto, &testnet(DECLARED, [""; 2]), unchecked).unwrap());
        let wrong = || Some(Obstacle::WrongVariable("NETSPLIT_A is wrong".to_owned()));
        assert!(decide(ImageMode::Auto, &all, wrong).unwrap_err().0.ends_with("NETSPLIT_A is wrong"));
    }

    #[test]
    fn always_never_runs_a_named_image_as_a_program_of_the_host() {
        let always = |chain, groups| decide(ImageMode::Always, &testnet(chain, groups), || None).ok();
        assert_eq!(always(DECLARED, ["image: a"; 2]), Some(true));
        assert_eq!(always(DECLARED, ["image: a", ""]), None);
        assert_eq!(always(DECLARED, [""; 2]), None);
        assert_eq!(always(BUILT_IN, [""; 2]), Some(false));
        assert_eq!(always(BUILT_IN, ["image: a", ""]), None);
    }

    #[test]
    fn only_unused_images_cause_a_warning() {
        let named = testnet(DECLARED, ["image: a", "sidecars: [{name: s, command: s, image: b}]"]);
        assert!(warning(&named).unwrap().ends_with("(a, b): `--images always` uses them"));
        assert_eq!(warning(&Testnet { in_images: true, ..named }), None);
        assert_eq!(warning(&testnet(DECLARED, [""; 2])), None);
    }
}

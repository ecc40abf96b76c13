//! The container that joins a volume's files from their [`parts`].

use k8s_openapi::api::core::v1::{
    Container, EmptyDirVolumeSource, ProjectedVolumeSource, SecretProjection, Volume, VolumeMount,
    VolumeProjection,
};

use super::{OWN_VOLUME, PartNames, SHARED_VOLUME, field, helper_resources, restricted};
use crate::{
    config::{GroupSpec, KubernetesConfig},
    parts,
};

const PARTS_FOLDER: &str = "/parts";
const FILES_FOLDER: &str = "/files";

/// A volume whose files come in parts.
pub(super) struct Joining<'a> {
    volume: &'static str,
    secrets: &'a [String],
    /// The prefix of the keys of this pod's files, if the volume also contains the files of other pods.
    prefix: Option<&'static str>,
}

impl<'a> Joining<'a> {
    pub fn all(parts: &'a PartNames) -> impl Iterator<Item = Self> {
        let shared = Self { volume: SHARED_VOLUME, secrets: &parts.shared, prefix: None };
        let own = Self { volume: OWN_VOLUME, secrets: &parts.own, prefix: Some("$(POD_NAME).") };
        [shared, own].into_iter().filter(|joining| !joining.secrets.is_empty())
    }

    fn parts_volume(&self) -> String {
        format!("{}-parts", self.volume)
    }

    /// Replaces the volume with an empty one for the joined files, and adds a volume for the parts. The
    /// volume keeps its name and its keys, so the node mounts it in the same way.
    pub fn replace_volume(&self, volumes: &mut Vec<Volume>) {
        volumes.retain(|volume| volume.name != self.volume);
        volumes.push(Volume {
            name: self.volume.to_owned(),
            empty_dir: Some(EmptyDirVolumeSource::default()),
            ..Volume::default()
        });
        volumes.push(volume_of_secrets(self.parts_volume(), self.secrets));
    }

    pub fn container(&self, config: &KubernetesConfig, group: &GroupSpec) -> Container {
        let mount = |name: String, folder: &str| VolumeMount {
            name,
            mount_path: folder.to_owned(),
            ..VolumeMount::default()
        };
        let args = [parts::COMMAND, PARTS_FOLDER, FILES_FOLDER].into_iter().chain(self.prefix);
        Container {
            name: format!("join-{}", self.volume),
            image: Some(config.images.agent.clone()),
            image_pull_policy: Some(config.images.pull_policy.clone()),
            args: Some(args.map(str::to_owned).collect()),
            env: Some(vec![field("POD_NAME", "metadata.name")]),
            volume_mounts: Some(vec![
                mount(self.parts_volume(), PARTS_FOLDER),
                mount(self.volume.to_owned(), FILES_FOLDER),
            ]),
            resources: Some(helper_resources(config, group)),
            security_context: Some(restricted()),
            ..Container::default()
        }
    }
}

/// Returns a volume with the entries of all these Secrets.
pub(super) fn volume_of_secrets(name: String, secrets: &[String]) -> Volume {
    let source = |name: &String| VolumeProjection {
        secret: Some(SecretProjection { name: name.clone(), ..SecretProjection::default() }),
        ..VolumeProjection::default()
    };
    Volume {
        name,
        projected: Some(ProjectedVolumeSource {
            default_mode: Some(0o440),
            sources: Some(secrets.iter().map(source).collect()),
            ..ProjectedVolumeSource::default()
        }),
        ..Volume::default()
    }
}

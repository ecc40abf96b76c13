//! Renders the images in which nodes run.

use std::collections::{BTreeMap, BTreeSet};

use netsplit_chain_api::{ArtifactsError, Launch as _, Pods, launch::PodImage};
use netsplit_plan::{PlannedNode, TestnetPlan};

use crate::{
    Declared, Shared,
    language::Templates,
    launch::sample_hosts,
    processes,
    variables::{PARAMETERS, Scope},
};

/// Renders an optional template. An empty result counts as omitted.
pub(crate) fn optional_text(
    field: &str,
    template: Option<&str>,
    templates: &Templates<'_>,
    scope: &Scope,
) -> Result<Option<String>, ArtifactsError> {
    let Some(template) = template else { return Ok(None) };
    Ok(Some(templates.text(field, template, scope)?.trim().to_owned()).filter(|text| !text.is_empty()))
}

impl Shared {
    /// Renders the Chain's `image`. It depends on a node only through that node's parameters.
    pub(crate) fn image(
        &self,
        templates: &Templates<'_>,
        node: Option<usize>,
    ) -> Result<Option<String>, ArtifactsError> {
        let own = node.map(|node| (PARAMETERS, self.variables.parameters(node)));
        optional_text(
            "image",
            self.declaration.image.as_deref(),
            templates,
            &self.variables.scope(None, own.as_slice()),
        )
    }

    /// Renders the image of the entry of `sidecars` that is a node's own process.
    fn own_image(
        &self,
        templates: &Templates<'_>,
        node: &PlannedNode,
    ) -> Result<Option<String>, ArtifactsError> {
        let Some(own) = &node.processes.own else { return Ok(None) };
        let scope = self.variables.scope(Some(node.index), &[]);
        processes::of_entry(own, &self.plan, node, templates, |path| {
            optional_text(&format!("{path}.image"), own.written.image.as_deref(), templates, &scope)
        })
    }

    /// Refuses own processes with different images in one group, because the first node decides for all.
    pub(crate) fn validate_own_image(&self, group: &[PlannedNode]) -> Result<(), ArtifactsError> {
        let templates = Templates::validating(&self.declaration);
        let images: BTreeSet<_> =
            group.iter().map(|node| self.own_image(&templates, node)).collect::<Result<_, _>>()?;
        let node = &group[0];
        let Some(own) = node.processes.own.as_ref().filter(|_| images.len() > 1) else { return Ok(()) };
        let why =
            format!("differs between the nodes of the group `{}`: use one group for each image", node.group);
        Err(processes::of_entry(own, &self.plan, node, &templates, |path| {
            templates.error_at(&format!("{path}.image"), why)
        }))
    }

    /// Returns the image that a node's group names, or else that of its own process, or else that of the Chain.
    pub(crate) fn image_of(
        &self,
        templates: &Templates<'_>,
        node: &PlannedNode,
    ) -> Result<Option<String>, ArtifactsError> {
        if node.software.image.is_some() {
            return Ok(node.software.image.clone());
        }
        match self.own_image(templates, node)? {
            None => self.image(templates, Some(node.index)),
            own => Ok(own),
        }
    }

    /// Returns the image of a node's group, or without a node that of the Chain.
    fn pod_image(&self, node: Option<&PlannedNode>) -> Result<PodImage, String> {
        let chain = &self.declaration;
        let name = &chain.name;
        let templates = Templates::new(chain);
        let rendered =
            node.map_or_else(|| self.image(&templates, None), |node| self.image_of(&templates, node));
        let image = rendered.map_err(|error| error.to_string())?.ok_or_else(|| match &chain.image {
            Some(template) => format!(
                "spec.chain: pods need an image, but `{template}` in the Chain `{name}` is empty: set the parameters that it reads"
            ),
            None => format!(
                "spec.chain: pods need `image` in the Chain `{name}`: add it there (`netsplit chain show` prints a bundled one), or give each group an `image`"
            ),
        })?;
        Ok(PodImage { image, user: chain.user })
    }
}

impl Declared {
    pub(crate) fn named_images(&self, plan: &TestnetPlan) -> Result<BTreeSet<String>, ArtifactsError> {
        let mut images = BTreeSet::new();
        let mut has_sidecar_image = false;
        for node in plan.nodes.chunk_by(|one, next| one.group == next.group).map(|group| &group[0]) {
            let shared = self.chain_of(node.index);
            images.extend(shared.image_of(&Templates::new(&shared.declaration), node)?);
            has_sidecar_image |= node.processes.sidecars.iter().any(|entry| entry.written.image.is_some());
        }
        // Rendering all nodes or the ceremony takes long, so it is done only if they can add an image.
        let hosts = sample_hosts(plan);
        if has_sidecar_image {
            let sidecars = self.build(plan, &hosts)?.into_iter().flat_map(|node| node.sidecars);
            images.extend(sidecars.filter_map(|sidecar| sidecar.image));
        }
        let mut steps = self.0.declaration.setup.iter().flat_map(|setup| &setup.commands);
        if steps.any(|step| step.to_step().image.is_some())
            && let Some(ceremony) = self.ceremony(plan, &hosts)?
        {
            images.extend(ceremony.images().into_iter().map(str::to_owned));
        }
        Ok(images)
    }

    pub(crate) fn pod_images(&self) -> Result<Pods, String> {
        let nodes = &self.0.plan.nodes;
        let mut groups = BTreeMap::new();
        for node in nodes.chunk_by(|one, next| one.group == next.group).map(|group| &group[0]) {
            groups.insert(node.group.clone(), self.chain_of(node.index).pod_image(Some(node))?);
        }
        // If every group has its own image, any of them can serve as the default.
        let named = nodes.iter().find(|node| node.software.image.is_some()).or(nodes.first());
        let any = named.and_then(|node| groups.get(&node.group));
        let any = any.map(|any| PodImage { image: any.image.clone(), user: self.0.declaration.user });
        Ok(Pods::OwnImage { default: self.0.pod_image(None).or_else(|why| any.ok_or(why))?, groups })
    }
}

//! Renders the images in which nodes run as pods.

use std::collections::BTreeMap;

use netsplit_chain_api::{ArtifactsError, Pods, launch::PodImage};

use crate::{
    Declared, Shared,
    language::Templates,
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

    /// Returns the image of a node's group, which may name its `own`.
    fn pod_image(&self, node: Option<usize>, own: Option<&String>) -> Result<PodImage, String> {
        let chain = &self.declaration;
        let name = &chain.name;
        let rendered = self.image(&Templates::new(chain), node).map_err(|error| error.to_string())?;
        let image = own.cloned().or(rendered).ok_or_else(|| match &chain.image {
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
    pub(crate) fn pod_images(&self) -> Result<Pods, String> {
        let nodes = &self.0.plan.nodes;
        let mut groups = BTreeMap::new();
        for node in nodes.chunk_by(|one, next| one.group == next.group).map(|group| &group[0]) {
            groups.insert(
                node.group.clone(),
                self.chain_of(node.index).pod_image(Some(node.index), node.software.image.as_ref())?,
            );
        }
        // If every group has its own image, any of them can serve as the default.
        let any = nodes.iter().find_map(|node| node.software.image.as_ref());
        Ok(Pods::OwnImage {
            default: self.0.pod_image(None, None).or_else(|_| self.0.pod_image(None, any))?,
            groups,
        })
    }
}

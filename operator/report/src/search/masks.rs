//! Keeps secrets out of the stored state of a search, and puts them back when it resumes.
//!
//! The experiments of a search copy the variables of the user's upgrades. In the state, each such secret is replaced
//! by its place among the values of that variable, so a search also resumes after a token has been renewed.

use std::collections::BTreeMap;

use netsplit_spec::{
    Experiment, Testnet,
    secrets::{MASK, Secrets, mask_with, words_of_mask},
};
use serde_json::{Value, json};

#[derive(Debug, Default)]
pub struct Masks {
    pub(super) secrets: Secrets,
    /// The command line of the search, without the values of secrets.
    pub(super) command: String,
    /// The secret values in the user's experiments, by name.
    values: BTreeMap<String, Vec<Value>>,
}

impl Masks {
    pub fn of(testnet: &Testnet, experiments: &[Experiment]) -> Self {
        let secrets = Secrets::of(testnet);
        let mut values: BTreeMap<String, Vec<Value>> = BTreeMap::new();
        secrets.visit(&mut json!(experiments), &mut |name, value| {
            values.entry(name.to_owned()).or_default().push(value.clone());
        });
        Self { secrets, command: crate::about::command_line(Some(testnet), experiments), values }
    }

    pub(super) fn hide(&self, state: &mut Value) {
        self.secrets.visit(state, &mut |name, value| {
            let place = self.values.get(name).and_then(|all| all.iter().position(|one| one == value));
            *value = place.map_or_else(|| MASK.to_owned(), mask_with).into();
        });
    }

    pub(super) fn restore(&self, state: &mut Value) -> Result<(), String> {
        let mut restored = Ok(());
        self.secrets.visit(state, &mut |name, value| {
            let Some(words) = value.as_str().and_then(words_of_mask) else { return };
            match words.parse().ok().and_then(|place: usize| self.values.get(name)?.get(place)) {
                Some(original) => value.clone_from(original),
                None => {
                    restored =
                        Err(format!("it needs the secret `{name}`, which no experiment sets any more"));
                }
            }
        });
        restored
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use netsplit_explore::{Case, Limits, Search};
    use netsplit_spec::Document;

    use super::*;
    use crate::search::{Earlier, Folder, STATE, View};

    fn open(dir: &std::path::Path, token: &str) -> (Folder, Experiment) {
        let head = "apiVersion: netsplit.dev/v1alpha1\nmetadata: {name: t}\nkind:";
        let text = format!(
            "{head} Testnet\nspec: {{blockTime: 1s, secrets: [URL], nodes: [{{name: v, env: {{URL: {token}}}, \
             files: {{config/key: {{text: {token}, secret: true}}}}}}]}}\n---\n\
             {head} Experiment\nspec: {{testnet: t, expect: [agreement], \
             faults: [{{at: 1s, upgrade: [v], to: {{env: {{URL: {token}2}}}}}}]}}"
        );
        let documents = netsplit_spec::parse(&text, "t.yaml").unwrap();
        let [Document::Testnet(testnet), Document::Experiment(experiment)] = &documents[..] else { panic!() };
        let masks = Masks::of(testnet, std::slice::from_ref(experiment));
        (Folder::open(dir, json!([testnet, experiment]), masks).unwrap(), experiment.clone())
    }

    #[test]
    fn a_search_stores_no_secret_and_resumes_with_the_current_ones() {
        let dir = tempfile::tempdir().unwrap();
        let (folder, experiment) = open(dir.path(), "HIDDEN");
        let search = &Search::shrinking(Case::of(experiment));
        let secrets = folder.secrets();
        folder.write(&View { title: "t", search, seed: None, kinds: &[], warnings: &[], secrets }).unwrap();
        assert!(!fs::read_to_string(dir.path().join(STATE)).unwrap().contains("HIDDEN"));
        drop(folder);

        let (folder, experiment) = open(dir.path(), "RENEWED");
        let Ok(Earlier::Same(mut search)) = folder.earlier() else { panic!("it is the same search") };
        let job = search.next(None, Limits { time: std::time::Duration::MAX, jobs: 1 }).unwrap();
        assert_eq!(job.case.experiment, experiment);
    }

    #[test]
    fn the_copy_of_a_node_s_folder_has_no_secret_file() {
        let [dir, node] = [(); 2].map(|()| tempfile::tempdir().unwrap());
        let files = ["config/app", "config/key", ".netsplit/launch"];
        for file in files.map(|file| node.path().join(file)) {
            fs::create_dir_all(file.parent().unwrap()).unwrap();
            fs::write(file, "").unwrap();
        }
        let (folder, _) = open(dir.path(), "HIDDEN");
        folder.keep_data(1, "v-0", node.path()).unwrap();
        let copy = folder.data_of(1).unwrap().join("v-0");
        assert_eq!(files.map(|file| copy.join(file).exists()), [true, false, false]);
    }
}

//! The structure that all formats share. Errors are messages that say why a path leads nowhere.

/// A document whose scalars have the type `S`.
pub(crate) enum Tree<S> {
    Scalar(S),
    List(Vec<Self>),
    Map(Vec<(Key, Self)>),
}

pub(crate) struct Key {
    pub name: String,
    /// Whether the key had no quotes in YAML, where `1` and `"1"` are different keys.
    pub is_plain: bool,
}

impl From<String> for Key {
    fn from(name: String) -> Self {
        Self { name, is_plain: false }
    }
}

impl<S> Tree<S> {
    pub fn find(&mut self, path: &[String]) -> Result<&mut Self, String> {
        path.iter().try_fold(self, |tree, key| tree.child(key))
    }

    pub fn find_or_create(&mut self, path: &[String]) -> Result<&mut Self, String> {
        let mut tree = self;
        for (depth, key) in path.iter().enumerate() {
            let empty = || Self::parent_for(path.get(depth + 1).map_or("", String::as_str));
            let mut key = key.clone();
            match tree {
                Self::Map(entries) if entries.iter().all(|(other, _)| other.name != key) => {
                    entries.push((key.clone().into(), empty()?));
                }
                Self::List(items) if key == "-" => {
                    key = items.len().to_string();
                    items.push(empty()?);
                }
                _ => {}
            }
            tree = tree.child(&key)?;
        }
        Ok(tree)
    }

    /// Returns the empty list or map to create for a key whose parent is missing.
    fn parent_for(key: &str) -> Result<Self, String> {
        if key.parse::<usize>().is_ok() {
            return Err(format!(
                "the value before `{key}` is missing, and could be a list or a map: add it as a whole"
            ));
        }
        Ok(if key == "-" { Self::List(Vec::new()) } else { Self::Map(Vec::new()) })
    }

    pub fn remove(&mut self, path: &[String]) -> Result<(), String> {
        let (key, parents) = path.split_last().expect("a path has at least one key");
        match self.find(parents)? {
            Self::Scalar(_) => return Err(below_scalar(key)),
            Self::List(items) => drop(items.remove(index_in_list(items.len(), key)?)),
            Self::Map(entries) => drop(entries.remove(index_in_map(entries, key)?)),
        }
        Ok(())
    }

    /// Adds another document: maps are merged key by key, lists are concatenated, and any other value is replaced.
    pub fn merge(&mut self, other: Self) {
        match (self, other) {
            (Self::List(items), Self::List(more)) => items.extend(more),
            (Self::Map(entries), Self::Map(more)) => {
                for (key, value) in more {
                    match entries.iter_mut().find(|(known, _)| known.name == key.name) {
                        Some((_, known)) => known.merge(value),
                        None => entries.push((key, value)),
                    }
                }
            }
            (this, other) => *this = other,
        }
    }

    fn child(&mut self, key: &str) -> Result<&mut Self, String> {
        match self {
            Self::Scalar(_) => Err(below_scalar(key)),
            Self::List(items) => index_in_list(items.len(), key).map(|index| &mut items[index]),
            Self::Map(entries) => index_in_map(entries, key).map(|index| &mut entries[index].1),
        }
    }
}

fn below_scalar(key: &str) -> String {
    format!("the value before `{key}` is neither a map nor a list: replace it as a whole")
}

fn index_in_list(length: usize, key: &str) -> Result<usize, String> {
    let index = key.parse().ok().filter(|index| *index < length);
    index.ok_or_else(|| format!("`{key}` is not an index of a list of length {length}: count from 0"))
}

fn index_in_map<T>(entries: &[(Key, T)], key: &str) -> Result<usize, String> {
    let names = || entries.iter().map(|(key, _)| key.name.as_str());
    // Parsers disagree on which of two equal keys counts.
    if names().filter(|name| *name == key).count() > 1 {
        return Err(format!("the key `{key}` appears more than once"));
    }
    names().position(|name| name == key).ok_or_else(|| {
        match names().map(|name| (strsim::osa_distance(name, key), name)).min() {
            Some((..=2, near)) => format!("there is no key `{key}`, did you mean `{near}`?"),
            _ => format!("there is no key `{key}`: only `add` creates keys"),
        }
    })
}

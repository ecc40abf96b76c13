use proptest::{collection, prelude::*, test_runner::RngSeed};
use serde_json::{Value, json};

use super::{Edit, Format, KeyPath, apply};

fn set(path: &str, value: &str) -> Edit {
    Edit::Set(path.parse().unwrap(), value.to_owned())
}

fn add(path: &str, value: &str) -> Edit {
    Edit::Add(path.parse().unwrap(), value.to_owned())
}

fn remove(path: &str) -> Edit {
    Edit::Remove(path.parse().unwrap())
}

#[test]
fn edits_follow_keys_and_indices() {
    let edits = [remove("a.0"), set("a.0.b", "2"), add("a.-", "3"), add(r"c.d\.e.-", "4"), remove("f")];
    let patched = apply(Format::Json, br#"{"a": [0, {"b": 1}], "f": 5}"#, &edits).unwrap();
    assert_eq!(patched.parse::<Value>().unwrap(), json!({"a": [{"b": 2}, 3], "c": {"d.e": [4]}}));
}

#[test]
fn other_values_stay_exactly_as_they_were() {
    for (format, file) in [
        (Format::Json, "{\n  \"z\": 58750000000000000000001,\n  \"y\": 0.10,\n  \"a\": true\n}\n"),
        (Format::Yaml, "fork: 0x01000000\n1: off\n\"2\": \"3\"\na: true\n"),
        (Format::Toml, "a = true\nat = 2024-01-01T00:00:00Z\n\n[[b]]\nc = 1.0\n"),
    ] {
        assert_eq!(
            apply(format, file.as_bytes(), &[set("a", "false")]).unwrap(),
            file.replace("true", "false")
        );
    }
}

#[test]
fn a_number_in_yaml_has_no_exponent() {
    let patched =
        apply(Format::Yaml, b"a: 1e3", &[add("b", r#"[1e-7, {"c": 2e+20}, "1e5", true]"#)]).unwrap();
    let expected =
        "a: 1e3\n\"b\":\n  - 0.0000001\n  -\n    \"c\": 200000000000000000000.0\n  - \"1e5\"\n  - true\n";
    assert_eq!(patched, expected);
}

#[test]
fn an_edit_that_cannot_have_its_effect_is_an_error() {
    let deep = "[".repeat(100) + &"]".repeat(100);
    for (format, file, edit, words) in [
        (Format::Toml, "[p2p]\nseeds = ''", set("p2p.seed", "1"), "did you mean `seeds`?"),
        (Format::Toml, "a = 1", remove("other"), "there is no key `other`"),
        (Format::Toml, "a = 1", add("a.b", "1"), "neither a map nor a list"),
        (Format::Toml, "a = 1", set("a", "58750000000000000000001"), "beyond 64 bits"),
        (Format::Toml, "a = 1\nb", set("a", "1"), "at line 2"),
        (Format::Json, "{}", add("a.0.b", "1"), "could be a list or a map"),
        (Format::Json, "[1]", add("1", "1"), "a list of length 1"),
        (Format::Json, r#"{"a": 1, "a": 2}"#, set("a", "1"), "more than once"),
        (Format::Json, "{} x", add("a", "1"), "not valid JSON"),
        (Format::Json, &deep, set("0", "1"), "levels deep"),
        (Format::Yaml, &deep, set("0", "1"), "levels deep"),
        (Format::Yaml, "a: &x 1\nb: *x", set("a", "2"), "an alias"),
        (Format::Yaml, "a: 1\n---\na: 1", set("a", "2"), "several documents"),
    ] {
        let error = apply(format, file.as_bytes(), &[edit]).unwrap_err().to_string();
        assert!(error.contains(words), "{file}: {error}");
    }
    assert!(["", "a.", "a..b", "a\\"].iter().all(|path| path.parse::<KeyPath>().is_err()));
}

fn values() -> impl Strategy<Value = Value> {
    const TEXT: &str = "[ -~\né]{0,8}";
    let scalars = prop_oneof![
        any::<bool>().prop_map_into(),
        any::<i64>().prop_map_into(),
        TEXT.prop_map(Value::String)
    ];
    scalars.prop_recursive(3, 16, 4, |inner| {
        prop_oneof![
            collection::vec(inner.clone(), 0..4).prop_map(Value::Array),
            collection::btree_map(TEXT, inner, 0..4).prop_map(Value::from_iter),
        ]
    })
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 128, rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

    #[test]
    fn a_value_survives_a_second_patch_in_each_format(first in values(), second in values()) {
        let patched = |format, empty: &str| {
            let once = apply(format, empty.as_bytes(), &[add("a", &first.to_string())]).unwrap();
            apply(format, once.as_bytes(), &[add("b.c", &second.to_string())]).unwrap()
        };
        let expected = json!({"a": first, "b": {"c": second}});
        prop_assert_eq!(&patched(Format::Json, "{}").parse::<Value>().unwrap(), &expected);
        prop_assert_eq!(&toml::from_str::<Value>(&patched(Format::Toml, "")).unwrap(), &expected);
        prop_assert_eq!(&serde_saphyr::from_str::<Value>(&patched(Format::Yaml, "")).unwrap(), &expected);
    }
}

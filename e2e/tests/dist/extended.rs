//! Tests the packages that `make dist` produces, built from the programs under test. Packing takes a while,
//! so only `make test-all` runs this.

use std::path::Path;

use netsplit_e2e::{Lab, Testnet};

use crate::{VERSION, attempt, sh};

#[test]
fn all_that_is_packed_works_and_has_its_notices() {
    let temporary = tempfile::tempdir().unwrap();
    let folder = temporary.path();
    // As in the container of a CI job, git takes the checkout for another user's.
    let environment = "env -u SOURCE_DATE_EPOCH GIT_TEST_ASSUME_DIFFERENT_OWNER=1 NETSPLIT_GZIP=1";
    sh(folder, &format!(r#"{environment} "$CHECKOUT/scripts/dist/pack.sh" "$BIN" dist"#));
    let checked = sh(folder, "cd dist; sha256sum --check SHA256SUMS");
    assert_eq!(checked.lines().count(), 5, "{checked}");
    sh(
        folder,
        "mkdir archive; tar -xzf dist/netsplit-$VERSION-linux-*.tar.gz -C archive --strip-components=1",
    );

    let commit = attempt(folder, r#"git -C "$CHECKOUT" log --format=%ct"#);
    if commit.status.success() {
        let packed_at = sh(folder, "stat -c %Y archive/bin/netsplit");
        assert!(
            String::from_utf8_lossy(&commit.stdout).contains(&packed_at),
            "no commit has the time {packed_at}"
        );
    }
    the_deb_holds_the_archive(folder);
    the_chart_is_its_folder(folder);
    assert_notices(&sh(folder, "cat archive/share/doc/netsplit/THIRD-PARTY-NOTICES"));
    for image in ["netsplit", "netsplit-node"] {
        // The largest blob is the layer.
        let notices = format!(
            "mkdir {image}; tar -xf dist/{image}-image-*.tar -C {image}; blobs=($(ls -S {image}/blobs/sha256/*))
             tar -xOf $blobs usr/share/doc/netsplit/LICENSE usr/share/doc/netsplit/THIRD-PARTY-NOTICES"
        );
        let notices = sh(folder, &notices);
        assert_notices(&notices);
        assert!(notices.contains("GNU LESSER GENERAL PUBLIC LICENSE"), "{image} has glibc in it");
    }
    the_archive_runs_a_testnet_elsewhere(folder);
}

fn assert_notices(notices: &str) {
    for words in
        ["\nRocksDB, ", "The LevelDB Authors", "For Zstandard software", "\ntokio ", "\nwasmi ", "uofa-rzhu3"]
    {
        assert!(notices.contains(words), "the notices lack {words:?}");
    }
}

fn the_deb_holds_the_archive(folder: &Path) {
    sh(folder, "dpkg-deb --extract dist/*.deb deb");
    sh(folder, "diff --recursive --exclude=copyright --exclude=zsh archive deb/usr");
    sh(folder, "cd deb/usr/share; grep -q doctor bash-completion/*/netsplit");
    sh(folder, "cd deb/usr/share; grep -q doctor zsh/vendor-completions/_netsplit");
    assert_notices(&sh(folder, "cat deb/usr/share/doc/netsplit/copyright"));
    sh(folder, "dpkg-deb --field dist/*.deb Maintainer | grep -E '^.+ <.+@.+>$'");
    let fields = sh(folder, "dpkg-deb --field dist/*.deb");
    for words in [&format!("Version: {VERSION}\n"), "libc6 (>= ", "libstdc++6 (>= "] {
        assert!(fields.contains(words), "{fields}");
    }
}

fn the_chart_is_its_folder(folder: &Path) {
    let helm = r#""$("$CHECKOUT/e2e/cluster/programs.sh")/helm""#;
    let unpack =
        |chart| format!("mkdir {chart}-chart; tar -xzf {chart}/netsplit-$VERSION.tgz -C {chart}-chart");
    sh(folder, &format!(r#"{helm} package "$CHECKOUT/charts/netsplit" --destination helm"#));
    sh(folder, &unpack("helm"));
    sh(folder, &unpack("dist"));
    // Helm rewrites Chart.yaml when it packages the chart.
    sh(folder, "diff --recursive --exclude=Chart.yaml helm-chart dist-chart");
    sh(folder, &format!("{helm} template dist/netsplit-$VERSION.tgz --kube-version 1.34.0"));
}

fn the_archive_runs_a_testnet_elsewhere(folder: &Path) {
    let dynamic = sh(folder, "readelf --dynamic archive/bin/netsplit-node");
    assert!(!dynamic.contains("librocksdb") || dynamic.contains("[$ORIGIN/../lib/netsplit]"), "{dynamic}");
    let lab = Lab::with_programs(|_, bin| {
        sh(folder, &format!("cp -r archive/* '{}/..'", bin.display()));
    });
    let file = lab.write("packed.yaml", &Testnet::new("packed").yaml());
    lab.ok(&["up", "-f", &file, "--detach"]);
    lab.ok(&["down", "--all"]);
    lab.assert_nothing_left();
}

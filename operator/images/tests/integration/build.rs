//! Builds layers, images and archives, including those that no real builder would write.

use std::io::Write;

use serde_json::{Value, json};
use sha2::{Digest, Sha256};
use tar::{EntryType, Header};

pub const ARCHITECTURE: &str = if cfg!(target_arch = "aarch64") { "arm64" } else { "amd64" };
pub const MTIME: u64 = 1_500_000_000;

pub fn digest(bytes: &[u8]) -> String {
    format!("sha256:{}", hex::encode(Sha256::digest(bytes)))
}

pub fn gzip(bytes: &[u8]) -> Vec<u8> {
    let mut encoder = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
    encoder.write_all(bytes).unwrap();
    encoder.finish().unwrap()
}

pub fn descriptor(bytes: &[u8]) -> Value {
    json!({"digest": digest(bytes), "size": bytes.len()})
}

pub fn bytes_of(value: &Value) -> Vec<u8> {
    value.to_string().into_bytes()
}

pub fn blob_path(bytes: &[u8]) -> String {
    format!("blobs/{}", digest(bytes).replace(':', "/"))
}

/// A tar stream whose paths are not checked.
#[derive(Clone, Default)]
pub struct Tar(pub Vec<u8>);

pub fn tar() -> Tar {
    Tar::default()
}

impl Tar {
    pub fn entry(mut self, kind: EntryType, path: &str, mode: u32, link: &str, content: &[u8]) -> Self {
        for (extension, text) in [(EntryType::GNULongName, path), (EntryType::GNULongLink, link)] {
            if text.len() > 100 {
                self = self.entry(extension, "././@LongLink", 0, "", text.as_bytes());
            }
        }
        let mut header = Header::new_gnu();
        let old = header.as_old_mut();
        for (field, text) in [(&mut old.name, path), (&mut old.linkname, link)] {
            field.iter_mut().zip(text.bytes()).for_each(|(byte, new)| *byte = new);
        }
        header.set_entry_type(kind);
        header.set_mode(mode);
        header.set_uid(1234);
        header.set_mtime(MTIME);
        header.set_size(content.len() as u64);
        self.raw(header, content)
    }

    pub fn raw(mut self, mut header: Header, content: &[u8]) -> Self {
        header.set_cksum();
        self.0.extend_from_slice(header.as_bytes());
        self.0.extend_from_slice(content);
        self.0.resize(self.0.len().next_multiple_of(512), 0);
        self
    }

    pub fn file(self, path: &str, content: impl AsRef<[u8]>) -> Self {
        self.entry(EntryType::Regular, path, 0o644, "", content.as_ref())
    }

    pub fn folder(self, path: &str) -> Self {
        self.entry(EntryType::Directory, path, 0o755, "", b"")
    }

    pub fn symlink(self, path: &str, target: &str) -> Self {
        self.entry(EntryType::Symlink, path, 0o777, target, b"")
    }

    pub fn hard_link(self, path: &str, target: &str) -> Self {
        self.entry(EntryType::Link, path, 0o644, target, b"")
    }

    pub fn blob(self, content: &[u8]) -> Self {
        self.file(&blob_path(content), content)
    }

    pub fn end(mut self) -> Vec<u8> {
        self.0.extend_from_slice(&[0; 1024]);
        self.0
    }
}

#[derive(Clone)]
pub struct Built {
    pub config: Value,
    /// The layers as they are stored, which is with gzip at first.
    pub blobs: Vec<Vec<u8>>,
}

pub fn image(layers: impl IntoIterator<Item = Tar>) -> Built {
    image_of_bytes(&layers.into_iter().map(Tar::end).collect::<Vec<_>>())
}

pub fn image_of_bytes(layers: &[Vec<u8>]) -> Built {
    let diff_ids: Vec<_> = layers.iter().map(|layer| digest(layer)).collect();
    let config = json!({"os": "linux", "architecture": ARCHITECTURE, "rootfs": {"diff_ids": diff_ids}});
    Built { config, blobs: layers.iter().map(|layer| gzip(layer)).collect() }
}

/// An image whose only file, `/version`, has this text.
pub fn version(text: &str) -> Built {
    image([tar().file("version", text)])
}

impl Built {
    pub fn id(&self) -> String {
        digest(&bytes_of(&self.config))
    }

    pub fn manifest(&self) -> Vec<u8> {
        let layers: Vec<_> = self.blobs.iter().map(|blob| descriptor(blob)).collect();
        bytes_of(
            &json!({"schemaVersion": 2, "config": descriptor(&bytes_of(&self.config)), "layers": layers}),
        )
    }

    /// Adds the configuration and the layers to an archive.
    pub fn add_to(&self, archive: Tar) -> Tar {
        self.blobs.iter().fold(archive.blob(&bytes_of(&self.config)), |archive, blob| archive.blob(blob))
    }

    pub fn manifest_entry(&self, tags: &[&str]) -> Value {
        let layers: Vec<_> = self.blobs.iter().map(|blob| blob_path(blob)).collect();
        json!({"Config": blob_path(&bytes_of(&self.config)), "RepoTags": tags, "Layers": layers})
    }

    /// Returns what `docker save` writes since Docker 25, without its OCI index.
    pub fn saved(&self, tags: &[&str]) -> Vec<u8> {
        self.add_to(tar()).file("manifest.json", json!([self.manifest_entry(tags)]).to_string()).end()
    }
}

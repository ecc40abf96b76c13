#!/usr/bin/env python3
"""Writes an OCI image archive without a registry or a container engine; `ctr images import` and skopeo read it.

One layer, not compressed: the fastest to import. The same input gives the same bytes, wherever and whenever it is made.
With --libraries, each program brings the shared libraries that it loads here, and nothing else: the system's to where they are, others
beside libc, where the loader finds them.
"""

import argparse
import hashlib
import io
import json
import os
import platform
import subprocess
import tarfile
import tempfile
from pathlib import Path

ARCHITECTURES = {"x86_64": "amd64", "aarch64": "arm64"}


def arguments():
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("out", help="archive to write")
    parser.add_argument("name", help="image reference, with a tag")
    parser.add_argument("files", nargs="+", metavar="FROM=TO", help="a file or a folder, and its place in the image")
    parser.add_argument("--entry", required=True, help="program that the image runs")
    parser.add_argument("--user", default="", help="UID:GID that it runs as (default: root)")
    parser.add_argument("--libraries", action="store_true", help="add the shared libraries that the files load")
    parser.add_argument("--strip", action="store_true", help="leave out the symbols of programs and their libraries")
    return parser.parse_args()


SYSTEM = ("/lib", "/usr/lib")


def libraries(program):
    """Where the loader finds the shared libraries of a program: {place in the image: file here}."""
    found = []
    for line in subprocess.run(["ldd", program], check=True, capture_output=True, text=True).stdout.splitlines():
        name, _, target = line.strip().rpartition("=> ")
        path = target.split(" (")[0].strip()
        if path == "not found":
            raise SystemExit(f"{program} needs {name.strip()}, which is not installed")
        if path.startswith("/"):
            found.append(path)
    # An image has no ld.so.cache, so a library from elsewhere, such as a newer GCC's, goes where the loader finds libc.
    system = next((os.path.dirname(path) for path in found if os.path.basename(path).startswith("libc.so")), "/lib")
    return {path if path.startswith(SYSTEM) else f"{system}/{os.path.basename(path)}": os.path.realpath(path) for path in found}


def stripped(program: str, folder: str) -> str:
    """A copy of a program or library in the folder, without its symbols. A panic still names its file and line."""
    copy = os.path.join(tempfile.mkdtemp(dir=folder), "program")
    subprocess.run(["strip", "-o", copy, program], check=True)
    return copy


def contents(folder: str, place: str) -> dict[str, str | Path]:
    """Returns the files below a folder by their places in the image. A Path is the target of a symbolic link."""
    return {
        str(place / path.relative_to(folder)): path.readlink() if path.is_symlink() else str(path)
        for path in Path(folder).rglob("*")
        if path.is_symlink() or path.is_file()
    }


def layer(files):
    """A tar of {place: bytes, path or link}: parents first, sorted, root's, without times."""
    folders = set()
    for place in files:
        parent = os.path.dirname(place.lstrip("/"))
        while parent:
            folders.add(parent)
            parent = os.path.dirname(parent)
    # Where a pod mounts things into a root that cannot be written.
    folders.update({"dev", "etc", "proc", "sys", "tmp", "run"})
    buffer = io.BytesIO()
    with tarfile.open(fileobj=buffer, mode="w", format=tarfile.PAX_FORMAT) as tar:
        for folder in sorted(folders):
            entry = tarfile.TarInfo(folder)
            entry.type, entry.mode = tarfile.DIRTYPE, 0o1777 if folder == "tmp" else 0o755
            tar.addfile(entry)
        for place, source in sorted(files.items()):
            entry = tarfile.TarInfo(place.lstrip("/"))
            if isinstance(source, Path):
                entry.type, entry.linkname = tarfile.SYMTYPE, str(source)
                tar.addfile(entry)
                continue
            if isinstance(source, str):
                mode = 0o755 if os.access(source, os.X_OK) else 0o644
                with open(source, "rb") as file:
                    source = file.read()
            else:
                mode = 0o644
            entry.size, entry.mode = len(source), mode
            tar.addfile(entry, io.BytesIO(source))
    return buffer.getvalue()


def digest(data):
    return hashlib.sha256(data).hexdigest()


def descriptor(kind, data, **more):
    return {"mediaType": kind, "digest": "sha256:" + digest(data), "size": len(data), **more}


def main():
    options = arguments()
    files = {
        "/etc/passwd": b"root:x:0:0:root:/:/sbin/nologin\nnonroot:x:65532:65532:nonroot:/:/sbin/nologin\n",
        "/etc/group": b"root:x:0:\nnonroot:x:65532:\n",
        "/etc/nsswitch.conf": b"hosts: files dns\n",
    }
    with tempfile.TemporaryDirectory() as scratch:
        for pair in options.files:
            source, _, place = pair.partition("=")
            if os.path.isdir(source):
                files.update(contents(source, place))
                continue
            is_program = os.access(source, os.X_OK)
            files[place] = stripped(source, scratch) if options.strip and is_program else source
            if options.libraries and is_program:
                for there, library in libraries(source).items():
                    # The system's libraries come stripped. A newer GCC's libstdc++ can have 20 MB of debug information.
                    files[there] = stripped(library, scratch) if options.strip and not library.startswith(SYSTEM) else library
        content = layer(files)
    machine = platform.machine()
    target = {"architecture": ARCHITECTURES.get(machine, machine), "os": "linux"}

    config = json.dumps({
        **target,
        "created": "1970-01-01T00:00:00Z",
        "config": {"Entrypoint": [options.entry], "User": options.user, "WorkingDir": "/", "Env": ["PATH=/"]},
        "rootfs": {"type": "layers", "diff_ids": ["sha256:" + digest(content)]},
        "history": [{"created": "1970-01-01T00:00:00Z", "created_by": "e2e/cluster/image.py"}],
    }).encode()
    kind = "application/vnd.oci.image."
    manifest = json.dumps({
        "schemaVersion": 2,
        "mediaType": kind + "manifest.v1+json",
        "config": descriptor(kind + "config.v1+json", config),
        "layers": [descriptor(kind + "layer.v1.tar", content)],
    }).encode()
    names = {"io.containerd.image.name": options.name, "org.opencontainers.image.ref.name": options.name.rpartition(":")[2]}
    index = json.dumps({
        "schemaVersion": 2,
        "mediaType": kind + "index.v1+json",
        "manifests": [descriptor(kind + "manifest.v1+json", manifest, platform=target, annotations=names)],
    }).encode()

    # `docker load` before Docker 25, and with it minikube, reads only this list.
    for_docker = [{"Config": "blobs/sha256/" + digest(config), "RepoTags": [options.name], "Layers": ["blobs/sha256/" + digest(content)]}]

    parts = {"oci-layout": b'{"imageLayoutVersion":"1.0.0"}', "index.json": index, "manifest.json": json.dumps(for_docker).encode()}
    parts.update({"blobs/sha256/" + digest(data): data for data in (content, config, manifest)})
    whole = f"{options.out}.{os.getpid()}"
    with tarfile.open(whole, "w") as tar:
        for name, data in parts.items():
            entry = tarfile.TarInfo(name)
            entry.size = len(data)
            tar.addfile(entry, io.BytesIO(data))
    os.replace(whole, options.out)
    print(f"{options.name}  {len(content) / 2**20:.1f} MiB  {options.out}")


if __name__ == "__main__":
    main()

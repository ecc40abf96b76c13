# The images of netsplit, built in a container:
#
#   docker build --target netsplit      --tag registry.example/team/netsplit:0.1.0 .
#   docker build --target netsplit-node --tag registry.example/team/netsplit-node:0.1.0 .
#
# It needs BuildKit: before Docker 23, as in Debian 12, set DOCKER_BUILDKIT=1. Only the node compiles RocksDB.
# `make images` makes the same two as archives, without Docker, and pushes them (docs/guides/kubernetes.md).

FROM rust:1.100-bookworm AS source
RUN apt-get update && apt-get install -y --no-install-recommends clang libclang-dev python3 && rm -rf /var/lib/apt/lists/*
WORKDIR /source
COPY . .
# What `--version` names, since .git is not copied: --build-arg NETSPLIT_COMMIT=$(git rev-parse --short=12 HEAD)
ARG NETSPLIT_COMMIT
ENV NETSPLIT_COMMIT=$NETSPLIT_COMMIT

# Downloads and compiled output are kept between builds. Each architecture has caches of its own, and one build uses them
# at a time: cargo's lock lies outside its registry, and all architectures write to the same target/release.
ARG TARGETARCH
RUN --mount=type=cache,id=netsplit-registry-$TARGETARCH,sharing=locked,target=/usr/local/cargo/registry \
    install -D -m 0644 -t /notices LICENSE && scripts/dist/notices.py >/notices/THIRD-PARTY-NOTICES

FROM source AS build-node
ARG TARGETARCH
RUN --mount=type=cache,id=netsplit-registry-$TARGETARCH,sharing=locked,target=/usr/local/cargo/registry \
    --mount=type=cache,id=netsplit-target-$TARGETARCH,sharing=locked,target=/source/target \
    cargo build --release --locked --package netsplit-node --bin netsplit-node \
    && install -D -s -t /out target/release/netsplit-node

FROM source AS build-operator
ARG TARGETARCH
# The node shim runs in images of others, too: with everything it needs in itself.
RUN --mount=type=cache,id=netsplit-registry-$TARGETARCH,sharing=locked,target=/usr/local/cargo/registry \
    --mount=type=cache,id=netsplit-target-$TARGETARCH,sharing=locked,target=/source/target \
    cargo build --release --locked --package netsplit --bin netsplit \
    && cargo rustc --release --locked --package netsplit-node-shim --bin netsplit-keeper --target-dir target/static \
        -- -C target-feature=+crt-static \
    && install -D -s -t /out target/release/netsplit target/static/release/netsplit-keeper

# glibc, libgcc and libstdc++, and nothing else; runs as uid 65532.
FROM gcr.io/distroless/cc-debian13:nonroot AS base
COPY --from=source /notices /usr/share/doc/netsplit
USER 65532:65532

FROM base AS netsplit-node
COPY --from=build-node /out/netsplit-node /netsplit-node
ENTRYPOINT ["/netsplit-node"]

FROM base AS netsplit
COPY --from=build-operator /out/netsplit /out/netsplit-keeper /
ENTRYPOINT ["/netsplit"]

# Images of Distribute. The target `server` has all that one machine needs. The others have one program each: metadata-server,
# chunk-server, gateway, dfsctl, ipfs-bridge. From the root of the project:
#
#   DOCKER_BUILDKIT=1 docker build -f docker/Dockerfile --target server -t distribute/server:dev .
#
# `make docker-up` builds all but the last, and that one with IPFS=1. This needs only BuildKit, which Docker 20.10 has, because
# the programs are compiled here: 30 to 60 minutes on two cores, with 6 GB of memory. With programs that are compiled already,
# images are made in seconds:
#
#   scripts/notices.py bin/THIRD-PARTY
#   docker build -f docker/Dockerfile --build-arg BINARIES=prebuilt --target dfsctl bin/
ARG BUILDER=rust:1.95-bookworm
ARG BASE=debian:bookworm-slim
ARG BINARIES=built

# ---- the sources, and what compiles them
FROM ${BUILDER} AS sources
RUN apt-get update \
 && apt-get install -y --no-install-recommends g++ libclang1-14 libclang-common-14-dev python3 \
 && rm -rf /var/lib/apt/lists/*
WORKDIR /source
COPY . .

# ---- the programs, compiled here
FROM sources AS built
# The commit that /health, the log and metrics show. It comes from outside, because the context has no .git.
ARG DFS_BUILD_COMMIT=
# The memory that limits the number of compilers, if the builder has less than its containers see (scripts/memory.sh).
ARG DFS_BUILD_MEMORY_MIB=
# The caches keep downloaded crates, RocksDB and compiled dependencies for the next build. cargo compares times, and a build
# from another clone may be newer than the files of this one. So all files get the current time.
RUN --mount=type=cache,id=distribute-registry,target=/usr/local/cargo/registry,sharing=locked \
    --mount=type=cache,id=distribute-build,target=/cache,sharing=locked \
    find . -type f -exec touch {} + \
 && DFS_BUILD_CACHE=/cache DFS_BUILD_COMMIT="$DFS_BUILD_COMMIT" CARGO_TARGET_DIR=/cache/target \
    scripts/cargo.sh build --release --locked -p metadata-server -p chunk-server -p gateway -p dfsctl --bins \
 && mkdir /out \
 && for name in metadata-server chunk-server gateway dfsctl; do \
      cp "/cache/target/release/$name" "/out/$name" && strip --strip-debug "/out/$name" || exit 1; \
    done

# ---- the bridge to IPFS. Its libraries take minutes to compile, so this happens only if somebody wants its image
FROM sources AS built-bridge
ARG DFS_BUILD_COMMIT=
ARG DFS_BUILD_MEMORY_MIB=
RUN --mount=type=cache,id=distribute-registry,target=/usr/local/cargo/registry,sharing=locked \
    --mount=type=cache,id=distribute-build,target=/cache,sharing=locked \
    find . -type f -exec touch {} + \
 && DFS_BUILD_CACHE=/cache DFS_BUILD_COMMIT="$DFS_BUILD_COMMIT" CARGO_TARGET_DIR=/cache/target \
    scripts/cargo.sh build --release --locked -p ipfs-bridge --bins \
 && mkdir /out \
 && cp /cache/target/release/ipfs-bridge /out/ipfs-bridge \
 && strip --strip-debug /out/ipfs-bridge

# ---- the licences and notices of the libraries, which must accompany the programs
FROM sources AS built-notices
RUN --mount=type=cache,id=distribute-registry,target=/usr/local/cargo/registry,sharing=locked \
    mkdir /out && scripts/notices.py /out/THIRD-PARTY

# ---- programs that are already in the context
FROM scratch AS prebuilt
COPY metadata-server chunk-server gateway dfsctl /out/

FROM scratch AS prebuilt-bridge
COPY ipfs-bridge /out/

FROM scratch AS prebuilt-notices
COPY THIRD-PARTY /out/

FROM ${BINARIES} AS binaries

FROM ${BINARIES}-bridge AS bridge-binary

FROM ${BINARIES}-notices AS notices

# ---- the common base of all images: CA certificates, a user, folders for data and keys, and the notices
FROM ${BASE} AS base
# For S3 servers, identity providers and webhooks with publicly trusted certificates.
RUN [ -s /etc/ssl/certs/ca-certificates.crt ] \
 || { apt-get update && apt-get install -y --no-install-recommends ca-certificates && rm -rf /var/lib/apt/lists/*; }
RUN groupadd --gid 10001 dfs \
 && useradd --uid 10001 --gid 10001 --no-create-home --home-dir /nonexistent --shell /usr/sbin/nologin dfs \
 && install -d -o 10001 -g 10001 -m 0700 /data \
 && install -d -m 0755 /etc/dfs
COPY --from=notices /out/THIRD-PARTY /usr/share/doc/distribute/THIRD-PARTY
USER 10001:10001
WORKDIR /
STOPSIGNAL SIGTERM

# The programs run as process 1. They need no init, because they have no children and end at SIGTERM.
FROM base AS metadata-server
COPY --from=binaries /out/metadata-server /usr/local/bin/metadata-server
ENV DFS_DATA_DIR=/data DFS_LISTEN=0.0.0.0:8080 DFS_LOG_FORMAT=json \
    DFS_CA=/etc/dfs/ca.pem DFS_CERT=/etc/dfs/cert.pem DFS_KEY=/etc/dfs/key.pem \
    DFS_MASTER_KEY_FILE=/etc/dfs/master.key DFS_ADMIN_KEY_FILE=/etc/dfs/admin.key
EXPOSE 8080
HEALTHCHECK --interval=10s --timeout=5s --start-period=60s --retries=3 CMD ["metadata-server", "--probe", "health"]
ENTRYPOINT ["metadata-server"]

FROM base AS chunk-server
COPY --from=binaries /out/chunk-server /usr/local/bin/chunk-server
# A container that lost its volume is not formatted again: the cluster refuses while it has chunks on that volume.
ENV DFS_DATA_DIR=/data DFS_LISTEN=0.0.0.0:3001 DFS_LOG_FORMAT=json \
    DFS_CA=/etc/dfs/ca.pem DFS_CERT=/etc/dfs/cert.pem DFS_KEY=/etc/dfs/key.pem
EXPOSE 3001
HEALTHCHECK --interval=10s --timeout=5s --start-period=60s --retries=3 CMD ["chunk-server", "--probe", "health"]
ENTRYPOINT ["chunk-server"]

# A gateway keeps no data: it has no volume, and any number of them can run.
FROM base AS gateway
COPY --from=binaries /out/gateway /usr/local/bin/gateway
ENV DFS_S3_LISTEN=0.0.0.0:9000 DFS_WEB_LISTEN=0.0.0.0:9001 DFS_LOG_FORMAT=json \
    DFS_CA=/etc/dfs/ca.pem DFS_CERT=/etc/dfs/cert.pem DFS_KEY=/etc/dfs/key.pem
EXPOSE 9000 9001 9002
HEALTHCHECK --interval=10s --timeout=5s --start-period=60s --retries=3 CMD ["gateway", "--probe", "health"]
ENTRYPOINT ["gateway"]

# The volume has only the key by which other peers know the bridge. It talks to none of them before DFS_BOOTSTRAP names some.
FROM base AS ipfs-bridge
COPY --from=bridge-binary /out/ipfs-bridge /usr/local/bin/ipfs-bridge
ENV DFS_IDENTITY=/data/ipfs.key DFS_GATEWAY_LISTEN=0.0.0.0:9002 DFS_LOG_FORMAT=json \
    DFS_CA=/etc/dfs/ca.pem DFS_CERT=/etc/dfs/cert.pem DFS_KEY=/etc/dfs/key.pem
EXPOSE 9002 4001/tcp 4001/udp
HEALTHCHECK --interval=10s --timeout=5s --start-period=60s --retries=3 CMD ["ipfs-bridge", "--probe", "health"]
ENTRYPOINT ["ipfs-bridge"]

# One machine in one container (docs/operations/one-machine.md). dfsctl is process 1, and supervises the servers.
FROM base AS server
USER 0
# A new volume takes this mode, so it works with any --user. Keys and metadata in it are private to that user.
RUN chmod 1777 /data
# Compose files for MinIO check its health with `mc ready` or curl, and their other services wait for that. A script answers both.
RUN printf '%s\n' '#!/bin/sh' \
      'case "${0##*/} $*" in "mc ready "* | "curl "*/minio/health/*) exec dfsctl serve --check ;; esac' \
      'echo "error: in this image, ${0##*/} only answers health checks that were written for MinIO" >&2' \
      'exit 127' >/usr/local/bin/mc \
 && chmod 755 /usr/local/bin/mc && ln /usr/local/bin/mc /usr/local/bin/curl
USER 10001:10001
COPY --from=binaries /out/ /usr/local/bin/
# The health check and `docker exec dfsctl` find the server by a note in the state folder. /dev/shm is writable even with --read-only.
ENV HOME=/tmp XDG_STATE_HOME=/dev/shm/state
VOLUME /data
EXPOSE 9000 9001 9002
HEALTHCHECK --interval=10s --timeout=10s --start-period=60s --retries=3 CMD ["dfsctl", "serve", "--check"]
ENTRYPOINT ["dfsctl"]
CMD ["serve", "/data"]

# dfsctl notes interrupted uploads in /tmp. Mount a volume there if they should go on in another container.
FROM base AS dfsctl
# `dfsctl cluster backup drill` opens a backup with it. The layer is the one of that server's image.
COPY --from=binaries /out/metadata-server /usr/local/bin/metadata-server
COPY --from=binaries /out/dfsctl /usr/local/bin/dfsctl
ENV DFSCTL_CONFIG=/etc/dfs/dfsctl.toml HOME=/tmp
ENTRYPOINT ["dfsctl"]

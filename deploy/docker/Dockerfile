# The image of a Kvorum node. Build it in the root of the repository:
#
#   docker build -f deploy/docker/Dockerfile -t kvorum:0.4.0 .
#
# or, from programs that are already built, and without pulling any image:
#
#   deploy/docker/rootfs.sh target/release deploy/docker/rootfs
#   docker build -f deploy/docker/Dockerfile -t kvorum:0.4.0 --build-arg PROGRAMS=prebuilt .

# `source` or `prebuilt`: the stage that provides the files.
ARG PROGRAMS=source
ARG BUILDER=docker.io/library/rust:1.100-bookworm

FROM ${BUILDER} AS source
WORKDIR /src
COPY . .
RUN cargo build --profile dist --locked --package kvnode --package kvctl \
    && deploy/docker/rootfs.sh target/dist /rootfs

FROM scratch AS prebuilt
COPY deploy/docker/rootfs/ /rootfs/

# buildah 1.28 ignores the default of an ARG when it decides which stages are unused.
FROM ${PROGRAMS:-source} AS programs

FROM scratch
LABEL org.opencontainers.image.title="Kvorum" \
    org.opencontainers.image.description="A leaderless replicated key-value store" \
    org.opencontainers.image.licenses="MIT OR Apache-2.0"
COPY --from=programs /rootfs/system/ /
COPY --from=programs --chown=10001:10001 /rootfs/state/ /var/lib/
COPY deploy/docker/single-node.toml /etc/kvorum/single-node.toml
ENV PATH=/usr/bin \
    KVORUM_DATA_DIR=/var/lib/kvorum/data \
    KVORUM_LISTEN=0.0.0.0:7400 \
    KVORUM_PEER_LISTEN=0.0.0.0:7401 \
    KVORUM_HTTP_LISTEN=0.0.0.0:7402
# Numeric, so that Kubernetes can verify runAsNonRoot.
USER 10001:10001
WORKDIR /var/lib/kvorum
VOLUME /var/lib/kvorum
# Clients, peers and HTTP. The others are off unless you set KVORUM_REDIS_LISTEN=0.0.0.0:6379,
# KVORUM_REDIS_SENTINEL_LISTEN=0.0.0.0:26379 and KVORUM_REDIS_CLUSTER_LISTEN=0.0.0.0:7000.
EXPOSE 7400 7401 7402 6379 26379 7000
# Whether this node answers. `kvctl health` would fail on every node when one of them is down.
HEALTHCHECK --interval=10s --timeout=6s --start-period=60s CMD ["/usr/bin/kvctl", "version"]
ENTRYPOINT ["/usr/bin/kvnode"]
# A single node has no peers. This is a flag, because KVORUM_PEER_LISTEN overrides the file.
CMD ["run", "--config", "/etc/kvorum/single-node.toml", "--peer-listen", "127.0.0.1:7401"]

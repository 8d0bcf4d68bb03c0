# Three nodes on one machine, on the ports of `kvnode dev`:
#
#   docker compose -f deploy/docker/compose.yaml up --build --wait
#
# The console is at http://127.0.0.1:7402/. The cluster is open, so its ports are published on
# 127.0.0.1 only.
#
# A node has the same ports in its container and on the host, and advertises 127.0.0.1, so that
# clients on the host and the console's links reach every node. For clients in other containers of
# this network, advertise n1:7400, n2:7410 and n3:7420 instead.
#
# For the memcached port, uncomment its two lines in each node.
name: kvorum

x-node: &node
  image: kvorum:0.4.0
  pull_policy: never
  command: [run]
  restart: unless-stopped
  stop_grace_period: 30s
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  ulimits:
    nofile: 65536
  # Checks the whole cluster, so that `up --wait` returns when it accepts requests.
  healthcheck:
    test: [CMD, /usr/bin/kvctl, health]
    interval: 5s
    timeout: 6s
    start_period: 60s

x-settings: &settings
  KVORUM_SEEDS: n1:7401,n2:7411,n3:7421
  # Neither the other containers nor the clients of a published port come from loopback.
  KVORUM_OPEN: "true"
  KVORUM_MEMORY: 512MiB
  KVORUM_CONSOLE: data

services:
  n1:
    <<: *node
    build:
      context: ../..
      dockerfile: deploy/docker/Dockerfile
      args:
        PROGRAMS: ${PROGRAMS:-source}
    environment:
      <<: *settings
      KVORUM_NAME: n1
      KVORUM_LISTEN: 0.0.0.0:7400
      KVORUM_ADVERTISE: 127.0.0.1:7400
      KVORUM_PEER_LISTEN: 0.0.0.0:7401
      KVORUM_PEER_ADVERTISE: n1:7401
      KVORUM_HTTP_LISTEN: 0.0.0.0:7402
      KVORUM_REDIS_LISTEN: 0.0.0.0:7403
      KVORUM_REDIS_SENTINEL_LISTEN: 0.0.0.0:7404
      KVORUM_REDIS_CLUSTER_LISTEN: 0.0.0.0:7405
      # KVORUM_MEMCACHED_LISTEN: 0.0.0.0:7406
      KVORUM_ENDPOINT: 127.0.0.1:7400 # for kvctl in the container
    ports:
      - 127.0.0.1:7400:7400 # gRPC
      - 127.0.0.1:7402:7402 # console and metrics
      - 127.0.0.1:7403:7403 # Redis
      - 127.0.0.1:7404:7404 # Redis Sentinel
      - 127.0.0.1:7405:7405 # Redis Cluster
      # - 127.0.0.1:7406:7406 # memcached
    volumes:
      - n1:/var/lib/kvorum

  n2:
    <<: *node
    depends_on: [n1] # which builds the image
    environment:
      <<: *settings
      KVORUM_NAME: n2
      KVORUM_LISTEN: 0.0.0.0:7410
      KVORUM_ADVERTISE: 127.0.0.1:7410
      KVORUM_PEER_LISTEN: 0.0.0.0:7411
      KVORUM_PEER_ADVERTISE: n2:7411
      KVORUM_HTTP_LISTEN: 0.0.0.0:7412
      KVORUM_REDIS_LISTEN: 0.0.0.0:7413
      KVORUM_REDIS_SENTINEL_LISTEN: 0.0.0.0:7414
      KVORUM_REDIS_CLUSTER_LISTEN: 0.0.0.0:7415
      # KVORUM_MEMCACHED_LISTEN: 0.0.0.0:7416
      KVORUM_ENDPOINT: 127.0.0.1:7410
    ports:
      - 127.0.0.1:7410:7410
      - 127.0.0.1:7412:7412
      - 127.0.0.1:7413:7413
      - 127.0.0.1:7414:7414
      - 127.0.0.1:7415:7415
      # - 127.0.0.1:7416:7416 # memcached
    volumes:
      - n2:/var/lib/kvorum

  n3:
    <<: *node
    depends_on: [n1] # which builds the image
    environment:
      <<: *settings
      KVORUM_NAME: n3
      KVORUM_LISTEN: 0.0.0.0:7420
      KVORUM_ADVERTISE: 127.0.0.1:7420
      KVORUM_PEER_LISTEN: 0.0.0.0:7421
      KVORUM_PEER_ADVERTISE: n3:7421
      KVORUM_HTTP_LISTEN: 0.0.0.0:7422
      KVORUM_REDIS_LISTEN: 0.0.0.0:7423
      KVORUM_REDIS_SENTINEL_LISTEN: 0.0.0.0:7424
      KVORUM_REDIS_CLUSTER_LISTEN: 0.0.0.0:7425
      # KVORUM_MEMCACHED_LISTEN: 0.0.0.0:7426
      KVORUM_ENDPOINT: 127.0.0.1:7420
    ports:
      - 127.0.0.1:7420:7420
      - 127.0.0.1:7422:7422
      - 127.0.0.1:7423:7423
      - 127.0.0.1:7424:7424
      - 127.0.0.1:7425:7425
      # - 127.0.0.1:7426:7426 # memcached
    volumes:
      - n3:/var/lib/kvorum

volumes:
  n1:
  n2:
  n3:

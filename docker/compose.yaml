# A cluster of three metadata servers, three chunk servers and a gateway on one machine, for trying it out and for development.
# It does not protect against the loss of the machine. Use `make docker-up` and `make docker-down`, and read docs/operations/docker.md.
# With IPFS=1 there is a bridge to IPFS too.
#
# Works with `docker compose` and with docker-compose 1.29. The REST interface is on
# https://localhost:${DFS_PORT}, S3 on ${DFS_S3_PORT}, files over HTTP on ${DFS_WEB_PORT} and the console on ${DFS_CONSOLE_PORT}.
# dfsctl is a container too, because it talks to chunk servers directly, and their names exist only in this network.

x-server: &server
  restart: unless-stopped
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  networks: [cluster]
  # A server needs up to ten seconds to stop.
  stop_grace_period: 30s
  depends_on:
    credentials:
      condition: service_completed_successfully
  logging: &logging
    driver: json-file
    options: { max-size: 10m, max-file: "3" }

x-metadata-server: &metadata-server
  <<: *server
  image: distribute/metadata-server:${DFS_IMAGE_TAG:-dev}
  build: { context: .., dockerfile: docker/Dockerfile, target: metadata-server }
  mem_limit: 2g
  cpus: 2
  pids_limit: 512
  healthcheck:
    test: ["CMD", "metadata-server", "--probe", "ready"]
    interval: 5s
    timeout: 5s
    retries: 3
    start_period: 60s

x-chunk-server: &chunk-server
  <<: *server
  image: distribute/chunk-server:${DFS_IMAGE_TAG:-dev}
  build: { context: .., dockerfile: docker/Dockerfile, target: chunk-server }
  mem_limit: 1g
  cpus: 2
  pids_limit: 512
  healthcheck:
    test: ["CMD", "chunk-server", "--probe", "ready"]
    interval: 5s
    timeout: 5s
    retries: 3
    start_period: 60s

x-gateway: &gateway
  <<: *server
  image: distribute/gateway:${DFS_IMAGE_TAG:-dev}
  build: { context: .., dockerfile: docker/Dockerfile, target: gateway }
  mem_limit: 768m
  cpus: 2
  pids_limit: 512
  healthcheck:
    test: ["CMD", "gateway", "--probe", "ready"]
    interval: 5s
    timeout: 5s
    retries: 3
    start_period: 60s

x-metadata-environment: &metadata-environment
  DFS_INITIAL_MEMBERS: m1=m1:8080,m2=m2:8080,m3=m3:8080
  DFS_LOG_LEVEL: ${DFS_LOG_LEVEL:-info}

x-chunk-environment: &chunk-environment
  DFS_METADATA: m1:8080,m2:8080,m3:8080
  DFS_CAPACITY: ${DFS_CAPACITY:-0}
  DFS_SEGMENT_BYTES: ${DFS_SEGMENT_BYTES:-268435456}
  DFS_LOG_LEVEL: ${DFS_LOG_LEVEL:-info}

services:
  # Makes the missing keys and certificates, and ends. It runs as root, so that servers cannot change their keys, and in the
  # group of the servers, so that they can read them. It has no network.
  credentials:
    image: distribute/dfsctl:${DFS_IMAGE_TAG:-dev}
    build: { context: .., dockerfile: docker/Dockerfile, target: dfsctl }
    user: "0:10001"
    network_mode: none
    read_only: true
    cap_drop: [ALL]
    security_opt: ["no-new-privileges:true"]
    mem_limit: 256m
    logging: *logging
    command:
      - pki
      - init
      - /credentials
      - --keep
      - --group-read
      - --metadata=m1=m1:8080,m2=m2:8080,m3=m3:8080
      - --chunk-server=n1=n1,n2=n2,n3=n3
      - --gateway=g1=g1,b1=b1
    # Each server has its keys in its own volume, and sees no other.
    volumes:
      - credentials:/credentials
      - m1-credentials:/credentials/m1
      - m2-credentials:/credentials/m2
      - m3-credentials:/credentials/m3
      - n1-credentials:/credentials/n1
      - n2-credentials:/credentials/n2
      - n3-credentials:/credentials/n3
      - g1-credentials:/credentials/g1
      - b1-credentials:/credentials/b1
      - client-credentials:/credentials/client

  m1:
    <<: *metadata-server
    environment: { <<: *metadata-environment, DFS_ID: m1, DFS_ADVERTISE: "m1:8080" }
    volumes: ["m1-credentials:/etc/dfs:ro", "m1-data:/data"]
    ports: ["127.0.0.1:${DFS_PORT:-8080}:8080"]
  m2:
    <<: *metadata-server
    environment: { <<: *metadata-environment, DFS_ID: m2, DFS_ADVERTISE: "m2:8080" }
    volumes: ["m2-credentials:/etc/dfs:ro", "m2-data:/data"]
  m3:
    <<: *metadata-server
    environment: { <<: *metadata-environment, DFS_ID: m3, DFS_ADVERTISE: "m3:8080" }
    volumes: ["m3-credentials:/etc/dfs:ro", "m3-data:/data"]

  n1:
    <<: *chunk-server
    environment: { <<: *chunk-environment, DFS_ID: n1, DFS_DOMAIN: n1, DFS_ADVERTISE: "n1:3001" }
    volumes: ["n1-credentials:/etc/dfs:ro", "n1-data:/data"]
  n2:
    <<: *chunk-server
    environment: { <<: *chunk-environment, DFS_ID: n2, DFS_DOMAIN: n2, DFS_ADVERTISE: "n2:3001" }
    volumes: ["n2-credentials:/etc/dfs:ro", "n2-data:/data"]
  n3:
    <<: *chunk-server
    environment: { <<: *chunk-environment, DFS_ID: n3, DFS_DOMAIN: n3, DFS_ADVERTISE: "n3:3001" }
    volumes: ["n3-credentials:/etc/dfs:ro", "n3-data:/data"]

  g1:
    <<: *gateway
    environment:
      DFS_ID: g1
      DFS_METADATA: m1:8080,m2:8080,m3:8080
      DFS_LOG_LEVEL: ${DFS_LOG_LEVEL:-info}
      DFS_CONSOLE_LISTEN: 0.0.0.0:9002
      DFS_CONSOLE_URL: https://localhost:${DFS_CONSOLE_PORT:-9002}
      DFS_WEB_URL: https://localhost:${DFS_WEB_PORT:-9001}
      DFS_S3_URL: https://localhost:${DFS_S3_PORT:-9000}
      # b1:9002 if the bridge runs, else nothing.
      DFS_BRIDGE: ${DFS_BRIDGE:-}
    volumes: ["g1-credentials:/etc/dfs:ro"]
    ports:
      - "127.0.0.1:${DFS_S3_PORT:-9000}:9000"
      - "127.0.0.1:${DFS_WEB_PORT:-9001}:9001"
      - "127.0.0.1:${DFS_CONSOLE_PORT:-9002}:9002"

  # The bridge to IPFS. Starts only with the profile `ipfs`, and talks to no other peer before DFS_BOOTSTRAP names some.
  b1:
    <<: *server
    image: distribute/ipfs-bridge:${DFS_IMAGE_TAG:-dev}
    build: { context: .., dockerfile: docker/Dockerfile, target: ipfs-bridge }
    profiles: [ipfs]
    mem_limit: 768m
    cpus: 2
    pids_limit: 512
    healthcheck:
      test: ["CMD", "ipfs-bridge", "--probe", "ready"]
      interval: 5s
      timeout: 5s
      retries: 3
      start_period: 60s
    environment:
      DFS_ID: b1
      DFS_METADATA: m1:8080,m2:8080,m3:8080
      DFS_LOG_LEVEL: ${DFS_LOG_LEVEL:-info}
      DFS_BOOTSTRAP: ${DFS_BOOTSTRAP:-}
      DFS_ADVERTISE: ${DFS_ADVERTISE:-}
    # The volume has the key by which other peers know this one.
    volumes: ["b1-credentials:/etc/dfs:ro", "b1-data:/data"]
    ports: ["${DFS_PEER_ADDRESS:-127.0.0.1:4001}:4001/tcp", "${DFS_PEER_ADDRESS:-127.0.0.1:4001}:4001/udp"]

  # Starts only with a command: docker compose run --rm -T dfsctl ls dfs://
  dfsctl:
    image: distribute/dfsctl:${DFS_IMAGE_TAG:-dev}
    build: { context: .., dockerfile: docker/Dockerfile, target: dfsctl }
    profiles: [tools]
    read_only: true
    cap_drop: [ALL]
    security_opt: ["no-new-privileges:true"]
    networks: [cluster]
    mem_limit: 1g
    logging: *logging
    tmpfs: ["/tmp:mode=1777"]
    volumes: ["client-credentials:/etc/dfs:ro"]

networks:
  cluster:

volumes:
  credentials:
  client-credentials:
  m1-credentials:
  m2-credentials:
  m3-credentials:
  n1-credentials:
  n2-credentials:
  n3-credentials:
  g1-credentials:
  b1-credentials:
  m1-data:
  m2-data:
  m3-data:
  n1-data:
  n2-data:
  n3-data:
  b1-data:

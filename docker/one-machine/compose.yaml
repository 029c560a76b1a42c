services:
  dfs:
    image: distribute/server:${DFS_IMAGE_TAG:-dev}
    build: { context: ../.., dockerfile: docker/Dockerfile, target: server }
    environment: [DFS_ROOT_USER, DFS_ROOT_PASSWORD, DFS_BUCKETS, DFS_SERVE_HOST]
    ports: ["9000-9002:9000-9002"]
    volumes: ["dfs-data:/data"]
    restart: unless-stopped
    stop_grace_period: 60s
volumes: { dfs-data: {} }

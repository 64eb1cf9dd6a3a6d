# Three Atoll nodes for development (docs/deploy/containers.md). Build the image first.
name: atoll

x-container: &container
  image: ${ATOLL_IMAGE:-atoll}
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]

x-node: &node
  <<: *container
  depends_on:
    setup:
      condition: service_completed_successfully
  environment: &environment
    ATOLL_PROFILE: /setup/config/client.toml
    ATOLL_CLUSTER_EXISTS: ${ATOLL_CLUSTER_EXISTS:-false}
  healthcheck:
    test: [CMD, curl, --silent, --fail-with-body, --noproxy, "*", "http://127.0.0.1:7401/readyz"]
    interval: 5s
    start_period: 1m
  restart: unless-stopped
  stop_grace_period: 2m

services:
  setup:
    <<: *container
    entrypoint: [/usr/lib/atoll/configure-trial]
    command: [/var/lib/atoll/config, /var/lib/atoll, node-1=node-1, node-2=node-2, node-3=node-3]
    # A new volume inherits the owner of this directory in the image.
    volumes: ["setup:/var/lib/atoll"]
  node-1:
    <<: *node
    command: [node, --config, /setup/config/node-1.toml]
    environment:
      <<: *environment
      ATOLL_TRIAL_REDIS: "1"
    ports: ["127.0.0.1:7480:7480", "127.0.0.1:7380:6379"]
    volumes: ["setup:/setup:ro", "node-1:/var/lib/atoll"]
  node-2:
    <<: *node
    command: [node, --config, /setup/config/node-2.toml]
    ports: ["127.0.0.1:7481:7480", "127.0.0.1:7381:6379"]
    volumes: ["setup:/setup:ro", "node-2:/var/lib/atoll"]
  node-3:
    <<: *node
    command: [node, --config, /setup/config/node-3.toml]
    ports: ["127.0.0.1:7482:7480", "127.0.0.1:7382:6379"]
    volumes: ["setup:/setup:ro", "node-3:/var/lib/atoll"]

volumes:
  setup:
  node-1:
  node-2:
  node-3:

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
    profile:
      condition: service_completed_successfully
  environment: &environment
    ATOLL_PROFILE: /setup/config/client.toml
    ATOLL_CLUSTER_EXISTS: ${ATOLL_CLUSTER_EXISTS:-false}
    ATOLL_TRIAL_PASSWORD: ${ATOLL_TRIAL_PASSWORD:-}
  healthcheck:
    test: [CMD, /usr/lib/atoll/check-trial]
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
  # The profile for applications. Root owns its key, so that any user with group 999 can use it.
  profile:
    <<: *container
    depends_on:
      setup:
        condition: service_completed_successfully
    entrypoint: [/usr/lib/atoll/export-trial-profile]
    command: [/setup/config, /profile]
    user: "0:999"
    # For reading the CA's key, which belongs to user 999.
    cap_add: [DAC_OVERRIDE]
    volumes: ["setup:/setup:ro", "profile:/profile"]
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
  profile:
  node-1:
  node-2:
  node-3:

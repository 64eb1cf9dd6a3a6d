# A web application beside a trial node (docs/deploy/containers.md). Build the Atoll image first.
name: atoll-example

services:
  atoll:
    image: ${ATOLL_IMAGE:-atoll}
    environment:
      # This default is public. Before you publish a port of this service, set your own:
      #   echo "ATOLL_TRIAL_PASSWORD=atoll_$(openssl rand -hex 32)" >>.env
      ATOLL_TRIAL_PASSWORD: &password ${ATOLL_TRIAL_PASSWORD:-atoll_0000000000000000000000000000000000000000000000000000000000000000}
    healthcheck:
      test: [CMD, /usr/lib/atoll/check-trial]
      interval: 5s
      start_period: 1m
    stop_grace_period: 2m
    volumes: ["data:/var/lib/atoll"]

  app:
    build:
      context: .
      dockerfile: Containerfile
    depends_on:
      atoll:
        condition: service_healthy
    environment:
      REDIS_URL: redis://trial@atoll:6379/0
      REDIS_PASSWORD: *password
    ports: ["127.0.0.1:8000:8000"]

volumes:
  data:

# Selvage on one machine: an origin, an edge, and Jaeger.
#
#   docker compose up --detach --build
#   docker compose exec origin /selvage key new studio    # prints a key for publishers
#
# Publish to rtmp://HOST/live/a?key=KEY, watch at http://HOST:1935/live/a, and open Jaeger at http://127.0.0.1:16686.
name: selvage

x-selvage: &selvage
  image: localhost/selvage:0.6.0
  restart: unless-stopped
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  # Longer than drain_grace.
  stop_grace_period: 45s
  # The origin generates the link secret and the admin token in selvage-data. The edge and commands find them there.
  working_dir: /var/lib/selvage

x-environment: &environment
  SELVAGE_ADMIN__LISTEN: 127.0.0.1:9352
  SELVAGE_TRACE__ENDPOINT: http://jaeger:4317

services:
  origin:
    <<: *selvage
    build: {context: ., dockerfile: helm/image/Containerfile}
    command: [origin, --id, origin-0, --data, /var/lib/selvage]
    environment: *environment
    volumes: ["data:/var/lib/selvage"]
    healthcheck:
      test: [CMD, /selvage, probe, ready, --http, "127.0.0.1:9351"]
      interval: 5s
      start_period: 60s

  edge:
    <<: *selvage
    # The origin's build makes the image.
    pull_policy: never
    command: [edge, --id, edge-0, --origins, "origin:9350"]
    environment: *environment
    volumes: ["data:/var/lib/selvage:ro"]
    ports: ["1935:1935/tcp", "1935:1935/udp"]
    depends_on:
      origin: {condition: service_healthy}
    healthcheck:
      test: [CMD, /selvage, probe, ready, --http, "127.0.0.1:8080"]
      interval: 5s

  # It keeps traces in memory. Its page has no login, so only this machine can open it.
  jaeger:
    image: cr.jaegertracing.io/jaegertracing/jaeger:2.15.0
    restart: unless-stopped
    mem_limit: 1g
    ports: ["127.0.0.1:16686:16686"]

volumes:
  data:

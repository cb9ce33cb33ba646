# Runs three nodes on this machine: docker compose -f deploy/compose.yaml up --build --detach
# Sends a command to them:          docker compose -f deploy/compose.yaml run --rm ferry cluster
#
# At the first start, `ferry setup` writes the certificates, the API key and the configuration of the
# nodes to the volume `setup`. Each container can only read its own folder there.
# Requires Docker Engine 26 or later. docs/operate/containers.md has the manual.
x-container: &container
  image: ferry
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]

x-node: &node
  <<: *container
  pull_policy: never
  command: serve --config /etc/ferry/ferry.toml
  depends_on: { setup: { condition: service_completed_successfully } }
  restart: unless-stopped
  stop_grace_period: 30s
  ulimits:
    nofile: 65536
  # Shows that the node answers, not that it has a leader. The wget of BusyBox cannot use the TLS of
  # a node, so the answer is an error.
  healthcheck:
    test: wget -Y off -O /dev/null http://127.0.0.1:7101/livez 2>&1 | grep -q HTTP/
    interval: 10s
    timeout: 5s
    start_period: 5m
    start_interval: 1s

services:
  # The only service with `build`, because parallel builds of one tag can collide.
  setup:
    <<: *container
    build:
      context: ..
      dockerfile: deploy/Dockerfile
      args: [FERRY_COMMIT]
    entrypoint: ["sh", "-c"]
    command:
      - >-
        test -e /var/lib/ferry/cluster.toml
        || ferry setup --cluster compose node-1 node-2 node-3 --name localhost --name 127.0.0.1 --to /var/lib/ferry
    volumes: ["setup:/var/lib/ferry"]

  node-1:
    <<: *node
    ports: ["127.0.0.1:7101:7101"]
    volumes:
      - data-1:/var/lib/ferry
      - { type: volume, source: setup, target: /etc/ferry, read_only: true, volume: { subpath: node-1 } }
  node-2:
    <<: *node
    ports: ["127.0.0.1:7102:7101"]
    volumes:
      - data-2:/var/lib/ferry
      - { type: volume, source: setup, target: /etc/ferry, read_only: true, volume: { subpath: node-2 } }
  node-3:
    <<: *node
    ports: ["127.0.0.1:7103:7101"]
    volumes:
      - data-3:/var/lib/ferry
      - { type: volume, source: setup, target: /etc/ferry, read_only: true, volume: { subpath: node-3 } }

  # Runs client commands. Not started by `docker compose up`.
  ferry:
    <<: *container
    pull_policy: never
    profiles: [client]
    # For `ferry work`: a folder for progress files, and a process that reaps orphans.
    tmpfs: [/tmp]
    init: true
    environment:
      FERRY_SERVER: https://node-1:7101,https://node-2:7101,https://node-3:7101
      FERRY_AUTHORITY: /etc/ferry/authority.pem
      FERRY_API_KEY_FILE: /etc/ferry/operator.key
    volumes:
      - { type: volume, source: setup, target: /etc/ferry, read_only: true, volume: { subpath: client } }

volumes:
  setup:
  data-1:
  data-2:
  data-3:

# Quorate with a standby, and Temporal on PostgreSQL. docs/reference/compose.md has the steps; in short, in this directory:
#
#   (umask 077; echo "POSTGRES_PASSWORD=$(openssl rand -hex 24)" > .env)
#   docker compose build daemon
#   docker compose run --rm init USER@HOST --identity /etc/quorate/id_ed25519 --store s3://BUCKET/PREFIX
#   docker compose up --detach --wait
#
# Do not run it on a node of a cluster that it protects: it would go down with what it has to restore.
name: quorate

x-locked-down: &locked-down
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]

x-logging: &logging
  driver: json-file
  options: {max-size: 10m, max-file: "5"}

x-quorate: &quorate
  <<: *locked-down
  image: ${QUORATE_IMAGE:-quorate}
  read_only: true
  tmpfs: [/tmp]

x-daemon: &daemon
  <<: *quorate
  # Both daemons wait for their turn. Without --standby, the first one could not come back after a takeover.
  command: [up, --standby]
  restart: unless-stopped
  stop_grace_period: 60s
  logging: *logging
  networks: [default, temporal]

x-temporal-tools: &temporal-tools
  <<: *locked-down
  image: ${TEMPORAL_TOOLS_IMAGE:-temporalio/admin-tools:1.29.1-tctl-1.18.4-cli-1.5.0}
  entrypoint: [/bin/sh]
  networks: [temporal]

x-password: &password ${POSTGRES_PASSWORD:?there is no default password. Write one into the file .env, see docs/reference/compose.md}

x-inventory: &inventory ${QUORATE_CONFIG_DIR:-/etc/quorate}:/etc/quorate

services:
  daemon:
    <<: *daemon
    build: {context: ../.., dockerfile: deploy/container/Dockerfile}
    hostname: daemon
    depends_on:
      namespace: {condition: service_completed_successfully}
    ports: ["127.0.0.1:${DAEMON_METRICS_PORT:-9642}:9642"]
    volumes:
      - *inventory
      - daemon-state:/var/lib/quorate
      - backups:/var/backups/quorate
      - temporal-tls:/etc/temporal-tls:ro

  standby:
    <<: *daemon
    hostname: standby
    depends_on:
      daemon: {condition: service_healthy}
      signing-key: {condition: service_completed_successfully}
    ports: ["127.0.0.1:${STANDBY_METRICS_PORT:-9643}:9642"]
    volumes:
      - *inventory
      - standby-state:/var/lib/quorate
      - backups:/var/backups/quorate
      - temporal-tls:/etc/temporal-tls:ro

  # `quorate init` with the paths and the Temporal server of this file. `up` does not start it.
  init:
    <<: *quorate
    profiles: [init]
    entrypoint: [tini, -g, --, /bin/sh, /init.sh]
    healthcheck: {disable: true}
    volumes:
      - ./init.sh:/init.sh:ro
      - ./temporal.yaml:/temporal.yaml:ro
      - *inventory
      - daemon-state:/var/lib/quorate
      - backups:/var/backups/quorate

  postgresql:
    image: ${POSTGRES_IMAGE:-postgres:15-bookworm}
    restart: unless-stopped
    logging: *logging
    networks: [temporal]
    environment:
      POSTGRES_USER: temporal
      POSTGRES_PASSWORD: *password
    volumes: ["postgresql:/var/lib/postgresql/data"]
    healthcheck:
      # Over TCP, because the image first runs a temporary server that listens only on a Unix socket.
      test: [CMD, pg_isready, --host, 127.0.0.1, --username, temporal]
      interval: 5s
      start_period: 120s

  # Whoever can use Temporal can order any step from the daemons, and every account of this machine can reach the
  # address of a container. So Temporal asks for a client certificate.
  temporal:
    <<: *locked-down
    image: ${TEMPORAL_IMAGE:-temporalio/server:1.29.1}
    restart: unless-stopped
    logging: *logging
    networks: [temporal]
    depends_on:
      certificates: {condition: service_completed_successfully}
      schema: {condition: service_completed_successfully}
    environment:
      DB: postgres12
      DB_PORT: "5432"
      POSTGRES_SEEDS: postgresql
      POSTGRES_USER: temporal
      POSTGRES_PWD: *password
      BIND_ON_IP: 0.0.0.0
      LOG_LEVEL: warn
      TEMPORAL_TLS_REQUIRE_CLIENT_AUTH: "true"
      TEMPORAL_TLS_SERVER_CA_CERT: /etc/temporal-tls/ca.crt
      TEMPORAL_TLS_SERVER_CERT: /etc/temporal-tls/temporal.crt
      TEMPORAL_TLS_SERVER_KEY: /etc/temporal-tls/temporal.key
      TEMPORAL_TLS_INTERNODE_SERVER_NAME: temporal
      TEMPORAL_TLS_CLIENT1_CA_CERT: /etc/temporal-tls/ca.crt
      TEMPORAL_TLS_CLIENT2_CA_CERT: /etc/temporal-tls/ca.crt
      TEMPORAL_TLS_FRONTEND_CERT: /etc/temporal-tls/temporal.crt
      TEMPORAL_TLS_FRONTEND_KEY: /etc/temporal-tls/temporal.key
      TEMPORAL_TLS_FRONTEND_SERVER_NAME: temporal
    volumes: ["temporal-tls:/etc/temporal-tls:ro"]
    healthcheck:
      test: [CMD, nc, -z, 127.0.0.1, "7233"]
      interval: 5s
      start_period: 120s

  # The following services run at every `up` and then end. They do not change what exists already.
  certificates:
    <<: *quorate
    entrypoint: [/bin/sh]
    command: [/make-certificates.sh]
    network_mode: none
    healthcheck: {disable: true}
    volumes:
      - ./make-certificates.sh:/make-certificates.sh:ro
      - temporal-tls:/var/lib/quorate

  signing-key:
    <<: *quorate
    entrypoint: [/bin/sh]
    command: [/share-signing-key.sh]
    network_mode: none
    healthcheck: {disable: true}
    volumes:
      - ./share-signing-key.sh:/share-signing-key.sh:ro
      - daemon-state:/mnt/daemon:ro
      - standby-state:/var/lib/quorate

  schema:
    <<: *temporal-tools
    command: [/set-up-schema.sh]
    depends_on:
      postgresql: {condition: service_healthy}
    environment:
      SQL_PASSWORD: *password
    volumes: ["./set-up-schema.sh:/set-up-schema.sh:ro"]

  namespace:
    <<: *temporal-tools
    command: [/set-up-namespace.sh]
    depends_on:
      temporal: {condition: service_healthy}
    volumes:
      - ./set-up-namespace.sh:/set-up-namespace.sh:ro
      - temporal-tls:/etc/temporal-tls:ro

networks:
  temporal: {internal: true}

volumes:
  daemon-state:
  standby-state:
  backups:  # used only if the inventory has the store `directory: /var/backups/quorate`
  postgresql:
  temporal-tls:

# A MariaDB pair with automatic failover. See docs/guides/containers.md.
#
#     docker compose -f mariadb.yaml up -d
#
# Applications connect to 127.0.0.1:3306, or from this project's containers to db:3306, as user and to database "app".
name: witness-mariadb
include: [witness.yaml]

x-host: &host
  image: localhost/witnessd-mariadb
  pull_policy: never
  restart: unless-stopped
  cap_add: [NET_ADMIN, SYS_PTRACE] # for the fence, and to find the database's processes
  stop_grace_period: 100s # a primary first hands over
  environment:
    MARIADB_DATABASE: app
    MARIADB_USER: app
    MARIADB_PASSWORD_FILE: /var/lib/mysql/.witness-agent/password
  healthcheck: {test: [CMD, witness-agent, container, health], interval: 5s, start_period: 5m}
  depends_on: [w1, w2, w3]

services:
  db1:
    <<: *host
    build:
      context: ../..
      dockerfile: deploy/container/Containerfile
      target: host
      args: {PROGRAMS: source, BASE: "docker.io/library/mariadb:11.8"}
    hostname: db1
    command: ["--witness=w1,w2,w3", --address=db1-replication, --partner=db2-replication]
    volumes: ["db1:/var/lib/mysql"]
    networks: {default: {}, replication: {aliases: [db1-replication]}}

  db2:
    <<: *host
    hostname: db2
    command: ["--witness=w1,w2,w3", --address=db2-replication, --partner=db1-replication, --mirror]
    volumes: ["db2:/var/lib/mysql"]
    networks: {default: {}, replication: {aliases: [db2-replication]}}

  # The one address of the primary.
  db:
    image: docker.io/library/haproxy:lts
    restart: unless-stopped
    stop_signal: SIGTERM # the image's default waits for all sessions to end
    environment: {PORT: "3306"}
    volumes: ["./haproxy.cfg:/usr/local/etc/haproxy/haproxy.cfg:ro,z"]
    ports: ["127.0.0.1:${DB_PORT:-3306}:3306"]

# What compose.yaml and mariadb.yaml share: three witness nodes, their certificates, the pair's definition and the console.

x-program: &program
  image: localhost/witnessd
  pull_policy: never
  restart: unless-stopped
  depends_on:
    provision: {condition: service_completed_successfully}

x-node: &node
  <<: *program
  command: [run, --config, /var/lib/witnessd/etc/witnessd.yaml]

x-admin: &admin
  <<: *program
  entrypoint: [witnessctl]
  environment: {XDG_CONFIG_HOME: /admin}
  volumes: ["admin:/admin:ro", "./pair.yaml:/pair.yaml:ro,z"]

services:
  # Generates certificates and the database's password, and renews the certificates. It runs at every "up".
  provision:
    image: localhost/witnessd
    pull_policy: never
    build: {context: ../.., dockerfile: deploy/container/Containerfile, args: {PROGRAMS: source}}
    entrypoint: [witnessctl, witness, provision, /volumes, "--nodes=w1,w2,w3", "--hosts=db1,db2"]
    network_mode: none
    volumes: ["w1:/volumes/w1", "w2:/volumes/w2", "w3:/volumes/w3", "db1:/volumes/db1", "db2:/volumes/db2", "admin:/volumes/admin"]

  w1: {<<: *node, hostname: w1, volumes: ["w1:/var/lib/witnessd"]}
  w2: {<<: *node, hostname: w2, volumes: ["w2:/var/lib/witnessd"]}
  w3: {<<: *node, hostname: w3, volumes: ["w3:/var/lib/witnessd"]}

  # Creates the pair, or applies your edits of pair.yaml, and exits.
  pair:
    <<: *admin
    command: [apply, -f, /pair.yaml]
    restart: on-failure

  # Its log has the address to open. For commands: docker compose exec console witnessctl status
  console:
    <<: *admin
    command: [console, --address, 0.0.0.0, --port, "${CONSOLE_PORT:-7480}"]
    ports: ["127.0.0.1:${CONSOLE_PORT:-7480}:${CONSOLE_PORT:-7480}"]

networks:
  # A fence admits the partner's address even without a lease, and addresses change with every restart. Connect nothing
  # but db1 and db2 to this network, so that no other container can ever get such an address.
  replication: {internal: true}

volumes: {w1: {}, w2: {}, w3: {}, db1: {}, db2: {}, admin: {}}

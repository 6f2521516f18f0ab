scope: sales
name: $name
restapi: {listen: "$address:8008", connect_address: "$address:8008"}
etcd3: {hosts: "$etcd"}
watchdog: {mode: "off"} # the device would be the real machine's
bootstrap:
  dcs:
    # The lowest values that Patroni's manual allows.
    ttl: 20
    loop_wait: 1
    retry_timeout: 3
    primary_start_timeout: 0
    synchronous_mode: true
    postgresql: {use_pg_rewind: true, parameters: $settings}
  initdb: [no-sync]
postgresql:
  listen: 0.0.0.0:5432
  connect_address: $address:5432
  data_dir: $data
  config_dir: $config
  bin_dir: $bin
  pgpass: $home/pgpass
  use_unix_socket: true
  basebackup: {checkpoint: fast}
  authentication:
    superuser: {username: postgres}
    replication: {username: replicator, password: test}
  parameters: {unix_socket_directories: $socket}
  pg_hba:
    - local all all peer
    - host all postgres,workload samenet trust
    - host replication replicator samenet scram-sha-256

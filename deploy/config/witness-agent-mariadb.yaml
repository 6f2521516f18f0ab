# Configuration of witness-agent for MariaDB 10.11 or 11.8. See witness-agent.yaml for the other keys. Every key of the
# mariadb section is shown with its default, except those marked "site", which you must set.

# The name of this host in pairs. (site)
host: db1
witness:
  endpoints: ["witness1:7401", "witness2:7401", "witness3:7401"] # (site)
link:
  advertise: "db1:7412" # (site)

instances:
  - name: main
    engine: mariadb
    vip:
      # Virtual IP addresses that follow the primary, such as [10.0.0.9]. Use the same list on both hosts.
      addresses: []
    mariadb:
      # Directory of mariadbd, mariadb-binlog, mariadb-backup and mbstream; empty: the standard locations.
      bin_dir: ""
      # A release series newer than 11.8, such as "12.3", to accept although the agent has not been tested with it.
      allow_untested_version: ""
      # The parent directory must have space for a second copy, because a clone is written next to data_dir and then
      # replaces it. (site)
      data_dir: /var/lib/mysql
      # The server's option file; empty: its default files. Each instance on a host needs its own.
      config_file: ""
      # Error log of a server that the agent starts; empty: its own log_error, or else data_dir + ".log".
      log_file: ""
      # Where the server listens, and how the partner's server reaches it (empty: as listen). (site)
      listen: "db1:3306"
      advertise: ""
      # More addresses with the same port, such as "10.0.0.1, ::1". With listen, they override bind_address.
      listen_addresses: ""
      # The server's socket, for the agent's own connections.
      socket: /run/mysqld/mysqld.sock
      os_user: mysql
      # The agent's account, which needs all privileges, and its password file; empty: unix_socket authentication, as on
      # Debian.
      user: root
      password_file: ""
      # The replication account, which the agent creates, and its password file. The password must match on both hosts;
      # empty: the agents generate one and share it.
      replication_user: witness_replication
      replication_password_file: ""
      # Replication uses TLS, and trusts the certificate that the primary's agent sends. To trust only your own CA, name
      # it here, with the mirror's client certificate if the primary requires one.
      replication_tls:
        ca: ""
        cert: ""
        key: ""
      # How durable a commit is on the mirror before it is acknowledged:
      #   disk    synced to disk: survives even a power loss on both hosts at once
      #   memory  in the page cache: several times the throughput, but survives only the loss of one host
      mirror_sync: disk
      rejoin:
        # If a former primary cannot resume replication, allow a clone to replace its data directory.
        allow_clone: true
        # How many replaced data directories to keep, newest first. This counts only directories that provably hold no
        # unique commits; the others are never deleted automatically.
        keep_diverged: 1
        # Rate limit for a clone ("100M" is 100 MB/s); empty: no limit.
        clone_rate: ""
      # Settings that override the option files when the agent starts the server.
      settings: {}
      # Environment variables for a server that the agent starts, such as TZ or LD_PRELOAD. They override the variables
      # saved from an adopted server.
      environment: {}

# The instances of witness-agent on a host with MariaDB 10.11 or 11.8. The other keys are as in witness-agent.yaml. Every
# key of the mariadb section is shown with its default, but for those marked "site".

# The name of this host, as pairs name it. (site)
host: db1
witness:
  endpoints: ["witness1:7401", "witness2:7401", "witness3:7401"] # (site)
link:
  advertise: "db1:7412" # (site)

instances:
  - name: main
    engine: mariadb
    mariadb:
      # Directory of mariadbd, mariadb-binlog, mariadb-backup and mbstream; empty: where packages put them.
      bin_dir: ""
      # Its parent must have room for a second copy, because a clone is made beside it and then replaces it. (site)
      data_dir: /var/lib/mysql
      # The administrator's option file; empty: those that the server reads by itself. Each of several instances on one
      # host needs its own.
      config_file: ""
      # Where the standard error of a server goes that the agent starts; empty: data_dir + ".log".
      log_file: ""
      # Where the server listens, and how the partner's server reaches it (empty: as listen). (site)
      listen: "db1:3306"
      advertise: ""
      # The server's socket, for the agent's own connections.
      socket: /run/mysqld/mysqld.sock
      os_user: mysql
      # The account as which the agent connects, which may do everything, and the file with its password; empty: the
      # socket tells who connects, as on Debian.
      user: root
      password_file: ""
      # The account as which a mirror connects to its primary. The agent makes it. Its password is in a file, the same on
      # both hosts; empty: the agents make one up and share it.
      replication_user: witness_replication
      replication_password_file: ""
      # TLS for this connection: the file of the authority that signed the primary's certificate (empty: no TLS), and the
      # mirror's own certificate, if the primary asks for one.
      replication_tls:
        ca: ""
        cert: ""
        key: ""
      # What the mirror has done with a commit before a client hears of it:
      #   memory  its operating system has it: nothing is lost with one host, whichever it is
      #   disk    it is on its disk: nothing is lost either if both hosts lose power at once, for a fraction of the commits
      #           that a second can hold
      mirror_sync: memory
      rejoin:
        # An old primary first attaches as it is; if that cannot help, a new clone may replace the data directory.
        allow_clone: true
        # How many replaced data directories stay beside the new one, newest first.
        keep_diverged: 1
        # What a clone may read of the primary in a second ("100M" is 100 MB/s); empty: no limit.
        clone_rate: ""
      # Settings that override the option files when the agent starts the server.
      settings: {}
      # Environment variables for a server that the agent starts, such as TZ or LD_PRELOAD. They override those of the
      # server that the agent took over, which it keeps.
      environment: {}

//go:build linux

package main

import (
	"cmp"
	"context"
	"time"

	"github.com/go-sql-driver/mysql"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/witnessd/witnessd/test/workload"
)

// An engine holds the database-specific parts of the test.
type engine struct {
	name     string
	image    string // suffix of the common disk's name
	unit     string // that Debian runs the server in
	site     string // script: the setup of both database hosts before the agent is installed
	primary  string // script: the application's database, on db1
	mirror   string // flags that the documentation adds to setup --mirror
	connect  func(ctx context.Context, host string, owner bool) (workload.Session, error)
	setupGap time.Duration // how long creating the pair may stop writes; 0: as the row says
	batch    string        // SQL: a table of 20,000 rows
	ping     string        // command: succeeds if the local server is up
}

var engines = map[string]engine{
	"postgres": {
		name: "postgres", unit: "postgresql@", connect: connectPostgres, ping: "pg_isready -q",
		batch: "generate_series(1, 20000)",
		site: `pg_createcluster "$(ls /usr/lib/postgresql)" main && systemctl start postgresql
cd /etc/postgresql/*/main
echo "listen_addresses = '*'" >conf.d/site.conf
echo "host app all samenet scram-sha-256" >>pg_hba.conf
systemctl restart postgresql`,
		primary: `runuser -u postgres -- psql -q <<end
create role owner superuser login password 'app';
create role workload login password 'app' in role pg_read_all_settings;
create database app
end`,
	},
	"mariadb": {
		name: "mariadb", image: "-mariadb", unit: "mariadb.service", connect: connectMariaDB, ping: "mariadb -e 'do 1'",
		setupGap: startAgain, // docs/guides/mariadb-setup.md says that commits pause
		site: `printf '[mariadbd]\nbind-address = 0.0.0.0\nlog_bin\nlog_slave_updates\nbinlog_format = ROW\n' \
	>/etc/mysql/mariadb.conf.d/90-site.cnf
systemctl disable --now mariadb.socket && systemctl restart mariadb`,
		primary: `mariadb -e "create database app; create user app identified by 'app'; grant all on app.* to app"`,
		batch:   "seq_1_to_20000",
		mirror:  " --set-aside",
	},
}

func connectPostgres(ctx context.Context, host string, owner bool) (workload.Session, error) {
	user := workload.PostgresUser + " target_session_attrs=read-write"
	if owner {
		user = "owner"
	}
	config, err := pgconn.ParseConfig("dbname=app password=app connect_timeout=2 host=" + host + " user=" + user)
	if err != nil {
		return nil, err
	}
	return workload.ConnectPostgres(ctx, config)
}

// connectMariaDB rejects a mirror for the application, as a connector with a list of hosts does.
func connectMariaDB(ctx context.Context, host string, owner bool) (workload.Session, error) {
	c := mysql.NewConfig()
	c.User, c.Passwd, c.DBName, c.Net, c.Addr = "app", "app", "app", "tcp", host+":3306"
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	s, err := workload.ConnectMariaDB(ctx, c)
	if err != nil || owner {
		return s, err
	}
	if rows, err := s.Query(ctx, "select @@read_only + 0"); err != nil || rows[0][0] != "0" {
		s.Close()
		return nil, cmp.Or(err, workload.ErrReadOnly)
	}
	return s, nil
}

package main

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"time"

	"github.com/go-sql-driver/mysql"
	"github.com/jackc/pgx/v5/pgconn"
)

// An engine holds the database-specific parts of the test.
type engine struct {
	image     string // suffix of the common disk's name
	unit      string // that Debian runs the server in
	site      string // script: the setup of both database hosts before the agent is installed
	primary   string // script: the application's database, on db1
	mirror    string // script: what the documentation asks for on db2
	connect   func(ctx context.Context) (session, error)
	setupGap  time.Duration // how long creating the pair may stop writes; 0: as the row says
	onlyGroup bool          // only the rows of the group "shutdown" support it
}

// A session is a client's connection to the host that accepts writes.
type session interface {
	// query returns the first column of each row.
	query(ctx context.Context, statement string) ([]string, error)
	close(ctx context.Context)
}

var engines = map[string]engine{
	"postgres": {
		unit: "postgresql@", connect: connectPostgres,
		site: `pg_createcluster "$(ls /usr/lib/postgresql)" main && systemctl start postgresql
cd /etc/postgresql/*/main
echo "listen_addresses = '*'" >conf.d/site.conf
echo "host app app samenet scram-sha-256" >>pg_hba.conf
systemctl restart postgresql`,
		primary: `runuser -u postgres -- psql -q <<end
create role app login password 'app';
create database app owner app;
\c app
set role app;
create table acknowledged (id bigint primary key)
end`,
	},
	"mariadb": {
		image: "-mariadb", unit: "mariadb.service", connect: connectMariaDB, onlyGroup: true,
		setupGap: startAgain, // docs/reference/mariadb.md allows some seconds
		site: `printf '[mariadbd]\nbind-address = 0.0.0.0\nlog_bin\nlog_slave_updates\nbinlog_format = ROW\n' \
	>/etc/mysql/mariadb.conf.d/90-site.cnf
systemctl disable --now mariadb.socket && systemctl restart mariadb`,
		primary: `mariadb -e "create database app; create table app.acknowledged (id bigint primary key);
	create user app identified by 'app'; grant select, insert on app.* to app"`,
		mirror: `systemctl stop mariadb && mv /var/lib/mysql /var/lib/mysql.aside &&
install -d -m 700 -o mysql -g mysql /var/lib/mysql`,
	},
}

// The application's database, as clients of a pair name it.
const application = "postgresql://app:app@db1,db2/app?target_session_attrs=read-write&connect_timeout=2"

type postgresSession struct{ conn *pgconn.PgConn }

func connectPostgres(ctx context.Context) (session, error) {
	conn, err := pgconn.Connect(ctx, application)
	return postgresSession{conn}, err
}

func (s postgresSession) close(ctx context.Context) { _ = s.conn.Close(ctx) }

func (s postgresSession) query(ctx context.Context, statement string) (column []string, err error) {
	results, err := s.conn.Exec(ctx, statement).ReadAll()
	if err != nil {
		return nil, err
	}
	for _, row := range results[0].Rows {
		column = append(column, string(row[0]))
	}
	return column, nil
}

type mariadbSession struct {
	pool *sql.DB
	conn *sql.Conn // the pool would hide a cut session by reconnecting
}

// connectMariaDB tries the hosts in order, as a connector with a list of hosts does.
func connectMariaDB(ctx context.Context) (session, error) {
	var failures []error
	for _, name := range databases {
		s, err := dialWritable(ctx, name)
		if err == nil {
			return s, nil
		}
		failures = append(failures, fmt.Errorf("%s: %w", name, err))
	}
	return nil, errors.Join(failures...)
}

func dialWritable(ctx context.Context, host string) (session, error) {
	c := mysql.NewConfig()
	c.User, c.Passwd, c.DBName, c.Net, c.Addr, c.Logger = "app", "app", "app", "tcp", host+":3306", &mysql.NopLogger{}
	connector, err := mysql.NewConnector(c)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	s := mariadbSession{pool: sql.OpenDB(connector)}
	if s.conn, err = s.pool.Conn(ctx); err != nil {
		return nil, errors.Join(err, s.pool.Close())
	}
	if readOnly, err := s.query(ctx, "select @@read_only + 0"); err != nil || readOnly[0] != "0" {
		s.close(ctx)
		return nil, errors.Join(err, errors.New("it does not accept writes"))
	}
	return s, nil
}

func (s mariadbSession) close(context.Context) {
	_ = s.conn.Close()
	_ = s.pool.Close()
}

func (s mariadbSession) query(ctx context.Context, statement string) (column []string, err error) {
	rows, err := s.conn.QueryContext(ctx, statement)
	if err != nil {
		return nil, err
	}
	defer rows.Close()
	for rows.Next() {
		var value string
		if err := rows.Scan(&value); err != nil {
			return nil, err
		}
		column = append(column, value)
	}
	return column, rows.Err()
}

//go:build linux

package main

import (
	"path"
	"regexp"
)

const (
	mariadbClient = "mariadb --no-defaults --socket=$SOCKET -NB "
	stopMariaDB   = mariadbClient + "-e shutdown; " + awaitExit
)

var mariadb = engine{
	title: "MariaDB", account: "mysql", draw: drawMariaDB,
	// A refused login goes to the error log. Positions are no settings.
	observe: mariadbClient + "--user=$MARK -e '' 2>/dev/null || true\n" + mariadbClient +
		`-e "set long_query_time = 0; do '$MARK'; set long_query_time = 10;
		show global variables where variable_name not rlike '^gtid_.*_(pos|state)$'"`,
	locate: `printf '%s\t%s\n' DATA_DIR $DATA CONFIG_DIR $CONFIG`,
	stop:   stopMariaDB,
	volatile: regexp.MustCompile(`\.(\d{6}|index|info|state|idx)$|/#sql|` +
		`/(aria_log\.|ddl[._]|ib_buffer_pool|ibtmp|tc\.log)`),
	internal: regexp.MustCompile(`^DATA_DIR/(mysql|sys|performance_schema)$|/(app|ib\w+|aria_log_control)$|\.pid$`),
}

// drawMariaDB draws no mount point at or in the data directory: the manual excludes it.
func drawMariaDB(l *layout) {
	l.port = l.setVariable("PORT", l.pick("3306", "3306", "3307"))
	data := l.setVariable("DATA", l.pick("/var/lib/mysql", "/var/lib/mysql", "/var/lib/mariadb", "/srv/sales/data"))
	l.setVariable("SOCKET", l.pick("/run/mysqld/mysqld.sock", data+"/mysql.sock", "/tmp/mysql.sock"))
	l.drawAccount("/nonexistent")
	file := "$CONFIG/50-server.cnf"
	switch l.pick("Debian", "Debian", "Red Hat", "Red Hat", "one file") {
	case "Debian":
		l.setVariable("CONFIG", "/etc/mysql/mariadb.conf.d")
		l.addf(`mkdir -p $CONFIG; cd /etc/mysql; echo "!includedir $CONFIG/" >mariadb.cnf; ln -s mariadb.cnf my.cnf`)
	case "Red Hat":
		l.setVariable("CONFIG", "/etc/my.cnf.d")
		l.addf(`mkdir $CONFIG; echo "!includedir $CONFIG" >/etc/my.cnf`)
	default:
		l.setVariable("CONFIG", "/etc/mysql")
		l.addf("mkdir $CONFIG")
		file = "$CONFIG/my.cnf"
	}
	if l.addf("own /run/mysqld"); path.Dir(data) != "/var/lib" {
		l.addf("%s %s", l.pick("own", "disk", "mkdir"), path.Dir(data))
	}
	l.drawDirectory("$DATA", "data")
	l.addf(`template=$TEMPLATES/mariadb
[ -d $template ] || {
	echo "create database app; flush privileges; create user app; grant all on app.* to app;" | sed 's/; /;\n/g' >/tmp/sql
	as_owner mariadb-install-db --no-defaults --datadir=/tmp/new --auth-root-socket-user=root --skip-test-db \
		--skip-name-resolve --extra-file=/tmp/sql --innodb-log-file-size=8M
	rm /tmp/sql; mv /tmp/new $template
}
cp -a $template/* $DATA; chown -R $OWNER:$GROUP $DATA/`)
	l.drawAttributes("$DATA", "700", "750", "755")
	l.appendLines(file, append([]string{
		l.pick("[mysqld]", "[mariadbd]", "[server]"), "datadir = $DATA", "port = $PORT", "socket = $SOCKET",
		"bind-address = " + l.drawAddresses("127.0.0.1"), "skip-name-resolve", "innodb_buffer_pool_size = 32M",
		"innodb_log_file_size = 8M",
	}, drawMariaDBPaths(l)...)...)
	if l.plan.tuned {
		l.appendLines(file, "expire_logs_days = 30", "slave_parallel_threads = 2")
	}
	l.drawConfigFile(file, true, "root")
	if !l.first && l.oneIn(3) {
		l.addf("rm $DATA/*_upgrade_info") // It would be missed after the administrator has deleted it.
		l.vacate = stopMariaDB + "find $DATA/ -mindepth 1 -delete"
	} else {
		l.drawStrayFiles("$DATA")
		drawStorage(l, file)
	}
	l.start = "as_owner setsid mariadbd &>/dev/null &\nuntil " + mariadbClient +
		"-e '' 2>/dev/null; do kill -0 $!; sleep 0.2; done"
	l.addf("%s", l.start)
}

// drawStorage moves some of the database out of the data directory.
func drawStorage(l *layout, optionFile string) {
	for _, part := range []struct{ name, files, option string }{
		{"redo", "ib_logfile0", "innodb_log_group_home_dir"}, {"system", "ibdata1", "innodb_data_home_dir"},
		{"aria", "aria_log*", "aria_log_dir_path"},
	} {
		if dir := "/srv/" + part.name; l.oneIn(4) {
			l.drawDirectory(dir, part.name)
			l.drawAttributes(dir, "700", "750")
			l.addf("mv $DATA/%s %s/", part.files, dir)
			l.appendLines(optionFile, part.option+" = "+dir)
		}
	}
	if l.oneIn(4) {
		l.addf("disk /mnt/tables; mv $DATA/app /mnt/tables; ln -s /mnt/tables/app $DATA")
	}
}

func drawMariaDBPaths(l *layout) []string {
	for _, dir := range []string{"/var/log/mariadb", "/srv/binlog", "/srv/relay", "/srv/temp"} {
		l.drawDirectory(dir, path.Base(dir))
		l.drawAttributes(dir, "700", "750", "2750")
		l.drawStrayFiles(dir)
	}
	return []string{
		l.pick("", "pid-file = /run/mysqld/mysqld.pid"),
		l.pick("", "tmpdir = /srv/temp"),
		l.pick("", "log-bin", "log_bin = sales-bin", "log_bin = ./sales-bin", "log_bin = /srv/binlog/$HOSTNAME",
			"log-bin = /srv/binlog/bin"),
		l.pick("", "log_slave_updates"),
		l.pick("", "relay_log = /srv/relay/relay"),
		l.pick("", "log-error", "log_error = errors.log", "log-error = /var/log/mariadb/mariadb.log"),
		l.pick("", "slow_query_log", "slow_query_log\nslow_query_log_file = /var/log/mariadb/slow.log"),
		l.pick("", "", "extra_port = 3399"),
	}
}

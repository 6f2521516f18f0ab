package container

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"syscall"

	"github.com/witnessd/witnessd/internal/agentfile"
)

// mariaDBImage is the official mariadb image.
type mariaDBImage struct{}

// mariaDBOptions comes before the files that users mount there, so that theirs win.
const mariaDBOptions = "/etc/mysql/mariadb.conf.d/60-witness-container.cnf"

func (mariaDBImage) userName() string        { return "mysql" }
func (mariaDBImage) officialDataDir() string { return "/var/lib/mysql" }
func (mariaDBImage) dataMarker() string      { return "mysql" }
func (mariaDBImage) gateMarker() string      { return agentfile.MariaDBMeta }

func (mariaDBImage) describeInstance(dataDir, address string) section {
	return section{"name": "main", "engine": "mariadb", "mariadb": section{
		"data_dir": dataDir, "listen": ":3306", "advertise": net.JoinHostPort(address, "3306"),
	}}
}

// configureServer also disables the package's units. No systemd runs here, but the agent would refuse a server that it
// could start.
func (mariaDBImage) configureServer(dataDir string) error {
	enabled, _ := filepath.Glob("/etc/systemd/system/*.wants/mariadb*") // The pattern is valid.
	for _, link := range enabled {
		if err := os.Remove(link); err != nil {
			return err
		}
	}
	// The binlog continues after the pair's removal. Otherwise a new pair could not tell that this copy is newer than
	// the former mirror's, and might replace it.
	text := fmt.Appendf(nil, "[mariadbd]\ndatadir = %s\nlog_bin = witness-bin\n", dataDir)
	return os.WriteFile(mariaDBOptions, text, 0o644) //nolint:gosec // The server reads it as its own user.
}

// readMariaDBVariable prefers MARIADB_NAME to MYSQL_NAME, and sets both.
func readMariaDBVariable(name string) (string, error) {
	own, errOwn := readVariable("MARIADB_" + name)
	older, errOlder := readVariable("MYSQL_" + name)
	value := cmp.Or(own, older)
	return value, errors.Join(errOwn, errOlder, os.Setenv("MARIADB_"+name, value), os.Setenv("MYSQL_"+name, value))
}

// createFiles gives root no password. admitAgents ends that before any port opens.
func (mariaDBImage) createFiles(ctx context.Context, s server) error {
	for _, name := range []string{"MARIADB_ROOT_PASSWORD_HASH", "MARIADB_PASSWORD_HASH", "MARIADB_MASTER_HOST"} {
		if os.Getenv(name)+os.Getenv(name+"_FILE") != "" {
			return fmt.Errorf("%s is not supported: remove it", name)
		}
	}
	return s.run(ctx, "", "mariadb-install-db", "--datadir="+s.dataDir, "--rpm", "--cross-bootstrap", "--skip-test-db",
		"--skip-log-bin", "--auth-root-authentication-method=normal")
}

func (mariaDBImage) serverCommand(dataDir string) []string {
	return []string{"mariadbd", "--datadir=" + dataDir}
}

func (mariaDBImage) environment(string) []string { return nil }
func (mariaDBImage) privateOptions() []string    { return []string{"--skip-networking", "--skip-log-bin"} }
func (mariaDBImage) stopSignal() syscall.Signal  { return syscall.SIGTERM }

// pingCommand also succeeds if the login is refused.
func (mariaDBImage) pingCommand() []string {
	return []string{"mariadb-admin", "--protocol=socket", "ping"}
}

func mariaDBClient(args ...string) []string {
	return append([]string{"mariadb", "--protocol=socket", "--user=root", "--binary-mode"}, args...)
}

func (mariaDBImage) createDatabase(ctx context.Context, s server) error {
	values := map[string]string{}
	for _, name := range []string{"DATABASE", "USER", "PASSWORD", "ROOT_PASSWORD", "ROOT_HOST"} {
		var err error
		values[name], err = readMariaDBVariable(name)
		if err != nil {
			return err
		}
	}
	sql, err := buildMariaDBAccounts(values)
	if err == nil {
		err = errors.Join(s.run(ctx, sql, mariaDBClient()...), os.Setenv("MYSQL_PWD", values["ROOT_PASSWORD"]))
	}
	if err != nil || os.Getenv("MARIADB_INITDB_SKIP_TZINFO")+os.Getenv("MYSQL_INITDB_SKIP_TZINFO") != "" {
		return err
	}
	return s.run(ctx, "", append([]string{"bash", "-o", "pipefail", "-c",
		`mariadb-tzinfo-to-sql --skip-write-binlog /usr/share/zoneinfo | "$@"`, "bash"}, mariaDBClient("mysql")...)...)
}

// literalMode leaves the quote as the only special character of a string.
const literalMode = "set sql_mode = 'NO_BACKSLASH_ESCAPES';\n"

func quoteText(text string) string { return "'" + strings.ReplaceAll(text, "'", "''") + "'" }
func quoteName(name string) string { return "`" + strings.ReplaceAll(name, "`", "``") + "`" }

// buildMariaDBAccounts returns the statements for the variables, by their names without a prefix. Without a password,
// root can log in only from within the container.
func buildMariaDBAccounts(v map[string]string) (string, error) {
	if (v["USER"] == "") != (v["PASSWORD"] == "") {
		return "", errors.New("set both MARIADB_USER and MARIADB_PASSWORD, or neither")
	}
	// The installation has created accounts without a password for the loopback addresses and this host's name.
	sql := literalMode + "delete from mysql.global_priv where user = 'root' and host <> 'localhost';\n" +
		"delete from mysql.proxies_priv where user = 'root' and host <> 'localhost';\nflush privileges;\n"
	if host := cmp.Or(v["ROOT_HOST"], "%"); v["ROOT_PASSWORD"] != "" && host != "localhost" {
		sql += fmt.Sprintf("grant all on *.* to root@%s identified by %s with grant option;\n", quoteText(host),
			quoteText(v["ROOT_PASSWORD"]))
	}
	sql += fmt.Sprintf("alter user root@localhost identified by %s;\n", quoteText(v["ROOT_PASSWORD"]))
	if v["DATABASE"] != "" {
		sql += fmt.Sprintf("create database if not exists %s;\n", quoteName(v["DATABASE"]))
	}
	if v["USER"] != "" {
		sql += fmt.Sprintf("create user %s@'%%' identified by %s;\n", quoteText(v["USER"]), quoteText(v["PASSWORD"]))
	}
	if v["USER"] != "" && v["DATABASE"] != "" {
		exact := strings.NewReplacer("_", `\_`, "%", `\%`).Replace(v["DATABASE"]) // A grant takes a pattern.
		sql += fmt.Sprintf("grant all on %s.* to %s@'%%';\n", quoteName(exact), quoteText(v["USER"]))
	}
	return sql, nil
}

func (mariaDBImage) clientCommand() []string {
	return mariaDBClient("--database=" + os.Getenv("MARIADB_DATABASE"))
}

// admitAgents lets the container's root log in by its socket, as on Debian. Until then that account has the
// variable's password, also in a database from the official image.
func (mariaDBImage) admitAgents(ctx context.Context, s server) error {
	password, err := readMariaDBVariable("ROOT_PASSWORD")
	if err != nil {
		return err
	}
	sql := literalMode + "alter user root@localhost identified via unix_socket"
	if password != "" {
		sql += " or mysql_native_password using password(" + quoteText(password) + ")"
	}
	s.user = nil
	s.env = []string{"MYSQL_PWD=" + password}
	if err := s.run(ctx, sql, mariaDBClient()...); err != nil {
		return fmt.Errorf("log in as root; set MARIADB_ROOT_PASSWORD to the existing database's password: %w", err)
	}
	return nil
}

//go:build linux

package instance

import (
	"cmp"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/witnessd/witnessd/agent/engine/postgres/pgconf"
	"github.com/witnessd/witnessd/agent/engine/postgres/postmaster"
	"github.com/witnessd/witnessd/agent/engine/postgres/sqlconn"
	"github.com/witnessd/witnessd/internal/sys/proc"
)

// Location holds an instance's paths and connection parameters, for building suggested commands.
type Location struct {
	Version string `json:"version,omitempty"` // of the Debian cluster; "" for other instances
	Cluster string `json:"cluster,omitempty"`
	Config  string `json:"config"`
	HBA     string `json:"hba"`
	Ident   string `json:"ident"`
	Data    string `json:"data"`
	Socket  string `json:"socket"`
	Port    string `json:"port"`
	User    string `json:"user"` // of the operating system
	Super   string `json:"super"`
}

// Reload returns the shell command that reloads the server.
func (p Location) Reload() string {
	if p.Cluster != "" {
		return "pg_ctlcluster " + proc.ShellQuote(p.Version) + " " + proc.ShellQuote(p.Cluster) + " reload"
	}
	return p.Psql("select pg_reload_conf()")
}

// Psql returns the command for statements, each in a transaction of its own.
func (p Location) Psql(statements ...string) string { return p.PsqlIn("postgres", statements...) }

// PsqlIn is psql for statements that must run in a certain database.
func (p Location) PsqlIn(database string, statements ...string) string {
	if strings.ContainsAny(database, "=:") { // psql would take the name for a connection string.
		database = sqlconn.DSN(map[string]string{"dbname": database})
	}
	words := []string{"runuser -u", proc.ShellQuote(p.User), "-- psql -h",
		proc.ShellQuote(p.Socket), "-p", proc.ShellQuote(p.Port), "-U",
		proc.ShellQuote(p.Super), "-d", proc.ShellQuote(database), "-Xqt"}
	for _, s := range statements {
		words = append(words, "-c", proc.ShellQuote(s))
	}
	return strings.Join(words, " ")
}

// Change is a new value of a setting, and the file that has the current one.
type Change struct{ Name, File, Value string }

// Set returns the command that changes a setting in the file that takes precedence.
func (p Location) Set(name, file, value string) string { return p.SetAll(Change{name, file, value}) }

// SetAll is Set for several settings, which share one call of psql.
func (p Location) SetAll(changes ...Change) string {
	var commands, statements []string
	for _, c := range changes {
		if p.Cluster == "" || strings.HasSuffix(c.File, "/"+pgconf.AutoConf) {
			statements = append(statements, "alter system set "+c.Name+" = "+sqlconn.QuoteSQL(c.Value))
			continue
		}
		commands = append(commands,
			"pg_conftool "+proc.ShellQuote(cmp.Or(c.File, p.Config))+" set "+proc.ShellQuote(c.Name)+" "+
				proc.ShellQuote(c.Value))
	}
	if len(statements) > 0 {
		commands = append(commands, p.Psql(statements...))
	}
	return strings.Join(commands, " && ")
}

// MakeLocale returns the shell command that generates a locale.
func (p Location) MakeLocale(locale string) string {
	language, charset, _ := strings.Cut(locale, ".")
	charset, modifier, modified := strings.Cut(charset, "@")
	if strings.EqualFold(charset, "utf8") {
		charset = "UTF-8"
	}
	if modified {
		modifier = "@" + modifier
	}
	name := language + modifier
	if charset != "" {
		name = language + "." + charset + modifier
	}
	if p.Cluster == "" {
		return "localedef -i " + proc.ShellQuote(language+modifier) +
			" -f " + proc.ShellQuote(cmp.Or(charset, "ISO-8859-1")) + " " +
			proc.ShellQuote(locale)
	}
	return "echo " + proc.ShellQuote(name+" "+cmp.Or(charset, "ISO-8859-1")) + " >> /etc/locale.gen && locale-gen"
}

// Location returns this instance's paths and connection parameters.
func (in *Instance) Location(hba, ident string) Location {
	p := Location{
		Config: in.AdminFile(), HBA: hba, Ident: ident, Data: in.Cfg.DataDir, Socket: in.Cfg.SocketDir, Port: in.ListenPort(),
		User: in.User.Name, Super: in.Cfg.Superuser,
	}
	if file, err := postmaster.ReadPidFile(in.Cfg.DataDir); err == nil && file.SocketDir != "" {
		p.Socket = file.SocketDir
		p.Port = strconv.Itoa(int(file.Port))
	}
	p.Version, p.Cluster, _ = in.DebianCluster()
	for _, path := range []*string{&p.HBA, &p.Ident} {
		if target, err := filepath.EvalSymlinks(*path); err == nil {
			*path = target // sed would replace the link with a regular file.
		}
	}
	return p
}

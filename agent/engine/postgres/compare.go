//go:build linux

package postgres

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
)

// description is what decides at one instance whether and how clients are served, beside what is in the database. The
// partner gets it as JSON: no password, no key, and of a setting that may hold one only a digest. What an older agent
// does not tell is nil, and then not compared.
type description struct {
	Host      string   `json:"-"` // the agent's name for it
	Pair      string   `json:"-"`
	Mirror    bool     `json:"mirror"`
	Version   string   `json:"version"`
	Addresses []string `json:"addresses"` // by which others reach this host: names and addresses
	Role      string   `json:"role"`      // as which a mirror replicates
	Database  string   `json:"database"`  // to which a rewind connects
	Place     place    `json:"place"`

	Rules []loginRule `json:"rules"` // of pg_hba.conf, as it says now
	// LoadedRules are the rules in force, if they are known and the file now says something else.
	LoadedRules []loginRule `json:"loaded_rules,omitempty"`
	// MD5Passwords is true if some role's password is stored as an md5 hash.
	MD5Passwords bool `json:"md5_passwords,omitempty"`

	Maps       []userMap               `json:"maps"`
	Settings   map[string]settingValue `json:"settings"`
	Installed  []string                `json:"installed"` // libraries
	Needs      []library               `json:"needs"`     // libraries that the databases or the settings name
	Collations map[string]collation    `json:"collations"`
	Spaces     []string                `json:"spaces"` // directories of tablespaces
	// Variables are the names in the server's environment, and NeededVariables those that its commands seem to use.
	Variables       []string `json:"variables"`
	NeededVariables []string `json:"needed_variables,omitempty"`

	Troubles []trouble `json:"troubles"` // what is wrong here whatever the partner has
}

// settingValue is one setting.
type settingValue struct {
	Now     string `json:"now"`               // in force
	Unit    string `json:"unit,omitempty"`    // in which it counts
	File    string `json:"file,omitempty"`    // that sets it
	Next    string `json:"next,omitempty"`    // what the files say, if that is something else
	Pending bool   `json:"pending,omitempty"` // for that it waits for a restart
	Restart bool   `json:"restart,omitempty"` // a change takes a restart
	Digest  bool   `json:"digest,omitempty"`  // Now is not the value itself
}

// library is a file that the server loads.
type library struct {
	File    string `json:"file"`
	Of      string `json:"of"`                // who needs it
	Package string `json:"package,omitempty"` // that brings it, if Debian's
}

// collation is by what a database sorts text.
type collation struct {
	Provider string `json:"provider"` // libc, icu, builtin
	Locale   string `json:"locale"`
	Version  string `json:"version"` // of the provider, on this host
	Missing  bool   `json:"missing"` // nobody can connect to the database here
	Made     bool   `json:"made"`    // the operating system has the locale by now, and the server not yet
}

// trouble is something that is wrong at one host.
type trouble struct {
	Name string `json:"name"`
	What string `json:"what"`
	// Do is the remedy and the command in one, for agents of earlier releases. These send nothing else.
	Do      string `json:"do"`
	Code    string `json:"code,omitempty"`
	Remedy  string `json:"remedy,omitempty"`
	Command string `json:"command,omitempty"`
}

const (
	codeLockedOut          = "clients_locked_out"
	codeCertificateExpired = "certificate_expired"
)

// difference is something that clients would notice if the other host served them.
type difference struct {
	name    string // in a few words, for lists
	code    string
	what    string
	remedy  string // in words
	command string
	host    string // where command must run; "" for anywhere
	minor   bool   // clients are served all the same: for the doctor alone
}

// advice is the remedy and the command in one, for a reader on the given host.
func (d difference) advice(reader string) string {
	command := d.command
	if command != "" && d.host != "" && d.host != reader {
		command = "on " + d.host + ": " + command
	}
	if d.remedy != "" && command != "" {
		return d.remedy + ": " + command
	}
	return d.remedy + command
}

// compare says how clients would be served otherwise by the host that follows than by the one that serves. Whatever
// the serving host has is right, for that is what clients are used to. It is called on either host with the same
// result.
func compare(serves, follows description) []difference {
	var all []difference
	add := func(d ...difference) { all = append(all, d...) }
	for _, d := range follows.alone() {
		// Clients that verify certificates are used to a valid one.
		if d.code == codeCertificateExpired && !slices.ContainsFunc(serves.Troubles, func(t trouble) bool {
			return t.Name == d.name
		}) {
			d.code = codeLockedOut
		}
		add(d)
	}
	add(serves.alone()...)
	add(compareRules(serves, follows)...)
	add(comparePartnerRule(serves, follows)...)
	add(compareMaps(serves, follows)...)
	add(compareLibraries(serves, follows)...)
	add(compareEnvironments(serves, follows)...)
	add(compareSettings(serves, follows)...)
	add(compareCollations(serves, follows)...)
	add(compareVersions(serves, follows)...)
	return all
}

// alone is what should be fixed at one host whatever the partner has.
func (d description) alone() []difference {
	var all []difference
	for _, t := range d.Troubles {
		if t.Code == "" {
			t.Code, t.Remedy = "hosts_differ", "on "+d.Host+": "+t.Do
		}
		all = append(all, difference{
			name: t.Name, code: t.Code, what: "on " + d.Host + " " + t.What, remedy: t.Remedy, command: t.Command, host: d.Host,
		})
	}
	if names := d.waitForRestart(); len(names) > 0 {
		all = append(all, difference{
			name: "restart pending", code: "restart_pending", command: d.restart(),
			what: fmt.Sprintf("%s waits for a restart of its server to take up %s", d.Host, few(names)),
		})
	}
	return all
}

// compareLibraries: a library that is missing is found out by the first client that needs it.
func compareLibraries(serves, follows description) []difference {
	if follows.Installed == nil {
		return nil
	}
	var all []difference
	for _, need := range serves.Needs {
		if slices.Contains(follows.Installed, need.File) {
			continue
		}
		d := difference{
			name: "library " + need.File, code: "library_missing", host: follows.Host,
			what: fmt.Sprintf("%s has no library %s, which %s needs", follows.Host, need.File, need.Of),
		}
		if need.Package != "" {
			d.command = "apt-get install -y " + shellWord(need.Package)
		} else {
			d.remedy = "install on " + follows.Host + " what brings " + need.File + " on " + serves.Host
		}
		all = append(all, d)
	}
	return all
}

// compareCollations: text that is sorted otherwise makes indexes wrong that the other host has written.
func compareCollations(serves, follows description) []difference {
	locales, made, versions := map[string][]string{}, map[string]bool{}, map[[3]string][]string{}
	for _, name := range slices.Sorted(maps.Keys(follows.Collations)) {
		here := follows.Collations[name]
		if here.Missing {
			locales[here.Locale], made[here.Locale] = append(locales[here.Locale], name), here.Made
		}
		there, known := serves.Collations[name]
		if known && there.Version != "" && here.Version != "" && there.Version != here.Version {
			key := [3]string{here.Provider, there.Version, here.Version}
			versions[key] = append(versions[key], name)
		}
	}
	var all []difference
	for _, locale := range slices.Sorted(maps.Keys(locales)) {
		d := difference{
			name: "locale " + locale, code: codeLockedOut,
			command: follows.restart(), // The server knows the locales that there were at its start.
			what: fmt.Sprintf("%s does not have the locale %s, without which no client can connect to %s", follows.Host, locale,
				few(locales[locale])),
		}
		if !made[locale] {
			d.remedy, d.command, d.host = follows.thenRestart(), follows.Place.makeLocale(locale), follows.Host
		}
		all = append(all, d)
	}
	order := func(a, b [3]string) int { return slices.Compare(a[:], b[:]) }
	for _, key := range slices.SortedFunc(maps.Keys(versions), order) {
		all = append(all, difference{
			name: "collation " + key[0], code: "collation_differs",
			remedy: "give both hosts the same release of the operating system, with its updates",
			what: fmt.Sprintf("%s sorts text by %s %s and %s by %s in %s, so that indexes on text may miss rows after a "+
				"failover", serves.Host, key[0], key[1], follows.Host, key[2], few(versions[key])),
		})
	}
	return all
}

// compareVersions wants the same minor version: each mends faults of the former.
func compareVersions(serves, follows description) []difference {
	major, a := versionOf(serves.Version)
	other, b := versionOf(follows.Version)
	if a == b || major != other {
		return nil // Other major versions do not replicate at all, and say so.
	}
	older := follows
	if a < b {
		older = serves
	}
	d := difference{
		name: "version", minor: true, host: older.Host,
		what: fmt.Sprintf("%s runs PostgreSQL %s, %s runs %s", serves.Host, serves.Version, follows.Host, follows.Version),
	}
	if older.Place.Cluster != "" {
		d.command = "apt-get update && apt-get install -y postgresql-" + shellWord(older.Place.Version)
	} else {
		d.remedy = "install the newer one on " + older.Host
	}
	return []difference{d}
}

func versionOf(text string) (major, minor int) {
	text, _, _ = strings.Cut(text, " ")
	a, b, _ := strings.Cut(text, ".")
	major, _ = strconv.Atoi(a)
	minor, _ = strconv.Atoi(b)
	return major, minor
}

// few names the first of many.
func few(names []string) string {
	const most = 3
	if len(names) <= most {
		return strings.Join(names, ", ")
	}
	return fmt.Sprintf("%s and %d more", strings.Join(names[:most], ", "), len(names)-most)
}

// place is where an instance's configuration is, for the commands that are printed.
type place struct {
	Version string `json:"version,omitempty"` // of Debian's cluster; empty: it is none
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

// reload is the command that makes the server read its files.
func (p place) reload() string {
	if p.Cluster != "" {
		return "pg_ctlcluster " + shellWord(p.Version) + " " + shellWord(p.Cluster) + " reload"
	}
	return p.psql("select pg_reload_conf()")
}

// restart is the command for what a reload does not do.
func (d description) restart() string {
	if d.Pair != "" {
		return "witnessctl pair restart " + shellWord(d.Pair)
	}
	return "restart the server"
}

// thenRestart is the remedy beside a command for a database host. The restart cannot be part of that command, because
// witnessctl has no certificate there.
func (d description) thenRestart() string { return "run this, then " + d.restart() }

// psql is the command for statements, each in a transaction of its own.
func (p place) psql(statements ...string) string { return p.psqlIn("postgres", statements...) }

// psqlIn is psql for statements that must run in a certain database.
func (p place) psqlIn(database string, statements ...string) string {
	if strings.ContainsAny(database, "=:") { // psql would take the name for a connection string.
		database = dsn(map[string]string{"dbname": database})
	}
	words := []string{"runuser -u", shellWord(p.User), "-- psql -h", shellWord(p.Socket), "-p", shellWord(p.Port), "-U",
		shellWord(p.Super), "-d", shellWord(database), "-Xqt"}
	for _, s := range statements {
		words = append(words, "-c", shellWord(s))
	}
	return strings.Join(words, " ")
}

// set is the command that gives a setting a value, in the file that has the last word about it.
func (p place) set(name, file, value string) string {
	if p.Cluster == "" || strings.HasSuffix(file, "/"+autoConf) {
		return p.psql("alter system set " + name + " = " + quoteSQL(value))
	}
	return "pg_conftool " + shellWord(cmp.Or(file, p.Config)) + " set " + shellWord(name) + " " + shellWord(value)
}

func (p place) makeLocale(locale string) string {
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
		return "localedef -i " + shellWord(language+modifier) + " -f " + shellWord(cmp.Or(charset, "ISO-8859-1")) + " " +
			shellWord(locale)
	}
	return "echo " + shellWord(name+" "+cmp.Or(charset, "ISO-8859-1")) + " >> /etc/locale.gen && locale-gen"
}

// shellWord writes a word as a shell takes it, whatever is in it.
func shellWord(word string) string {
	const plain = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789_./:@%+,-="
	if word != "" && strings.Trim(word, plain) == "" {
		return word
	}
	return "'" + strings.ReplaceAll(word, "'", `'\''`) + "'"
}

// quoteSQL writes a value as a literal.
func quoteSQL(value string) string {
	if strings.Contains(value, `\`) {
		return "E'" + strings.NewReplacer(`'`, `''`, `\`, `\\`).Replace(value) + "'"
	}
	return "'" + strings.ReplaceAll(value, "'", "''") + "'"
}

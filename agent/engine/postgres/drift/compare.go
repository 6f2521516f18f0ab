//go:build linux

package drift

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/postgres/instance"
	"github.com/witnessd/witnessd/agent/engine/postgres/pgwal"
	"github.com/witnessd/witnessd/agent/warning"
	"github.com/witnessd/witnessd/internal/sys/proc"
)

// Description holds the configuration outside the database that decides how an instance serves clients. The partner
// receives it as JSON, so it has no passwords or keys, and only a digest of settings that may contain one. Fields that
// an older agent omits are nil and are not compared.
type Description struct {
	Host      string            `json:"-"` // the agent's name for it
	Pair      string            `json:"-"`
	Mirror    bool              `json:"mirror"`
	Version   string            `json:"version"`
	Addresses []string          `json:"addresses"` // this host's names and IP addresses
	Role      string            `json:"role"`      // the replication role
	Database  string            `json:"database"`  // the database that pg_rewind connects to
	Place     instance.Location `json:"place"`

	Rules []authRule `json:"rules"` // current content of pg_hba.conf
	// LoadedRules are the rules in effect, if they are known and differ from the file.
	LoadedRules []authRule `json:"loaded_rules,omitempty"`
	// MD5Passwords is true if some role's password is stored as an md5 hash.
	MD5Passwords bool `json:"md5_passwords,omitempty"`

	Maps       []userMap               `json:"maps"`
	Settings   map[string]SettingValue `json:"settings"`
	Installed  []string                `json:"installed"` // libraries
	Needs      []Library               `json:"needs"`     // libraries that the databases or the settings name
	Collations map[string]collation    `json:"collations"`
	Spaces     []string                `json:"spaces"`             // directories of tablespaces
	WALDisk    *bool                   `json:"wal_disk,omitempty"` // pg_wal has its own file system
	// Variables are the names in the server's environment, and NeededVariables those that its commands seem to use.
	Variables       []string `json:"variables"`
	NeededVariables []string `json:"needed_variables,omitempty"`

	// Files has the content of the extensions' control files and of the text search files, by name. NeededFiles is what
	// Needs cannot hold, because an older agent would not find it among its libraries.
	Files       map[string]string `json:"files"`
	NeededFiles []Library         `json:"needed_files,omitempty"`
	Accepted    []string          `json:"accepted,omitempty"` // the key accepted_differences

	Troubles []problem `json:"troubles"` // problems that do not depend on the partner

	// Pushed is how far this host had archived its WAL when it last stopped being the primary. It is not compared.
	Pushed pgwal.Point `json:"pushed,omitzero"`
}

// SettingValue is one setting.
type SettingValue struct {
	Now      string `json:"now"`                 // in force
	Unit     string `json:"unit,omitempty"`      // unit of the value
	File     string `json:"file,omitempty"`      // the file that sets it
	Next     string `json:"next,omitempty"`      // the value in the files, if different
	Pending  bool   `json:"pending,omitempty"`   // Next awaits a restart
	Restart  bool   `json:"restart,omitempty"`   // a change takes a restart
	ReadOnly bool   `json:"read_only,omitempty"` // no configuration file can change it
	Digest   bool   `json:"digest,omitempty"`    // Now holds a digest instead of the value
	// Unmasked is the digest with this host's names left in: equal values may name one of the hosts.
	Unmasked string `json:"unmasked,omitempty"`
	// ByAgent means that the agent overrides Now, to give the server TLS.
	ByAgent bool `json:"by_agent,omitempty"`
}

// Library is a file that the server loads.
type Library struct {
	File    string `json:"file"`
	Of      string `json:"of"`                // the setting, extension or database that needs it
	Package string `json:"package,omitempty"` // the Debian package that provides it
	// InDatabase means that an object in a database needs it, and not only a setting.
	InDatabase bool `json:"in_database,omitempty"`
}

// collation describes how a database sorts text.
type collation struct {
	Provider string `json:"provider"` // libc, icu, builtin
	Locale   string `json:"locale"`
	Version  string `json:"version"` // of the provider, on this host
	Missing  bool   `json:"missing"` // the locale is missing, so connections fail
	Made     bool   `json:"made"`    // the locale was installed after the server started
}

// problem is a misconfiguration of one host.
type problem struct {
	Name string `json:"name"`
	What string `json:"what"`
	// Do combines the remedy and the command, for agents of earlier releases, which send only this field.
	Do      string `json:"do"`
	Code    string `json:"code,omitempty"`
	Remedy  string `json:"remedy,omitempty"`
	Command string `json:"command,omitempty"`
}

// Difference is something that clients would notice if the other host served them.
type Difference struct {
	Name    string // in a few words, for lists
	Code    string
	What    string
	summary string // replaces a What that may be too long for a warning
	remedy  string // in words
	command string
	Host    string // where command must run; "" for anywhere
	minor   bool   // does not affect service; only the doctor shows it
}

// Advice returns the remedy and the command in one, for a reader on the given host.
func (d Difference) Advice(reader string) string {
	command := d.command
	if command != "" && d.Host != "" && d.Host != reader {
		command = "on " + d.Host + ": " + command
	}
	if d.remedy != "" && command != "" {
		return d.remedy + ": " + command
	}
	return d.remedy + command
}

// compareHosts returns the differences that clients would notice after a failover. The primary is the reference,
// because clients depend on its behavior. Both hosts compute the same result.
func compareHosts(serves, follows Description) []Difference {
	var all []Difference
	add := func(d ...Difference) { all = append(all, d...) }
	for _, d := range follows.LocalProblems() {
		// Clients that verify certificates depend on a valid one.
		if d.Code == warning.CertificateExpired.Code && !slices.ContainsFunc(serves.Troubles, func(t problem) bool {
			return t.Name == d.Name
		}) {
			d.Code = warning.ClientsLockedOut.Code
		}
		add(d)
	}
	add(serves.LocalProblems()...)
	add(compareRules(serves, follows)...)
	add(compareMaps(serves, follows)...)
	add(compareFacts(serves, follows)...)
	add(compareEnvironments(serves, follows)...)
	add(compareRequired(serves, follows)...)
	add(compareCollations(serves, follows)...)
	add(compareWALDisks(serves, follows)...)
	add(compareVersions(serves, follows)...)
	return all
}

// LocalProblems returns the problems of one host that do not depend on its partner.
func (d Description) LocalProblems() []Difference {
	var all []Difference
	for _, t := range d.Troubles {
		if t.Code == "" {
			t.Code = warning.HostsDiffer.Code
			t.Remedy = "on " + d.Host + ": " + t.Do
		}
		all = append(all, Difference{
			Name: t.Name, Code: t.Code, What: "on " + d.Host + " " + t.What, remedy: t.Remedy, command: t.Command, Host: d.Host,
		})
	}
	if names := d.waitForRestart(); len(names) > 0 {
		all = append(all, Difference{
			Name: "restart pending", Code: warning.RestartPending.Code, command: d.restartCommand(),
			What: fmt.Sprintf("%s needs a server restart to apply %s", d.Host, engine.JoinFew(names)),
		})
	}
	return all
}

func compareWALDisks(with, without Description) []Difference {
	if with.WALDisk == nil || without.WALDisk == nil || *with.WALDisk == *without.WALDisk {
		return nil
	}
	if *without.WALDisk {
		with, without = without, with
	}
	return []Difference{{
		Name: "WAL disk", Code: warning.WALDiskDiffers.Code,
		What:   fmt.Sprintf("%s has pg_wal on a separate disk, but %s has it on the data disk", with.Host, without.Host),
		remedy: "if " + without.Host + " has a WAL disk, stop its agent and server, move pg_wal there and link to it",
	}}
}

// compareCollations finds missing locales, and collation versions whose sort order could invalidate the other host's
// indexes.
func compareCollations(serves, follows Description) []Difference {
	locales := map[string][]string{}
	made := map[string]bool{}
	versions := map[[3]string][]string{}
	for _, name := range slices.Sorted(maps.Keys(follows.Collations)) {
		here := follows.Collations[name]
		if here.Missing {
			locales[here.Locale] = append(locales[here.Locale], name)
			made[here.Locale] = here.Made
		}
		there, known := serves.Collations[name]
		if known && there.Version != "" && here.Version != "" && there.Version != here.Version {
			key := [3]string{here.Provider, there.Version, here.Version}
			versions[key] = append(versions[key], name)
		}
	}
	var all []Difference
	for _, locale := range slices.Sorted(maps.Keys(locales)) {
		d := Difference{
			Name: "locale " + locale, Code: warning.ClientsLockedOut.Code,
			command: follows.restartCommand(), // The server sees only the locales that existed at its start.
			What: fmt.Sprintf("%s does not have the locale %s, without which no client can connect to %s", follows.Host, locale,
				engine.JoinFew(locales[locale])),
		}
		if !made[locale] {
			d.remedy, d.command, d.Host = follows.thenRestart(), follows.Place.MakeLocale(locale), follows.Host
		}
		all = append(all, d)
	}
	order := func(a, b [3]string) int { return slices.Compare(a[:], b[:]) }
	for _, key := range slices.SortedFunc(maps.Keys(versions), order) {
		all = append(all, Difference{
			Name: "collation " + key[0], Code: warning.CollationDiffers.Code,
			remedy: "run the same operating system release and updates on both hosts",
			What: fmt.Sprintf("%s sorts text by %s %s and %s by %s in %s, so that indexes on text may miss rows after a "+
				"failover", serves.Host, key[0], key[1], follows.Host, key[2], engine.JoinFew(versions[key])),
		})
	}
	return all
}

// compareVersions reports different minor versions, because the older one lacks bug fixes.
func compareVersions(serves, follows Description) []Difference {
	major, a := versionOf(serves.Version)
	other, b := versionOf(follows.Version)
	if a == b || major != other {
		return nil // Different major versions cannot replicate, which has its own error.
	}
	older := follows
	if a < b {
		older = serves
	}
	d := Difference{
		Name: "version", minor: true, Host: older.Host,
		What: fmt.Sprintf("%s runs PostgreSQL %s, %s runs %s", serves.Host, serves.Version, follows.Host, follows.Version),
	}
	if older.Place.Cluster != "" {
		d.command = "apt-get update && apt-get install -y postgresql-" + proc.ShellQuote(older.Place.Version)
	} else {
		d.remedy = "install the newer one on " + older.Host
	}
	return []Difference{d}
}

func versionOf(text string) (major, minor int) {
	text, _, _ = strings.Cut(text, " ")
	a, b, _ := strings.Cut(text, ".")
	major, _ = strconv.Atoi(a)
	minor, _ = strconv.Atoi(b)
	return major, minor
}

// restartCommand returns the command that restarts the server.
func (d Description) restartCommand() string {
	if d.Pair != "" {
		return "witnessctl pair restart " + proc.ShellQuote(d.Pair)
	}
	return "restart the server"
}

// thenRestart returns the remedy text for a command that needs a restart. The command cannot include the restart,
// because witnessctl has no certificate on a database host.
func (d Description) thenRestart() string { return "run this, then " + d.restartCommand() }

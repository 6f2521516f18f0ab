//go:build linux

package drift

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/witnessd/witnessd/agent/engine/postgres/pgconf"
	"github.com/witnessd/witnessd/agent/engine/postgres/postmaster"
	"github.com/witnessd/witnessd/agent/engine/postgres/sqlconn"
	"github.com/witnessd/witnessd/agent/warning"
	"github.com/witnessd/witnessd/internal/sys/proc"
)

// Describe reads this instance's description. Fields that cannot be read stay nil and are not compared.
func (c *Detector) Describe(ctx context.Context, r *postmaster.Run, ask sqlconn.QueryFunc) (Description, error) {
	d := Description{Role: c.Cfg.ReplicationUser, Database: c.Cfg.Database}
	d.Addresses = c.cachedAddresses(ctx, c.Cfg.Advertise)
	rows, err := ask(ctx, `select pg_is_in_recovery(), current_setting('server_version'), current_setting('hba_file'),
		current_setting('ident_file'), extract(epoch from pg_conf_load_time())::text,
		coalesce((select setting from pg_config where name = 'PKGLIBDIR'), ''),
		exists (select from pg_authid where rolcanlogin and rolpassword like 'md5%'),
		coalesce((select setting from pg_config where name = 'SHAREDIR'), '')`)
	if err != nil {
		return d, err
	}
	row := rows[0]
	d.Mirror, d.Version, d.MD5Passwords = row.Bool(0), row.Text(1), row.Bool(6)
	d.Place = c.Location(row.Text(2), row.Text(3))
	var data, wal unix.Stat_t
	if unix.Stat(c.Cfg.DataDir, &data) == nil && unix.Stat(c.Path("pg_wal"), &wal) == nil {
		d.WALDisk = new(data.Dev != wal.Dev)
	}
	read := reader{detector: c, ask: ask, d: &d, loaded: parseUnixTime(row.Text(4)), run: r.ID}
	err = errors.Join(read.readRules(ctx), read.readMaps(ctx), read.readSettings(ctx, r), read.readCollations(ctx),
		read.readTablespaces(ctx),
		read.readEnvironment(ctx, r))
	return d, errors.Join(err, read.readFiles(ctx, r, row.Text(5), row.Text(7)), read.checkCertificates(ctx))
}

// parseUnixTime parses Unix time in seconds, with microsecond precision.
func parseUnixTime(text string) time.Time {
	seconds, fraction, _ := strings.Cut(text, ".")
	s, _ := strconv.ParseInt(seconds, 10, 64)
	micros, _ := strconv.ParseInt((fraction + "000000")[:6], 10, 64)
	return time.Unix(s, micros*1000)
}

// reader fills in a description.
type reader struct {
	detector *Detector
	ask      sqlconn.QueryFunc
	d        *Description
	loaded   time.Time // when the server last read its files
	run      string
}

func (r *reader) addProblem(t problem) {
	t.Do = Difference{remedy: t.Remedy, command: t.Command}.Advice("")
	r.d.Troubles = append(r.d.Troubles, t)
}

// reportInvalidLine reports the first invalid line of each file. In a wrongly encoded file every line may be invalid.
func (r *reader) reportInvalidLine(file, line, why string) {
	name := filepath.Base(file)
	if slices.ContainsFunc(r.d.Troubles, func(t problem) bool { return t.Name == name }) {
		return
	}
	t := problem{
		Name: name, Code: warning.ConfigInvalid.Code, Remedy: "correct that line, then reload", Command: r.d.Place.Reload(),
	}
	if mark, fix := detectBOM(file); mark != "" {
		why = mark
		t.Remedy = ""
		t.Command = fix + " && " + t.Command
	}
	t.What = fmt.Sprintf("the server would not start again with line %s of %s, and cannot reload that file: %s",
		line, file, why)
	r.addProblem(t)
}

// detectBOM detects a byte-order mark and returns a command that removes it.
func detectBOM(file string) (mark, fix string) {
	text, err := os.ReadFile(file)
	if err != nil {
		return "", ""
	}
	switch word := proc.ShellQuote(file); {
	case bytes.HasPrefix(text, []byte("\xef\xbb\xbf")):
		return "it begins with a byte-order mark", `sed -i '1s/^\xef\xbb\xbf//' ` + word
	case bytes.HasPrefix(text, []byte("\xff\xfe")), bytes.HasPrefix(text, []byte("\xfe\xff")):
		return "it was saved in UTF-16", "text=$(iconv -f UTF-16 -t UTF-8 " + word + `) && printf '%s\n' "$text" > ` + word
	}
	return "", ""
}

// fileLine is a line of pg_hba.conf or pg_ident.conf as PostgreSQL shows it; files are named from version 16 on.
type fileLine struct {
	File     string   `json:"file_name"`
	Line     int      `json:"line_number"`
	Error    string   `json:"error"`
	Type     string   `json:"type"`
	Database []string `json:"database"`
	User     []string `json:"user_name"`
	Address  string   `json:"address"`
	Netmask  string   `json:"netmask"`
	Method   string   `json:"auth_method"`
	Options  []string `json:"options"`
	Map      string   `json:"map_name"`
	System   string   `json:"sys_name"`
	PgUser   string   `json:"pg_username"`
}

// readLines reads a file through its system view, and reports invalid lines and a missing reload.
func (r *reader) readLines(ctx context.Context, view, file string) ([]fileLine, error) {
	rows, err := r.ask(ctx, "select to_json(l) from "+view+" l")
	if err != nil {
		return nil, err
	}
	lines := []fileLine{}
	files := []string{file}
	bad := false
	var content strings.Builder
	for _, row := range rows {
		l := fileLine{File: file}
		if err := json.Unmarshal(row[0], &l); err != nil {
			return nil, fmt.Errorf("read %s: %w", view, err)
		}
		if !slices.Contains(files, l.File) {
			files = append(files, l.File)
		}
		// A rule that parses can have an error too, such as hostssl while TLS is off. The server loads it.
		if l.Error != "" && l.Type == "" {
			r.reportInvalidLine(l.File, strconv.Itoa(l.Line), l.Error)
			bad = true
			continue
		}
		lines = append(lines, l)
		l.Line = 0
		fmt.Fprintf(&content, "%+v\n", l)
	}
	if bad {
		return nil, nil // The server keeps its earlier rules, which it does not expose.
	}
	r.checkReloaded(filepath.Base(file), content.String(), files)
	return lines, nil
}

// checkReloaded reports files whose content has changed since the last reload.
func (r *reader) checkReloaded(name, content string, files []string) {
	changed := slices.ContainsFunc(files, func(file string) bool {
		info, err := os.Stat(file)
		return err == nil && info.ModTime().After(r.loaded)
	})
	if r.detector.inForce(r.run, name, content, changed) {
		return
	}
	r.addProblem(problem{
		Name: name, Code: warning.ConfigNotReloaded.Code, Command: r.d.Place.Reload(),
		What: name + " was changed after the server had read it; the old content is still in effect",
	})
}

func (r *reader) readRules(ctx context.Context) error {
	troubles := len(r.d.Troubles)
	lines, err := r.readLines(ctx, "pg_hba_file_rules", r.d.Place.HBA)
	if err != nil {
		return err
	}
	if lines != nil {
		r.d.Rules = parsedRules(lines)
	}
	loaded := &r.detector.loaded
	// The file parses, and the server has read it. PostgreSQL never loads an empty file, which is what a reload finds
	// while an editor saves.
	if len(r.d.Troubles) == troubles && len(lines) > 0 {
		loaded.run = r.run
		loaded.rules = r.d.Rules
	} else if loaded.run == r.run {
		r.d.LoadedRules = loaded.rules
	}
	return nil
}

func parsedRules(lines []fileLine) []authRule {
	rules := []authRule{}
	files := map[string][]string{}
	for _, l := range lines {
		rule := authRule{Type: l.Type, Databases: l.Database, Users: l.User, Address: l.Address, Mask: l.Netmask,
			Method: l.Method, File: l.File, Line: l.Line}
		for _, option := range l.Options {
			key, value, _ := strings.Cut(option, "=")
			if !slices.Contains(publicOptions(), key) {
				option = key + "=" + digest(key, value)
				rule.Secret = true
			}
			rule.Options = append(rule.Options, option)
		}
		if files[l.File] == nil {
			text, _ := os.ReadFile(l.File) // If the file is unreadable, fall back to the parsed rule.
			files[l.File] = strings.Split(string(text), "\n")
		}
		line := continuedLine(files[l.File], l.Line)
		rule.Shared = strings.HasSuffix(line, pgconf.SharedMark) || strings.Contains(line, pgconf.HostMark)
		if text := portableRule(rule, pgconf.HBAFields(line)); text != rule.String() {
			rule.Text = text
		}
		rules = append(rules, rule)
	}
	return rules
}

// continuedLine returns the line with the given number, including backslash continuations.
func continuedLine(lines []string, number int) string {
	var joined strings.Builder
	for i, more := number-1, true; more && i >= 0 && i < len(lines); i++ {
		var part string
		part, more = strings.CutSuffix(strings.TrimRight(lines[i], "\r"), `\`)
		joined.WriteString(part)
	}
	return joined.String()
}

// portableRule returns a rule's fields as a line that another host can use, with the names from @files filled in. The
// server's view is not enough: it drops quotes and some options. It returns "" if the fields may hold a secret, or are
// not the rule's because the file has just changed.
func portableRule(r authRule, fields []string) string {
	if len(fields) < 4 || fields[0] != r.Type || r.Secret {
		return ""
	}
	method := slices.Index(fields[3:], r.Method)
	if method < 0 || slices.ContainsFunc(fields[3+method+1:], func(option string) bool {
		key, _, _ := strings.Cut(option, "=")
		return key != "ldapurl" && !slices.Contains(publicOptions(), key)
	}) {
		return ""
	}
	for i, expanded := range [][]string{r.Databases, r.Users} {
		if list := fields[1+i]; strings.HasPrefix(list, "@") || strings.Contains(list, ",@") {
			fields[1+i] = formatNames(expanded)
		}
	}
	return strings.Join(fields, " ")
}

// publicOptions lists the pg_hba.conf options without secrets. Others (ldapbindpasswd, radiussecrets) leave this host
// only as a digest.
func publicOptions() []string {
	return []string{"map", "clientcert", "clientname", "include_realm", "krb_realm", "compat_realm", "upn_username",
		"pamservice", "pam_use_hostname", "ldapserver", "ldapport", "ldapscheme", "ldapscope", "ldaptls", "ldapbinddn",
		"ldapbasedn", "ldapprefix", "ldapsuffix", "ldapsearchattribute", "ldapsearchfilter", "radiusservers", "radiusports",
		"radiusidentifiers", "issuer", "scope", "validator", "delegate_ident_mapping"}
}

// digest returns a hash that distinguishes values but is too short for guessing passwords.
func digest(name, value string) string {
	sum := sha256.Sum256([]byte(name + "\x00" + value))
	return hex.EncodeToString(sum[:3])
}

func (r *reader) readMaps(ctx context.Context) error {
	lines, err := r.readLines(ctx, "pg_ident_file_mappings", r.d.Place.Ident)
	if err != nil || lines == nil {
		return err
	}
	r.d.Maps = []userMap{}
	for _, l := range lines {
		r.d.Maps = append(r.d.Maps, userMap{Map: l.Map, System: l.System, User: l.PgUser})
	}
	return nil
}

// readCollations reads each database's collation. With any provider, connections fail if the libc locale is missing.
func (r *reader) readCollations(ctx context.Context) error {
	rows, err := r.ask(ctx, `select datname, datlocprovider, datcollate, datctype,
		coalesce(pg_database_collation_actual_version(oid), '') from pg_database where datallowconn`)
	if err != nil {
		return err
	}
	r.d.Collations = map[string]collation{}
	have := r.detector.installedLocales(ctx)
	for _, row := range rows {
		c := collation{Locale: row.Text(2), Version: row.Text(4)}
		c.Provider = map[string]string{"c": "glibc", "i": "ICU", "b": "builtin"}[row.Text(1)]
		for _, locale := range []string{row.Text(2), row.Text(3)} {
			if !r.detector.localeUsable(ctx, r.ask, r.run, locale) {
				c.Locale, c.Missing, c.Made = locale, true, slices.Contains(have, plainLocale(locale))
			}
		}
		r.d.Collations[row.Text(0)] = c
	}
	return nil
}

func (r *reader) readTablespaces(ctx context.Context) error {
	rows, err := r.ask(ctx, `select pg_tablespace_location(oid) from pg_tablespace
		where pg_tablespace_location(oid) like '/%'`)
	r.d.Spaces = []string{}
	for _, row := range rows {
		r.d.Spaces = append(r.d.Spaces, row.Text(0))
	}
	return err
}

// plainLocale normalizes a locale name to the form that "locale -a" prints.
func plainLocale(name string) string {
	language, charset, found := strings.Cut(name, ".")
	if !found {
		return name
	}
	charset, modifier, modified := strings.Cut(charset, "@")
	charset = strings.ToLower(strings.NewReplacer("-", "", "_", "").Replace(charset))
	if modified {
		charset += "@" + modifier
	}
	return language + "." + charset
}

// ownAddresses returns the names and addresses at which this host is reachable. It skips 127.0.1.1, to which Debian
// maps the local host name.
func ownAddresses(ctx context.Context, advertise string) []string {
	host, _, err := net.SplitHostPort(advertise)
	if err != nil {
		return nil
	}
	all := []string{host}
	found, _ := sqlconn.AddressesOf(ctx, advertise) // Without DNS, only the name is known.
	found = slices.DeleteFunc(found, func(ip net.IP) bool { return ip.String() == "127.0.1.1" })
	if len(found) == 0 {
		assigned, _ := netlink.AddrList(nil, netlink.FAMILY_ALL)
		for _, a := range assigned {
			// A virtual IP is marked as deprecated, and no replication connection comes from it.
			if a.IP.IsGlobalUnicast() && a.Flags&unix.IFA_F_DEPRECATED == 0 {
				found = append(found, a.IP)
			}
		}
	}
	for _, ip := range found {
		if !slices.Contains(all, ip.String()) {
			all = append(all, ip.String())
		}
	}
	return all
}

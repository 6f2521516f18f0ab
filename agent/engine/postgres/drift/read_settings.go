//go:build linux

package drift

import (
	"cmp"
	"context"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/witnessd/witnessd/agent/engine/hostdiff"
	"github.com/witnessd/witnessd/agent/engine/postgres/pgconf"
	"github.com/witnessd/witnessd/agent/engine/postgres/postmaster"
	"github.com/witnessd/witnessd/agent/warning"
	"github.com/witnessd/witnessd/internal/sys/clock"
)

// fileValue is a setting's value in the last file that sets it.
type fileValue struct{ value, file string }

// inFiles returns the settings in the configuration files, and reports invalid lines.
func (r *reader) inFiles(ctx context.Context) (map[string]fileValue, error) {
	rows, err := r.ask(ctx, `select coalesce(lower(name), ''), coalesce(setting, ''), coalesce(sourcefile, ''),
		coalesce(sourceline, 0), coalesce(error, '') from pg_file_settings order by seqno`)
	if err != nil {
		return nil, err
	}
	last := map[string]fileValue{}
	var files []string
	var content strings.Builder
	bad := false
	for _, row := range rows {
		name := row.Text(0)
		file := row.Text(2)
		wrong := row.Text(4)
		// The second is about a setting that was removed from the files, and takes its default at the next start.
		isAgents := pgconf.AgentFile(file) || filepath.Base(file) == pgconf.TLSFile
		if isAgents || strings.HasSuffix(wrong, "cannot be changed without restarting the server") {
			continue
		}
		// pg_file_settings also shows a pending restart as an error.
		if wrong != "" && (name == "" || wrong != "setting could not be applied") {
			r.reportInvalidLine(file, row.Text(3), wrong)
			bad = true
			continue
		}
		last[name] = fileValue{value: row.Text(1), file: file}
		fmt.Fprintf(&content, "%s=%s\n", name, row.Text(1))
		if !slices.Contains(files, file) {
			files = append(files, file)
		}
	}
	if !bad {
		r.checkReloaded("postgresql.conf", content.String(), files)
	}
	return last, nil
}

func (r *reader) readSettings(ctx context.Context, server *postmaster.Run) error {
	files, err := r.inFiles(ctx)
	if err != nil {
		return err
	}
	// Over a Unix socket, the column setting shows 0 for TCP options. A value of the session, role or database hides the
	// server's. So do the agent's TLS settings: its certificate is no substitute for one that clients verify.
	rows, err := r.ask(ctx, `select lower(name), coalesce(case when name like 'tcp%' then reset_val else setting end, ''),
		coalesce(unit, ''), coalesce(boot_val, ''), vartype, context, pending_restart,
		source in ('client', 'session', 'user', 'database', 'database user', 'global') or sourcefile like $1,
		sourcefile like $1
		from pg_settings where name not like '%.%' or source in ('configuration file', 'command line') or pending_restart`,
		"%/"+pgconf.TLSFile)
	if err != nil {
		return err
	}
	raised, err := r.detector.RaisedSettings(ctx)
	if err != nil {
		return err
	}
	args, err := postmaster.ServerArguments(server)
	if err != nil {
		return err
	}
	for name, value := range r.detector.Cfg.Settings {
		if server.Governed() {
			args = slices.Insert(args, 0, name+"="+value) // They override the files, and the command line overrides them.
		}
	}
	r.d.Settings = map[string]SettingValue{}
	exempt := exemptions()
	managed := pgconf.ManagedSettings()
	for _, row := range rows {
		name := row.Text(0)
		unit := row.Text(2)
		kind := row.Text(4)
		if slices.Contains(managed, name) || (exempt.Ignores(name) && !row.Bool(6) && !isRequired(name)) {
			continue
		}
		reported, set := files[name]
		v := SettingValue{Now: row.Text(1), Unit: unit, File: reported.file, ByAgent: row.Bool(8)}
		v.Restart, v.ReadOnly = row.Text(5) == "postmaster", row.Text(5) == "internal"
		next := canonicalValue(reported.value, kind, unit)
		switch given := postmaster.CommandLineSetting(args, name); {
		case row.Bool(7) && given != "":
			v.Now = canonicalValue(given, kind, unit)
		case row.Bool(7) && set:
			v.Now = next
		case row.Bool(7):
			v.Now = row.Text(3)
		case slices.ContainsFunc(raised, func(s pgconf.Setting) bool { return s.Name == name }):
			v.Now = next // The agent raises it at every start; only the file needs a fix.
		case set && next != v.Now:
			v.Next, v.Pending = next, row.Bool(6)
		}
		if mayHoldSecret(name, kind) {
			v.Now, v.Unmasked, v.Digest = digest(name, r.withoutHost(v.Now)), digest(name, v.Now), true
			if v.Next != "" {
				v.Next = digest(name, v.Next)
			}
		}
		r.d.Settings[name] = v
	}
	r.addCustomSettings(files)
	if r.d.Settings["archive_mode"].Now == "off" {
		delete(r.d.Settings, "archive_command")
	}
	return r.detector.User.Do(func() error { r.readTrustFiles(); return nil })
}

func isRequired(name string) bool {
	all := pgconf.RequiredSettings()
	return slices.ContainsFunc(all[:], func(s pgconf.RequiredSetting) bool { return s.Name == name })
}

// mayHoldSecret reports whether a setting leaves its host only as a digest.
func mayHoldSecret(name, kind string) bool {
	return isCustom(name) || (kind == "string" && hostdiff.Matches([]string{"*_command", "*conninfo", "*password"}, name))
}

// addCustomSettings adds the settings of the files that pg_settings omits.
func (r *reader) addCustomSettings(files map[string]fileValue) {
	for name, reported := range files {
		if _, shown := r.d.Settings[name]; !shown && isCustom(name) {
			r.d.Settings[name] = SettingValue{Now: digest(name, r.withoutHost(reported.value)), File: reported.file,
				Digest: true, Unmasked: digest(name, reported.value)}
		}
	}
}

// readTrustFiles replaces the paths of the files that decide on client certificates by their content.
func (r *reader) readTrustFiles() {
	for _, name := range []string{"ssl_ca_file", "ssl_crl_file"} {
		v := r.d.Settings[name]
		if path := v.Now; path != "" {
			if !filepath.IsAbs(path) {
				path = filepath.Join(r.detector.Cfg.DataDir, path)
			}
			v.Now, _ = hostdiff.FileContent(os.DirFS(filepath.Dir(path)), filepath.Base(path), "") // See checkCertificates.
		}
		v.Digest = true
		r.d.Settings[name] = v
	}
}

// withoutHost masks this host's names in a command, so that they do not count as a difference.
func (r *reader) withoutHost(command string) string {
	names := slices.Clone(r.d.Addresses)
	if name, err := os.Hostname(); err == nil {
		names = append(names, name)
	}
	for _, name := range names {
		if name != "" {
			command = maskWord(command, name)
		}
	}
	return command
}

// maskWord replaces word wherever it is not part of a longer word or number.
func maskWord(text, word string) string {
	pattern := regexp.MustCompile(`[[:alnum:]]*` + regexp.QuoteMeta(word) + `[[:alnum:]]*`)
	return pattern.ReplaceAllStringFunc(text, func(match string) string {
		if match == word {
			return "\x00"
		}
		return match
	})
}

// canonicalValue converts a boolean, duration or size from a file to the form that pg_settings shows.
func canonicalValue(value, kind, unit string) string {
	switch kind {
	case "bool", "enum":
		switch value = strings.ToLower(value); value {
		case "on", "true", "yes", "1", "t", "y":
			return "on"
		case "off", "false", "no", "0", "f", "n":
			return "off"
		}
	case "integer", "real":
		number := strings.TrimRight(value, "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ ")
		given := strings.TrimSpace(value[len(number):])
		n, err := strconv.ParseFloat(strings.TrimSpace(number), 64)
		if err != nil {
			return value
		}
		if given == "" {
			return strconv.FormatFloat(n, 'f', -1, 64)
		}
		size := unitSize(given)
		base := unitSize(unit)
		if size > 0 && base > 0 {
			return strconv.FormatFloat(n*size/base, 'f', -1, 64)
		}
	}
	return value
}

// dateStyle returns a value of DateStyle in the form that the server shows.
func dateStyle(value string) string {
	style := "iso"
	order := ""
	for word := range strings.SplitSeq(strings.ToLower(value), ",") {
		switch word = strings.TrimSpace(word); {
		case word == "ymd":
			order = word
		case word == "dmy", strings.HasPrefix(word, "euro"):
			order = "dmy"
		case word == "mdy", word == "us", strings.HasPrefix(word, "noneuro"):
			order = "mdy"
		case word != "default":
			style = word
		}
	}
	if order == "" && style == "german" {
		order = "dmy"
	}
	return style + ", " + cmp.Or(order, "mdy")
}

// unitSize returns the size of a unit such as 8kB in microseconds or bytes, or 0 if it is unknown.
func unitSize(unit string) float64 {
	number := strings.TrimRight(unit, "kMGTBusminhd")
	n := 1.0
	if number != "" {
		n, _ = strconv.ParseFloat(number, 64)
	}
	return n * map[string]float64{
		"us": 1, "ms": 1e3, "s": 1e6, "min": 60e6, "h": 3600e6, "d": 86400e6,
		"B": 1, "kB": 1 << 10, "MB": 1 << 20, "GB": 1 << 30, "TB": 1 << 40,
	}[unit[len(number):]]
}

// checkCertificates checks the TLS files, which the server reads at each reload and start.
func (r *reader) checkCertificates(ctx context.Context) error {
	rows, err := r.ask(ctx, `select name, setting from pg_settings where setting <> '' and current_setting('ssl')::bool
		and name in ('ssl_cert_file', 'ssl_key_file', 'ssl_ca_file', 'ssl_crl_file', 'ssl_dh_params_file') order by name`)
	if err != nil {
		return err
	}
	for _, row := range rows {
		name := row.Text(0)
		path := row.Text(1)
		if !filepath.IsAbs(path) {
			path = filepath.Join(r.detector.Cfg.DataDir, path)
		}
		text, err := os.ReadFile(path)
		if err != nil {
			r.addProblem(problem{
				Name: "TLS", Code: warning.TLSFileMissing.Code,
				What:   fmt.Sprintf("the server would not start again: %s: %v", name, err),
				Remedy: "put the file there, then reload", Command: r.d.Place.Reload(),
			})
			continue
		}
		if name != "ssl_cert_file" {
			continue
		}
		block, _ := pem.Decode(text)
		if block == nil {
			continue
		}
		if c, err := x509.ParseCertificate(block.Bytes); err == nil && clock.Now().After(c.NotAfter) {
			r.reportExpired(path, c.NotAfter)
		}
	}
	return nil
}

// snakeoil is Debian's self-signed default certificate.
const snakeoil = "/etc/ssl/certs/ssl-cert-snakeoil.pem"

func (r *reader) reportExpired(path string, end time.Time) {
	t := problem{
		Name: "TLS", Code: warning.CertificateExpired.Code, Remedy: "replace it, then reload", Command: r.d.Place.Reload(),
		What: fmt.Sprintf("the server's certificate, %s, expired on %s", path, end.UTC().Format(time.DateOnly)),
	}
	if path == snakeoil { // No client verifies it, so none is locked out.
		t.Code = warning.DefaultCertificateExpired.Code
		t.Remedy = ""
		t.Command = "make-ssl-cert generate-default-snakeoil --force-overwrite && " + t.Command
	}
	r.addProblem(t)
}

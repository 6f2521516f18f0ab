//go:build linux

package drift

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/witnessd/witnessd/agent/engine/hostdiff"
	"github.com/witnessd/witnessd/agent/engine/mariadb/instance"
	"github.com/witnessd/witnessd/agent/engine/mariadb/sqlconn"
)

// Reader describes a server. It is not safe for concurrent use.
type Reader struct {
	// The server reads its key file only when it starts, so the file is read once in each run.
	keysOf string
	keys   *Keys

	accounts *Accounts // as last read in that run
}

// reading is one call of Describe.
type reading struct {
	Description
	inst      *instance.Instance
	conn      *sqlconn.Session
	variables map[string]string
	// key makes fingerprints useless for guessing. It is the database's ID, which both hosts have.
	key string
}

// bounded keeps a statement from outliving its round of checks in the server.
const bounded = "set statement max_statement_time = 5, lock_wait_timeout = 1 for "

// Describe reads the description of a server. run identifies the server's process.
func (r *Reader) Describe(
	ctx context.Context, inst *instance.Instance, conn *sqlconn.Session, run string,
) (Description, error) {
	meta := inst.ReadMeta()
	d := reading{inst: inst, conn: conn, key: meta.SystemID, variables: map[string]string{}}
	d.Settings = map[string]hostdiff.Setting{}
	d.Installed = map[string]hostdiff.Item{}
	d.Needs = map[string]string{}
	if err := d.readVariables(ctx); err != nil {
		return Description{}, err
	}
	if meta.LimitsRun == run { // The agent has lifted them for a replay, and will restore them.
		for line := range strings.Lines(meta.Limits) {
			name, value, _ := strings.Cut(strings.TrimSpace(line), " = ")
			d.Settings[name] = hostdiff.Setting{Value: value}
		}
	}
	if r.keysOf != run+d.key {
		r.accounts = nil
	}
	err := errors.Join(d.readAccounts(ctx, r.accounts), d.readStatus(ctx),
		d.readScheduler(ctx, d.Mirror || meta.Events != ""), d.readPlugins(ctx),
		inst.User().Do(func() error {
			d.readFiles()
			if r.keysOf != run+d.key || r.keys == nil {
				r.keysOf, r.keys = run+d.key, d.readKeys()
			}
			return nil
		}))
	d.Keys = r.keys
	r.accounts = d.Accounts
	if d.key == "" { // Without the ID, a fingerprint could be used for guessing, and would not equal the partner's.
		maps.DeleteFunc(d.Settings, func(_ string, s hostdiff.Setting) bool { return s.Hidden })
	}
	return d.Description, err
}

// isPublic reports whether a text variable is known to hold no secret. Others, such as init_connect and those of
// plugins, leave the host only as a fingerprint.
func isPublic(name string) bool {
	return hostdiff.Matches([]string{
		"*_engine", "*_engines", "have_*", "*_dir", "*_path", "*_format", "*_table", "character_set_*", "ft_*", "ssl_*",
		"secure_file_priv", "proxy_protocol_networks", "session_track_*", "system_versioning_*", "slave_*", "binlog_*",
	}, name)
}

func (d *reading) readVariables(ctx context.Context) error {
	rows, err := d.conn.Query(ctx, bounded+"select lower(variable_name) as name, global_value as value, "+
		"variable_type as type from information_schema.system_variables where variable_scope <> 'SESSION ONLY'")
	if err != nil {
		return fmt.Errorf("read the global variables: %w", err)
	}
	exempt := exemptions()
	for _, row := range rows {
		name := row["name"]
		value := row["value"]
		d.variables[name] = value
		switch {
		case exempt.Ignores(name):
		case row["type"] == "VARCHAR" && !isPublic(name):
			d.Settings[name] = hostdiff.Setting{Value: hostdiff.Fingerprint(d.key, []byte(value)), Hidden: true}
		default:
			d.Settings[name] = hostdiff.Setting{Value: value}
		}
	}
	d.Mirror = d.variables["read_only"] != "OFF"
	d.Version, _, _ = strings.Cut(d.variables["version"], "-")
	d.Series = d.Version[:max(0, strings.LastIndexByte(d.Version, '.'))]
	switch file := d.variables[certificate]; {
	case d.inst.IsAgentCertificate(file):
		d.Certificate = certificateAgent
	case file == "" && d.variables["ssl_key"] == "": // The key's file may hold the certificate too.
		d.Certificate = certificateUnset
	default:
		d.Certificate = certificateOwn
	}
	// The hosts get the agent's certificate one restart at a time. A partner that has no TLS yet, whose agent may be of
	// 0.5.0, must not see a difference in that.
	if v, err := instance.ParseVersion(d.Version); err == nil && !v.HasAutomaticTLS() &&
		d.Certificate == certificateAgent {
		d.Settings["have_ssl"] = hostdiff.Setting{Value: "DISABLED"}
	}
	return nil
}

// readStatus reads the peak of connections, and the time zone by its offset from UTC in each month. Its name says too
// little: SYSTEM can be any zone, and system_time_zone depends on the season in which the server started.
func (d *reading) readStatus(ctx context.Context) error {
	const offsets = "with recursive months (n) as (select 0 union all select n + 1 from months where n < 11) " +
		"select timestampdiff(minute, day, convert_tz(day, '+00:00', @@global.time_zone)) as minutes from " +
		"(select n, makedate(year(utc_date()), 15) + interval n month as day from months) days order by n"
	rows, err := d.conn.Query(ctx, "set statement max_recursive_iterations = 12 for "+offsets)
	if err != nil {
		return fmt.Errorf("read the time zone: %w", err)
	}
	minutes := make([]int, len(rows))
	for i, row := range rows {
		minutes[i], _ = strconv.Atoi(row["minutes"])
	}
	effect := formatOffsets(minutes)
	d.Settings["time_zone"] = hostdiff.Setting{Value: d.variables["time_zone"] + " (" + effect + ")", Alias: effect}
	peak, err := d.conn.QueryRow(ctx, "show global status like 'Max_used_connections'")
	if !d.Mirror {
		d.PeakConnections, _ = strconv.Atoi(peak["value"])
	}
	return err
}

// formatOffsets words a zone's offsets from January on, given in minutes.
func formatOffsets(minutes []int) string {
	var parts []string
	for i, offset := range minutes {
		text := "UTC" + time.Unix(0, 0).In(time.FixedZone("", offset*60)).Format("-07:00")
		if i == 0 {
			parts = append(parts, text)
		} else if offset != minutes[i-1] {
			parts = append(parts, text+" in "+time.Month(i+1).String())
		}
	}
	return strings.Join(parts, ", ")
}

// readScheduler describes whether events run when this host is the primary. A promotion takes that from the option
// files, so a SET GLOBAL on the primary is a difference.
func (d *reading) readScheduler(ctx context.Context, beforePromotion bool) (err error) {
	on := d.variables[scheduler] == "ON"
	if beforePromotion {
		on, err = d.inst.WantsScheduler(ctx)
	}
	switch {
	case err != nil:
		delete(d.Settings, scheduler) // option_files_invalid reports the error.
	case on:
		d.Settings[scheduler] = hostdiff.Setting{Value: "ON"}
	default:
		d.Settings[scheduler] = hostdiff.Setting{Value: "OFF"}
	}
	return ctx.Err()
}

// readPlugins lists the active plugins, and the libraries that they and the user-defined functions need.
func (d *reading) readPlugins(ctx context.Context) error {
	plugins, err := d.conn.Query(ctx, bounded+"select lower(plugin_name) as name, plugin_type as type, "+
		"plugin_library as library from information_schema.plugins where plugin_status = 'ACTIVE' order by 1")
	if err != nil {
		return fmt.Errorf("list the plugins: %w", err)
	}
	for _, p := range plugins {
		d.Installed[p["name"]] = hostdiff.Item{Kind: hostdiff.KindPlugin}
		// Tables, columns and accounts can depend on these types. Built-in plugins come and go with the version.
		if p["library"] != "" && slices.Contains([]string{"STORAGE ENGINE", "AUTHENTICATION", "ENCRYPTION", "DATA TYPE",
			"FUNCTION", "FTPARSER"}, p["type"]) {
			d.Needs[p["name"]] = "any table or account that uses it"
			d.Needs[p["library"]] = "plugin " + p["name"]
		}
	}
	functions, err := d.conn.Query(ctx, bounded+"select name, dl from mysql.func order by name")
	if err != nil {
		return fmt.Errorf("list the user-defined functions: %w", err)
	}
	for _, f := range functions {
		d.Needs[f["dl"]] = "function " + f["name"]
	}
	return nil
}

// readFiles lists the libraries, and replaces the paths of other files that the server loads by their content.
func (d *reading) readFiles() {
	for _, name := range hostdiff.Libraries(os.DirFS(d.inst.Resolve(d.variables["plugin_dir"]))) {
		d.Installed[name] = hostdiff.Item{Kind: hostdiff.KindLibrary}
	}
	for _, name := range []string{"init_file", "ft_stopword_file", "ssl_ca", "ssl_crl"} {
		if path := d.variables[name]; path != "" && path != "(built-in)" {
			path = d.inst.Resolve(path)
			content, _ := hostdiff.FileContent(os.DirFS(filepath.Dir(path)), filepath.Base(path), d.key)
			d.Settings[name] = hostdiff.Setting{Value: "content " + content, Hidden: true}
		}
	}
}

// readKeys reads the key file. It returns nil if there is none, or if it cannot be read.
func (d *reading) readKeys() *Keys {
	text, err := os.ReadFile(d.inst.Resolve(d.variables[keyFile]))
	switch {
	case d.variables[keyFile] == "" || err != nil || d.key == "":
		return nil
	case bytes.HasPrefix(text, []byte("Salted__")):
		return &Keys{File: hostdiff.Fingerprint(d.key, text)}
	default:
		return &Keys{File: hostdiff.Fingerprint(d.key, text), ByID: parseKeys(text, d.key)}
	}
}

// parseKeys returns the fingerprints of the keys in a file, by ID.
func parseKeys(text []byte, key string) map[string]hostdiff.Item {
	keys := map[string]hostdiff.Item{}
	for line := range strings.Lines(string(text)) {
		line, _, _ = strings.Cut(line, "#")
		id, secret, _ := strings.Cut(strings.ToLower(strings.TrimSpace(line)), ";")
		if n, err := strconv.ParseUint(id, 10, 32); err == nil {
			keys[strconv.FormatUint(n, 10)] = hostdiff.Item{Kind: hostdiff.KindKey,
				Content: hostdiff.Fingerprint(key, []byte(secret))}
		}
	}
	return keys
}

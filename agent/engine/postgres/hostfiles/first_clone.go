//go:build linux

package hostfiles

import (
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"

	"github.com/witnessd/witnessd/agent/engine/dbuser"
	"github.com/witnessd/witnessd/agent/engine/postgres/instance"
	"github.com/witnessd/witnessd/agent/engine/postgres/pgconf"
)

// setupEntry marks files that setup has saved from an unrelated cluster. Its link is that cluster's pg_wal.
const setupEntry = "."

// SaveForFirstClone saves the host's own files and its WAL directory beside a cluster that is about to be moved away.
func SaveForFirstClone(in *instance.Instance) error {
	own, err := ReadOwnFiles(in)
	if err != nil {
		return fmt.Errorf("read this host's configuration and certificates: %w", err)
	}
	own[setupEntry] = ownFile{Link: instance.LinkTarget(in.Path("pg_wal"))}
	return in.Beside().WriteBeside(OwnFilesSuffix, own)
}

// FromSetup reports whether SaveForFirstClone has saved the files, and returns the target of pg_wal if it was a link.
func (own OwnFiles) FromSetup() (wal string, ok bool) {
	entry, ok := own[setupEntry]
	return entry.Link, ok
}

// MergePrimary returns the files for a first clone. The primary's clients depend on its login rules and settings, so
// these are taken from the clone. The host keeps its addresses, paths and log destinations. former is the directory
// from which the files were saved.
func (own OwnFiles) MergePrimary(clone *dbuser.Files, former string) (OwnFiles, error) {
	merged := maps.Clone(own)
	delete(merged, setupEntry)
	setText := func(name string, text []byte) {
		if file, ok := own[name]; ok && file.Link == "" {
			merged[name] = ownFile{Text: text, Mode: file.Mode}
		}
	}
	for _, name := range []string{"pg_hba.conf", "pg_ident.conf"} {
		if text, err := clone.Root.ReadFile(name); err == nil {
			setText(name, text)
		}
	}
	if text, err := clone.Root.ReadFile(pgconf.AutoConf); err == nil {
		setText(pgconf.AutoConf, append(selectLines(text, false), selectLines(own[pgconf.AutoConf].Text, true)...))
	}
	const main = "postgresql.conf"
	return merged, clone.User.Do(func() error { // An include must not expose root's files.
		theirs := pgconf.ReadFiles(filepath.Join(clone.Root.Name(), main))
		if missing := listMissing(theirs, pgconf.ReadFiles(filepath.Join(former, main))); len(missing) > 0 {
			setText(main, slices.Concat(own[main].Text,
				[]byte("\n# Copied from the primary by witness-agent. Yours to change.\n"+pgconf.Format(missing))))
		}
		return nil
	})
}

// selectLines returns either the lines that set host settings, or all others.
func selectLines(text []byte, host bool) (selected []byte) {
	for line := range strings.Lines(string(text)) {
		if name, _ := pgconf.ParseLine(line); pgconf.IsHostSetting(name) == host {
			selected = append(selected, strings.TrimSuffix(line, "\n")+"\n"...)
		}
	}
	return selected
}

// listMissing returns the primary's settings that this host needs too. It keeps its own choice of TLS files.
func listMissing(primary, own map[string]string) (missing []pgconf.Setting) {
	for _, name := range slices.Sorted(maps.Keys(primary)) {
		value, set := own[name]
		if !pgconf.IsHostSetting(name) && (!set || (value != primary[name] && !strings.HasSuffix(name, "_file"))) {
			missing = append(missing, pgconf.Setting{Name: name, Value: primary[name]})
		}
	}
	return missing
}

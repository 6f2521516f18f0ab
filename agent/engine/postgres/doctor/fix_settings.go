//go:build linux

package doctor

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"strings"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/dbuser"
	"github.com/witnessd/witnessd/agent/engine/postgres/pgconf"
	"github.com/witnessd/witnessd/internal/sys/filesys"
)

// fixSettings writes the required settings to a separate file next to the configuration.
func (m *fixer) fixSettings(ctx context.Context) {
	files, err := m.fileSettings(ctx)
	if err != nil {
		m.done = append(m.done, engine.Fix{What: "read the configuration files", Err: err})
		return
	}
	var set []pgconf.Setting
	var written []string
	required := false
	for _, n := range append(settingNeeds(), need{name: "wal_log_hints", want: "on", judge: m.judgeHints(ctx)}) {
		value, err := m.readSetting(ctx, n.name)
		if err != nil || n.want == "" {
			continue
		}
		grade, _ := n.judge(value)
		if grade == engine.Good {
			continue
		}
		if value, ok := files.own[n.name]; ok {
			if g, _ := n.judge(value); g == engine.Good {
				written = append(written, n.name) // It waits for a restart.
				continue
			}
		}
		set = append(set, pgconf.Setting{Name: n.name, Value: n.want})
		required = required || grade == engine.Bad
	}
	const what = "apply the settings that a pair requires"
	if len(set) == 0 {
		if err := files.checkOverridden(written, m.needsFile()); err != nil {
			m.done = append(m.done, engine.Fix{What: what, How: "nothing: it is in " + m.needsFile(), Err: err})
		}
		return
	}
	var reported, names []string
	for _, s := range set {
		reported = append(reported, s.Name+" = "+pgconf.Quote(s.Value))
		names = append(names, s.Name)
	}
	written = append(written, names...)
	when := ", from the next restart on"
	if required && !m.vacant { // Setup fails until the administrator has restarted the server with them.
		when += " (kept even if setup fails)"
	} else {
		m.recordFiles(ctx, m.needsFile(), m.AdminFile())
	}
	how := strings.Join(reported, ", ") + " in " + m.needsFile() + ", included from " + m.AdminFile()
	m.applyFix("set "+strings.Join(names, ", ")+when, how, func() error {
		if err := m.writeNeeds(ctx, set); err != nil {
			return err
		}
		files, err := m.fileSettings(ctx)
		if err != nil {
			return err
		}
		return files.checkOverridden(written, m.needsFile())
	})
}

// fileSettings holds the current content of the configuration files, loaded or not.
type fileSettings struct {
	own  map[string]string // in the file that --fix writes
	last map[string]string // file and line that take precedence
	file map[string]string // that file alone
}

func (m *fixer) fileSettings(ctx context.Context) (fileSettings, error) {
	s := fileSettings{own: map[string]string{}, last: map[string]string{}, file: map[string]string{}}
	rows, err := m.query(ctx, `select lower(name), setting, sourcefile, sourceline from pg_file_settings
		where name is not null order by seqno`)
	for _, row := range rows {
		name := row.Text(0)
		file := row.Text(2)
		if filesys.SameFile(file, m.needsFile()) {
			s.own[name] = row.Text(1)
		}
		s.file[name], s.last[name] = file, "line "+row.Text(3)+" of "+file
	}
	return s, err
}

// checkOverridden returns an error for each setting in file that a later file overrides. rest.conf is harmless because
// it has the same values.
func (s fileSettings) checkOverridden(names []string, file string) error {
	var wrong []error
	for _, name := range names {
		if !filesys.SameFile(s.file[name], file) && !strings.HasSuffix(s.file[name], "/"+pgconf.RestFile) {
			wrong = append(wrong, fmt.Errorf("%s has no effect in %s: %s overrides it; change it there",
				name, file, s.last[name]))
		}
	}
	return errors.Join(wrong...)
}

func (m *fixer) judgeHints(ctx context.Context) func(string) (engine.Grade, string) {
	c, err := m.ReadControl(ctx, m.Cfg.DataDir)
	return func(v string) (engine.Grade, string) {
		return gradeIf(v == "on" || (err == nil && c.Rewindable), engine.Weak), ""
	}
}

// NeedsName is the file to which --fix writes settings that need a restart. The administrator may keep or delete
// it.
const NeedsName = "witness-agent.conf"

// needsFile returns that file's path: in the included directory, or next to the configuration.
func (m *fixer) needsFile() string {
	if dir := m.IncludeDir(); dir != "" {
		return filepath.Join(dir, NeedsName)
	}
	return filepath.Join(filepath.Dir(m.AdminFile()), NeedsName)
}

func (m *fixer) writeNeeds(ctx context.Context, set []pgconf.Setting) error {
	name := m.needsFile()
	have, err := m.ReadConfigFile(name)
	if errors.Is(err, fs.ErrNotExist) {
		have = []byte("# Written by witness-agent doctor --fix: what the pair needs. Yours to change.\n")
		err = nil
	}
	if err != nil {
		return fmt.Errorf("write %s: %w", name, err)
	}
	files, err := dbuser.Open(filepath.Dir(name), m.User)
	if err != nil {
		return fmt.Errorf("write %s: %w", name, err)
	}
	defer files.Close()
	if err := files.Update(NeedsName, []byte(pgconf.WithSettings(string(have), set)), 0o644, true); err != nil {
		return err
	}
	if m.IncludeDir() == "" {
		text, err := m.ReadConfigFile(m.AdminFile())
		if err != nil {
			return fmt.Errorf("read the configuration: %w", err)
		}
		// Insert it before the include of rest.conf, if any, which must stay last.
		line := "include_if_exists " + pgconf.Quote(name) + " # witness-agent doctor --fix\n"
		if !strings.Contains(string(text), line) {
			rest := pgconf.IncludeLine(m.restName())
			before, after, found := strings.Cut(string(text), rest)
			changed := strings.TrimRight(string(text), "\n") + "\n" + line
			if found {
				changed = before + line + rest + after
			}
			if err := dbuser.Rewrite(m.AdminFile(), []byte(changed), m.User); err != nil {
				return err
			}
		}
	}
	return m.reload(ctx)
}

// restName returns the path by which the administrator's configuration includes rest.conf.
func (m *fixer) restName() string {
	if m.Cfg.ConfigFile == "" {
		return pgconf.RestFile
	}
	return m.Path(pgconf.RestFile)
}

//go:build linux

package doctor

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/dbuser"
	"github.com/witnessd/witnessd/agent/engine/postgres/pgconf"
	"github.com/witnessd/witnessd/agent/engine/postgres/sqlconn"
	"github.com/witnessd/witnessd/internal/sys/filesys"
)

// HbaMark ends every line that --fix adds to pg_hba.conf.
const HbaMark = "# witness-agent doctor --fix"

// fixHBA appends the missing rules to pg_hba.conf, where they affect no other client. An earlier rule that still
// rejects the connection is reported.
func (m *fixer) fixHBA(ctx context.Context, partner string) {
	const what = "allow the replication role to connect from both hosts"
	lacks, err := m.hbaLacks(ctx, partner)
	if err != nil {
		m.done = append(m.done, engine.Fix{What: what, Err: err})
	}
	if len(lacks) == 0 {
		return
	}
	file, err := m.readSetting(ctx, "hba_file")
	if err != nil {
		m.done = append(m.done, engine.Fix{What: "find pg_hba.conf", Err: err})
		return
	}
	text, err := m.ReadConfigFile(file)
	if err != nil {
		m.done = append(m.done, engine.Fix{What: "read pg_hba.conf", Err: err})
		return
	}
	add := slices.DeleteFunc(slices.Clone(lacks), func(line string) bool { return pgconf.HasLine(text, line+" "+HbaMark) })
	if len(add) == 0 {
		m.done = append(m.done, engine.Fix{What: what, How: "nothing: it is in " + file, Err: shadowedError(lacks, file)})
		return
	}
	m.recordFiles(ctx, file, file+HbaKept)
	m.applyFix(what, strings.Join(add, "; ")+" at the end of "+file+", backed up as "+file+HbaKept+
		"; then a reload", func() error {
		if err := m.addHBA(ctx, file, add); err != nil {
			return err
		}
		left, err := m.hbaLacks(ctx, partner)
		return errors.Join(err, shadowedError(left, file))
	})
}

// shadowedError returns an error that lists the agent's rules that an earlier rule shadows.
func shadowedError(lines []string, file string) error {
	if len(lines) == 0 {
		return nil
	}
	return fmt.Errorf("still refused, because of an earlier line of %s; move these lines in front of it: %s", file,
		strings.Join(lines, "; "))
}

// codeInvalidAuthorization is invalid_authorization_specification: no pg_hba.conf rule matches, or one rejects the
// connection.
const codeInvalidAuthorization = "28000"

// hbaLacks returns the rules that pg_hba.conf lacks. The error is a problem that no rule fixes; the rules are valid
// regardless.
func (m *fixer) hbaLacks(ctx context.Context, partner string) (lacks []string, wrong error) {
	rules, text, err := m.hbaRules(ctx)
	if err == nil && text != "" {
		err = errors.New(text)
	}
	if err != nil {
		return nil, fmt.Errorf("read pg_hba.conf: %w", err)
	}
	if _, err := m.IdentifySelf(ctx, m.run); sqlconn.HasCode(err, codeInvalidAuthorization) {
		lacks = append(lacks, "local replication "+sqlconn.QuoteName(m.Cfg.Superuser)+" peer")
	} else if err != nil {
		wrong = err
	}
	if partner == "" {
		return lacks, wrong
	}
	addresses, err := m.wantsHBA(ctx, partner)
	if err != nil {
		return lacks, errors.Join(wrong, fmt.Errorf("find the partner's address: %w", err))
	}
	for _, ip := range addresses {
		for _, database := range []string{"replication", m.Cfg.Database} {
			if admitted, unsure := pgconf.Admits(rules, database, m.Cfg.ReplicationUser, ip); admitted || unsure {
				continue
			}
			lacks = append(lacks, m.ReplicationRule(database, ip))
		}
	}
	return lacks, wrong
}

// HbaKept is the suffix of the pg_hba.conf backup taken before the first change.
const HbaKept = ".before-witness-agent"

func (m *fixer) addHBA(ctx context.Context, file string, add []string) error {
	text, err := m.ReadConfigFile(file)
	if err != nil {
		return fmt.Errorf("read %s: %w", file, err)
	}
	info, err := os.Stat(file)
	if err != nil {
		return fmt.Errorf("read %s: %w", file, err)
	}
	if !filesys.Exists(file + HbaKept) {
		root, err := os.OpenRoot(filepath.Dir(file))
		if err != nil {
			return fmt.Errorf("keep a copy of %s: %w", file, err)
		}
		files := &dbuser.Files{Root: root, User: dbuser.Of(info, m.User)}
		err = files.Write(filepath.Base(file)+HbaKept, text, info.Mode().Perm(), true)
		files.Close()
		if err != nil {
			return err
		}
	}
	var changed strings.Builder
	changed.WriteString(strings.TrimRight(string(text), "\n") + "\n")
	for _, line := range add {
		changed.WriteString(line + " " + HbaMark + "\n")
	}
	if err := dbuser.Rewrite(file, []byte(changed.String()), m.User); err != nil {
		return err
	}
	return m.reload(ctx)
}

//go:build linux

package drift

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/witnessd/witnessd/agent/engine/dbuser"
	"github.com/witnessd/witnessd/agent/engine/postgres/pgconf"
	"github.com/witnessd/witnessd/agent/engine/postgres/postmaster"
	"github.com/witnessd/witnessd/agent/engine/postgres/sqlconn"
	"github.com/witnessd/witnessd/internal/sys/filesys"
)

// A clone does not bring pg_hba.conf and pg_ident.conf if they lie outside the data directory, as on Debian. A new
// mirror therefore takes the rules from the primary's description. It does so once, and while its server runs, so that
// PostgreSQL can check them. Later differences are the administrator's, and are only reported.

// NewMirrorFile marks a first clone that has not taken the primary's pg_hba.conf rules yet.
const NewMirrorFile = pgconf.AgentDir + "/new-mirror"

// BeforeCopySuffix is the suffix of the backup taken before the primary's rules are copied.
const BeforeCopySuffix = ".before-primary-rules"

// copyRulesOnce gives a new mirror the primary's rules and user name maps, and reports whether it tried. If PostgreSQL
// rejects them, the mirror keeps its own and the comparison names what is missing.
func (c *Detector) copyRulesOnce(
	ctx context.Context, r *postmaster.Run, ask sqlconn.QueryFunc, own, primary Description,
) (bool, error) {
	if !filesys.Exists(c.Path(NewMirrorFile)) {
		return false, nil
	}
	if own.Mirror {
		if primary.Mirror || primary.Rules == nil || own.Rules == nil {
			return false, nil // Not known yet.
		}
		if err := c.copyRules(ctx, r, ask, own, primary); ctx.Err() != nil || !r.Alive() {
			return false, errors.Join(err, ctx.Err())
		} else if err != nil {
			c.Log.WarnContext(ctx, "the primary's pg_hba.conf rules were not copied", slog.Any("error", err))
		}
	}
	files, err := dbuser.Open(c.Cfg.DataDir, c.User)
	if err != nil {
		return false, err
	}
	defer files.Close()
	return own.Mirror, files.Remove(NewMirrorFile)
}

func (c *Detector) copyRules(
	ctx context.Context, r *postmaster.Run, ask sqlconn.QueryFunc, own, primary Description,
) error {
	c.HBALock.Lock()
	defer c.HBALock.Unlock()
	reload := func() error {
		return sqlconn.ReloadAndWait(ctx, func(sql string, args ...string) ([]sqlconn.Row, error) {
			return ask(ctx, sql, args...)
		})
	}
	var undo []func() error
	var err error
	for file, lines := range map[string][]string{
		own.Place.HBA: rulesToCopy(primary, own), own.Place.Ident: missingMaps(own, primary),
	} {
		if len(lines) > 0 && err == nil {
			var restore func() error
			restore, err = c.prependLines(file, primary.Host, lines)
			undo = append(undo, restore)
		}
	}
	if len(undo) == 0 {
		return nil
	}
	if err == nil {
		err = c.verifyLogins(ctx, r, ask, reload)
	}
	if err == nil {
		c.Log.InfoContext(ctx, "the primary's pg_hba.conf rules were copied", slog.String("file", own.Place.HBA))
		return nil
	}
	for _, restore := range undo {
		err = errors.Join(err, restore())
	}
	return errors.Join(err, reload())
}

// verifyLogins reloads the files if they parse, and then tests the agent's own logins.
func (c *Detector) verifyLogins(
	ctx context.Context, r *postmaster.Run, ask sqlconn.QueryFunc, reload func() error,
) error {
	wrong, err := sqlconn.Column(ask(ctx, `select error from pg_hba_file_rules where error is not null and type is null
		union all select error from pg_ident_file_mappings where error is not null`))
	if err != nil {
		return err
	}
	if len(wrong) > 0 {
		return errors.New("PostgreSQL rejects them: " + wrong[0])
	}
	if err := reload(); err != nil {
		return err
	}
	conn, err := c.DialLocal(ctx, r, sqlconn.AgentName, nil)
	if err != nil {
		return err
	}
	sqlconn.CloseConn(ctx, conn)
	_, err = c.IdentifySelf(ctx, r)
	return err
}

// prependLines puts lines in front of a file's content, which is saved beside it. restore is never nil.
func (c *Detector) prependLines(file, from string, lines []string) (restore func() error, err error) {
	restore = func() error { return nil }
	var before []byte
	// As the instance's user, who gets the copy, and who could have replaced the file with a link.
	err = c.User.Do(func() (err error) { before, err = os.ReadFile(file); return err })
	if err != nil {
		return restore, err
	}
	files, err := dbuser.Open(filepath.Dir(file), c.User)
	if err != nil {
		return restore, err
	}
	defer files.Close()
	if err := files.Replace(filepath.Base(file)+BeforeCopySuffix, before, 0o600, true); err != nil {
		return restore, fmt.Errorf("save a copy of %s: %w", file, err)
	}
	block := fmt.Sprintf("# Copied from %q by witness-agent when this host became its mirror. Edit freely.\n%s\n"+
		"# End of the copied lines.\n\n", from, strings.Join(lines, "\n"))
	restore = func() error { return dbuser.Rewrite(file, before, c.User) }
	return restore, dbuser.Rewrite(file, append([]byte(block), before...), c.User)
}

// rulesToCopy returns the primary's rules, preceded by those of the mirror's own that the agents depend on; none if the
// mirror already has every rule.
func rulesToCopy(primary, own Description) []string {
	if !slices.ContainsFunc(compareRules(primary, own), func(d Difference) bool { return d.Host == own.Host }) {
		return nil
	}
	var lines []string
	for _, r := range own.Rules {
		if slices.Equal(r.Users, []string{own.Role}) && !r.Secret {
			lines = append(lines, r.text())
		}
	}
	for _, database := range []string{own.Database, "replication"} {
		agent := func(r authRule) bool {
			return r.Type == "local" && r.matchesDatabase(database) && r.matchesUser(own.Place.Super)
		}
		mine := slices.IndexFunc(own.Rules, agent)
		theirs := slices.IndexFunc(primary.Rules, agent)
		if mine < 0 || theirs < 0 || (own.Rules[mine].admitsClientsOf(&primary.Rules[theirs], true) &&
			own.Rules[mine].Method == primary.Rules[theirs].Method) {
			continue
		}
		r := own.Rules[mine]
		r.Users = []string{own.Place.Super}
		r.Databases = []string{"all"}
		if database == "replication" {
			r.Databases[0] = database
		}
		lines = append(lines, r.String())
	}
	for _, r := range primary.Rules {
		switch {
		case r.Shared: // Each agent writes these itself.
		case r.Secret:
			// Without a rule in its place, these clients could match a later, weaker one.
			r.Method = reject
			r.Options = nil
			lines = append(lines, fmt.Sprintf("%s # holds a secret on the primary: copy its line %d by hand", r, r.Line))
		case !slices.Contains(lines, r.text()):
			lines = append(lines, r.text())
		}
	}
	return lines
}

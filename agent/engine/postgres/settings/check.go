//go:build linux

package settings

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/postgres/sqlconn"
	"github.com/witnessd/witnessd/internal/protocol"
)

// PostgreSQL has no dry run of ALTER SYSTEM, and parses no pg_hba.conf but its own. Writing and undoing is no dry run
// either, because a reload or a crash could come in between. So Check starts with the same screening as Apply, and then
// reaches PostgreSQL's parser of values by other ways. TestSharedLikeOwnFile compares the results with those of Apply.

// verdict is the result for one item. Both fields are reasons; if both are empty, the item is accepted.
type verdict struct{ refused, unchecked string }

// Check predicts what Apply would refuse, and changes nothing.
func (s *Applier) Check(
	ctx context.Context, ask sqlconn.BoundQueryFunc, want engine.Shared,
) (result protocol.SettingsResult, err error) {
	// Only what passes the screening may reach PostgreSQL.
	want, result.Refused, err = s.screen(ask, want)
	if err != nil {
		return result, err
	}
	add := func(item string, v verdict) {
		if v.refused != "" {
			result.Refused = append(result.Refused, item+": "+v.refused)
		} else if v.unchecked != "" {
			result.Unchecked = append(result.Unchecked, item+": "+v.unchecked)
		}
	}
	there, err := alteredSettings(ask)
	if err != nil {
		return result, err
	}
	for _, one := range want.Settings {
		name := strings.ToLower(one.Name)
		if sameValue(name, &one.Value, there[name]) {
			continue
		}
		v, err := s.checkValue(ctx, ask, name, one.Value)
		if err != nil {
			return result, err
		}
		add(name, v)
	}
	server, err := sqlconn.Column(ask("select current_setting(name) from unnest(array['hba_file', 'ssl']) name"))
	if err != nil {
		return result, err
	}
	text, err := os.ReadFile(server[0])
	if err != nil {
		return result, fmt.Errorf("read pg_hba.conf: %w", err)
	}
	next, err := withRules(text, want.Logins)
	if err != nil {
		add(server[0], verdict{refused: err.Error()})
	}
	if bytes.Equal(next, text) {
		return result, nil
	}
	// Any change has PostgreSQL check all shared rules again, and it may now reject an old one: ssl may be off.
	for _, rule := range want.Logins {
		if v := checkRule(rule, server[1] == "on"); v.refused != "" || !hasRule(text, rule) {
			add(fmt.Sprintf("pg_hba.conf rule %q", rule), v)
		}
	}
	return result, nil
}

// checkValue has PostgreSQL parse a value. name must be in lower case.
func (s *Applier) checkValue(ctx context.Context, ask sqlconn.BoundQueryFunc, name, value string) (verdict, error) {
	rows, err := ask(`select coalesce((select context from pg_settings where lower(name) = $1), 'user'),
		coalesce(current_setting('allow_alter_system', true), 'on')`, name)
	if err != nil {
		return verdict{}, err
	}
	// A session can look up objects, and knows the loaded libraries. For temp_tablespaces it is stricter than a file.
	inSession := slices.Contains([]string{"user", "superuser"}, rows[0].Text(0)) && name != "temp_tablespaces"
	switch {
	case rows[0].Text(1) == "off":
		return verdict{refused: "allow_alter_system is off"}, nil
	case slices.Contains([]string{"transaction_isolation", "transaction_read_only", "transaction_deferrable"}, name):
		return verdict{refused: "it can be set only for one transaction; use default_" + name}, nil
	case inSession:
		_, err := ask("select set_config($1, $2, true) is null", name, value) // ends with this statement
		if reported := rejectionText(err); reported != "" {
			return verdict{refused: "PostgreSQL says: " + reported}, nil
		}
		return verdict{}, err
	case strings.Contains(name, "."):
		return verdict{unchecked: "its library checks the value only when it is set"}, nil
	}
	// With -C, postgres parses its options, prints one setting and exits. It takes no lock and writes nothing.
	_, err = s.Inst.Output(ctx, "postgres", "-C", "port", "-D", s.Inst.Cfg.DataDir, "-c", "config_file="+os.DevNull,
		"-c", name+"="+value)
	if err == nil {
		return verdict{}, nil
	}
	if _, reported, _ := strings.Cut(err.Error(), "FATAL:"); strings.Contains(strings.ToLower(reported), name) {
		return verdict{refused: "PostgreSQL says: " + strings.Join(strings.Fields(reported), " ")}, nil
	}
	return verdict{unchecked: engine.OneLine(err.Error())}, nil
}

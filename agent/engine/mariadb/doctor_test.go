//go:build linux

package mariadb

import (
	"log/slog"
	"os"
	"strings"
	"testing"

	"github.com/witnessd/witnessd/agent/engine"
)

// TestExamine checks that doctor passes a healthy pair and reports real problems.
func TestExamine(t *testing.T) {
	t.Parallel()
	a, b := newPair(t)
	examine := func(h, partner *host) string {
		t.Helper()
		x, err := NewExaminer(h.cfg, slog.New(slog.DiscardHandler))
		check(t, err)
		defer x.Close()
		partner.awaitState("has described itself", func(engine.State) bool { return partner.Description() != nil })
		var text strings.Builder
		for _, c := range x.Examine(timeoutContext(t, eventTimeout),
			engine.Partner{Address: partner.Address(), Host: partner.name, Description: partner.Description()}) {
			if c.Grade != engine.Good {
				text.WriteString(c.Name + ": " + c.Detail + "; " + c.Do + "\n")
			}
		}
		return text.String()
	}
	for _, found := range []string{examine(a, b), examine(b, a)} {
		if found != "" {
			t.Errorf("a healthy pair:\n%s", found)
		}
	}
	a.mustExec("create table shop.old (n int) engine=MyISAM", "create user clerk", "grant super on *.* to clerk")
	text, err := os.ReadFile(a.cfg.ConfigFile)
	check(t, err)
	check(t, os.WriteFile(a.cfg.ConfigFile, []byte(strings.Replace(string(text), "[mariadbd]\n",
		"[mariadbd]\nreplicate-ignore-db=shop\nslave_run_triggers_for_rbr=enforce\n", 1)), 0o644))
	found := examine(a, b)
	for _, want := range []string{"shop.old (MyISAM)", "'clerk'@'%' may switch", "replicate_ignore_db = shop",
		"slave_run_triggers_for_rbr"} {
		if !strings.Contains(found, want) {
			t.Errorf("%q is not in:\n%s", want, found)
		}
	}
	check(t, a.Fence(timeoutContext(t, eventTimeout)))
	if found := examine(a, b); strings.Contains(found, "server:") {
		t.Errorf("a stopped server:\n%s", found)
	}
}

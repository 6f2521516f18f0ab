//go:build linux

package postgres

import (
	"errors"
	"log/slog"
	"net/netip"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/witnessd/witnessd/agent/engine"
)

func TestListOpenLogins(t *testing.T) {
	t.Parallel()
	a, b := newPair(t)
	source := engine.Source{Address: netip.MustParseAddr("10.0.0.1")}
	for _, h := range []*host{a, b} {
		name := h.queryValue("show hba_file")
		rules, err := os.ReadFile(name)
		check(t, err)
		_, err = h.ListOpenLogins(timeoutContext(t, eventTimeout)) // The agent has seen the loaded rules.
		check(t, err)
		check(t, os.WriteFile(name, append([]byte("host all all 10.0.0.0/24 trust\n"), rules...), 0o600))
		logins, err := h.ListOpenLogins(timeoutContext(t, eventTimeout))
		check(t, err)
		for _, l := range logins {
			isAdded := l.Name == logins[0].Name
			if l.IsLent(source, netip.MustParseAddr("192.0.2.7")) != isAdded || l.IsLent(source, source.Address.Next()) {
				t.Errorf("%s: wrong decision about %s", h.name, l.Name)
			}
		}
		if len(logins) == 0 || !strings.Contains(logins[0].Name, "line 1 of "+name) {
			t.Errorf("%s: the open logins are %+v", h.name, logins)
		}
	}
}

func TestOpenLoginLastsUntilAReload(t *testing.T) {
	t.Parallel()
	a, _ := newPair(t)
	name := a.queryValue("show hba_file")
	rules, err := os.ReadFile(name)
	check(t, err)
	putFirst := func(line string) { check(t, os.WriteFile(name, append([]byte(line+"\n"), rules...), 0o600)) }
	reload := func() {
		const loadTime = "select pg_conf_load_time()"
		before := a.queryValue(loadTime)
		a.mustExec("select pg_reload_conf()")
		eventually(t, "the reload", func() error {
			if a.queryValue(loadTime) == before {
				return errors.New("not yet")
			}
			return nil
		})
	}
	wantLent := func(when string, want bool) {
		t.Helper()
		logins, err := a.ListOpenLogins(timeoutContext(t, eventTimeout))
		check(t, err)
		isLent := func(l engine.OpenLogin) bool {
			return l.IsLent(engine.Source{Address: netip.MustParseAddr("10.0.0.1")}, netip.MustParseAddr("192.0.2.7"))
		}
		if got := slices.ContainsFunc(logins, isLent); got != want {
			t.Errorf("%s: lent is %t, want %t", when, got, want)
		}
	}
	wantLent("before the edit", false)
	putFirst("host all all 10.0.0.0/24 trust")
	reload()
	wantLent("loaded", true)
	examiner, err := NewExaminer(a.cfg, slog.New(slog.DiscardHandler))
	check(t, err)
	defer examiner.Close()
	if logins, err := examiner.(engine.OpenLoginLister).ListOpenLogins(t.Context()); err != nil || len(logins) == 0 {
		t.Errorf("the doctor finds %v, %v", logins, err)
	}
	putFirst("host all all 10.0.0.0/24 misspelled")
	reload()
	wantLent("after a reload that failed", true)
	putFirst("host all all 10.0.0.0/24 scram-sha-256")
	wantLent("corrected, but not reloaded", true)
	check(t, os.Chtimes(name, time.Time{}, time.Now().Add(time.Minute))) // The server shows whole seconds.
	a.loadedRules = loadedRules{}
	if _, err := a.ListOpenLogins(timeoutContext(t, eventTimeout)); !errors.Is(err, engine.ErrRulesNotLoaded) {
		t.Errorf("a new agent takes the edited file for loaded: %v", err)
	}
	reload()
	wantLent("reloaded", false)
}

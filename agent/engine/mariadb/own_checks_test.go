//go:build linux

package mariadb

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/mariadb/sqlconn"
	"github.com/witnessd/witnessd/agent/lease"
)

// awaitOwnChecks repeats the checks without their pauses until the warnings have a text, or no longer have it.
func (h *host) awaitOwnChecks(text string, present bool) {
	h.t.Helper()
	h.awaitState(fmt.Sprint(text, ": ", present), func(s engine.State) bool {
		h.health.own.poller.Expire()
		return strings.Contains(lease.JoinWarnings(s.Warnings), text) == present
	})
}

// runOwnChecks waits until the checks have run for the given number of rounds.
func (h *host) runOwnChecks(rounds int) {
	h.t.Helper()
	for range rounds {
		h.health.own.poller.Amend(func([]engine.Warning) []engine.Warning { return []engine.Warning{{Code: "unchecked"}} })
		h.awaitState("a round", func(s engine.State) bool { return !hasWarning(s, "unchecked") })
	}
}

func (h *host) awaitOwnID(id string) {
	h.t.Helper()
	s := h.openClient("")
	defer s.Close()
	eventually(h.t, "the tables of "+h.name, func() error {
		damage, err := findTableDamage(timeoutContext(h.t, eventTimeout), s, id)
		if len(damage.tables) > 0 {
			return errors.New(damage.String())
		}
		return err
	})
}

func TestOwnTablesAreRestored(t *testing.T) {
	t.Parallel()
	a, b := newPair(t)
	id := a.mustObserve().SystemID
	for damage, want := range map[string]string{
		"drop database witness_agent":                            "witness_agent.pair is missing",
		"update witness_agent.pair set system_id = 'production'": "does not have this pair's ID",
		"truncate witness_agent.proof":                           "witness_agent.proof lacks its rows",
		"alter table witness_agent.proof engine = memory":        "witness_agent.proof was altered",
		"alter table witness_agent.events_off add n int":         "witness_agent.events_off was altered",
	} {
		restore := a.openClient("")
		check(t, restore.ExecAll(timeoutContext(t, eventTimeout), damage, "create database if not exists witness_agent",
			"use witness_agent"))
		a.awaitOwnChecks(want, true)
		a.runOwnChecks(3)
		if w := a.awaitWarning("agent_tables_damaged", want); !w.BlocksSwitchover || w.NotReady {
			t.Errorf("%s: %+v", damage, w)
		}
		restore.Close()
		a.awaitOwnChecks(want, false)
		b.awaitOwnID(id)
	}

	// Until the repair, no standby joins.
	a.mustExec("update witness_agent.pair set system_id = 'production'")
	primary := a.asPeer()
	primary.SystemID = id
	if err := (&rejoin{Engine: b.Engine, peer: primary}).readUpstream(timeoutContext(t, eventTimeout)); err == nil ||
		!strings.Contains(err.Error(), "instead of the pair's") {
		t.Errorf("a primary with another ID: %v", err)
	}

	// A new agent keeps such a primary.
	a.mustExec("drop database witness_agent")
	a.restartAgent()
	a.becomePrimary(b)
	a.awaitOwnChecks("is missing", true)
	a.awaitOwnChecks("is missing", false)
	a.holdFor(b)

	// The mirror's promotion takes no ID from a table, and its repair suits a former primary whose tables differ.
	b.awaitOwnID(id)
	b.mustExec("set sql_log_bin = 0", "update witness_agent.pair set system_id = 'production'",
		"drop table witness_agent.events_off")
	_, err := a.HandOver(timeoutContext(t, eventTimeout), b.asPeer())
	check(t, err)
	b.becomePrimary(a)
	if got := b.mustObserve().SystemID; got != id {
		t.Errorf("the new primary has the ID %s, want %s", got, id)
	}
	if steps := a.becomeMirror(b); strings.Contains(steps, "clone") {
		t.Errorf("the former primary rejoined by %q", steps)
	}
	b.holdFor(a)
	a.awaitOwnID(id)
}

func TestReplicationAccountIsRestored(t *testing.T) {
	t.Parallel()
	a, b := newPair(t, func(c *Config) { c.Settings["max_password_errors"] = "1" })
	probe := func() error {
		ctx := timeoutContext(t, eventTimeout)
		return errors.Join(a.ProbePartner(ctx, b.asPeer()), b.ProbePartner(ctx, a.asPeer()))
	}
	check(t, probe())
	for _, c := range []struct {
		on     *host
		logged bool
		damage string
	}{
		{a, true, "drop user %s"},
		{a, true, "alter user %s identified by 'changed'"},
		{a, true, "alter user %s password expire"},
		{a, true, "alter user %s account lock"},
		{a, true, "revoke replication slave on *.* from %s"},
		{a, false, "revoke select on witness_agent.* from %s"},
		{b, false, "drop user %s"},
		{b, false, "revoke replica monitor on *.* from %s"},
	} {
		c.on.mustExec(fmt.Sprint("set sql_log_bin = ", c.logged), fmt.Sprintf(c.damage, a.cfg.ReplicationUser))
		if err := probe(); !errors.Is(err, engine.ErrLoginRefused) {
			t.Fatalf("after %q on %s: %v", c.damage, c.on.name, err)
		}
		eventually(t, "the repair of "+c.damage, func() error {
			a.runOwnChecks(1)
			return probe()
		})
		a.runOwnChecks(2)
		end := a.mustObserve().Position.Offset
		b.awaitState("has applied the repair", func(s engine.State) bool { return s.Replayed.Offset >= end })
	}

	// An intact account is left alone, and so is a demand for a client certificate.
	const grants = "select variable_value from information_schema.global_status where variable_name = 'COM_GRANT'"
	written := a.queryValue(grants)
	if a.runOwnChecks(3); a.queryValue(grants) != written {
		t.Error("an intact account is written again")
	}
	a.mustExec("alter user " + a.cfg.ReplicationUser + " require x509")
	eventually(t, "a repair is tried", func() error {
		_ = probe()
		if a.runOwnChecks(1); a.queryValue(grants) == written {
			return errors.New("none")
		}
		return nil
	})
	if err := probe(); !errors.Is(err, engine.ErrLoginRefused) {
		t.Errorf("with REQUIRE X509: %v", err)
	}
	if !b.mustObserve().Following {
		t.Error("the repairs have stopped the mirror")
	}
}

// TestOwnLoginIsRefused: open sessions hide a change of the agent's account, which then prevents only planned work.
func TestOwnLoginIsRefused(t *testing.T) {
	t.Parallel()
	a, b := newPair(t)
	a.awaitPairReady()
	b.awaitPairReady()
	admin, account := a.openClient(""), a.cfg.User+"@localhost"
	refusesSwitchover := func(statement, cause string) {
		t.Helper()
		check(t, admin.ExecAll(timeoutContext(t, eventTimeout), statement))
		peer := b.asPeer()
		peer.Switchover = true
		if _, err := a.HandOver(timeoutContext(t, eventTimeout), peer); err == nil || !strings.Contains(err.Error(), cause) {
			t.Fatalf("a switchover after %q: %v", statement, err)
		}
	}
	refusesSwitchover("revoke reload on *.* from "+account, "RELOAD")
	a.awaitOwnChecks("could not manage this server", true)
	if w := a.awaitWarning("agent_privileges", "RELOAD"); !w.BlocksSwitchover || !w.BlocksRestart || w.NotReady {
		t.Errorf("%+v", w)
	}
	check(t, admin.ExecAll(timeoutContext(t, eventTimeout), "grant reload on *.* to "+account))
	a.awaitOwnChecks("could not manage this server", false)

	refusesSwitchover("alter user "+account+" identified by 'hardened'", "rejected the agent's login")
	for _, h := range []*host{a, b} {
		if w := h.awaitWarning("agent_login_refused", "password_file"); !w.BlocksSwitchover || !w.BlocksRestart {
			t.Errorf("%+v", w)
		}
	}
	a.crash()
	b.becomePrimary(a)
	b.mustRelease()

	// A session that is older than a change of password_file reconnects with the new password.
	b.cfg.PasswordFile = filepath.Join(t.TempDir(), "password")
	check(t, os.WriteFile(b.cfg.PasswordFile, []byte("outdated\n"), 0o600))
	b.restartAgent()
	check(t, os.WriteFile(b.cfg.PasswordFile, []byte("hardened\n"), 0o600))
	if got := b.mustObserve(); got.Refused != "" {
		t.Errorf("with the new password: %s", got.Refused)
	}
}

func TestPromotionUnblocksClients(t *testing.T) {
	t.Parallel()
	a, b := newPair(t, func(c *Config) { c.Settings["max_password_errors"] = "1" })
	a.mustExec("create user hourly identified by 'hourly' with max_connections_per_hour 1",
		"create user blocked identified by 'blocked'", "insert into shop.t values (1, 'after the accounts')")
	awaitSameRows(t, a, b)
	logIn := func(user, password string) error {
		s, err := b.inst.OpenRemote(b.Address(), user, password)
		check(t, err)
		defer s.Close()
		return s.ExecAll(timeoutContext(t, eventTimeout), "do 1")
	}
	block := func() {
		t.Helper()
		_, _ = logIn("hourly", "hourly"), logIn("blocked", "wrong")
	}
	wantBlocked := func() {
		t.Helper()
		if hourly, blocked := logIn("hourly", "hourly"), logIn("blocked", "blocked"); !sqlconn.HasCode(hourly,
			sqlconn.CodeUserLimit) || !sqlconn.HasCode(blocked, sqlconn.CodeUserBlocked) {
			t.Fatalf("the accounts are not blocked: %v; %v", hourly, blocked)
		}
	}
	block()
	wantBlocked()
	a.crash()
	b.becomePrimary(a)
	b.mustRelease()
	b.awaitDeferred()
	check(t, errors.Join(logIn("hourly", "hourly"), logIn("blocked", "blocked")))
	admin := b.openClient("")
	current, err := admin.QueryRow(timeoutContext(t, eventTimeout), "show master status")
	check(t, err)
	events, err := admin.Query(timeoutContext(t, eventTimeout), "show binlog events in ?", current["file"])
	check(t, err)
	for _, event := range events {
		if strings.Contains(strings.ToLower(event["info"]), "flush") {
			t.Errorf("the binlog has %v", event)
		}
	}

	// A primary that only gets a new agent keeps its lockouts.
	block()
	b.restartAgent()
	b.becomePrimary(a)
	b.mustRelease()
	b.awaitDeferred()
	wantBlocked()
}

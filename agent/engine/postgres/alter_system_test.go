//go:build linux

package postgres

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/test/testenv"
)

// TestReadOnly checks that default_transaction_read_only raises a warning until it is reset.
func TestReadOnly(t *testing.T) {
	startLongTest(t)
	a, _ := newPair(t)
	warned := func(s engine.State) bool {
		return strings.Contains(warningText(s), "default_transaction_read_only is on")
	}
	c := a.newClient()
	c.mustExec("alter system set default_transaction_read_only = 'Yes'")
	c.mustExec("select pg_reload_conf()")
	if s := a.awaitState("warned", warned); !s.Running || s.Role != engine.RolePrimary {
		t.Errorf("%+v", s)
	}
	c.mustExec("alter system reset default_transaction_read_only")
	c.mustExec("select pg_reload_conf()")
	a.awaitState("the warning is cleared", func(s engine.State) bool { return !warned(s) })
}

// TestOtherUpstream checks that an upstream set with ALTER SYSTEM, which overrides the agent's, neither blocks a
// host nor makes it replicate from another server.
func TestOtherUpstream(t *testing.T) {
	startLongTest(t)
	a, b := newPair(t)
	_, port, _ := strings.Cut(testenv.AddressFor(t), ":") // An unused port.
	for _, h := range []*host{a, b} {
		c := h.newClient()
		c.mustExec("alter system set primary_conninfo = 'host=127.0.0.1 port=" + port + "'")
		c.mustExec("alter system set primary_slot_name = 'of_somebody'")
		c.mustExec("select pg_reload_conf()")
		named := func() error { // Sessions reload asynchronously.
			if name := c.queryValue("show primary_slot_name"); name != "of_somebody" {
				return fmt.Errorf("%s: an unpaired instance must keep its settings, but its slot is %s", h.name, name)
			}
			return nil
		}
		eventually(t, "the file is read", named)
		h.observeState()
		check(t, named())
		s := h.Sharing()
		_, err := s.Apply(timeoutContext(t, eventTimeout), nil)
		check(t, err)
		s.Close()
		h.awaitState("reset", func(engine.State) bool {
			return !strings.Contains(c.queryValue("show primary_slot_name"), "somebody")
		})
	}
	check(t, a.ReleaseCommits(timeoutContext(t, eventTimeout)))
	check(t, a.HoldCommits(timeoutContext(t, eventTimeout), b.asPeer()))
	b.awaitState("follows", func(s engine.State) bool { return s.Following })
}

// TestRaisedWaitsForNoRestart checks that a setting that the agent raised to the primary's value does not count
// as a pending restart, which would not change it.
func TestRaisedWaitsForNoRestart(t *testing.T) {
	t.Parallel()
	_, b := newPair(t)
	check(t, appendText(b.inst.Path("postgresql.conf"), "max_connections = 20\nshared_buffers = 1MB\n"))
	c := b.newClient()
	c.mustExec("select pg_reload_conf()")
	eventually(t, "the file is read", func() error {
		if n := c.queryValue(
			"select count(*) from pg_settings where pending_restart and name = 'max_connections'"); n != "1" {
			return errors.New(n)
		}
		return nil
	})
	s := b.Sharing()
	defer s.Close()
	state, err := s.Apply(timeoutContext(t, eventTimeout), nil)
	check(t, err)
	wantTexts(t, "waits for a restart", state.RestartPending, "shared_buffers")
}

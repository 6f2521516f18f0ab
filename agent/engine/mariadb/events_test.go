//go:build linux

package mariadb

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/witnessd/witnessd/agent/engine"
)

// TestEvents checks that scheduled events run only on the current primary.
func TestEvents(t *testing.T) {
	t.Parallel()
	a, b := newPair(t)
	for _, h := range []*host{a, b} {
		text, err := os.ReadFile(h.cfg.ConfigFile)
		check(t, err)
		check(t, os.WriteFile(h.cfg.ConfigFile, []byte(strings.Replace(string(text), "[mariadbd]\n",
			"[mariadbd]\nevent_scheduler=on\n", 1)), 0o644))
	}
	a.mustExec("set global event_scheduler = on",
		"create event shop.tick on schedule every 1 second do insert into shop.t values (rand() * 1e15, 'tick')",
		"create event shop.off on schedule every 1 second disable do insert into shop.t values (rand() * 1e15, 'off')")
	// As after a clone: the event is enabled on the mirror, and has since run once at the primary.
	const once = "create event shop.once on schedule at now() on completion preserve %s do insert into " +
		"shop.t values (1, 'off')"
	a.mustExec("set session sql_log_bin = 0", fmt.Sprintf(once, "disable"))
	awaitSameRows(t, a, b)
	b.mustExec("set session sql_log_bin = 0", "set names latin1", fmt.Sprintf(once, "enable"))
	ticks := func(h *host, what string) {
		t.Helper()
		before := h.queryValue("select count(*) from shop.t where who = 'tick'")
		eventually(t, "an event "+what, func() error {
			if h.queryValue("select count(*) from shop.t where who = 'tick'") == before {
				return errors.New("none: " +
					h.queryValue("select group_concat(event_name, ' ', status, ' ', definer) from information_schema.events"))
			}
			return nil
		})
	}
	ticks(a, "at the primary")
	a.awaitState("has recorded the disabled events", func(engine.State) bool {
		return b.queryValue("select count(*) from witness_agent.events_off") == "2"
	})
	a.crash()
	b.becomePrimary(a)
	a.becomeMirror(b)
	b.holdFor(a)
	ticks(b, "after a failover")
	if got := b.queryValue(
		"select character_set_client from information_schema.events where event_name = 'once'"); got != "latin1" {
		t.Errorf("the event's character set has become %s", got)
	}
	if _, err := b.HandOver(timeoutContext(t, eventTimeout), a.asPeer()); err != nil {
		t.Fatal(err)
	}
	a.becomePrimary(b)
	b.becomeMirror(a)
	a.holdFor(b)
	ticks(a, "after a switchover")
	if got := a.queryValue("select count(*) from shop.t where who = 'off'"); got != "0" {
		t.Errorf("%s rows of an event that is disabled", got)
	}
}

// TestEventsChangedBeforeHandover: the next primary gives each event the state that it had at the last moment.
func TestEventsChangedBeforeHandover(t *testing.T) {
	t.Parallel()
	a, b := newPair(t)
	const create = "create event shop.%s on schedule every 1 day %s do do 1"
	a.mustExec(fmt.Sprintf(create, "paused", "enable"), fmt.Sprintf(create, "resumed", "disable"),
		fmt.Sprintf(create, "parked", "enable"))
	a.awaitState("has recorded the disabled event", func(engine.State) bool {
		return b.queryValue("select count(*) from witness_agent.events_off") == "1"
	})
	a.mustExec("alter event shop.paused disable", "alter event shop.resumed enable",
		"alter event shop.parked disable on slave")
	peer := b.asPeer()
	peer.Switchover = true
	_, err := a.HandOver(timeoutContext(t, eventTimeout), peer)
	check(t, err)
	b.becomePrimary(a)
	b.awaitDeferred()
	if got := b.queryValue("select group_concat(name) from mysql.event where status = 'ENABLED'"); got != "resumed" {
		t.Errorf("the enabled events are %q, want resumed", got)
	}
}

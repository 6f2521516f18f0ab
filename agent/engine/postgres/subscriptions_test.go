//go:build linux

package postgres

import (
	"strings"
	"testing"

	"github.com/witnessd/witnessd/agent/engine"
)

const unconnectedSource = " connection 'host=/nonexistent' publication p with (connect = false"

func (h *host) mustExecIn(database string, statements ...string) {
	h.t.Helper()
	runRemedy(h.t, engine.Warning{Command: h.inst.Location("", "").PsqlIn(database, statements...)})
}

// awaitSubscriptions waits for the synchronous_commit of all subscriptions, in the order of their names.
func (h *host) awaitSubscriptions(want string) {
	h.t.Helper()
	h.awaitState("subscriptions with "+want, func(engine.State) bool {
		return h.queryValue("select string_agg(subsynccommit, ' ' order by subname) from pg_subscription") == want
	})
}

// TestSubscriptionsBecomeSynchronous: the default is replaced in every database, and the user's values stay.
func TestSubscriptionsBecomeSynchronous(t *testing.T) {
	t.Parallel()
	a, b := newPair(t)
	a.mustExec(`create database "shop=1"`)
	a.mustExecIn("shop=1", `create subscription "a's"`+unconnectedSource+")", `alter subscription "a's" enable`)
	a.mustExec("create subscription b_disabled" + unconnectedSource + ")")
	a.mustExec("create subscription c_local" + unconnectedSource + ", synchronous_commit = local)")
	a.mustExec("create subscription d_false" + unconnectedSource + ", synchronous_commit = false)")
	a.mustExec("alter subscription d_false enable")
	a.awaitSubscriptions("on on local false")
	b.awaitSubscriptions("on on local false")
	a.awaitWarning("commits_not_synchronous", "subscription d_false ")
	a.awaitWarnings("subscription_not_synchronous", 0)

	t.Log("a mirror without the change may lack rows")
	check(t, b.Stop(t.Context()))
	a.mustExec("set synchronous_commit = local; alter subscription d_false set (synchronous_commit = off)")
	a.awaitWarning("subscription_not_synchronous", "the mirror does not have the change yet")
	a.awaitSubscriptions("on on local on")
	b.rejoin(a)
	a.awaitWarnings("subscription_not_synchronous", 0)
}

// TestSubscriptionThatCannotBeAltered is named with the error until a later attempt succeeds.
func TestSubscriptionThatCannotBeAltered(t *testing.T) {
	startLongTest(t)
	a, _ := newPair(t)
	a.mustExec("create database closed")
	a.mustExecIn("closed", "create subscription feed"+unconnectedSource+")", "alter subscription feed enable")
	a.mustExec("alter database closed allow_connections false") // The engine does nothing until it is observed.
	a.mustExec("create subscription other" + unconnectedSource + ")")
	w := a.awaitWarning("subscription_not_synchronous", "could not change")
	if !strings.Contains(w.Text, "subscription feed in database closed ") {
		t.Errorf("%+v", w)
	}
	a.awaitSubscriptions("off on")
	a.mustExec("alter database closed allow_connections true")
	a.awaitSubscriptions("on on")
	a.awaitWarnings("subscription_not_synchronous", 0)
}

func TestLockedSubscriptionNamesTheLock(t *testing.T) {
	startLongTest(t)
	a, _ := newPair(t)
	a.mustExec("create subscription feed" + unconnectedSource + ")") // The engine does nothing until it is observed.
	a.mustExec("alter subscription feed enable")
	holder, err := a.connect(t.Context())
	check(t, err)
	holder.mustExec("begin; alter subscription feed enable")
	if w := a.awaitWarning("subscription_not_synchronous", "another session holds a lock"); w.Remedy == "" {
		t.Errorf("%+v", w)
	}
	holder.mustExec("rollback")
	a.awaitSubscriptions("on")
}

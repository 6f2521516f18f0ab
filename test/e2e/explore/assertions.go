package main

import (
	"context"
	"fmt"
	"runtime"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/test/action"
	"github.com/witnessd/witnessd/test/check"
	"github.com/witnessd/witnessd/test/lab"
	"github.com/witnessd/witnessd/test/testenv"
)

const (
	pooledWait   = "wait behind PgBouncer"
	loadSessions = 8
)

// pairSteps returns the loads and the assertions of the rows with two hosts.
func (t *trial) pairSteps() map[string]func(*action.Call) {
	return map[string]func(*action.Call){
		"late-answers": t.awaitLateAnswers, "sessions-cut": t.checkSessionsCut, "sessions-kept": t.checkSessionsKept,
		"gates-open": t.checkGates, "one-owner": t.watchAddress, "pooled": t.startPooled, "unit": t.changeUnit,
		"weak-fence": t.checkWeakFence, "restore-elsewhere": t.restoreElsewhere, "recovers-from-archive": t.checkArchive,
		"apart": t.spreadSites, "elected": t.awaitElection, "heartbeats": t.measureHeartbeats,
		"measured-drill": t.measureDrill, "import": t.importAndRestartNodes,
		"always-busy": func(*action.Call) { t.Must(t.Lab.LoadCPUs(t.Ctx, runtime.NumCPU())) },
		"load": func(*action.Call) {
			stop, err := t.Lab.Pair.Load(t.Ctx, loadSessions)
			if t.Must(err); err == nil {
				t.atEnd = append(t.atEnd, func() { _, err := stop(); t.expect(err == nil, "load: %v", err) })
			}
		},
		"switch-wal": func(c *action.Call) { _, err := c.Host.SQL(t.Ctx, "select pg_switch_wal()"); t.Must(err) },
		"releasing": func(*action.Call) {
			step := t.Seen().GetProcedure().GetStep()
			t.expect(step == witnessv1.ProcedureStep_PROCEDURE_STEP_RELEASE, "the switchover is in step %v", step)
		},
		"stays-stopped": func(c *action.Call) {
			t.expect(!t.Within(c.Lasts, c.Host.HasServer), "the agent started the server during the maintenance")
		},
	}
}

// awaitLateAnswers keeps the clients running, because a resumed server may still answer its old sessions.
func (t *trial) awaitLateAnswers(*action.Call) { t.Sleep(time.Until(t.Repaired.Add(8 * time.Second))) }

// checkSessionsCut requires that the sessions to the old primary were closed before the new one served. The argument
// selects places. Clients on the mirror's host are exempt: its kernel blocks them, so a pending statement just hangs.
func (t *trial) checkSessionsCut(c *action.Call) {
	t.awaitLateAnswers(c)
	change := t.Clients.Change(t.began, t.primary, t.mirror)
	for view := range change.Last {
		if strings.HasPrefix(view.Place, c.Arg) && !strings.HasPrefix(view.Place, "by ") && !view.OnPartner() {
			at, ok := change.Cut[view]
			t.expect(ok && at.Before(change.Served), "a session was not cut before the mirror served: %v", view)
		}
	}
}

// checkSessionsKept requires that no working session was closed, and that no connection to the primary failed.
func (t *trial) checkSessionsKept(c *action.Call) {
	t.awaitLateAnswers(c)
	t.expectNoLoss(func(l lab.Loss) bool { return l.Answers > 0 || l.Client.Name == t.primary.Name })
}

func (t *trial) expectNoLoss(counts func(lab.Loss) bool) {
	losses := slices.DeleteFunc(t.Clients.Losses(), func(l lab.Loss) bool { return l.At.Before(t.began) || !counts(l) })
	if len(losses) > 0 {
		t.expect(false, "%d sessions or connections failed, the first to %s after %v: %s", len(losses), losses[0].Client.Name,
			losses[0].At.Sub(t.began), losses[0].Why)
	}
}

// checkGates requires that every gate leads to the primary, and that no connection to the target's gates failed, except
// those in progress when the gate closed all sessions to the old primary.
func (t *trial) checkGates(c *action.Call) {
	isMisled := func(a lab.Answer) bool { return a.Client.ByGate() && !a.Primary }
	t.expect(!slices.ContainsFunc(t.Clients.Answers(), isMisled), "a gate led to the mirror")
	for _, one := range t.List {
		t.expect(!one.ByGate() || t.Clients.Refusals(one) == 0, "%s led to a server that refused a commit", one.Name)
	}
	losses := t.Clients.Losses()
	t.expectNoLoss(func(failed lab.Loss) bool {
		isOpen := failed.Client.Name == lab.GateOf(c.Host) || len(c.Hosts) > 1 && failed.Client.ByGate()
		return isOpen && failed.Answers == 0 && !slices.ContainsFunc(losses, func(l lab.Loss) bool {
			return l.Client.Name == failed.Client.Name && l.Answers > 0 && failed.Began.Before(l.At) &&
				l.At.Sub(failed.At).Abs() < 100*time.Millisecond
		})
	})
}

// watchAddress requires that the VIP expires with the lease, whatever happened to the agent. In a switchover it must be
// removed before the new primary adds it.
func (t *trial) watchAddress(c *action.Call) {
	owners, err := t.Lab.Pair.WatchAddress(t.Ctx)
	if t.Must(err); err != nil {
		return
	}
	t.atEnd = append(t.atEnd, func() {
		limit, spans := t.began, owners.Stop()
		if lease := c.Prior.GetPolicy().GetLease().AsDuration(); t.Repaired.Sub(t.began) >= lease {
			limit = limit.Add(lease + time.Second) // the kernel counts in seconds
		}
		var lost, taken time.Time
		for _, s := range spans {
			switch {
			case s.Host == t.primary.Name && !s.From.After(t.began):
				lost = s.Until
			case s.Host == t.mirror.Name && taken.IsZero():
				taken = s.From
			}
		}
		t.expect(!lost.IsZero() && !taken.IsZero(), "the address did not move to the mirror: %v", spans)
		t.expect(!taken.Before(lost) || !lost.After(limit), "both hosts had the address for %v", lost.Sub(taken))
		t.expect(slices.ContainsFunc(t.ListCommits(), func(a lab.Answer) bool {
			return a.Client.Name == lab.ByAddress && !a.Client.Brief && a.At.After(t.began)
		}), "no client was served by the address")
	})
}

// startPooled requires that clients behind PgBouncer wait, and that none of their transactions fails.
func (t *trial) startPooled(*action.Call) {
	pooled, err := t.Lab.Pair.RunPooled(t.Ctx, loadSessions)
	if t.Must(err); err != nil {
		return
	}
	t.atEnd = append(t.atEnd, func() {
		t.Sleep(2 * time.Second) // pgbench flushes its log only periodically
		_, longest, failed, err := pooled.Stop()
		t.expect(err == nil && failed == "", "transactions behind PgBouncer failed: %s (%v)", failed, err)
		t.addFigure(pooledWait, longest)
	})
}

// changeUnit restarts an agent with other settings of its systemd unit. It flushes the packet filter as a boot would,
// because an agent without CAP_NET_ADMIN could not see a leftover table that blocks its ports.
func (t *trial) changeUnit(c *action.Call) {
	h, began := c.Host, time.Now()
	h.WithoutNetAdmin = strings.Contains(c.Arg, "unprivileged")
	if c.Arg != "unprivileged" { // With only one of the two, the agent would rely on its watchdog process.
		h.Supervision = lab.Supervision{Watchdog: 2 * time.Second, AtEnd: lab.AtEnd()}
	}
	t.do("stop-agent@" + h.Name)
	t.Must(h.FlushFilter())
	t.do("repair")
	t.Await("the agent has started", func() bool { _, ok := h.LogTime(began, "agent started"); return ok })
	t.do("2s healthy")
}

// checkWeakFence requires that an agent without the kernel fence logs that, and reports it to the witness.
func (t *trial) checkWeakFence(c *action.Call) {
	for _, h := range t.Seen().GetHosts() {
		level, why := h.GetReport().GetFenceLevel(), h.GetReport().GetFenceNote()
		weak := level != "kernel"
		t.expect(weak == (h.GetHost() == t.primary.Name) && (!weak || why != ""), "%s reports fence level %s (%s)",
			h.GetHost(), level, why)
	}
	t.expect(strings.Contains(c.Ctl("pair show sales"), "CAP_NET_ADMIN"), "pair show does not say what is missing")
	t.expect(strings.Contains(t.primary.Logs(400), "CAP_NET_ADMIN"), "the agent's log does not say what is missing")
}

// restoreElsewhere follows PostgreSQL's manual: it starts a backup, promotes it if necessary, and writes to it.
func (t *trial) restoreElsewhere(c *action.Call) {
	backup, err := c.Host.Backup(t.Ctx, "restored")
	if t.Must(err); err != nil {
		return
	}
	t.Must(backup.StartServer(t.Ctx))
	_, err = backup.SQL(t.Ctx, "select pg_promote() where pg_is_in_recovery()")
	t.Must(err)
	ctx, cancel := context.WithTimeout(t.Ctx, 10*time.Second)
	defer cancel()
	_, err = backup.SQL(ctx, "create table tried (n int)")
	t.expect(err == nil || strings.Contains(strings.ToLower(err.Error()+backup.ServerLog()), "witness"),
		"the restored server accepts no writes and reports no reason: %v", err)
}

// checkArchive takes a backup, which in the end must recover every row from the archive alone.
func (t *trial) checkArchive(c *action.Call) {
	backup, err := c.Host.Backup(t.Ctx, "backup")
	if t.Must(err); err != nil {
		return
	}
	t.atEnd = append(t.atEnd, func() {
		t.Clients.Stop()
		t.do("switch-wal@primary")
		t.Must(t.Lab.Pair.Replay(t.Ctx, backup))
		t.Retry("the backup has every acknowledged row", func() error {
			missing, err := t.Clients.Lost(t.Ctx, backup)
			return testenv.Want(err == nil && missing == 0, "%d are missing (%v)", missing, err)
		})
	})
}

// importAndRestartNodes tests a profile on a saturated machine. The import uses one session, so any restart of the
// primary ends it. It can outrun the mirror, but an exposed primary needs no lease, so only armed seconds count.
func (t *trial) importAndRestartNodes(c *action.Call) {
	var imported atomic.Int64
	ctx, stop := context.WithCancelCause(t.Ctx)
	defer stop(nil)
	go func() { stop(c.Host.Import(ctx, &imported)) }()
	seconds, armed := 0, 0
	for ; time.Since(t.began) < c.Lasts && ctx.Err() == nil; t.Sleep(time.Second) {
		if seconds++; lab.Armed(t.Seen()) {
			armed++
		}
		if n := t.Lab.Nodes[seconds%len(t.Lab.Nodes)]; seconds%10 == 0 {
			n.Stop()
			t.Must(n.Start())
			t.Await(n.ID+" has rejoined", func() bool { s, _ := n.Status(t.Ctx); return s.GetReady() })
		}
	}
	_, fenced := c.Host.LogTime(t.began, "fenced")
	t.expect(!fenced, "the primary was fenced")
	t.expect(ctx.Err() == nil, "the import failed: %v", context.Cause(ctx))
	t.Expect(check.Inconclusive, imported.Load() > 0 && 2*armed >= seconds, "the profile was not tested")
	fmt.Printf("%s    %.1f GB imported, armed in %d of %d samples\n", c.Ctl("pair show sales --verbose"),
		float64(imported.Load())/1e9, armed, seconds)
}

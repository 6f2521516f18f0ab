package main

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/witnessd/witnessd/internal/clock"
	"github.com/witnessd/witnessd/test/fleet"
)

// agentRows returns agent outages, in which the lease must either expire on its own or be unaffected. Clients run
// at all locations.
func agentRows() []row {
	const frozen = 40 * time.Second
	fenced := takesOver("the kernel fence blocks clients; failover after one lease")
	return []row{
		{
			flag: "agent-kill", name: "kill -9 of the primary's agent, restarted within 100 ms", limit: unnoticed,
			decision: staysArmed("the new agent resumes; no failover"), clients: allLocations,
			fault: onHost(thePrimary, noError((*fleet.Host).KillAgent), nil), lasts: time.Second,
			touches: []component{thePrimary},
		},
		{
			flag: "agent-restart", name: "primary's agent stopped cleanly for 1 s", limit: unnoticed,
			decision: staysArmed("the new agent resumes; no failover"), clients: allLocations,
			fault: agentDown((*fleet.Host).RestartAgent), lasts: time.Second, touches: []component{thePrimary},
		},
		{
			flag: "agent-down", name: "kill -9 of the primary's agent, down for 15 s", limit: hostLimit, decision: fenced,
			clients: allLocations, cuts: true, fault: agentDown((*fleet.Host).KillAgent), lasts: 15 * time.Second,
			touches: []component{thePrimary},
		},
		{
			flag: "agent-freeze", name: "primary's agent SIGSTOP for 40 s", limit: hostLimit, decision: fenced,
			clients: allLocations, cuts: true, lasts: frozen, touches: []component{thePrimary},
			fault: onHost(thePrimary, noError((*fleet.Host).FreezeAgent), noError((*fleet.Host).ThawAgent)),
		},
		{
			flag: "agent-freeze-mirror", name: "mirror's agent SIGSTOP for 15 s", limit: unnoticed,
			decision: decision{text: "writes continue on the witness's lease; failover unavailable meanwhile", epoch: stays,
				right: anyRight, servesWithin: serviceLate},
			fault: onHost(theMirror, noError((*fleet.Host).FreezeAgent), noError((*fleet.Host).ThawAgent)),
			lasts: 15 * time.Second, touches: []component{theMirror},
		},
		{
			flag: "agent-watchdog", name: "primary's agent SIGSTOP for 20 s, with systemd's watchdog at 2 s",
			decision: decision{text: "agent killed and restarted; failover if that is too late", epoch: either,
				right: anyRight, service: anyService},
			clients: allLocations, lasts: frozen / 2, prepare: withSupervision(fleet.Supervision{Watchdog: 2 * time.Second}),
			// The agent is resumed if the watchdog has not killed it.
			fault: onHost(thePrimary, noError((*fleet.Host).FreezeAgent), noError((*fleet.Host).ThawAgent)),
			check: func(_ context.Context, r *run) {
				if _, hung := r.primary.Starts(); hung == 0 {
					r.addFailure("the watchdog did not fire: the agent had no notify socket or never reported ready")
				}
			},
		},
		{
			flag: "fence-refused", name: "primary's agent without CAP_NET_ADMIN, for 10 s", limit: unnoticed,
			decision: staysArmed("writes continue; the agent reports the weaker fence and its cause"), clients: allLocations,
			prepare: withoutNetAdmin(fleet.Supervision{}), lasts: 10 * time.Second, check: checkWeakFence,
			fault: func(context.Context, *run) (func() error, error) { return nil, nil },
		},
		{
			flag: "fence-at-end", name: "kill -9 of an agent without CAP_NET_ADMIN, then `fence at-end`", limit: hostLimit,
			decision: takesOver("the command stops the database; failover after one lease"), clients: allLocations,
			cuts: true, prepare: withoutNetAdmin(fleet.Supervision{AtEnd: fleet.AtEnd()}),
			fault: agentDown((*fleet.Host).KillAgent), lasts: 15 * time.Second,
		},
	}
}

// agentDown stops or kills the primary's agent and keeps its supervisor from starting it.
func agentDown(end func(*fleet.Host)) fault {
	return func(_ context.Context, r *run) (func() error, error) {
		r.primary.KeepDown()
		end(r.primary)
		return func() error {
			r.primary.LetStart()
			return nil
		}, nil
	}
}

// gateRows returns faults under clients of the gates: they must always reach the primary.
func gateRows() []row {
	ofMirror := func(r *run) []string { return []string{fleet.GateOf(r.mirror)} }
	byGate := func(r row, to func(*run) []string) row {
		r.flag, r.name, r.limit, r.touches = "gate-"+r.flag, r.name+"; clients use the gates", 0, nil
		r.lab, r.clients, r.cuts, r.check = lab{Gates: true}, (*fleet.Pair).GateClients, false, byGates(to)
		return r
	}
	var list []row
	for _, r := range agentRows() {
		if r.flag == "agent-down" || r.flag == "agent-freeze" {
			list = append(list, byGate(r, ofMirror))
		}
	}
	host := row{
		flag: "host", name: "primary's host powered off for 12 s", fault: powerCut(thePrimary), lasts: 12 * time.Second,
		decision: takesOver("failover after one lease"),
	}
	// During a switchover, new connections wait at either gate.
	all := func(r *run) []string { return append(ofMirror(r), fleet.GateOf(r.primary), fleet.BothGates) }
	return append(list, byGate(host, ofMirror), byGate(switchoverRows()[0], all))
}

// withoutNetAdmin drops the capability that the primary's agent needs for the kernel fence.
func withoutNetAdmin(s fleet.Supervision) preparation {
	return func(ctx context.Context, h *fleet.Host) (func() error, error) {
		h.WithoutNetAdmin = true
		undo, err := withSupervision(s)(ctx, h)
		return func() error {
			h.WithoutNetAdmin = false
			return undo()
		}, err
	}
}

// withSupervision changes the supervision of the primary's agent.
func withSupervision(s fleet.Supervision) preparation {
	return func(ctx context.Context, h *fleet.Host) (func() error, error) {
		h.Supervision = s
		return func() error {
			h.Supervision = fleet.Supervision{}
			return restartAgent(ctx, h)
		}, restartAgent(ctx, h)
	}
}

// restartAgent restarts an agent cleanly and waits for it. It flushes the packet filter as a boot would, because
// an agent without CAP_NET_ADMIN could not see a leftover table that blocks its ports.
func restartAgent(ctx context.Context, h *fleet.Host) error {
	began := time.Now()
	h.KeepDown()
	h.RestartAgent()
	err := h.FlushFilter()
	h.LetStart()
	for err == nil {
		if _, ok := h.LogTime(began, "agent started"); ok {
			return clock.Sleep(ctx, 2*time.Second) // for one heartbeat and its evaluation by the leader
		}
		if time.Since(began) > 30*time.Second {
			return fmt.Errorf("agent of %s did not start again within 30 s", h.Name)
		}
		err = clock.Sleep(ctx, 20*time.Millisecond)
	}
	return err
}

// checkWeakFence checks that an agent without the kernel fence logs that and reports it to the witness.
func checkWeakFence(ctx context.Context, r *run) {
	pair, err := r.fleet.Get(ctx, r.pair.Name)
	if err != nil {
		r.addFailure("%v", err)
		return
	}
	for _, h := range pair.GetHosts() {
		level, why := h.GetReport().GetFenceLevel(), h.GetReport().GetFenceNote()
		r.addNote("%s: %s (%s)", h.GetHost(), level, why)
		if weak := level != "kernel"; weak != (h.GetHost() == r.primary.Name) || weak && why == "" {
			r.addFailure("%s reports fence level %s (%s)", h.GetHost(), level, why)
		}
	}
	out, err := r.fleet.Ctl(ctx, "pair", "show", r.pair.Name)
	if err != nil || !strings.Contains(out, "CAP_NET_ADMIN") {
		r.addFailure("pair show does not say what is missing: %v\n%s", err, out)
	}
	if !strings.Contains(r.primary.Logs(400), "CAP_NET_ADMIN") {
		r.addFailure("the log of %s does not say what is missing", r.primary.Name)
	}
}

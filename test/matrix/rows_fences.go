package main

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/witnessd/witnessd/internal/clock"
	"github.com/witnessd/witnessd/test/fleet"
)

// agentRows are about agents that are not there for a while, after which a right must have ended by itself, or must not
// have ended at all. Clients are everywhere.
func agentRows() []row {
	const frozen = 40 * time.Second
	fenced := takesOver("the kernel's fence cuts clients off, the mirror takes over after one lease")
	return []row{
		{
			flag: "agent-kill", name: "primary's agent kill -9, started again within 100 ms", limit: unnoticed,
			decision: nobodyMoves("the new agent takes over where the old one ended"), clients: everywhere,
			fault: onHost(thePrimary, sure((*fleet.Host).KillAgent), nil), lasts: time.Second, touches: []party{thePrimary},
		},
		{
			flag: "agent-restart", name: "primary's agent stopped in order and started 1 s later", limit: unnoticed,
			decision: nobodyMoves("the new agent takes over where the old one ended"), clients: everywhere,
			fault: agentDown((*fleet.Host).RestartAgent), lasts: time.Second, touches: []party{thePrimary},
		},
		{
			flag: "agent-down", name: "primary's agent kill -9, not started for 15 s", limit: hostLimit, decision: fenced,
			clients: everywhere, cuts: true, fault: agentDown((*fleet.Host).KillAgent), lasts: 15 * time.Second,
			touches: []party{thePrimary},
		},
		{
			flag: "agent-freeze", name: "primary's agent SIGSTOP for 40 s", limit: hostLimit, decision: fenced,
			clients: everywhere, cuts: true, lasts: frozen, touches: []party{thePrimary},
			fault: onHost(thePrimary, sure((*fleet.Host).FreezeAgent), sure((*fleet.Host).ThawAgent)),
		},
		{
			flag: "agent-freeze-mirror", name: "mirror's agent SIGSTOP for 15 s", limit: unnoticed,
			decision: decision{says: "served on the witness's lease; no failover possible meanwhile", epoch: stays,
				right: anyRight, servesWithin: serviceLate},
			fault: onHost(theMirror, sure((*fleet.Host).FreezeAgent), sure((*fleet.Host).ThawAgent)),
			lasts: 15 * time.Second, touches: []party{theMirror},
		},
		{
			flag: "agent-watchdog", name: "primary's agent SIGSTOP for 20 s, with systemd's watchdog at 2 s",
			decision: decision{says: "killed and started again; the mirror takes over if that is too late", epoch: either,
				right: anyRight, service: anyService},
			clients: everywhere, lasts: frozen / 2, prepare: supervised(fleet.Supervision{Watchdog: 2 * time.Second}),
			// It is let go on if nothing has killed it.
			fault: onHost(thePrimary, sure((*fleet.Host).FreezeAgent), sure((*fleet.Host).ThawAgent)),
			check: func(_ context.Context, r *run) {
				if _, hung := r.primary.Starts(); hung == 0 {
					r.breaks("the watchdog did not fire: the agent was not fed by a socket, or never said that it was ready")
				}
			},
		},
		{
			flag: "fence-refused", name: "primary's agent without CAP_NET_ADMIN, for 10 s", limit: unnoticed,
			decision: nobodyMoves("it serves, and says that its fence is weaker and why"), clients: everywhere,
			prepare: withoutNetAdmin(fleet.Supervision{}), lasts: 10 * time.Second, check: saysWeaker,
			fault: func(context.Context, *run) (func() error, error) { return nil, nil },
		},
		{
			flag: "fence-at-end", name: "the same, kill -9 of the agent, with `fence at-end` after its end", limit: hostLimit,
			decision: takesOver("the command ends the database; the mirror takes over after one lease"), clients: everywhere,
			cuts: true, prepare: withoutNetAdmin(fleet.Supervision{AtEnd: fleet.AtEnd()}),
			fault: agentDown((*fleet.Host).KillAgent), lasts: 15 * time.Second,
		},
	}
}

// agentDown ends the primary's agent in some way and keeps its supervisor from starting it.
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

// gateRows are faults under clients of the gates: they must always be at the primary.
func gateRows() []row {
	ofMirror := func(r *run) []string { return []string{fleet.GateOf(r.mirror)} }
	byGate := func(r row, to func(*run) []string) row {
		r.flag, r.name, r.limit, r.touches = "gate-"+r.flag, r.name+"; clients by the gates", 0, nil
		r.lab, r.clients, r.cuts, r.check = lab{Gates: true}, (*fleet.Pair).Gated, false, byGates(to)
		return r
	}
	var list []row
	for _, r := range agentRows() {
		if r.flag == "agent-down" || r.flag == "agent-freeze" {
			list = append(list, byGate(r, ofMirror))
		}
	}
	host := row{
		flag: "host", name: "primary's host without power for 12 s", fault: powerCut(thePrimary), lasts: 12 * time.Second,
		decision: takesOver("the mirror takes over after one lease"),
	}
	// Whoever connects during a switchover waits, at either gate.
	all := func(r *run) []string { return append(ofMirror(r), fleet.GateOf(r.primary), fleet.BothGates) }
	return append(list, byGate(host, ofMirror), byGate(switchoverRows()[0], all))
}

// withoutNetAdmin takes from the primary's agent what it needs for the kernel's fence.
func withoutNetAdmin(s fleet.Supervision) preparation {
	return func(ctx context.Context, h *fleet.Host) (func() error, error) {
		h.WithoutNetAdmin = true
		undo, err := supervised(s)(ctx, h)
		return func() error {
			h.WithoutNetAdmin = false
			return undo()
		}, err
	}
}

// supervised has the primary's agent supervised in another way.
func supervised(s fleet.Supervision) preparation {
	return func(ctx context.Context, h *fleet.Host) (func() error, error) {
		h.Supervision = s
		return func() error {
			h.Supervision = fleet.Supervision{}
			return restarted(ctx, h)
		}, restarted(ctx, h)
	}
}

// restarted starts an agent again in order, with an empty packet filter as after a boot, and waits until it is at
// work: an agent that may not look at the kernel's tables could not know of one that closes its ports.
func restarted(ctx context.Context, h *fleet.Host) error {
	began := time.Now()
	h.KeepDown()
	h.RestartAgent()
	err := h.ForgetFilter()
	h.LetStart()
	for err == nil {
		if _, ok := h.LogTime(began, "agent started"); ok {
			return clock.Sleep(ctx, 2*time.Second) // one heartbeat and one look of the leader at it
		}
		if time.Since(began) > 30*time.Second {
			return fmt.Errorf("agent of %s did not start again within 30 s", h.Name)
		}
		err = clock.Sleep(ctx, 20*time.Millisecond)
	}
	return err
}

// saysWeaker: an agent that cannot use the kernel's fence says so in its log and to the witness.
func saysWeaker(ctx context.Context, r *run) {
	pair, err := r.fleet.Get(ctx, r.pair.Name)
	if err != nil {
		r.breaks("%v", err)
		return
	}
	for _, h := range pair.GetHosts() {
		level, why := h.GetReport().GetFenceLevel(), h.GetReport().GetFenceNote()
		r.note("%s: %s (%s)", h.GetHost(), level, why)
		if weak := level != "kernel"; weak != (h.GetHost() == r.primary.Name) || weak && why == "" {
			r.breaks("%s says of its fence: %s (%s)", h.GetHost(), level, why)
		}
	}
	out, err := r.fleet.Ctl(ctx, "pair", "show", r.pair.Name)
	if err != nil || !strings.Contains(out, "CAP_NET_ADMIN") {
		r.breaks("pair show does not say what is missing: %v\n%s", err, out)
	}
	if !strings.Contains(r.primary.Logs(400), "CAP_NET_ADMIN") {
		r.breaks("the log of %s does not say what is missing", r.primary.Name)
	}
}

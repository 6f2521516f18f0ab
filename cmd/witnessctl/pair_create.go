package main

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/witnessd/witnessd/internal/view"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

func (r *run) pairCreate() *cobra.Command {
	var hosts []string
	var primary, mode string
	var wait time.Duration
	var t timing
	cmd := &cobra.Command{
		Use: "create NAME --host HOST[=INSTANCE] --host HOST[=INSTANCE]", Short: "make a new pair",
		Long: `Make a pair of two hosts. The first host named is the primary, unless --primary says otherwise: it has the
data, and the other becomes its copy. INSTANCE is the name in the configuration of the host's agent. Without
it, it is "main", or the only one there that has no pair.

You may name a host before its agent is installed. The answer says what the witness knows about each host and
what is missing, so that you notice a misspelt name. With --wait, a host that is still unknown after 15 s ends
the command with exit code 3; the pair stays.

Repeating the command with the same hosts is not an error.`,
		Example: `  witnessctl pair create sales --host db1 --host db2 --profile patient
  witnessctl pair create payroll --host db1 --host db2 --wait      # until the copy is made and would take over
  witnessctl pair create hr --host db1=hr --host db2=hr --primary db2`,
		Args: names("NAME"),
	}
	cmd.RunE = r.does(func(ctx context.Context, args []string) error {
		q := &witnessv1.CreatePairRequest{Name: args[0], Policy: t.policy(), By: r.globals.by}
		if len(hosts) != 2 {
			return usagef("a pair has two hosts: give --host twice")
		}
		for _, h := range hosts {
			m, err := member(h)
			if err != nil {
				return err
			}
			q.Members = append(q.Members, m)
		}
		q.Primary = cmp.Or(primary, q.GetMembers()[0].GetHost())
		if mode != "" {
			m, ok := view.ParseMode(mode)
			if !ok {
				return usagef("mode %q is not automatic, manual or observe", mode)
			}
			q.Mode = m
		}
		if cmd.Flags().Changed("wait") && wait <= 0 {
			return usagef("--wait=%v is no time to wait", wait)
		}
		return r.create(ctx, q, wait)
	})
	cmd.Flags().StringArrayVar(&hosts, "host", nil, "`HOST[=INSTANCE]` of one of the two hosts; give it twice")
	cmd.Flags().StringVar(&primary, "primary", "", "`host` that serves first (default: the first --host)")
	cmd.Flags().StringVar(&mode, "mode", "", "who decides: `automatic`, manual or observe (default automatic)")
	cmd.Flags().DurationVar(&wait, "wait", 0, "wait until the pair is armed, at most so `long`")
	cmd.Flags().Lookup("wait").NoOptDefVal = "1h"
	t.define(cmd)
	complete(cmd, "mode", cobra.FixedCompletions([]string{"automatic", "manual", "observe"},
		cobra.ShellCompDirectiveNoFileComp))
	complete(cmd, "host", cobra.NoFileCompletions)
	complete(cmd, "primary", cobra.NoFileCompletions)
	return cmd
}

// create makes a pair, and waits so long for it to be armed.
func (r *run) create(ctx context.Context, q *witnessv1.CreatePairRequest, wait time.Duration) error {
	a, err := admin(ctx, r, witnessv1.AdminServiceClient.CreatePair, q)
	if err != nil {
		return err
	}
	a.Pair = r.arrived(ctx, a.GetPair())
	text := func(v view.View) string {
		name, now := a.GetPair().GetName(), a.GetPair().GetPrimary()
		word := "created"
		if !a.GetCreated() {
			word = "was there before, unchanged"
			if now != q.GetPrimary() {
				word += fmt.Sprintf(": its primary is %s, not %s (witnessctl pair switchover %s changes that)", now,
					q.GetPrimary(), name)
			}
		}
		return fmt.Sprintf("%s %s; id %s\n%s%s\nwatch it: witnessctl pair watch %s\n", name, word, a.GetPair().GetId(),
			v.Arrivals(a.GetPair()), view.Line(a.GetPair()), name)
	}
	if wait == 0 {
		return r.show(a, text)
	}
	if err := r.tell("%s", text(r.view())); err != nil {
		return err
	}
	began := time.Now()
	if wait > unknownHostTimeout {
		if err := r.awaitKnownHosts(ctx, a.GetPair()); err != nil {
			return err
		}
		wait = max(wait-time.Since(began).Truncate(time.Second), time.Second)
	}
	return (&awaiting{run: r, armed: true}).wait(ctx, a.GetPair().GetId(), wait)
}

// unknownHostTimeout is how long --wait allows for an agent that is just starting with a certificate made offline. The
// witness cannot tell it from a misspelt name.
const unknownHostTimeout = 15 * time.Second

// awaitKnownHosts fails if the witness still knows nothing of a host after unknownHostTimeout.
func (r *run) awaitKnownHosts(ctx context.Context, p *witnessv1.Pair) error {
	p, timedOut := r.pollPair(ctx, p, unknownHostTimeout, func(p *witnessv1.Pair) bool { return len(unknownHosts(p)) > 0 })
	if !timedOut {
		return nil
	}
	return &notYet{what: "created, but not armed", why: fmt.Sprintf("the witness knows nothing of %s; if the name is "+
		"right, set up its agent and run witnessctl pair wait %s --armed", strings.Join(unknownHosts(p), " and "),
		p.GetName())}
}

func unknownHosts(p *witnessv1.Pair) (names []string) {
	for _, h := range p.GetHosts() {
		if !h.GetHeard() && h.GetArrival().GetReason() == "HOST_UNKNOWN" {
			names = append(names, h.GetHost())
		}
	}
	return names
}

// arrivalTimeout is how long connected agents get to hear of a change and report on it.
const arrivalTimeout = 2 * time.Second

// arrived waits for the agents that are connected to report whether they have the instance.
func (r *run) arrived(ctx context.Context, p *witnessv1.Pair) *witnessv1.Pair {
	p, _ = r.pollPair(ctx, p, arrivalTimeout, view.Arriving)
	return p
}

// pollPair reads a pair while pending is true of it, and returns its last known state. A failed read ends the polling
// without an error, because the change itself has been accepted.
func (r *run) pollPair(
	ctx context.Context, p *witnessv1.Pair, timeout time.Duration, pending func(*witnessv1.Pair) bool,
) (last *witnessv1.Pair, timedOut bool) {
	const interval = 200 * time.Millisecond
	bounded, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	for pending(p) {
		select {
		case <-bounded.Done():
			return p, ctx.Err() == nil
		case <-time.After(interval):
		}
		now, err := r.getPair(bounded, p.GetId(), false)
		if err != nil {
			return p, ctx.Err() == nil && bounded.Err() != nil
		}
		p = now.GetPair()
	}
	return p, false
}

package main

import (
	"context"
	"errors"
	"time"

	"github.com/witnessd/witnessd/test/fleet"
)

// linkRows cuts each of the three links, in both directions and in one.
func linkRows() []row {
	const lasts = 10 * time.Second
	partner := "exposed after the mirror timeout; no failover, as both reach the witness"
	primary := "writes continue on the partner's lease; no failover"
	mirror := "no impact on clients; failover unavailable meanwhile"
	both := []component{thePrimary, theMirror}
	return []row{
		{
			flag: "link-pm", name: "link primary-mirror lost for 10 s", limit: exposeLimit, lasts: lasts,
			decision: becomesExposed(partner), fault: combineFaults(partnerLost(thePrimary), partnerLost(theMirror)),
			touches: both,
		},
		{
			flag: "link-p-m", name: "only primary to mirror lost for 10 s", limit: exposeLimit, lasts: lasts,
			decision: becomesExposed(partner), fault: partnerLost(thePrimary), touches: both,
		},
		{
			flag: "link-m-p", name: "only mirror to primary lost for 10 s", limit: exposeLimit, lasts: lasts,
			decision: becomesExposed(partner), fault: partnerLost(theMirror), touches: both,
		},
		{
			flag: "link-pw", name: "link primary-witness lost for 10 s", limit: unnoticed, lasts: lasts,
			decision: staysArmed(primary), fault: combineFaults(toWitnessLost(thePrimary), fromWitnessLost(thePrimary)),
			touches: []component{thePrimary, theWitness},
		},
		{
			flag: "link-p-w", name: "only primary to witness lost for 10 s", limit: unnoticed, lasts: lasts,
			decision: staysArmed(primary), fault: toWitnessLost(thePrimary), touches: []component{thePrimary, theWitness},
		},
		{
			flag: "link-w-p", name: "only witness to primary lost for 10 s", limit: unnoticed, lasts: lasts,
			decision: staysArmed(primary), fault: fromWitnessLost(thePrimary), touches: []component{thePrimary, theWitness},
		},
		{
			flag: "link-mw", name: "link mirror-witness lost for 10 s", limit: unnoticed, lasts: lasts,
			decision: staysArmed(mirror), fault: combineFaults(toWitnessLost(theMirror), fromWitnessLost(theMirror)),
			touches: []component{theMirror, theWitness},
		},
		{
			flag: "link-m-w", name: "only mirror to witness lost for 10 s", limit: unnoticed, lasts: lasts,
			decision: staysArmed(mirror), fault: toWitnessLost(theMirror), touches: []component{theMirror, theWitness},
		},
		{
			flag: "link-w-m", name: "only witness to mirror lost for 10 s", limit: unnoticed, lasts: lasts,
			decision: staysArmed(mirror), fault: fromWitnessLost(theMirror), touches: []component{theMirror, theWitness},
		},
	}
}

// lineRows returns lossy and slow links.
func lineRows() []row {
	undecided := decision{
		text:  "failover only if the lease expires; no split brain or data loss",
		epoch: either, right: anyRight, service: anyService,
	}
	return []row{
		{
			flag: "line-loss", name: "30 % packet loss on the primary's link for 30 s", decision: undecided,
			lab: lab{Lines: true}, badLine: true, fault: badLine(thePrimary, fleet.Line{Loss: 0.3}), lasts: 30 * time.Second,
			touches: []component{thePrimary},
		},
		{
			flag: "line-delay", name: "200 ms delay each way on the primary's link for 30 s", decision: undecided,
			lab: lab{Lines: true}, badLine: true, fault: badLine(thePrimary, fleet.Line{Delay: 200 * time.Millisecond}),
			lasts: 30 * time.Second, touches: []component{thePrimary},
		},
		{
			flag: "line-both", name: "30 % loss and 200 ms delay each way on the primary's link for 30 s",
			decision: undecided, lab: lab{Lines: true}, badLine: true,
			fault: badLine(thePrimary, fleet.Line{Loss: 0.3, Delay: 200 * time.Millisecond}), lasts: 30 * time.Second,
			touches: []component{thePrimary},
		},
	}
}

// partnerLost drops what a host sends to its partner.
func partnerLost(from component) fault {
	return func(_ context.Context, r *run) (func() error, error) {
		h, other := r.host(from), r.host(r.partner(from))
		return func() error { return h.RestoreToward(other) }, h.CutToward(other)
	}
}

// toWitnessLost drops what a host sends to all nodes.
func toWitnessLost(from component) fault {
	return eachNode(from, (*fleet.Host).CutTowardNode, (*fleet.Host).RestoreTowardNode)
}

// fromWitnessLost drops what all nodes send to a host.
func fromWitnessLost(to component) fault {
	return eachNode(to, func(h *fleet.Host, n *fleet.Node) error { return n.CutToward(h) },
		func(h *fleet.Host, n *fleet.Node) error { return n.RestoreToward(h) })
}

func eachNode(which component, do, undo func(*fleet.Host, *fleet.Node) error) fault {
	return func(_ context.Context, r *run) (func() error, error) {
		h := r.host(which)
		all := func(one func(*fleet.Host, *fleet.Node) error) error {
			var errs []error
			for _, n := range r.fleet.Nodes {
				errs = append(errs, one(h, n))
			}
			return errors.Join(errs...)
		}
		return func() error { return all(undo) }, all(do)
	}
}

func badLine(which component, l fleet.Line) fault {
	return onHost(which, func(h *fleet.Host) error { return h.SetLine(l) },
		func(h *fleet.Host) error { return h.SetLine(fleet.Line{}) })
}

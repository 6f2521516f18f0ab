package cli

import (
	"cmp"
	"context"
	"errors"
	"strings"

	"github.com/spf13/cobra"

	"github.com/witnessd/witnessd/client"
	"github.com/witnessd/witnessd/internal/view"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

func (r *runner) statusCommand() *cobra.Command {
	q := &witnessv1.GetStatusRequest{}
	cmd := &cobra.Command{
		Use: "status", Short: "show the witness nodes and their quorum",
		Long: `Show the witness nodes, the leader, and how many more nodes can fail before the witness loses quorum. A
node counts only if it has recently responded to the leader over Raft. Corosync clusters are counted by state.
If the witness or a pair is unhealthy, the output begins with what clients see, why, and what to do next.

The exit code is 4 unless the leader itself reports a quorum; the first node's view is printed in any case.
With --stale it is 4 only if that node knows no leader.`,
		Args: exactArgs(), ValidArgsFunction: cobra.NoFileCompletions,
	}
	cmd.RunE = r.runE(func(ctx context.Context, _ []string) error {
		nodes, err := r.apiClient()
		if err != nil {
			return err
		}
		a, err := callWitness(ctx, r, witnessv1.WitnessServiceClient.GetStatus, q)
		if err != nil {
			return r.diagnoseUnavailable(err, nil)
		}
		alone := q.GetLocal()
		if a.GetLeader() != a.GetNode() && !alone {
			a, alone = r.findLeaderStatus(ctx, nodes, a)
		}
		err = r.printResponse(a, func(v view.View) string {
			return v.StatusWithPairs(a, alone, r.listCurrentPairs(ctx, a, alone))
		})
		if err != nil {
			return err
		}
		if err := statusError(a, q.GetLocal()); err != nil || a.GetClusters() == 0 || r.settings.Output != outputTable {
			return err
		}
		clusters, err := r.listClusters(ctx, q.GetLocal())
		if err != nil { // the exit code is only about the witness's quorum
			r.progress.printNote("cannot list the corosync clusters: " + err.Error())
		}
		return r.write(r.newView().ClusterCounts(clusters))
	})
	staleFlag(cmd.Flags(), &q.Local)
	return cmd
}

// listCurrentPairs returns the pairs if the witness can tell their state. A failure is only a note, because the exit
// code of status is about the quorum.
func (r *runner) listCurrentPairs(ctx context.Context, s *witnessv1.GetStatusResponse, alone bool) []*witnessv1.Pair {
	if alone || s.GetPairs() == 0 || !view.Voters(s).HasQuorum() {
		return nil
	}
	a, err := callAdmin(ctx, r, witnessv1.AdminServiceClient.ListPairs, &witnessv1.ListPairsRequest{})
	if err != nil {
		r.progress.printNote("cannot list the pairs, so their state is unknown: " + describeRPCError(err))
	}
	view.SetAsOf(a.GetPairs(), a.GetAsOf())
	return a.GetPairs()
}

// diagnoseUnavailable prints what is still known if err means that no leader answers, and returns err. Unless it is
// nil, renderStored reads and renders one node's stored state.
func (r *runner) diagnoseUnavailable(err error, renderStored func(view.View) (string, error)) error {
	u, ok := errors.AsType[*client.UnavailableError](err)
	v := r.newView()
	switch {
	case !ok, r.settings.Output != outputTable:
	case !u.NoLeader && u.Remedy() == "":
		return cmp.Or(r.write(v.WitnessDiagnosis(nil)), err)
	case u.NoLeader && renderStored != nil:
		if text, errRead := renderStored(v); errRead == nil {
			return cmp.Or(r.write(text), err)
		}
	}
	return err
}

// diagnoseUnavailablePair is diagnoseUnavailable for a command that shows one pair.
func (r *runner) diagnoseUnavailablePair(ctx context.Context, pair string, err error) error {
	return r.diagnoseUnavailable(err, func(v view.View) (string, error) {
		a, err := callAdmin(ctx, r, witnessv1.AdminServiceClient.GetPair,
			&witnessv1.GetPairRequest{Pair: pair, Stale: true, Witness: true})
		if err != nil {
			return "", err
		}
		v.WitnessStatus = a.GetWitness()
		return v.Summary(a.GetPair()), nil
	})
}

// statusError returns nil only if the witness has a quorum or, with stale, if the node knows its leader.
func statusError(a *witnessv1.GetStatusResponse, stale bool) error {
	try := client.Attempt{Endpoint: a.GetNode()}
	switch {
	case view.Outside(a):
		return &notMemberError{node: a.GetNode(), others: view.RemovedFrom(a)}
	case a.GetLeader() == "":
		try.Detail, try.Remedy = "knows of no leader", noLeaderAdvice(a)
	case stale, view.Voters(a).HasQuorum():
		return nil
	case a.GetLeader() != a.GetNode():
		try.Detail = "cannot reach the API of the leader " + a.GetLeader()
		try.Remedy = "retry in a few seconds; if this persists, check the firewall of " + a.GetLeader()
	default:
		try.Detail = "is the leader, but no majority has confirmed it"
		try.Remedy = "try again in a few seconds"
	}
	return &client.UnavailableError{NoLeader: true, Attempts: []client.Attempt{try}}
}

// noLeaderAdvice returns the remedy for a witness without a leader.
func noLeaderAdvice(a *witnessv1.GetStatusResponse) string {
	var down []string
	for _, n := range a.GetNodes() {
		if !n.GetReachable() {
			down = append(down, n.GetId())
		}
	}
	check := "check the network between the nodes"
	if len(down) > 0 {
		check = "check witnessd on " + strings.Join(down, " and ") + ", and the network between the nodes"
	}
	return check + "; if most nodes have permanently lost their data or changed their addresses, use witnessd " +
		"recover (docs/on-call/lost-quorum.md); " + errorSubject{}.noLeaderHint()
}

// findLeaderStatus queries the other nodes, in case the first is cut off from the leader. alone is set if the result
// is one node's local view.
func (r *runner) findLeaderStatus(
	ctx context.Context, nodes *client.Client, mine *witnessv1.GetStatusResponse,
) (_ *witnessv1.GetStatusResponse, alone bool) {
	for range len(nodes.Endpoints()) - 1 {
		nodes.Rotate()
		a, err := callWitness(ctx, r, witnessv1.WitnessServiceClient.GetStatus, &witnessv1.GetStatusRequest{Local: true})
		if err == nil && a.GetLeader() != "" {
			if full, err := callWitness(ctx, r, witnessv1.WitnessServiceClient.GetStatus,
				&witnessv1.GetStatusRequest{}); err == nil && full.GetLeader() != "" {
				return full, false
			}
			return a, true
		}
		if err == nil && view.Outside(mine) && !view.Outside(a) {
			// a member's view is more useful, even without a leader.
			mine = a
			alone = true
		}
	}
	return mine, alone
}

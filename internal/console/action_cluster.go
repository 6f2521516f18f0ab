package console

import (
	"context"
	"fmt"

	"github.com/witnessd/witnessd/internal/view"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

func clusterActions() []action {
	return []action{
		{
			Name: "force", Title: "Force the vote of", Button: "Force the vote now", Reason: true, Admin: true,
			Typed: "to confirm that it is powered off", plan: planForce, receipt: "The vote was forced",
			do: func(ctx context.Context, a witnessv1.AdminServiceClient, q actionRequest) (actionResult, error) {
				_, err := a.ForceCluster(ctx, &witnessv1.ForceClusterRequest{
					Cluster: q.subject, ExpectedEpoch: q.epoch, HostOff: q.target, By: q.by, Reason: q.reason,
				})
				return actionResult{}, err
			},
		},
		handoverAction(witnessv1.Handover_HANDOVER_MANUAL), handoverAction(witnessv1.Handover_HANDOVER_AUTO),
	}
}

// explainCluster reads a cluster, and adds its state to the confirmation page.
func (c *Console) explainCluster(ctx context.Context, d *confirmData) (view.Cluster, error) {
	a, err := c.fetchCluster(ctx, d.id, false)
	m := view.ClusterWithLosses(a)
	d.Word, d.Class, d.Epoch = m.Summary.Word, cssClass(m.Summary.Style()), m.GetEpoch()
	return m, err
}

func planForce(ctx context.Context, c *Console, d *confirmData) error {
	m, err := c.explainCluster(ctx, d)
	d.Target = m.FindHostOff()
	d.May = d.Target != ""
	if !d.May {
		d.Effect = "No node is waiting for a partner that is off."
		return err
	}
	d.Effect = fmt.Sprintf("%s gets the vote and may start the cluster's resources. Unless the storage is shared, "+
		"changes that only %s has are lost. If %[2]s is still running, both nodes may have quorum: split brain.",
		m.FindPartner(d.Target).GetHost(), d.Target)
	return nil
}

// nextHandover returns the policy that a cluster does not have, and whether the witness would accept it (rule C4).
func nextHandover(m view.Cluster) (witnessv1.Handover, bool) {
	if m.GetHandover() == witnessv1.Handover_HANDOVER_AUTO {
		return witnessv1.Handover_HANDOVER_MANUAL, true
	}
	return witnessv1.Handover_HANDOVER_AUTO, m.GetHolder() == ""
}

// handoverAction returns an action that sets a handover policy.
func handoverAction(policy witnessv1.Handover) action {
	name := view.Handover(policy)
	return action{
		Name: "handover-" + name, Title: "Set handover to " + name + " for", Button: "Set it now", Admin: true,
		receipt: "Handover was set to " + name,
		plan: func(ctx context.Context, c *Console, d *confirmData) error {
			m, err := c.explainCluster(ctx, d)
			d.Effect = "With " + name + ", " + view.HandoverEffect(policy) + "."
			if next, ok := nextHandover(m); next == policy && !ok {
				d.May = false
				d.Effect = m.GetHolder() + " has the vote without a time limit. Wait until both nodes are back."
			}
			return err
		},
		do: func(ctx context.Context, a witnessv1.AdminServiceClient, q actionRequest) (actionResult, error) {
			_, err := a.SetCluster(ctx, &witnessv1.SetClusterRequest{
				Cluster: q.subject, Handover: policy, By: q.by, Reason: q.reason,
			})
			return actionResult{}, err
		},
	}
}

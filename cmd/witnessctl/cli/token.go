package cli

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/witnessd/witnessd/internal/cmdline"
	"github.com/witnessd/witnessd/internal/corosync"
	"github.com/witnessd/witnessd/internal/view"
	"github.com/witnessd/witnessd/internal/view/table"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

func (r *runner) tokenCommand() *cobra.Command {
	return groupCommand("token", "manage enrollment tokens for hosts",
		"A token lets one host get its first certificate from the witness. The nodes must have the CA key.",
		r.tokenCreate(), r.tokenList(), r.tokenRevoke())
}

func callEnroll[Q, A any](
	ctx context.Context, r *runner,
	method func(witnessv1.EnrollServiceClient, context.Context, *Q, ...grpc.CallOption) (*A, error), q *Q,
) (*A, error) {
	return callUnary(ctx, r, witnessv1.NewEnrollServiceClient, method, q)
}

func (r *runner) tokenCreate() *cobra.Command {
	q := &witnessv1.CreateTokenRequest{}
	var valid time.Duration
	var cluster string
	cmd := &cobra.Command{
		Use: "create --host HOST", Short: "create an enrollment token for a host",
		Long: `Create a single-use enrollment token for a host. It is printed only once. On that host, pass it on
standard input to "witness-agent setup", or to "witness-agent enroll" if the agent is already configured.

--cluster also makes the host a node of a corosync cluster, as "cluster add" does. "witness-agent enroll" then
sets up the quorum device. The host stays in the cluster if the token expires or is revoked.`,
		Example: `  witnessctl token create --host db1 | ssh db1 sudo witness-agent setup --witness w1,w2,w3 --partner db2
  witnessctl token create --host pve1 --cluster files | ssh root@pve1 witness-agent enroll`,
		Args: exactArgs(), ValidArgsFunction: cobra.NoFileCompletions,
	}
	cmd.RunE = r.runE(func(ctx context.Context, _ []string) error {
		if q.GetHost() == "" {
			return cmdline.UsageErrorf("name the host with --host HOST")
		}
		if cmd.Flags().Changed("cluster") && cluster == "" {
			return cmdline.UsageErrorf("--cluster needs a name")
		}
		q.Valid = durationpb.New(valid)
		q.By = r.globals.by
		a, err := r.createToken(ctx, q)
		if err != nil {
			return err
		}
		if cluster != "" {
			a.Token, err = r.bindToken(ctx, a.GetToken(), cluster, q.GetHost())
			if err != nil {
				revoke := &witnessv1.RevokeTokenRequest{Id: a.GetKept().GetId(), By: r.globals.by}
				_, _ = callEnroll(ctx, r, witnessv1.EnrollServiceClient.RevokeToken, revoke) // harmless: it was never printed
				return err
			}
		}
		r.progress.printNote(fmt.Sprintf("token %s for host %s, until %s", a.GetKept().GetId(), a.GetKept().GetHost(),
			a.GetKept().GetExpires().AsTime().In(r.zone).Format(time.DateTime)))
		return r.printResponse(a, func(view.View) string { return a.GetToken() + "\n" })
	})
	cmd.Flags().StringVar(&q.Host, "host", "", "`host` that may use the token, as named in its agent's configuration")
	cmd.Flags().DurationVar(&valid, "valid", time.Hour, "lifetime of the token, at most 24h")
	cmd.Flags().StringVar(&cluster, "cluster", "", "add the host to the corosync cluster with this `name`")
	registerCompletion(cmd, "cluster", r.completeCluster)
	registerCompletion(cmd, "host", cobra.NoFileCompletions)
	return cmd
}

// bindToken adds a host to a cluster, and returns its token with all that an unconfigured node needs to enroll. The
// host is added last, because only the cluster's removal undoes that.
func (r *runner) bindToken(ctx context.Context, token, cluster, host string) (string, error) {
	s, err := callWitness(ctx, r, witnessv1.WitnessServiceClient.GetStatus, &witnessv1.GetStatusRequest{})
	if err != nil {
		return "", err
	}
	t := corosync.Token{Token: token, Host: host}
	for _, n := range s.GetNodes() {
		t.Endpoints = append(t.Endpoints, n.GetApiAddress())
	}
	if len(t.Endpoints) == 0 || slices.Contains(t.Endpoints, "") {
		t.Endpoints = r.nodes.Endpoints()
	}
	_, err = r.addClusterNode(ctx, cluster, host, nil)
	return t.String(), err
}

// createToken retries for a few seconds while the witness refuses with NODE_BEHIND. A new witness does so until
// every node has reported to the leader, and scripts create tokens right after "witness init".
func (r *runner) createToken(
	ctx context.Context, q *witnessv1.CreateTokenRequest,
) (*witnessv1.CreateTokenResponse, error) {
	const timeout = 10 * time.Second
	defer r.progress.Start(func() string { return "waiting until all nodes are up" })()
	return retryWhileRefused(ctx, "NODE_BEHIND", timeout, func() (*witnessv1.CreateTokenResponse, error) {
		return callEnroll(ctx, r, witnessv1.EnrollServiceClient.CreateToken, q)
	})
}

func (r *runner) tokenList() *cobra.Command {
	cmd := &cobra.Command{
		Use: "list", Short: "list the valid tokens", Args: exactArgs(),
		ValidArgsFunction: cobra.NoFileCompletions,
	}
	cmd.RunE = r.runE(func(ctx context.Context, _ []string) error {
		a, err := callEnroll(ctx, r, witnessv1.EnrollServiceClient.ListTokens, &witnessv1.ListTokensRequest{})
		if err != nil {
			return err
		}
		return r.printResponse(a, func(v view.View) string {
			t := table.Table{Columns: []table.Column{{Title: "ID"}, {Title: "HOST"}, {Title: "EXPIRES"}}}
			for _, token := range a.GetTokens() {
				t.Rows = append(t.Rows, []table.Cell{{Text: token.GetId()}, {Text: token.GetHost()},
					{Text: token.GetExpires().AsTime().In(r.zone).Format(time.DateTime)}})
			}
			return t.Render(v.Screen)
		})
	})
	return cmd
}

func (r *runner) tokenRevoke() *cobra.Command {
	cmd := &cobra.Command{
		Use: "revoke ID", Short: "revoke a token", Args: exactArgs("the token's ID"),
		ValidArgsFunction: cobra.NoFileCompletions,
	}
	cmd.RunE = r.runE(func(ctx context.Context, args []string) error {
		q := &witnessv1.RevokeTokenRequest{Id: args[0], By: r.globals.by}
		a, err := callEnroll(ctx, r, witnessv1.EnrollServiceClient.RevokeToken, q)
		if err != nil {
			return err
		}
		return r.printResponse(a, func(view.View) string { return "token " + args[0] + " is revoked\n" })
	})
	return cmd
}

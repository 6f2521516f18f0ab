package cli

import (
	"cmp"
	"context"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/witnessd/witnessd/internal/cmdline"
	"github.com/witnessd/witnessd/internal/sys/clock"
	"github.com/witnessd/witnessd/internal/view"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

// firstReportTimeout limits how long replica add --wait waits for the host's agent, so that a mistyped host name does
// not take the hours that are allowed for a clone.
const firstReportTimeout = 30 * time.Second

// replicaOptions holds the flags of replica add.
type replicaOptions struct {
	host          string
	spare, noWait bool
	delay         time.Duration
	expected      expectedState
	flags         *pflag.FlagSet
}

func (r *runner) replicaAdd() *cobra.Command {
	cmd := &cobra.Command{
		Use: "add PAIR --host HOST[=INSTANCE]", Short: "add a replica, or change its options",
		Long: `Add a replica, which is cloned from the primary. Its host must be set up, and its agent running. INSTANCE
defaults as in "pair create". For an existing replica, only the options that you give are changed:
--spare=false and --delay 0 undo them.

A spare in the site of the primary or the mirror, or in a site that the pair should span, replaces a lost
mirror. One in another site can take over if both are lost. See "witnessctl pair set".
A delayed replica is never a spare, and is never promoted.

Once a pair has a replica, a primary that reboots accepts writes only after it has reached the witness.`,
		Example: `  witnessctl replica add sales --host rep1
  witnessctl replica add sales --host db3 --spare --wait=8h
  witnessctl replica add sales --host rep2 --delay 1h`,
		Args: exactArgs("PAIR"), ValidArgsFunction: r.completePair,
	}
	flags := cmd.Flags()
	o := &replicaOptions{flags: flags, noWait: true}
	cmd.RunE = r.runE(func(ctx context.Context, args []string) error {
		switch {
		case o.host == "":
			return cmdline.UsageErrorf("name the replica: --host HOST[=INSTANCE]")
		case r.waitTimeout <= 0, flags.Changed("for") && o.noWait:
			return cmdline.UsageErrorf("--for needs --wait and a positive duration")
		}
		return r.addReplica(ctx, args[0], o)
	})
	flags.StringVar(&o.host, "host", "", "the replica, as `HOST[=INSTANCE]`")
	flags.BoolVar(&o.spare, "spare", false, "let the witness make it the mirror or the site standby")
	flags.DurationVar(&o.delay, "delay", 0, "apply each commit only after this `duration`")
	wait := cmdline.DefineWait(flags, &o.noWait, defaultWaitTimeout, "wait until it has caught up")
	olderForFlag(flags, &wait.Timeout)
	flags.Var(&o.expected.revision, "expect-revision", "refuse if the pair's `revision` has changed")
	registerCompletion(cmd, "host", cobra.NoFileCompletions)
	return cmd
}

func (r *runner) addReplica(ctx context.Context, name string, o *replicaOptions) error {
	member, err := parseMember(o.host)
	if err != nil {
		return err
	}
	before, err := r.getPair(ctx, name, false)
	if err != nil {
		return err
	}
	p := before.GetPair()
	host := member.GetHost()
	replica := o.toReplica(member, view.FindReplica(p, host).GetReplica())
	if replica.GetSpare() && replica.GetDelay().AsDuration() > 0 {
		return &cmdline.UsageError{Text: "a delayed replica cannot be a spare", Remedy: "use --spare=false or --delay 0"}
	}
	start := clock.Now()
	a, err := r.setReplica(ctx, o, &witnessv1.SetReplicaRequest{
		Pair: p.GetId(), Replica: replica, ExpectedRevision: uint64(o.expected.revision), By: r.globals.by,
	})
	if err != nil {
		return err
	}
	restored := p.GetStage() == witnessv1.Stage_STAGE_RESTORED // the host may be the primary or the mirror
	if len(p.GetReplicas()) == 0 && !restored {
		if err := r.printInfo("%s", r.newView().FirstReplicaCost(p)); err != nil {
			return err
		}
	}
	if !o.noWait {
		waiter := pairWaiter{run: r, replica: host, mayBePrimary: restored, elapsed: clock.Since(start)}
		return waiter.wait(ctx, p.GetId(), r.waitTimeout)
	}
	return r.printResponse(a, func(view.View) string {
		if restored {
			return p.GetName() + ": " + host + " is added, and keeps the role that it had before the restore\n"
		}
		text := view.ReplicaLine(a.GetPair(), host) + "\n"
		if !view.CaughtUp(a.GetPair(), host) {
			text += "watch it: witnessctl pair wait " + p.GetName() + " --host " + host + "\n"
		}
		return text
	})
}

// setReplica sends the request. With --wait it allows for an agent that has just started and has yet to report.
func (r *runner) setReplica(
	ctx context.Context, o *replicaOptions, q *witnessv1.SetReplicaRequest,
) (*witnessv1.SetReplicaResponse, error) {
	call := func() (*witnessv1.SetReplicaResponse, error) {
		return callAdmin(ctx, r, witnessv1.AdminServiceClient.SetReplica, q, o.expected.retryReasons()...)
	}
	if o.noWait {
		return call()
	}
	defer r.progress.Start(func() string { return "waiting for the agents to report" })()
	return retryWhileRefused(ctx, "HOST_SILENT", min(r.waitTimeout, firstReportTimeout), call)
}

// toReplica applies the given flags to a replica's present options; known is nil for a new replica. An omitted
// --delay must not end a delay, because commits that were applied cannot be taken back.
func (o *replicaOptions) toReplica(m *witnessv1.Member, known *witnessv1.Replica) *witnessv1.Replica {
	c := &witnessv1.Replica{
		Member: &witnessv1.Member{Host: m.GetHost(), Instance: cmp.Or(m.GetInstance(), known.GetMember().GetInstance())},
		Spare:  known.GetSpare(), Delay: known.GetDelay(),
	}
	if o.flags.Changed("spare") {
		c.Spare = o.spare
	}
	if o.flags.Changed("delay") {
		c.Delay = durationpb.New(o.delay)
	}
	return c
}

package cli

import (
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/types/known/durationpb"

	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

// policyFlags holds the flags that make up a policy.
type policyFlags struct {
	profile   string
	durations map[string]*time.Duration
}

func (t *policyFlags) defineFlags(cmd *cobra.Command) {
	flags := cmd.Flags()
	flags.StringVar(&t.profile, "profile", "", "timing `profile`: fast, default or patient")
	t.durations = map[string]*time.Duration{}
	for _, f := range []struct{ name, usage string }{
		{"heartbeat", "interval between an agent's heartbeats"},
		{"lease", "length of the primary's write lease"},
		{"guard", "safety margin: how long before its lease expires the primary stops"},
		{"mirror-timeout", "how long commits wait for an unresponsive mirror"},
		{"release-timeout", "how long a procedure waits for the primary to step down"},
		{"promote-timeout", "how long a procedure waits for the new primary to accept writes"},
		{"rto", "alert threshold for write downtime (5m for a new pair)"},
		{"rpo", "alert threshold for data loss (5m for a new pair)"},
	} {
		t.durations[f.name] = flags.Duration(f.name, 0, f.usage)
	}
	registerCompletion(cmd, "profile", cobra.FixedCompletions([]string{
		"fast\tlease 1 s, for hosts in one room", "default\tlease 3 s", "patient\tlease 12 s, for slow hosts",
	}, cobra.ShellCompDirectiveNoFileComp))
}

// toPolicy returns the requested policy, or nil if no flag was set.
func (t *policyFlags) toPolicy() *witnessv1.Policy {
	p := &witnessv1.Policy{
		Profile: t.profile, Heartbeat: t.duration("heartbeat"), Lease: t.duration("lease"), Guard: t.duration("guard"),
		MirrorTimeout: t.duration("mirror-timeout"), ReleaseTimeout: t.duration("release-timeout"),
		PromoteTimeout: t.duration("promote-timeout"), Rto: t.duration("rto"), Rpo: t.duration("rpo"),
	}
	given := t.profile != ""
	for _, d := range t.durations {
		given = given || *d != 0
	}
	if !given {
		return nil
	}
	return p
}

func (t *policyFlags) duration(name string) *durationpb.Duration {
	if d := *t.durations[name]; d != 0 {
		return durationpb.New(d)
	}
	return nil
}

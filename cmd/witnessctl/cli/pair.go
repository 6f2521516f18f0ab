package cli

import (
	"fmt"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/witnessd/witnessd/client"
	"github.com/witnessd/witnessd/internal/cmdline"
	"github.com/witnessd/witnessd/internal/view"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

func (r *runner) pairCommand() *cobra.Command {
	cmd := groupCommand("pair", "create, inspect, configure and switch over pairs",
		"A pair is one database service: a primary, its mirror (a synchronous standby) and any replicas.",
		r.pairCreate(), r.pairList(), r.pairShow(), r.pairWatch(), r.pairWait(), r.pairExplain(),
		r.pairSwitchover(), r.pairDrill(), r.pairFailover(), r.pairPause(), r.pairResume(), r.pairRemove(),
		r.pairSet(), r.pairConfigure(), r.pairReload(), r.pairRestart(), r.pairReplaceMirror(), r.pairLabel(), r.pairAdopt(),
		r.pairReclone(), r.pairUpgrade(), r.pairCancel(), r.pairClientConfig())
	cmdline.GroupCommands(cmd,
		cmdline.Group{Title: "Inspect", Commands: "list show explain watch wait"},
		cmdline.Group{Title: "Do maintenance", Commands: "switchover restart upgrade drill pause resume cancel"},
		cmdline.Group{Title: "Create and configure", Commands: "create client-config configure reload set label remove"},
		cmdline.Group{Title: "Repair", Commands: "failover reclone replace-mirror adopt"})
	return cmd
}

// staleFlag defines --stale. It is for reads only: changes always go through the leader.
func staleFlag(flags *pflag.FlagSet, stale *bool) {
	flags.BoolVar(stale, "stale", false, "read one node's local state, which needs no leader but may be out of date")
}

func reasonFlag(flags *pflag.FlagSet, reason *string) {
	flags.StringVar(reason, "reason", "", "`text` to record in the event history")
}

// expectedState holds the --expect flags. Zero matches any value.
type expectedState struct {
	revision revision
	epoch    uint64
}

func (e *expectedState) defineFlags(flags *pflag.FlagSet) {
	flags.Var(&e.revision, "expect-revision", "refuse if the pair's `revision` has changed")
	flags.Uint64Var(&e.epoch, "expect-epoch", 0, "refuse if the pair's `epoch` has changed")
}

// retryReasons returns the refusals to retry. A concurrent change is retried unless --expect-revision was given.
func (e *expectedState) retryReasons() []string {
	if e.revision != 0 {
		return nil
	}
	return []string{"STALE_REVISION"}
}

// checkPair applies the flags to a pair that was just read, for an operation whose requests cannot carry them.
func (e *expectedState) checkPair(p *witnessv1.Pair) error {
	switch {
	case e.epoch != 0 && e.epoch != p.GetEpoch():
		return &client.RefusalError{Reason: "STALE_EPOCH",
			Detail: fmt.Sprintf("the epoch of pair %s is %d, not %d", p.GetName(), p.GetEpoch(), e.epoch)}
	case e.revision != 0 && uint64(e.revision) != p.GetRevision():
		return &client.RefusalError{Reason: "STALE_REVISION", Detail: fmt.Sprintf("the revision of pair %s is %s, not %s",
			p.GetName(), view.Revision(p.GetRevision()), &e.revision)}
	}
	return nil
}

// revision is a flag value such as 12 or 1.5.
type revision uint64

func (v *revision) String() string { return view.Revision(uint64(*v)) }
func (v *revision) Type() string   { return "revision" }
func (v *revision) Set(text string) error {
	n, err := view.ParseRevision(text)
	*v = revision(n)
	return err
}

// parseMember parses HOST[=INSTANCE]. Without an instance, the witness chooses one.
func parseMember(text string) (*witnessv1.Member, error) {
	host, instance, named := strings.Cut(text, "=")
	if host == "" || (named && instance == "") {
		return nil, cmdline.UsageErrorf("%q is not HOST or HOST=INSTANCE", text)
	}
	return &witnessv1.Member{Host: host, Instance: instance}, nil
}

package cli

import (
	"cmp"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/witnessd/witnessd/internal/cmdline"
	"github.com/witnessd/witnessd/internal/protocol/timing"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

// policyFlags holds the flags that make up a policy.
type policyFlags struct {
	profile   string
	durations map[string]*time.Duration
	leaveSick bool
	flags     *pflag.FlagSet
}

func (t *policyFlags) defineFlags(cmd *cobra.Command) {
	flags := cmd.Flags()
	t.flags = flags
	flags.StringVar(&t.profile, "profile", "", "timing `profile`: "+timing.ProfileNames)
	t.durations = map[string]*time.Duration{}
	for _, f := range []struct{ name, usage string }{
		{"heartbeat", "interval between an agent's heartbeats"},
		{"lease", "length of the primary's write lease"},
		{"guard", "safety margin: how long before its lease expires the primary stops"},
		{"mirror-timeout", "how long commits wait for an unresponsive mirror"},
		{"mirror-lag-timeout", "how long commits wait for a mirror that is behind but advances (30s for a new pair)"},
		{"release-timeout", "how long a procedure waits for the primary to step down"},
		{"promote-timeout", "how long a procedure waits for the new primary to accept writes"},
		{"rto", "alert threshold for write downtime (5m for a new pair)"},
		{"rpo", "alert threshold for data loss (5m for a new pair)"},
	} {
		t.durations[f.name] = flags.Duration(f.name, 0, f.usage)
	}
	flags.BoolVar(&t.leaveSick, "leave-sick", false, "switch over from a primary whose disk is slow or hung; "+
		"--leave-sick=false undoes it")
	registerCompletion(cmd, "profile", cobra.FixedCompletions([]string{
		"lan\tlease 0.8 s, for one data center", "fast\tlease 1 s",
		"default\tlease 3 s", "patient\tlease 12 s, for slow hosts",
	}, cobra.ShellCompDirectiveNoFileComp))
}

// toPolicy returns the requested policy, or nil if no flag was set.
func (t *policyFlags) toPolicy() *witnessv1.Policy {
	p := &witnessv1.Policy{
		Profile: t.profile, Heartbeat: t.duration("heartbeat"), Lease: t.duration("lease"), Guard: t.duration("guard"),
		MirrorTimeout: t.duration("mirror-timeout"), ReleaseTimeout: t.duration("release-timeout"),
		PromoteTimeout: t.duration("promote-timeout"), Rto: t.duration("rto"), Rpo: t.duration("rpo"),
		MirrorLagTimeout: t.duration("mirror-lag-timeout"),
	}
	if t.flags.Changed("leave-sick") {
		p.LeaveSick = &t.leaveSick
	}
	given := t.profile != "" || p.LeaveSick != nil
	for _, d := range t.durations {
		given = given || *d != 0
	}
	if !given {
		return nil
	}
	return p
}

// checkZeroDurations reports the durations that were given as zero, which the API takes for "not given". Only
// --mirror-lag-timeout is refused, because scripts may pass zero to the older flags.
func (r *runner) checkZeroDurations(t *policyFlags) error {
	for _, name := range slices.Sorted(maps.Keys(t.durations)) {
		switch {
		case !t.flags.Changed(name) || *t.durations[name] != 0:
		case name == "mirror-lag-timeout":
			return &cmdline.UsageError{Text: "--mirror-lag-timeout must be positive",
				Remedy: "to give a lagging mirror no extra time, use the value of --mirror-timeout"}
		default:
			r.printStderr("warning: --%s 0s is ignored: give a positive duration\n", name)
		}
	}
	return nil
}

func (t *policyFlags) duration(name string) *durationpb.Duration {
	if d := *t.durations[name]; d != 0 {
		return durationpb.New(d)
	}
	return nil
}

// safeguardFlags holds the policy flags that only an existing pair accepts.
type safeguardFlags struct {
	flags                    *pflag.FlagSet
	strict                   bool
	spareAfter, siteFailover durationOrOff
	prefer, failback, sites  *string // nil if the flag was not given
	disposableTables         *string // likewise
}

func (s *safeguardFlags) defineFlags(flags *pflag.FlagSet) {
	s.flags = flags
	s.spareAfter.off = -time.Nanosecond
	flags.BoolVar(&s.strict, "strict", false, "never commit without a synchronous standby; --strict=false undoes it")
	flags.Var(&s.spareAfter, "spare-after", "`duration` after which a spare replaces a lost mirror, or off (5m for a "+
		"new pair)")
	flags.Var(&s.siteFailover, "site-failover", "loss limit of an automatic site failover: a `duration` from 15s to 5m, "+
		"or off (off for a new pair)")
	flags.Func("prefer", "the `host` that should be the primary, or off", setTextOrOff(&s.prefer))
	flags.Func("failback", "`window` in UTC for switching back to it, such as \"daily 02:00-04:00\", or off",
		setTextOrOff(&s.failback))
	flags.Func("disposable-tables", "the unlogged `tables` that planned operations may empty, such as "+
		"shop.public.cache_*, or off", setTextOrOff(&s.disposableTables))
	flags.Func("sites", "the `sites` of primary and mirror, such as north,south, or auto", func(text string) error {
		if text == "" {
			return errors.New("name the sites, or use auto to accept the present ones")
		}
		s.sites = &text
		if text == "auto" {
			s.sites = new("")
		}
		return nil
	})
}

// setTextOrOff returns a flag's setter. The API encodes off as an empty text.
func setTextOrOff(value **string) func(string) error {
	return func(text string) error {
		if text == "off" {
			text = ""
		}
		*value = &text
		return nil
	}
}

// addToPolicy adds the given flags to a policy. A nil policy stays nil if there are none.
func (s *safeguardFlags) addToPolicy(p *witnessv1.Policy) *witnessv1.Policy {
	names := []string{"strict", "spare-after", "site-failover", "prefer", "failback", "sites", "disposable-tables"}
	if !slices.ContainsFunc(names, s.flags.Changed) {
		return p
	}
	p = cmp.Or(p, &witnessv1.Policy{})
	p.SpareAfter = s.spareAfter.value
	p.SiteFailover = s.siteFailover.value
	p.PreferredPrimary = s.prefer
	p.FailbackWindow = s.failback
	p.Sites = s.sites
	p.DisposableTables = s.disposableTables
	if s.flags.Changed("strict") {
		p.Strict = &s.strict
	}
	return p
}

// checkDisposableTablesSet detects a leader of 0.5.0, which ignores that setting and reports success.
func checkDisposableTablesSet(want, got *witnessv1.Policy) error {
	if want.GetDisposableTables() != got.GetDisposableTables() && want.GetDisposableTables() != "" {
		return errors.New("the witness is too old for --disposable-tables, and has ignored it: upgrade all nodes, and " +
			"repeat the command")
	}
	return nil
}

// durationOrOff is a flag value such as 30s or off. It rejects zero, which could be meant as "immediately".
type durationOrOff struct {
	text  string
	off   time.Duration        // how the API encodes off
	value *durationpb.Duration // nil if the flag was not given
}

func (v *durationOrOff) String() string { return v.text }
func (v *durationOrOff) Type() string   { return "duration" }
func (v *durationOrOff) Set(text string) error {
	d, err := time.ParseDuration(text)
	switch {
	case text == "off":
		d = v.off
	case err != nil || d <= 0:
		return errors.New("use a positive duration such as 30s, or off")
	}
	v.text = text
	v.value = durationpb.New(d)
	return nil
}

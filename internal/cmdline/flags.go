// Package cmdline holds what the command lines of all programs share: the flag --wait, older spellings of flags, and
// the layout of help.
package cmdline

import (
	"errors"
	"strconv"
	"time"

	"github.com/spf13/pflag"
)

// Wait is the value of --wait, which is given alone, as --wait=DURATION or as --wait=false.
type Wait struct {
	Timeout time.Duration // 0: no limit

	skip           *bool
	skipsByDefault bool
	defaultTimeout time.Duration
}

// DefineWait defines --wait with a default timeout. The flag sets *skip, whose present value is the default. If skip is
// nil, the command always waits.
func DefineWait(flags *pflag.FlagSet, skip *bool, timeout time.Duration, usage string) *Wait {
	w := &Wait{Timeout: timeout, skip: skip, skipsByDefault: skip != nil && *skip, defaultTimeout: timeout}
	flags.VarPF(w, "wait", "", usage).NoOptDefVal = "true"
	return w
}

// WaitTimeout returns the limit of --wait, or 0 if there is none.
func WaitTimeout(flags *pflag.FlagSet) time.Duration {
	if f := flags.Lookup("wait"); f != nil {
		if w, ok := f.Value.(*Wait); ok {
			return w.Timeout
		}
	}
	return 0
}

// Type implements [pflag.Value].
func (w *Wait) Type() string { return "duration" }

func (w *Wait) String() string { return w.Timeout.String() }

// Set implements [pflag.Value]. --wait=0 is an error, because it could mean either no wait or no limit.
func (w *Wait) Set(text string) error {
	waits, err := strconv.ParseBool(text)
	if err != nil || text != strconv.FormatBool(waits) {
		timeout, err := time.ParseDuration(text)
		if err != nil || timeout <= 0 {
			return errors.New("the duration must be positive and have a unit (s, m or h), as in --wait=90s or --wait=8h")
		}
		waits = true
		w.Timeout = timeout
	}
	if w.skip != nil {
		*w.skip = !waits
	} else if !waits {
		return errors.New("this command always waits; give a duration, as in --wait=90s")
	}
	return nil
}

// defineForms adds one flag to help for each form of --wait. pflag would print "--wait duration", which does not parse.
func (w *Wait) defineForms(help *pflag.FlagSet, usage string) {
	if !w.skipsByDefault {
		usage += " (the default)"
	}
	help.Bool("wait", false, usage)
	limit := "no limit"
	if w.defaultTimeout > 0 {
		limit = w.defaultTimeout.String()
	}
	help.Bool("wait=DURATION", false, "wait at most this long (default: "+limit+")")
	if w.skip != nil && !w.skipsByDefault {
		help.Bool("wait=false", false, "return as soon as it has started")
	}
}

const replacedBy = "replaced-by" // the annotation of an older flag

// MarkOlder hides a released flag that has a newer spelling. It keeps working, without a warning. Completion and the
// manual omit it, and help names it only at the end, for readers of old scripts.
func MarkOlder(flags *pflag.FlagSet, name, replacement string) {
	f := flags.Lookup(name)
	f.Hidden = true
	_ = flags.SetAnnotation(f.Name, replacedBy, []string{replacement}) // the flag exists
}

// DefineAlias defines the older name of a flag that was only renamed.
func DefineAlias(flags *pflag.FlagSet, older, name string) {
	f := flags.Lookup(name)
	flags.VarPF(alias{f.Value, flags, name}, older, "", f.Usage).NoOptDefVal = f.NoOptDefVal
	MarkOlder(flags, older, "--"+name)
}

// alias sets a flag through its set, so that the flag counts as given where flags require or exclude each other.
type alias struct {
	pflag.Value
	flags *pflag.FlagSet
	name  string
}

func (a alias) Set(text string) error { return a.flags.Set(a.name, text) }

package cli

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/witnessd/witnessd/client"
	"github.com/witnessd/witnessd/cmd/witnessctl/manifest"
	"github.com/witnessd/witnessd/internal/cmdline"
	"github.com/witnessd/witnessd/internal/configfile"
	"github.com/witnessd/witnessd/internal/view"
	"github.com/witnessd/witnessd/internal/view/table"
)

const applyHelp = `Create and change pairs so that they match YAML files: hosts, replicas, labels, policy, drill
schedules, settings and pg_hba.conf rules. "witnessctl export" prints the format, and
docs/guides/pairs-from-git.md explains it. A key that a file omits is left as it is.

It never removes a pair, moves a primary, replaces a mirror or restarts a database. A failover, a pause or a spare
that has stepped in is not a difference.

All files are checked before the first change. The command stops at the first change that the witness or a host
refuses, and is safe to repeat. Without --wait, it waits up to 30 s for a change that is not possible yet, such as
the settings of a new pair.

A dry run asks the hosts whether they accept new settings and rules, and exits with 3 if a primary or a mirror would
refuse one. If a host cannot be asked, the output calls them unchecked.

The exit code is 2 for an invalid file, 3 for a refusal before any change, and 5 if the work is incomplete. With
--dry-run --exit-code, it is 3 if anything differs.`

func (r *runner) applyCommand() *cobra.Command {
	a := &applier{run: r, noWait: true}
	var paths []string
	cmd := &cobra.Command{
		Use: "apply -f FILE|DIR", Short: "make pairs match files, or show the differences", Long: applyHelp,
		Example: `  witnessctl apply -f pairs.yaml --dry-run
  witnessctl apply -f pairs/ --wait
  witnessctl apply -f pairs/ --dry-run --exit-code   # in CI: fail on drift`,
		Args: exactArgs(), ValidArgsFunction: cobra.NoFileCompletions,
	}
	cmd.RunE = r.runE(func(ctx context.Context, _ []string) error {
		switch {
		case len(paths) == 0:
			return cmdline.UsageErrorf("name a file or a directory with -f")
		case a.exitCode && !a.options.DryRun:
			return cmdline.UsageErrorf("--exit-code needs --dry-run")
		}
		files, skipped, err := readManifests(paths, r.in)
		if err != nil {
			return cmdline.UsageErrorf("%v", err)
		}
		a.result.Warnings = skipped
		return a.apply(ctx, files)
	})
	flags := cmd.Flags()
	flags.StringArrayVarP(&paths, "file", "f", nil, "`path` of a file or a directory, or - for stdin (repeatable)")
	flags.BoolVar(&a.options.DryRun, "dry-run", false, "show the differences, and change nothing")
	flags.BoolVar(&a.exitCode, "exit-code", false, "with --dry-run: exit with 3 if anything differs")
	flags.BoolVar(&a.options.Prune, "prune", false, "remove the replicas that a pair's list lacks")
	cmdline.DefineWait(flags, &a.noWait, time.Hour, "wait until the pairs are armed and their replicas have caught up")
	return cmd
}

// applier is one run of the command.
type applier struct {
	run              *runner
	options          manifest.Options
	exitCode, noWait bool
	live             livePairs
	result           applyResult
}

// applyResult is the command's output.
type applyResult struct {
	DryRun   bool          `json:"dry_run"`
	Changed  bool          `json:"changed"` // this run has changed something
	Pairs    []*pairResult `json:"pairs"`
	Unlisted int           `json:"unlisted"` // the witness's pairs that no file names
	// Warnings name the files and keys that have no effect.
	Warnings []string `json:"warnings,omitempty"`
}

type pairResult struct {
	Name     string            `json:"name"`
	Position string            `json:"position"`
	Applied  []manifest.Change `json:"applied"`
	Pending  []manifest.Change `json:"pending"`
	Notes    []string          `json:"notes"`
	// Unchecked says why a dry run does not know whether the hosts accept the settings and rules.
	Unchecked []string `json:"unchecked,omitempty"`

	plan     manifest.Plan
	waitsFor string
}

func (a *applier) apply(ctx context.Context, files []manifest.File) error {
	wanted, warnings, problems := manifest.Parse(files)
	if len(problems) > 0 {
		return &cmdline.UsageError{Text: a.reportProblems(problems), Remedy: "correct the files; nothing was changed"}
	}
	var err error
	a.live, err = a.run.readLivePairs(ctx)
	if err != nil {
		return err
	}
	a.result.Warnings = append(a.result.Warnings, warnings...)
	a.options.By = a.run.globals.by
	a.options.User = a.run.who
	plans, problems := manifest.PlanAll(wanted, a.live, a.options)
	if len(problems) > 0 {
		return &client.RefusalError{
			Detail: a.reportProblems(problems), Remedy: "compare the files with witnessctl export; nothing was changed",
		}
	}
	a.result.DryRun, a.result.Pairs, a.result.Unlisted = a.options.DryRun, []*pairResult{}, len(a.live)
	for _, plan := range plans {
		p := &pairResult{Name: plan.Name, Position: plan.Position, Applied: []manifest.Change{}, Notes: []string{}}
		p.setPlan(plan)
		a.result.Pairs = append(a.result.Pairs, p)
		if a.live[p.Name] != nil {
			a.result.Unlisted--
		}
		if a.exitCode && len(p.Pending) > 0 {
			err = notReadyError{}
		}
	}
	if !a.options.DryRun {
		err = a.converge(ctx)
	} else if refused := a.checkSettings(ctx); ctx.Err() != nil {
		return &client.CanceledError{}
	} else if len(refused) > 0 {
		err = &client.RefusalError{Detail: a.reportProblems(refused), Remedy: "correct the files; nothing was changed"}
	}
	if printErr := a.run.printValue(a.result, a.result.format); err == nil {
		err = printErr
	}
	return err
}

// reportProblems returns the cause for an error. In table format it prints several problems itself, one to a line.
func (a *applier) reportProblems(problems manifest.Problems) string {
	if len(problems) == 1 || a.run.settings.Output != outputTable {
		return configfile.JoinProblems(problems).Error()
	}
	const maxLines = 50
	for i := range min(len(problems), maxLines) {
		a.run.printStderr("%s\n", table.Clean(configfile.JoinProblems(problems[i:i+1]).Error()))
	}
	return fmt.Sprintf("the files have %d problems", len(problems))
}

func (r *applyResult) format(v view.View) string {
	var b strings.Builder
	add := func(text string, style table.Style) {
		b.WriteString("  " + v.Screen.Paint(table.Clean(text), style) + "\n")
	}
	suffix := " (not applied)"
	if r.DryRun {
		suffix = ""
	}
	changed := 0
	pending := 0
	unchecked := 0
	for _, p := range r.Pairs {
		if len(p.Pending) > 0 {
			pending++
		} else if len(p.Applied) > 0 {
			changed++
		} else if len(p.Notes) == 0 {
			continue
		}
		fmt.Fprintf(&b, "%s (%s)\n", p.Name, table.Clean(p.Position))
		for _, c := range p.Applied {
			add(c.String(), table.Plain)
		}
		for _, c := range p.Pending {
			add(c.String()+suffix, table.Warn)
		}
		for _, note := range p.Notes {
			add("note: "+note, table.Plain)
		}
		for _, why := range p.Unchecked {
			add("settings unchecked: "+why, table.Warn)
		}
		unchecked += min(1, len(p.Unchecked))
	}
	for _, text := range r.Warnings {
		b.WriteString(v.Screen.Paint("warning: "+table.Clean(text), table.Warn) + "\n")
	}
	switch {
	case r.DryRun:
		fmt.Fprintf(&b, "dry run: %d to change", pending)
		if unchecked > 0 {
			fmt.Fprintf(&b, " (%d with unchecked settings)", unchecked)
		}
	case pending > 0:
		fmt.Fprintf(&b, "pairs: %d changed, %d incomplete", changed, pending)
	default:
		fmt.Fprintf(&b, "pairs: %d changed", changed)
	}
	fmt.Fprintf(&b, ", %d unchanged", len(r.Pairs)-changed-pending)
	if r.Unlisted > 0 {
		fmt.Fprintf(&b, ", %d in no file and left alone", r.Unlisted)
	}
	return b.String() + "\n"
}

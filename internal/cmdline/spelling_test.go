package cmdline_test

import (
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/witnessd/witnessd/cmd/witness-agent/agentcmd"
	"github.com/witnessd/witnessd/cmd/witnessctl/cli"
	"github.com/witnessd/witnessd/cmd/witnessd/nodecmd"
	"github.com/witnessd/witnessd/internal/cmdline"
)

var (
	aboutWaiting = regexp.MustCompile(`^(no-wait|for|async|detach|wait.*):|return (immediately|as soon)|long to wait`)
	aboutPreview = regexp.MustCompile(`^(check|check-only|plan|preview|diff|noop|pretend|dry.*):|only (run the )?check`)
	takesHost    = regexp.MustCompile("(?i)`host(s|\\[=instance])?`|partner's `name`")
	// A host is an argument only where it is the command's subject, or one of several kinds of selector.
	hostArgument = regexp.MustCompile(`^\S+ \[?[A-Z]+]? \[?HOST]?( |$)`)
	// Apart from --host, these say what the host is to become, or what the user states about it.
	hostFlags = []string{"host", "host-off", "to", "primary", "prefer", "partner", "confirm", "configuration-replica"}
)

// findMisspelled lists where cmd or a command below it offers its own way to wait, to preview or to name a host.
func findMisspelled(cmd *cobra.Command) (found []string) {
	if hostArgument.MatchString(cmd.Use) {
		found = append(found, cmd.UseLine()+": use --host")
	}
	cmd.LocalFlags().VisitAll(func(f *pflag.Flag) {
		name, text := cmd.CommandPath()+" --"+f.Name, f.Name+": "+f.Usage
		switch _, isWait := f.Value.(*cmdline.Wait); {
		case f.Hidden:
			if slices.Contains(strings.Fields(cmd.Use+" "+cmd.Long+" "+cmd.Example), "--"+f.Name) {
				found = append(found, name+": help recommends a hidden flag")
			}
		case name == "witness-agent fence at-end --wait": // a time limit would leave the databases unfenced
		case aboutWaiting.MatchString(text) && !isWait:
			found = append(found, name+": use cmdline.DefineWait")
		case aboutPreview.MatchString(text) && f.Name != "dry-run":
			found = append(found, name+": use --dry-run")
		case takesHost.MatchString(text) && !slices.Contains(hostFlags, f.Name):
			found = append(found, name+": use --host")
		}
	})
	for _, sub := range cmd.Commands() {
		found = append(found, findMisspelled(sub)...)
	}
	return found
}

func TestOneSpelling(t *testing.T) {
	for _, root := range []*cobra.Command{cli.Command(), agentcmd.Command(), nodecmd.Command()} {
		for _, problem := range findMisspelled(root) {
			t.Error(problem)
		}
	}
}

func TestMisspellingsAreFound(t *testing.T) {
	cmd := &cobra.Command{Use: "reclone NAME HOST", Example: "reclone --for 1h"}
	for name, usage := range map[string]string{"wait": "", "no-wait": "", "check": "", "member": "its `host`", "for": ""} {
		cmd.Flags().String(name, "", usage)
	}
	cmdline.MarkOlder(cmd.Flags(), "for", "--wait")
	if found := findMisspelled(cmd); len(found) != 6 {
		t.Errorf("found %q, want the argument and all five flags", found)
	}
}

package cmdline_test

import (
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/witnessd/witnessd/cmd/witness-agent/agentcmd"
	"github.com/witnessd/witnessd/cmd/witnessctl/cli"
	"github.com/witnessd/witnessd/cmd/witnessd/nodecmd"
)

func TestHelpListsBooleanFlagsByName(t *testing.T) {
	var check func(cmd *cobra.Command)
	check = func(cmd *cobra.Command) {
		var out strings.Builder
		cmd.SetOut(&out)
		cmd.InitDefaultHelpFlag()
		if err := cmd.Help(); err != nil {
			t.Fatal(err)
		}
		if help := out.String(); !strings.Contains(help, "--help ") || strings.Contains(help, "[=true|false]") {
			t.Errorf("%s: want boolean flags without a value, got:\n%s", cmd.CommandPath(), help)
		}
		for _, sub := range cmd.Commands() {
			check(sub)
		}
	}
	for _, root := range []*cobra.Command{cli.Command(), agentcmd.Command(), nodecmd.Command()} {
		check(root)
	}
}

package cli

import (
	"context"
	"encoding/json"
	"runtime"

	"github.com/spf13/cobra"

	"github.com/witnessd/witnessd/cmd/witnessctl/output"
	"github.com/witnessd/witnessd/internal/version"
)

func (r *runner) versionCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use: "version", Short: "print the version",
		Long: `Print the version of witnessctl and the commit that it was built from, like -v or --version. See status
for the versions of the nodes, and pair show for those of the agents.`,
		Args: exactArgs(), ValidArgsFunction: cobra.NoFileCompletions,
	}
	cmd.RunE = r.runE(r.printVersion)
	return cmd
}

func (r *runner) printVersion(context.Context, []string) error {
	if r.settings.Output == outputTable {
		return r.write(version.Line(program) + "\n")
	}
	this := version.Current()
	raw, err := json.Marshal(output.Version{
		Version: this.String(), Commit: this.Commit, Modified: this.Modified, Go: runtime.Version(),
		Platform: version.Platform(),
	})
	if err != nil {
		return err
	}
	return r.printDocument(raw)
}

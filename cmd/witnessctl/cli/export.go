package cli

import (
	"context"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/witnessd/witnessd/client"
	"github.com/witnessd/witnessd/cmd/witnessctl/manifest"
	"github.com/witnessd/witnessd/internal/cmdline"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

func (r *runner) exportCommand() *cobra.Command {
	var dir string
	cmd := &cobra.Command{
		Use: "export [NAME...]", Short: "print pairs as a file for apply",
		Long: `Print all pairs, or the named ones, as a file that "witnessctl apply" accepts without a change. The output
is always YAML. It omits which host is primary, and the values of settings that look like secrets. It is not a
backup of the witness: see "witnessctl snapshot".`,
		Example: `  witnessctl export > pairs.yaml
  witnessctl export --dir pairs/`,
		Args: cobra.ArbitraryArgs, ValidArgsFunction: r.completePair,
	}
	cmd.RunE = r.runE(func(ctx context.Context, names []string) error {
		if r.globals.json || r.globals.output == outputJSON {
			return &cmdline.UsageError{Text: "export writes only YAML", Remedy: "for JSON, use witnessctl pair list -o json"}
		}
		pairs, err := r.selectExported(ctx, names)
		if err != nil {
			return err
		}
		if dir != "" {
			return r.exportToDir(dir, pairs)
		}
		text := manifest.Export(pairs...)
		if _, _, problems := manifest.Parse([]manifest.File{{Name: "export", Content: text}}); len(problems) > 0 {
			return fmt.Errorf("these pairs do not fit into one file, so use --dir (%s)", problems[0])
		}
		return r.write(string(text))
	})
	cmd.Flags().StringVar(&dir, "dir", "", "write or overwrite NAME.yaml for each pair in this `directory`")
	return cmd
}

func (r *runner) selectExported(ctx context.Context, names []string) (pairs []*witnessv1.Pair, _ error) {
	live, err := r.readLivePairs(ctx)
	if err != nil {
		return nil, err
	}
	if len(names) == 0 {
		names = slices.Collect(maps.Keys(live))
	}
	for _, name := range slices.Compact(slices.Sorted(slices.Values(names))) {
		switch p := live[name]; {
		case p == nil:
			return nil, &client.RefusalError{
				Reason: "UNKNOWN_PAIR", Detail: "there is no pair " + name, Metadata: map[string]string{"pair": name},
			}
		case isOnTrial(p):
			return nil, &client.RefusalError{Detail: "the hosts of " + name + " are applying settings", Remedy: "try again"}
		default:
			pairs = append(pairs, p)
		}
	}
	return pairs, nil
}

func (r *runner) exportToDir(dir string, pairs []*witnessv1.Pair) error {
	if err := os.MkdirAll(dir, 0o750); err != nil {
		return err
	}
	taken := map[string]bool{} // Some file systems ignore the case of a name, but the witness does not.
	for _, p := range pairs {
		name := filepath.Base(p.GetName())
		for taken[strings.ToLower(name)] {
			name += "+"
		}
		taken[strings.ToLower(name)] = true
		if err := os.WriteFile(filepath.Join(dir, name+".yaml"), manifest.Export(p), 0o600); err != nil {
			return err
		}
	}
	return r.printInfo("pairs: %d written to %s\n", len(pairs), dir)
}

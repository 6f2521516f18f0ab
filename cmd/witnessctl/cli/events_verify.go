package cli

import (
	"context"
	"fmt"
	"os"

	"github.com/spf13/cobra"

	"github.com/witnessd/witnessd/internal/view"
)

func (r *runner) eventsVerify() *cobra.Command {
	var saved []string
	cmd := &cobra.Command{
		Use: "verify FILE", Short: "verify the hash chain of exported events",
		Long: `Verify an export of all pairs' events, written by "witnessctl events -o json". Each event carries a hash
of itself and the previous event, so any removed, added, reordered or modified event is detected. The fields
cause and pair_name are not covered. The witness keeps only 10,000 events: export regularly with --after,
append to the same file, and verify the whole file.

The hashes alone cannot reveal a truncated or completely rewritten export. Store the printed head hash out of
reach of anyone who can modify the export, and pass it with --head next time.

The exit code is 1 if the chain is broken, a head is not in the export, or no event has a hash.`,
		Example: `  witnessctl events verify events.json
  witnessctl events verify events.json --head 1000:16be588a...`,
		Args: exactArgs("the FILE of the export"),
	}
	cmd.Flags().StringArrayVar(&saved, "head", nil, "head (`SEQUENCE:HASH`) printed by an earlier run (repeatable)")
	cmd.RunE = r.runE(func(_ context.Context, args []string) error {
		heads, err := parseChainHeads(saved)
		if err != nil {
			return err
		}
		f, err := os.Open(args[0])
		if err != nil {
			return fmt.Errorf("open the export: %w", err)
		}
		defer f.Close()
		v, err := verifyEvents(f, heads)
		if err != nil {
			return err
		}
		return r.printValue(v.Verification, func(view.View) string { return v.Text() })
	})
	return cmd
}

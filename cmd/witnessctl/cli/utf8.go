package cli

import (
	"unicode/utf8"

	"github.com/spf13/cobra"

	"github.com/witnessd/witnessd/internal/cmdline"
)

// checkUTF8 rejects invalid UTF-8 in text for the witness, which gRPC would report only as an internal error.
// File names stay local and may contain any bytes.
func checkUTF8(cmd *cobra.Command, args []string) error {
	const advice = "is not valid UTF-8; set the terminal or the script to UTF-8, or use ASCII only"
	for _, name := range []string{"reason", "by", "cluster", "host", "host-off"} {
		if f := cmd.Flags().Lookup(name); f != nil && !utf8.ValidString(f.Value.String()) {
			return cmdline.UsageErrorf("--%s %q %s", name, f.Value.String(), advice)
		}
	}
	if cmd.Parent() == nil {
		return nil
	}
	switch cmd.Parent().Name() {
	case "pair", "cluster", "host", "fleet", "node", "procedure":
		for _, arg := range args {
			if !utf8.ValidString(arg) {
				return cmdline.UsageErrorf("%q %s", arg, advice)
			}
		}
	}
	return nil
}

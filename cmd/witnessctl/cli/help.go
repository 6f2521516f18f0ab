package cli

import (
	"cmp"
	"strings"

	"github.com/spf13/cobra"

	"github.com/witnessd/witnessd/internal/cmdline"
	"github.com/witnessd/witnessd/internal/view/table"
)

// configureHelp wraps the help of all commands to the output width.
func (r *runner) configureHelp(root *cobra.Command) {
	root.InitDefaultHelpCmd()
	for _, cmd := range root.Commands() {
		if cmd.Name() == "help" {
			cmd.Short = "show help for a command"
		}
	}
	width := r.outputWidth()
	root.SetHelpFunc(func(cmd *cobra.Command, _ []string) {
		cmd.Print(reflowText(cmp.Or(cmd.Long, cmd.Short), width) + "\n" + cmdline.Usage(cmd, width))
		if cmd == root {
			cmd.Print("\n" + reflowText(exitCodesHelp(), width))
		}
	})
}

// reflowText rewraps paragraphs. An indented line is a list item, which continues under its last column.
func reflowText(text string, width int) string {
	const item = "  - "
	var b strings.Builder
	var open []string // lines of one paragraph or item
	begins := ""
	end := func() {
		if len(open) > 0 {
			b.WriteString(begins + table.Wrap(strings.Join(open, " "), width, strings.Repeat(" ", len(begins))) + "\n")
		}
		open = nil
		begins = ""
	}
	for line := range strings.SplitSeq(strings.TrimRight(text, "\n"), "\n") {
		column := strings.LastIndex(line, "  ") + len("  ")
		switch {
		case strings.HasPrefix(line, item):
			end()
			open = []string{strings.TrimPrefix(line, item)}
			begins = item
		case begins == item && strings.HasPrefix(line, "    "), begins == "" && line != "" && line[0] != ' ':
			open = append(open, strings.TrimSpace(line))
		case len(line) <= width || column > width/2:
			end()
			b.WriteString(line + "\n")
		default:
			end()
			open = []string{line[column:]}
			begins = line[:column]
			end()
		}
	}
	end()
	return b.String()
}

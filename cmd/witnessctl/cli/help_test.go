package cli

import (
	"regexp"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/witnessd/witnessd/test/fake/nodetest"
)

// TestHelpFits: no line of a command's or flag's description is wider than a terminal.
func TestHelpFits(t *testing.T) {
	withHarness(t, func(c *harness) {
		c.useTerminal("")
		c.system.size = func() (int, int) { return 80, 24 }
		var all func(cmd *cobra.Command)
		all = func(cmd *cobra.Command) {
			c.expect(cmd.CommandPath()[len(program):]+" --help", exitDone, "Flags:")
			for line := range strings.Lines(c.allOutput()) {
				if strings.HasPrefix(line, "  witnessctl ") || strings.HasPrefix(line, `Use "`) { // to be copied
					continue
				}
				if n := len([]rune(strings.TrimRight(line, "\n"))); n > 80 {
					t.Errorf("%s: %d characters: %s", cmd.CommandPath(), n, line)
				}
			}
			for _, verb := range cmd.Commands() {
				if verb.Name() != "completion" { // cobra's own
					all(verb)
				}
			}
		}
		all((&runner{environment: c.system}).rootCommand())
	})
}

func TestFill(t *testing.T) {
	const text = `One line that ends
early, and another.
  - an item that is long enough for
    two lines
  word   what it means, at some length
The end.`
	const want = `One line that ends early, and
another.
  - an item that is long enough
    for two lines
  word   what it means, at some
         length
The end.
`
	if got := reflowText(text, 32); got != want {
		t.Errorf("got\n%s\nwant\n%s", got, want)
	}
}

func TestHelpStyle(t *testing.T) {
	bad := regexp.MustCompile(`(?m)^ +(-., )?--\S+ (string|stringArray|strings|u?int\d*) |^  [a-z-]+  +[A-Z][a-z]`)
	withHarness(t, func(c *harness) {
		walkCommands(commandTree(), func(cmd *cobra.Command) {
			c.expect(cmd.CommandPath()[len(program):]+" --help", exitDone)
			if found := bad.FindString(c.out.String()); found != "" {
				t.Errorf("%s: unnamed flag value or capitalized summary: %q", cmd.CommandPath(), found)
			}
		})
	})
}

func TestFlagAliases(t *testing.T) {
	withHarness(t, func(c *harness) {
		c.setPair(nodetest.Pair("sales"))
		c.expect("-v", exitDone, "witnessctl ")
		c.expect("pair show sales --json", exitDone, `"failover_ready": true`)
		c.expect("pair show --json", exitUsage, `{"error":`)
		c.expect("pair list --json -o yaml", exitUsage, "conflicts")
	})
}

func TestCommandsAreGrouped(t *testing.T) {
	root := Command()
	walkCommands(root, func(cmd *cobra.Command) {
		if cmd.HasParent() && len(cmd.Parent().Groups()) > 0 && cmd.GroupID == "" && cmd.Name() != "version" {
			t.Errorf("%s is under no heading of the help", cmd.CommandPath())
		}
	})
	for _, m := range regexp.MustCompile(`(?m)^  (\S.*?)  `).FindAllStringSubmatch(rootHelp, -1) {
		if cmd, _, _ := root.Find(strings.Fields(m[1])); cmd == root || isGroup(cmd) {
			t.Errorf("the everyday command %q does not exist", m[1])
		}
	}
}

func TestSuggestions(t *testing.T) {
	withHarness(t, func(c *harness) {
		c.expect("list -W", exitUsage, "did you mean witnessctl pair list?")
		c.expect("switchover sales --candidate db2", exitUsage, "witnessctl pair switchover NAME?")
		c.expect("pair reinit", exitUsage, "witnessctl pair reclone")
		c.expect("drain db1", exitUsage, "did you mean witnessctl host drain?")
		for word := range strings.FieldsSeq("dsn edit-config failover flush history list pause query reinit reload " +
			"remove restart resume show-config switchover topology") {
			same := patronictlEquivalent(word)
			if c.run(same); c.code == exitUsage {
				t.Errorf("%s: the suggestion %q is invalid:\n%s", word, same, c.err)
			}
		}
	})
}

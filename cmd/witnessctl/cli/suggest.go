package cli

import (
	"fmt"
	"strings"

	"github.com/spf13/cobra"
)

// patronictlEquivalent returns the command that does what patronictl does for word, or "".
func patronictlEquivalent(word string) string {
	return map[string]string{
		"list": "pair list", "topology": "pair show NAME", "dsn": "pair show NAME", "query": "pair show NAME",
		"switchover": "pair switchover NAME", "failover": "pair failover NAME --dry-run",
		"pause": "pair pause NAME --reason TEXT", "resume": "pair resume NAME",
		"restart": "pair restart NAME", "reload": "pair reload NAME", "reinit": "pair reclone NAME --host HOST",
		"edit-config": "pair configure NAME --set SETTING=VALUE", "show-config": "pair show NAME --verbose",
		"history": "events --pair NAME", "flush": "fleet stop CAMPAIGN", "remove": "pair remove NAME",
	}[word]
}

// suggestCommands returns what the user may have meant by a word that is not a subcommand of cmd: the equivalent of a
// patronictl command, a command one level down, or one with a similar name.
func suggestCommands(cmd *cobra.Command, word string) []string {
	if same := patronictlEquivalent(word); same != "" && (!cmd.HasParent() || cmd.Name() == "pair") {
		return []string{program + " " + same}
	}
	var found []string
	for _, group := range cmd.Commands() {
		for _, sub := range group.Commands() {
			if sub.Name() == word || sub.HasAlias(word) {
				found = append(found, sub.CommandPath())
			}
		}
	}
	if len(found) > 0 {
		return found
	}
	cmd.SuggestionsMinimumDistance = 2
	return cmd.SuggestionsFor(word)
}

// Suggestion returns a clause that names what the user may have meant by an unknown subcommand of cmd, or "".
func Suggestion(cmd *cobra.Command, word string) string {
	if meant := suggestCommands(cmd, word); len(meant) > 0 {
		return "; did you mean " + strings.Join(meant, " or ") + "?"
	}
	return ""
}

func unknownCommandError(cmd *cobra.Command, word string) error {
	return fmt.Errorf("%s has no command %q%s", cmd.CommandPath(), word, Suggestion(cmd, word))
}

// explainFlagError blames an unknown command rather than its flags, as in "witnessctl list -W".
func explainFlagError(cmd *cobra.Command, err error) error {
	if cmd.HasSubCommands() && cmd.Flags().NArg() > 0 {
		return unknownCommandError(cmd, cmd.Flags().Arg(0))
	}
	return err
}

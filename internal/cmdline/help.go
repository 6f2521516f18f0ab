package cmdline

import (
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// Group is a heading in help, with the names of the commands below it.
type Group struct {
	Title    string
	Commands string // separated by spaces
}

// GroupCommands sorts the subcommands of parent under headings. The others appear as "Other commands".
func GroupCommands(parent *cobra.Command, groups ...Group) {
	for _, g := range groups {
		parent.AddGroup(&cobra.Group{ID: g.Title, Title: g.Title})
		for _, sub := range parent.Commands() {
			if slices.Contains(strings.Fields(g.Commands), sub.Name()) {
				sub.GroupID = g.Title
			}
		}
	}
}

// Usage returns the part of a command's help that follows its description. A width of 0 turns wrapping off.
func Usage(cmd *cobra.Command, width int) string {
	var sections []string
	add := func(title, text string) {
		if text != "" {
			sections = append(sections, title+":\n"+strings.TrimRight(text, "\n")+"\n")
		}
	}
	var forms string
	if cmd.Runnable() {
		forms = "  " + cmd.UseLine() + "\n"
	}
	if cmd.HasAvailableSubCommands() {
		forms += "  " + cmd.CommandPath() + " [command]"
	}
	add("Usage", forms)
	if len(cmd.Aliases) > 0 {
		add("Aliases", "  "+cmd.NameAndAliases())
	}
	add("Examples", cmd.Example)
	ungrouped := "Available Commands"
	for _, g := range cmd.Groups() {
		add(g.Title, listCommands(cmd, g.ID))
		ungrouped = "Other commands"
	}
	add(ungrouped, listCommands(cmd, ""))
	add("Flags", ListFlags(DocumentedFlags(cmd.LocalFlags()), width))
	add("Global Flags", ListFlags(cmd.InheritedFlags(), width))
	add("Older Flags", ListFlags(olderFlags(cmd.LocalFlags()), width))
	return strings.Join(sections, "\n")
}

// PrintUsage prints [Usage] without wrapping. It replaces cobra's usage function.
func PrintUsage(cmd *cobra.Command) error {
	cmd.Print(Usage(cmd, 0))
	return nil
}

// ListFlags returns the lines of help for flags. A boolean flag appears by its name alone. pflag would append
// "[=true|false]", which is wrong for the forms of --wait and changes the text that scripts search for a flag.
func ListFlags(flags *pflag.FlagSet, width int) string {
	help := pflag.NewFlagSet("", pflag.ContinueOnError)
	flags.VisitAll(func(f *pflag.Flag) {
		shown := *f
		if f.Value.Type() == "bool" {
			shown.Value = struct{ pflag.Value }{f.Value} // hides IsBoolFlag
		}
		help.AddFlag(&shown)
	})
	return help.FlagUsagesWrapped(width)
}

func listCommands(parent *cobra.Command, group string) string {
	var b strings.Builder
	for _, sub := range parent.Commands() {
		if sub.GroupID == group && !sub.Hidden {
			fmt.Fprintf(&b, "  %-*s %s\n", sub.NamePadding(), sub.Name(), sub.Short)
		}
	}
	return b.String()
}

// DocumentedFlags returns flags as help and the manual list them. The result is not for parsing.
func DocumentedFlags(flags *pflag.FlagSet) *pflag.FlagSet {
	help := pflag.NewFlagSet("", pflag.ContinueOnError)
	flags.VisitAll(func(f *pflag.Flag) {
		if w, ok := f.Value.(*Wait); ok {
			w.defineForms(help, f.Usage)
		} else {
			help.AddFlag(f)
		}
	})
	return help
}

// olderFlags returns the flags of [MarkOlder], each described by its replacement.
func olderFlags(flags *pflag.FlagSet) *pflag.FlagSet {
	help := pflag.NewFlagSet("", pflag.ContinueOnError)
	flags.VisitAll(func(f *pflag.Flag) {
		for _, replacement := range f.Annotations[replacedBy] {
			shown := *f
			shown.Hidden = false
			shown.Usage = "now " + replacement
			if f.Value.Type() == "string" {
				value, _ := pflag.UnquoteUsage(f)
				shown.Usage += " `" + value + "`"
			}
			help.AddFlag(&shown)
		}
	})
	return help
}

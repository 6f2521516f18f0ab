package main

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
)

// renderManPage builds a man page from the --help output of every subcommand, so that the two always agree.
func renderManPage(ctx context.Context, program string, v version) ([]byte, error) {
	name := filepath.Base(program)
	var b strings.Builder
	fmt.Fprintf(&b, ".TH %s 1 %s \"%s %s\"\n", strings.ToUpper(name), v.time.Format("2006-01-02"), name, v)
	if err := describeCommand(ctx, &b, program, nil); err != nil {
		return nil, err
	}
	b.WriteString(".SH FILES\n.TP\n/usr/share/witnessd/docs\nThe manual, which messages cite as docs/...\n")
	return []byte(b.String()), nil
}

func describeCommand(ctx context.Context, b *strings.Builder, program string, words []string) error {
	help, err := captureOutput(ctx, program, append(words, "--help")...)
	if err != nil {
		return err
	}
	name := filepath.Base(program)
	if len(words) == 0 {
		first, _, _ := strings.Cut(string(help), ".")
		fmt.Fprintf(b, ".SH NAME\n%s \\- %s\n.SH DESCRIPTION\n", escapeRoff(name),
			escapeRoff(strings.TrimPrefix(strings.Join(strings.Fields(first), " "), name+" ")))
	} else {
		fmt.Fprintf(b, ".SH \"%s\"\n", escapeRoff(name+" "+strings.Join(words, " ")))
	}
	// Keep the help text's own layout. Global flags are listed only once, for the root command.
	text, _, _ := strings.Cut(string(help), "\nGlobal Flags:")
	text, _, _ = strings.Cut(text, "\nUse \"")
	b.WriteString(".nf\n")
	for line := range strings.Lines(strings.TrimSpace(text) + "\n") {
		b.WriteString(escapeRoff(line))
	}
	b.WriteString(".fi\n")
	subcommands, err := listSubcommands(ctx, program, words)
	if err != nil {
		return err
	}
	for _, sub := range subcommands {
		if err := describeCommand(ctx, b, program, append(words[:len(words):len(words)], sub)); err != nil {
			return err
		}
	}
	return nil
}

// listSubcommands uses cobra's protocol for shell completion, which does not depend on the layout of the help text.
func listSubcommands(ctx context.Context, program string, words []string) ([]string, error) {
	out, err := captureOutput(ctx, program, slices.Concat([]string{"__complete", "help"}, words, []string{""})...)
	var found []string
	for line := range strings.Lines(string(out)) {
		if name, _, ok := strings.Cut(line, "\t"); ok && name != "help" && name != "completion" {
			found = append(found, name)
		}
	}
	return found, err
}

// escapeRoff escapes roff markup in text.
func escapeRoff(text string) string {
	text = strings.NewReplacer(`\`, `\e`, "-", `\-`).Replace(text)
	if strings.HasPrefix(text, ".") || strings.HasPrefix(text, "'") {
		text = `\&` + text
	}
	return text
}

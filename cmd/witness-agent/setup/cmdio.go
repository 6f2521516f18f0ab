package setup

import (
	"fmt"
	"io"
	"os"
	"strings"
	"text/tabwriter"

	"github.com/witnessd/witnessd/agent/doctor"
	"github.com/witnessd/witnessd/internal/configfile"
)

// This file holds the input and output that setup shares with the other witness-agent commands: enrollment
// tokens and the table of doctor's findings.

// ReadToken reads a token from a file, or from in if none is named.
func ReadToken(in io.Reader, file string) (string, error) {
	if file != "" {
		f, err := os.Open(file)
		if err != nil {
			return "", fmt.Errorf("read the token: %w", err)
		}
		defer f.Close()
		in = f
	}
	raw, err := io.ReadAll(io.LimitReader(in, 4096))
	if err != nil {
		return "", fmt.Errorf("read the token: %w", err)
	}
	return strings.TrimSpace(string(configfile.Decode(raw))), nil
}

// PrintFindings writes findings as a table, each followed by its remedy.
func PrintFindings(w io.Writer, found []doctor.Finding) error {
	labels := map[doctor.Result]string{doctor.Good: "ok", doctor.Weak: "warning", doctor.Bad: "error"}
	t := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	for _, f := range found {
		_, _ = fmt.Fprintf(t, "%s\t%s\t%s\n", f.Check, labels[f.Result], f.Detail)
		for line := range strings.Lines(f.Do) {
			_, _ = fmt.Fprintf(t, "\t\t-> %s\n", strings.TrimSuffix(line, "\n"))
		}
	}
	return t.Flush()
}

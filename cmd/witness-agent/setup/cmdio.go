package setup

import (
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"text/tabwriter"

	"github.com/witnessd/witnessd/agent/doctor"
	"github.com/witnessd/witnessd/internal/configfile"
)

// This file holds the input and output that setup shares with the other witness-agent commands: usage errors,
// enrollment tokens and the table of doctor's findings.

type usageError struct{ error }

func (e usageError) Unwrap() error { return e.error }

// UsageError marks err as a mistake in the flags or the configuration, which has exit code 2. It returns nil for nil.
func UsageError(err error) error {
	if err == nil {
		return nil
	}
	return usageError{err}
}

// IsUsageError reports whether err wraps an error from UsageError.
func IsUsageError(err error) bool { return errors.As(err, new(usageError)) }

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

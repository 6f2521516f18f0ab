package conformance

import (
	"context"
	"fmt"
	"os"
	"time"

	"github.com/witnessd/witnessd/agent/engine"
)

// Command returns an Action that runs a command line in the system's shell, or nil for an empty line. The command must
// return; it may leave an instance running in the background.
func Command(line string) Action {
	if line == "" {
		return nil
	}
	return func(ctx context.Context) error {
		// A pipe would stay open for as long as a background process runs, and closing it could end that process.
		output, err := os.CreateTemp("", "witness-conformance-*.log")
		if err != nil {
			return fmt.Errorf("run %q: %w", line, err)
		}
		defer os.Remove(output.Name()) //nolint:errcheck // Windows refuses while a background process has it open
		defer output.Close()
		cmd := shellCommand(ctx, line)
		cmd.Stdout = output
		cmd.Stderr = output
		cmd.WaitDelay = time.Second
		if err := cmd.Run(); err != nil {
			printed, _ := os.ReadFile(output.Name()) // it only adds detail to err
			return fmt.Errorf("run %q: %w: %s", line, err, engine.OneLine(string(printed)))
		}
		return nil
	}
}

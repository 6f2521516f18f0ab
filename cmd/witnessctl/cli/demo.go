package cli

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/spf13/cobra"
)

// DemoOptions is the command line of witnessctl demo.
type DemoOptions struct {
	Engine      string  // demo or postgres
	Tour        bool    // play the tour instead of reading commands
	Slack       float64 // multiplies time limits
	Interactive bool    // standard input is a terminal
}

// Playground runs witnessctl demo on the standard streams of the process.
type Playground func(context.Context, DemoOptions) error

type playgroundKey struct{}

// WithPlayground supplies the body of witnessctl demo to [Run]. The playground contains a node and an agent, which this
// package must not import.
func WithPlayground(ctx context.Context, run Playground) context.Context {
	return context.WithValue(ctx, playgroundKey{}, run)
}

const maxSlack = 100

func (r *runner) demoCommand() *cobra.Command {
	o := DemoOptions{Interactive: r.inTerminal}
	engines := []string{"demo", "postgres"}
	cmd := &cobra.Command{
		Use: "demo", Short: "try failovers in a playground on this machine",
		Long: `Start a witness of three nodes, three database pairs, a client that keeps writing, and the web console, all on
127.0.0.1. At the prompt you can crash a database, lose a host or a node, bring them back, and run any
witnessctl command. The playground shows how long writes paused and whether rows were lost.

It needs Linux or macOS, but no root. It ignores your configuration and the global flags, and removes its
processes and files when it ends. Commands can also be piped in; the exit code is then 1 if any of them failed.`,
		Example: `  witnessctl demo
  witnessctl demo --engine postgres
  witnessctl demo --tour`,
		Args: exactArgs(), ValidArgsFunction: cobra.NoFileCompletions,
	}
	// Not runE, which reads the user's configuration.
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		run, ok := cmd.Context().Value(playgroundKey{}).(Playground)
		switch {
		case !slices.Contains(engines, o.Engine):
			return fmt.Errorf("engine %q is not demo or postgres", o.Engine)
		case !(o.Slack > 0 && o.Slack <= maxSlack): // also NaN
			return fmt.Errorf("--slack %v must be above 0 and at most %d", o.Slack, maxSlack)
		case !ok:
			return errors.New("this program was built without the playground")
		}
		if err := run(cmd.Context(), o); err != nil {
			return &commandError{what: cmd.Name(), err: err}
		}
		return nil
	}
	cmd.Flags().StringVar(&o.Engine, "engine", "demo", "database `engine`: demo (built in) or postgres (Linux only)")
	cmd.Flags().BoolVar(&o.Tour, "tour", false, "play five faults without a prompt; exit with 1 if a guarantee is broken")
	cmd.Flags().Float64Var(&o.Slack, "slack", 1, "multiply time limits by this `factor`, for a busy machine")
	registerCompletion(cmd, "engine", cobra.FixedCompletions(engines, cobra.ShellCompDirectiveNoFileComp))
	return cmd
}

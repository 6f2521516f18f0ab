package agentcmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"runtime"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/witnessd/witnessd/agent/config"
	"github.com/witnessd/witnessd/agent/state"
	"github.com/witnessd/witnessd/internal/agentfile"
	"github.com/witnessd/witnessd/internal/cmdline"
	"github.com/witnessd/witnessd/internal/sys/proc"
	"github.com/witnessd/witnessd/internal/view"
	"github.com/witnessd/witnessd/internal/view/table"
)

// This file implements "witness-agent status": what clients experience on this host, why, and what to do next.

const (
	queryTimeout = 5 * time.Second
	// fileTimeout limits reading the epoch files, whose disk may be why the agent hangs.
	fileTimeout  = 2 * time.Second
	defaultWidth = 100
)

// errUnhealthy sets the exit code after a diagnosis was printed.
var errUnhealthy = errors.New("this host needs attention")

// statusCommand returns the status command.
func statusCommand(defaultConfig string) *cobra.Command {
	cmd := &cobra.Command{
		Use: "status", Short: "show whether clients can write here and, if not, what to do", Args: cobra.NoArgs,
		Long: `Show what clients experience on this host, why, and the next command. Run it as root. It asks only the local
agent, so it needs neither the witness nor a certificate, and it also answers if the agent is dead or hangs.

Exit codes: 0 the agent has just observed that everything on this host is healthy, 1 something is wrong
or unknown, 2 the configuration is wrong or unreadable.`,
	}
	path := cmd.Flags().String("config", defaultConfig, "configuration `file`")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		c, err := config.Load(*path)
		if errors.Is(err, os.ErrPermission) {
			err = fmt.Errorf("%w; run this command as root", err)
		}
		if err != nil {
			return cmdline.WrapUsage(err)
		}
		h := host{name: c.Host, windows: runtime.GOOS == "windows"}
		if *path != defaultConfig {
			h.configFlag = " --config " + proc.ShellQuote(c.File)
		}
		return printSections(cmd.OutOrStdout(), h.examine(cmd.Context(), c, queryTimeout))
	}
	return cmd
}

// section is the diagnosis of one instance, of the cluster node, or of the agent.
type section struct {
	title string
	view.Diagnosis
	notes []string
}

func (h host) examine(ctx context.Context, c config.Config, timeout time.Duration) []section {
	asking, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	report, err := agentfile.QueryStatus(asking, c.RunDir)
	if err != nil {
		return []section{{h.name, h.diagnoseAgent(err), readLastRoles(ctx, c)}}
	}
	var sections []section
	for _, s := range report.Instances {
		title := fmt.Sprintf("%s: %s is the %s", s.Pair, h.name, s.Role)
		if s.Role == "" {
			title = "instance " + s.Name + " on " + h.name
		} else if !s.WitnessReachable && !s.Writable {
			title += ", as far as it knows"
		}
		sections = append(sections, section{title: title, Diagnosis: h.diagnoseInstance(s)})
	}
	if report.Cluster != nil {
		sections = append(sections, section{title: "corosync on " + h.name, Diagnosis: h.diagnoseCluster(*report.Cluster)})
	}
	if len(sections) == 0 {
		sections = []section{{title: h.name, Diagnosis: view.Diagnosis{Level: view.Attention, Clients: "unknown",
			Why: "the agent reports neither a database nor a cluster", Steps: []view.NextStep{h.doctorStep()}}}}
	}
	sections[len(sections)-1].notes = report.Problems
	return sections
}

// readLastRoles describes what the agent last saved about each pair.
func readLastRoles(ctx context.Context, c config.Config) []string {
	ctx, cancel := context.WithTimeout(ctx, fileTimeout)
	defer cancel()
	done := make(chan []string, 1)
	go func() {
		var notes []string
		for _, i := range c.Instances {
			switch f, known, err := state.In(c.StateDir, c.RunDir).Epoch(i.Name).Load(); {
			case err != nil:
				notes = append(notes, err.Error())
			case known && f.Epoch > 0:
				notes = append(notes, fmt.Sprintf("the primary of %s was last %s; for the present one, see: "+
					"witnessctl pair show %[1]s", f.Name, f.Primary))
			}
		}
		done <- notes
	}()
	select {
	case notes := <-done:
		return notes
	case <-ctx.Done():
		return []string{"the disk of " + c.StateDir + " does not respond"}
	}
}

// printSections returns [errUnhealthy] unless all sections are healthy.
func printSections(w io.Writer, sections []section) (unhealthy error) {
	width, err := strconv.Atoi(os.Getenv("COLUMNS"))
	if err != nil || width < 0 {
		width = defaultWidth
	}
	var texts []string
	for _, s := range sections {
		if texts = append(texts, s.render(width)); !s.Healthy() {
			unhealthy = errUnhealthy
		}
	}
	if _, err := io.WriteString(w, strings.Join(texts, "\n")); err != nil {
		return err
	}
	return unhealthy
}

func (s section) render(width int) string {
	return view.View{Screen: table.Screen{Width: width}}.HostDiagnosis(s.title, s.Diagnosis, s.notes)
}

package bundle

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"github.com/witnessd/witnessd/internal/textfile"
)

const (
	programTimeout = 40 * time.Second
	// killDelay lets an interrupted doctor remove the rules of its fence test.
	killDelay = 3 * time.Second
)

// Machine is what a bundle collects without the witness.
type Machine struct {
	AgentConfig, NodeConfig string
	Since                   time.Time // of the journals
	// Run executes a program and writes its output to w; see [RunProgram].
	Run func(ctx context.Context, w io.Writer, command ...string) error
}

// Sources returns the files of this machine's agent and node.
func (m Machine) Sources() []Source {
	sources := m.serviceSources("agent", "witness-agent", m.AgentConfig)
	for _, command := range []string{"status", "doctor"} {
		sources = append(sources,
			m.programSource("agent/"+command+".txt", m.AgentConfig, "witness-agent", command, "--config", m.AgentConfig))
	}
	return append(sources, m.serviceSources("node", "witnessd", m.NodeConfig)...)
}

func (m Machine) serviceSources(dir, program, config string) []Source {
	return []Source{
		{dir + "/config.yaml", func(_ context.Context, w io.Writer) error {
			raw, err := textfile.Read(config)
			if err != nil {
				return explainUnreadable(config, err)
			}
			_, err = w.Write(raw)
			return err
		}},
		m.programSource(dir+"/version.txt", config, program, "version"),
		m.programSource(dir+"/unit.txt", config, "systemctl", "show", program,
			"--property=ActiveState,SubState,Result,NRestarts,ExecMainStatus,ExecMainStartTimestamp,UnitFileState"),
		m.programSource(dir+"/journal.txt", config, "journalctl", "--unit", program, "--quiet", "--no-pager", "--utc",
			"--output=short-iso-precise", fmt.Sprintf("--since=@%d", m.Since.Unix())),
	}
}

// programSource runs a command only if config is readable, because its output may quote the secrets in that file.
func (m Machine) programSource(name, config string, command ...string) Source {
	return Source{name, func(ctx context.Context, w io.Writer) error {
		if _, err := textfile.Read(config); err != nil {
			return explainUnreadable(config, err)
		}
		return m.Run(ctx, w, command...)
	}}
}

func explainUnreadable(config string, err error) error {
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return fmt.Errorf("this machine has no %s", config)
	case errors.Is(err, fs.ErrPermission):
		return fmt.Errorf("%w; run this command as root", err)
	}
	return err
}

// RunProgram runs a program from the directory of this executable, or else from PATH. An exit code after output is not
// an error: that is how status and doctor report an unhealthy host.
func RunProgram(ctx context.Context, w io.Writer, command ...string) error {
	ctx, cancel := context.WithTimeout(ctx, programTimeout)
	defer cancel()
	program := command[0]
	if self, err := os.Executable(); err == nil && strings.HasPrefix(program, "witness") {
		if beside, err := exec.LookPath(filepath.Join(filepath.Dir(self), program)); err == nil {
			program = beside
		}
	}
	cmd := exec.CommandContext(ctx, program, command[1:]...)
	cmd.Env = append(os.Environ(), "COLUMNS=0") // wrapping could separate a secret from its marker
	stdout, stderr := &tailBuffer{}, &tailBuffer{limit: 4 << 10}
	cmd.Stdout, cmd.Stderr = io.MultiWriter(w, stdout), stderr
	cmd.Cancel, cmd.WaitDelay = func() error { return cmd.Process.Signal(os.Interrupt) }, killDelay
	err := cmd.Run()
	_, printed := stdout.lastLines() // with a limit of 0, any output is truncated
	switch message, _ := stderr.lastLines(); {
	case ctx.Err() != nil:
		return fmt.Errorf("%s did not finish in time", command[0])
	case printed && cmd.ProcessState.Exited():
		return nil
	case len(message) > 0:
		return errors.New(string(message))
	}
	return err
}

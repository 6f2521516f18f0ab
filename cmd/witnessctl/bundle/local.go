package bundle

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"time"

	"github.com/witnessd/witnessd/internal/agentfile"
	"github.com/witnessd/witnessd/internal/configfile"
)

const (
	programTimeout = 40 * time.Second
	// killDelay lets an interrupted doctor remove the rules of its fence test.
	killDelay     = 3 * time.Second
	statusTimeout = 5 * time.Second

	unitProperties = "ActiveState,SubState,Result,NRestarts,ExecMainStatus,ExecMainStartTimestamp,UnitFileState"
)

// errNotYAML replaces the parser's error, which quotes the file.
var errNotYAML = errors.New("the configuration is not valid YAML, or its aliases expand to too many values")

// Machine is what a bundle collects without the witness.
type Machine struct {
	AgentConfig, NodeConfig string
	Since                   time.Time // of the journals
	IncludeDatabaseLog      bool
	Filter                  *Filter
	// Run executes a program and writes its output to w; see [RunProgram].
	Run func(ctx context.Context, w io.Writer, command ...string) error
}

// Sources returns the files of this machine's agent and node.
func (m Machine) Sources() []Source {
	return slices.Concat(m.serviceSources("agent", "witness-agent", m.AgentConfig), []Source{
		{"agent/status.txt", m.collectStatus, m.newReportFilter("status")},
		{"agent/doctor.txt", m.newCollector(m.AgentConfig, "witness-agent", "doctor", "--json", "--config", m.AgentConfig),
			m.newReportFilter("doctor")},
		{"agent/database.log", m.collectDatabaseLogs, nil},
	}, m.serviceSources("node", "witnessd", m.NodeConfig))
}

func (m Machine) serviceSources(dir, program, config string) []Source {
	readConfig := func(_ context.Context, w io.Writer) error {
		raw, err := configfile.Read(config)
		if err != nil {
			return explainUnreadable(config, err)
		}
		_, err = w.Write(raw)
		return err
	}
	readJournal := m.newCollector(config, "journalctl", "--unit", program, "--quiet", "--no-pager", "--utc",
		"--output=short-iso-precise", fmt.Sprintf("--since=@%d", m.Since.Unix()))
	return []Source{
		{dir + "/config.yaml", readConfig, m.filterConfig},
		{dir + "/version.txt", m.newCollector(config, program, "version"), nil},
		{dir + "/unit.txt", m.newCollector(config, "systemctl", "show", program, "--property="+unitProperties), filterUnit},
		{dir + "/journal.txt", readJournal,
			func(raw []byte) ([]byte, error) { return m.Filter.filterJournal(program, raw), nil }},
	}
}

// newCollector returns a function that runs a command if config, and so its service, is on this machine.
func (m Machine) newCollector(config string, command ...string) func(context.Context, io.Writer) error {
	return func(ctx context.Context, w io.Writer) error {
		if _, err := configfile.Read(config); err != nil {
			return explainUnreadable(config, err)
		}
		if err := m.Run(ctx, w, command...); err != nil { // its message may quote the configuration
			failed := command[0] + " failed: "
			return &filteredError{
				kept: failed + m.Filter.filterText(command[0]+".error", err.Error()), whole: failed + err.Error(),
			}
		}
		return nil
	}
}

// filterConfig also drops the comments.
func (m Machine) filterConfig(raw []byte) ([]byte, error) {
	var doc map[string]any
	if configfile.DecodeKnownKeys(raw, &doc) != nil {
		return nil, errNotYAML
	}
	kept, err := m.Filter.filterDocument(m.Filter.config, "config", doc)
	if err != nil {
		return nil, err
	}
	return encodeYAML(kept)
}

func encodeYAML(value any) ([]byte, error) {
	text, err := configfile.EncodeYAML(value)
	return []byte(text), err
}

func filterUnit(raw []byte) (kept []byte, _ error) {
	for line := range bytes.Lines(raw) {
		if name, _, _ := bytes.Cut(line, []byte("=")); slices.Contains(strings.Split(unitProperties, ","), string(name)) {
			kept = append(kept, line...)
		}
	}
	return kept, nil
}

// newReportFilter returns a filter that turns a JSON report of the agent into YAML.
func (m Machine) newReportFilter(report string) func([]byte) ([]byte, error) {
	return func(raw []byte) ([]byte, error) {
		var doc any
		if json.Unmarshal(raw, &doc) != nil {
			return nil, errors.New("the agent's report is not valid JSON")
		}
		kept, err := m.Filter.filterDocument(m.Filter.agent, report, doc)
		if err != nil {
			return nil, err
		}
		return encodeYAML(kept)
	}
}

// collectStatus asks the agent for the facts behind "witness-agent status", whose sentences cannot be filtered.
func (m Machine) collectStatus(ctx context.Context, w io.Writer) error {
	config, err := m.readAgentConfig()
	if err != nil {
		return err
	}
	runDir := "/run/witness-agent"
	if runtime.GOOS == "windows" {
		runDir = `C:\ProgramData\witnessd\run`
	}
	ctx, cancel := context.WithTimeout(ctx, statusTimeout)
	defer cancel()
	report, err := agentfile.QueryStatus(ctx, cmp.Or(config.RunDir, runDir))
	if err != nil {
		return fmt.Errorf("the agent gave no status: %w", err)
	}
	return json.NewEncoder(w).Encode(report)
}

// agentConfig is what a bundle needs of the agent's configuration, which may be that of another release.
type agentConfig struct {
	RunDir    string `yaml:"run_dir"`
	Instances []struct {
		Postgres *databaseFiles `yaml:"postgres"`
		MariaDB  *databaseFiles `yaml:"mariadb"`
	} `yaml:"instances"`
}

func (m Machine) readAgentConfig() (c agentConfig, _ error) {
	raw, err := configfile.Read(m.AgentConfig)
	if err != nil {
		return c, explainUnreadable(m.AgentConfig, err)
	}
	if configfile.DecodeKnownKeys(raw, &c) != nil {
		return c, errNotYAML
	}
	return c, nil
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
// an error: that is how doctor reports an unhealthy host.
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
	stdout := &tailBuffer{}
	stderr := &tailBuffer{limit: 4 << 10}
	cmd.Stdout = io.MultiWriter(w, stdout)
	cmd.Stderr = stderr
	cmd.Cancel = func() error { return cmd.Process.Signal(os.Interrupt) }
	cmd.WaitDelay = killDelay
	err := cmd.Run()
	_, printed := stdout.lastLines() // with a limit of 0, any output is truncated
	switch message, _ := stderr.lastLines(); {
	case ctx.Err() != nil:
		return errors.New("it timed out")
	case printed && cmd.ProcessState.Exited():
		return nil
	case len(message) > 0:
		return errors.New(string(message))
	}
	return err
}

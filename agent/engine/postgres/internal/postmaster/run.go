//go:build linux

package postmaster

import (
	"context"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/witnessd/witnessd/agent/engine/internal/process"
	"github.com/witnessd/witnessd/agent/engine/postgres/internal/fsutil"
	"github.com/witnessd/witnessd/agent/engine/postgres/internal/pgconf"
	"github.com/witnessd/witnessd/agent/engine/postgres/internal/pgwal"
	"github.com/witnessd/witnessd/internal/clock"
)

// A primary that runs when the agent is told to promote it is adopted as it runs: no session ends. Its commits
// are governed through witness/adopted.conf, which the rest file includes at its end, so that it stands last
// of all that the server's own configuration names.
//
// What lets commits go must not outlive the run (rule R10). So the rest file does not name the file by its
// path but through the running postmaster: /proc/PID/cwd is the data directory for as long as that process
// lives, and nothing afterwards. A start by anybody else, also while no agent runs and after the machine's
// own restart, finds no such file and holds all commits.
//
// What remains is a next postmaster with the same number. That is unlikely on a host, but likely in a container,
// whose processes are numbered from the start at each of its starts. Such a server reads the file, yet comes up
// as a copy, as any; commits go alone only if somebody then promotes it by hand before an agent has seen it. An
// agent that sees another run, which it tells by the instant of its start too, removes the file.
const AdoptedFile = pgconf.AgentDir + "/adopted.conf"

// Governed says whether the agent holds and releases the commits of this run.
func (r *Run) Governed() bool { return r.Managed || r.Adopted.Load() }

// AdoptedPath is the adopted file as the processes of run r find it, and nobody else once r has ended.
func (r *Run) AdoptedPath() string {
	return "/proc/" + strconv.Itoa(r.PID) + "/cwd/" + AdoptedFile
}

// RunNote names the run that an adopted file is about.
func (r *Run) RunNote() string { return "# run " + r.ID + "\n" }

// fileReadTimeout is how long the news of a server's end waits for its files. Only a disk that hangs does not answer at
// once.
const fileReadTimeout = 500 * time.Millisecond

// StoppedInOrder says whether the last server of a directory was shut down by somebody, and did not crash: only then
// has it removed its pid file, and written its end into pg_control. A disk that hangs must not hold up the news of a
// crash.
func StoppedInOrder(dataDir string) bool {
	answer := make(chan bool, 1)
	go func() { answer <- pgwal.DataClosed(dataDir) && !fsutil.Exists(dataDir+"/postmaster.pid") }()
	select {
	case stopped := <-answer:
		return stopped
	case <-time.After(fileReadTimeout):
		return false
	}
}

func ServerArguments(r *Run) ([]string, error) {
	text, err := os.ReadFile("/proc/" + strconv.Itoa(r.PID) + "/cmdline")
	if err != nil {
		return nil, fmt.Errorf("read the server's command line: %w", err)
	}
	return strings.Split(string(text), "\x00"), nil
}

// CommandLineSetting returns the value that a server's arguments give a setting, or "".
func CommandLineSetting(args []string, name string) (value string) {
	for _, arg := range args {
		key, v, ok := strings.Cut(strings.TrimPrefix(strings.TrimPrefix(arg, "--"), "-c"), "=")
		if ok && strings.EqualFold(strings.ReplaceAll(key, "-", "_"), name) {
			value = v
		}
	}
	return value
}

// StartedByAgent tells from a server's command line whether an agent has started it.
func StartedByAgent(pid int, dir string) bool {
	line, err := os.ReadFile("/proc/" + strconv.Itoa(pid) + "/cmdline")
	return err == nil && strings.Contains(string(line), "config_file="+filepath.Join(dir, pgconf.RunFile)+"\x00")
}

// SettingsFile is the file in the data directory through which the agent governs this run.
func (r *Run) SettingsFile() string {
	if r.Adopted.Load() {
		return AdoptedFile
	}
	return pgconf.RunFile
}

// Run is one run of the server: a postmaster, from its start to its end.
type Run struct {
	*process.Run
	// Managed is true if the server reads the run file: its commits can be held and released.
	Managed bool
	// Adopted is true if the agent governs the commits of a server that somebody else started (adopt.go); kept
	// are the other settings that it has given it, nil until they are first needed.
	Adopted atomic.Bool
	// HandedOver: it has closed its data, and the mirror has everything. It lets nobody in, and its archiver is to finish.
	HandedOver atomic.Bool
	Kept       []pgconf.Setting

	Own     bool  // a child of this agent's, and not a process that an earlier one or somebody else started
	LogFrom int64 // where the log of a child begins in the log file
}

// NewRun takes hold of a living postmaster.
func NewRun(pid int, managed bool, child *os.Process) (*Run, error) {
	r, err := process.NewRun(pid, child)
	if err != nil {
		return nil, err
	}
	return &Run{Run: r, Managed: managed, Own: child != nil}, nil
}

// pidFile is what a postmaster says of itself in postmaster.pid.
type pidFile struct {
	PID       int
	Port      uint16
	SocketDir string
	ShmID     int    // of its memory segment, -1 if not known
	State     string // "ready" if it accepts connections
}

func ReadPidFile(dataDir string) (pidFile, error) {
	text, err := os.ReadFile(filepath.Join(dataDir, "postmaster.pid"))
	if err != nil {
		return pidFile{}, fmt.Errorf("look for a running server: %w", err)
	}
	lines := strings.Split(string(text), "\n")
	pid, err := strconv.Atoi(strings.TrimSpace(lines[0]))
	if err != nil || pid <= 0 {
		// Just being written, or the leftover of a single-user server (a negative number).
		return pidFile{}, fmt.Errorf("look for a running server: postmaster.pid says %q: %w",
			lines[0], fs.ErrNotExist)
	}
	file := pidFile{PID: pid, ShmID: -1}
	if len(lines) > 4 {
		port, _ := strconv.ParseUint(lines[3], 10, 16)
		file.Port, file.SocketDir = uint16(port), lines[4]
	}
	if len(lines) > 6 {
		if fields := strings.Fields(lines[6]); len(fields) == 2 {
			if id, err := strconv.Atoi(fields[1]); err == nil {
				file.ShmID = id
			}
		}
	}
	if len(lines) > 7 {
		file.State = strings.TrimSpace(lines[7])
	}
	return file, nil
}

// Pause waits for one poll's time.
func Pause(ctx context.Context) error { return clock.Sleep(ctx, PollInterval) }

// StartedByUpgrade reports whether a postmaster is one of pg_upgrade's: it runs in binary upgrade mode and has no TCP
// port. Such a server accepts no clients, so it is not the instance, and no fence needs to end it.
func StartedByUpgrade(pid int) bool {
	line, err := os.ReadFile("/proc/" + strconv.Itoa(pid) + "/cmdline")
	args := strings.Split(string(line), "\x00")
	return err == nil && slices.Contains(args, "-b") && slices.Contains(args, "listen_addresses=")
}

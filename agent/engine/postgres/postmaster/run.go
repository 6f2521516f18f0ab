//go:build linux

package postmaster

import (
	"cmp"
	"context"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/witnessd/witnessd/agent/engine/postgres/pgconf"
	"github.com/witnessd/witnessd/agent/engine/postgres/pgwal"
	"github.com/witnessd/witnessd/agent/engine/process"
	"github.com/witnessd/witnessd/internal/sys/clock"
	"github.com/witnessd/witnessd/internal/sys/filesys"
)

// AdoptedFile holds the agent's settings for a server that it adopted without a restart.
const AdoptedFile = pgconf.AgentDir + "/adopted.conf"

// Governed reports whether the agent holds and releases the commits of this run.
func (r *Run) Governed() bool { return r.Managed || r.Adopted.Load() }

// AdoptedPath returns a path to adopted.conf that is valid only while run r lives.
func (r *Run) AdoptedPath() string {
	return "/proc/" + strconv.Itoa(r.PID) + "/cwd/" + AdoptedFile
}

// RunNote returns the header that identifies the run in adopted.conf.
func (r *Run) RunNote() string { return "# run " + r.ID + "\n" }

// fileReadTimeout bounds how long a hung disk can delay the report of a server's exit.
const fileReadTimeout = 500 * time.Millisecond

// StoppedInOrder reports whether the last server shut down cleanly: it removed postmaster.pid and updated pg_control. A
// hung disk must not delay the report of a crash.
func StoppedInOrder(dataDir string) bool {
	answer := make(chan bool, 1)
	go func() { answer <- pgwal.DataClosed(dataDir) && !filesys.Exists(dataDir+"/postmaster.pid") }()
	select {
	case stopped := <-answer:
		return stopped
	case <-time.After(fileReadTimeout):
		return false
	}
}

// ServerArguments returns the postmaster's command line.
func ServerArguments(r *Run) ([]string, error) {
	text, err := os.ReadFile("/proc/" + strconv.Itoa(r.PID) + "/cmdline")
	if err != nil {
		return nil, fmt.Errorf("read the server's command line: %w", err)
	}
	return strings.Split(string(text), "\x00"), nil
}

// CommandLineSetting returns the value that a server's arguments give a setting, or "".
func CommandLineSetting(args []string, name string) string {
	return CommandLineSettings(args)[strings.ToLower(name)]
}

// CommandLineSettings returns the settings in a server's arguments, by lower-case name. -D is "pgdata".
func CommandLineSettings(args []string) map[string]string {
	options := map[string]string{
		"-D": "pgdata", "-h": "listen_addresses", "-k": "unix_socket_directories", "-p": "port",
		"-B": "shared_buffers", "-N": "max_connections", "-S": "work_mem",
	}
	switches := map[string]string{"-i": "listen_addresses=*", "-l": "ssl=on"}
	found := map[string]string{}
	for i := 0; i < len(args); i++ {
		arg := cmp.Or(switches[args[i]], args[i])
		if name := options[arg]; name != "" && i+1 < len(args) {
			i++
			found[name] = args[i]
		} else if name := options[arg[:min(2, len(arg))]]; name != "" {
			found[name] = arg[2:]
		} else if key, value, ok := strings.Cut(strings.TrimPrefix(strings.TrimPrefix(arg, "--"), "-c"), "="); ok {
			found[strings.ToLower(strings.ReplaceAll(strings.TrimSpace(key), "-", "_"))] = value
		}
	}
	return found
}

// FindPID returns the postmaster that runs on a data directory, or 0.
func FindPID(dataDir string) int {
	if file, err := ReadPidFile(dataDir); err == nil && InDataDir(file.PID, dataDir) {
		return file.PID
	}
	return 0
}

// StartedByAgent reports from a server's command line whether an agent has started it.
func StartedByAgent(pid int, dir string) bool {
	line, err := os.ReadFile("/proc/" + strconv.Itoa(pid) + "/cmdline")
	return err == nil && strings.Contains(string(line), "config_file="+filepath.Join(dir, pgconf.RunFile)+"\x00")
}

// SettingsFile returns the file in the data directory through which the agent governs this run.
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
	// Adopted is true if the agent controls the commits of a server that it did not start. Kept holds the other settings
	// for that run, nil until needed.
	Adopted atomic.Bool
	// HandedOver means that the shutdown checkpoint is written and the mirror has all WAL. The server accepts no
	// connections, and its archiver may finish.
	HandedOver atomic.Bool
	Kept       []pgconf.Setting

	// Listeners are the addresses of a server that was found running.
	Listeners atomic.Pointer[[]netip.Addr]

	Own     bool  // the postmaster is a child of this agent process
	LogFrom int64 // offset in the server log at which this run begins
	// Former is the postmaster.pid that was there when the agent started this run.
	Former FormerPidFile
	// BeganRecovery is true once the postmaster was seen to hand over to its startup process; see [StartWatch].
	BeganRecovery atomic.Bool
	// WasReady is true once the server was seen to accept connections.
	WasReady atomic.Bool

	// Version caches server_version_num, or is 0. The installed binaries may be newer.
	Version atomic.Int32
}

// FailedToStart reports whether the agent started the server, and it exited by itself before it accepted connections.
func (r *Run) FailedToStart() bool {
	return r.Own && !r.Alive() && !r.Asked.Load() && !r.WasReady.Load()
}

// FailedInRecovery reports whether the server has exited with an error although its configuration could run it. One
// that was stopped or killed has another exit status.
func (r *Run) FailedInRecovery() bool {
	return !r.Alive() && !r.Asked.Load() && r.BeganRecovery.Load() && r.ExitStatus == "exit status 1"
}

// NewRun opens a handle on a running postmaster.
func NewRun(pid int, managed bool, child *os.Process) (*Run, error) {
	r, err := process.NewRun(pid, child)
	if err != nil {
		return nil, err
	}
	return &Run{Run: r, Managed: managed, Own: child != nil}, nil
}

// Pause sleeps for PollInterval.
func Pause(ctx context.Context) error { return clock.Sleep(ctx, PollInterval) }

// StartedByUpgrade reports whether a postmaster is one of pg_upgrade's: it runs in binary upgrade mode and has no TCP
// port. Such a server accepts no clients, so it is not the instance, and no fence needs to end it.
func StartedByUpgrade(pid int) bool {
	line, err := os.ReadFile("/proc/" + strconv.Itoa(pid) + "/cmdline")
	args := strings.Split(string(line), "\x00")
	return err == nil && slices.Contains(args, "-b") && slices.Contains(args, "listen_addresses=")
}

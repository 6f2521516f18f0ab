//go:build linux

package postmaster

import (
	"os"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/witnessd/witnessd/agent/engine/postgres/pgwal"
	"github.com/witnessd/witnessd/agent/engine/process"
)

// Before a server accepts connections, its process titles and resource usage show its progress.

// ProcessTitle returns a process's title without the prefix "postgres: " and the cluster_name that Debian sets.
func ProcessTitle(pid int) string {
	line, err := os.ReadFile("/proc/" + strconv.Itoa(pid) + "/cmdline")
	text, ok := strings.CutPrefix(strings.TrimRight(string(line), "\x00 "), "postgres: ")
	if err != nil || !ok {
		return ""
	}
	return text[strings.LastIndex(text, ": ")+1:]
}

// clientTitle matches "USER DATABASE HOST(PORT) STATE". A WAL sender's title has that form too.
var clientTitle = regexp.MustCompile(`^.+ .+ (\[local\]|\S+\(\d+\))( |$)`)

// ListReplayBlockers returns all clients' sessions while replay waits for one of them. It needs no connection.
func ListReplayBlockers(dataDir string) (clients []process.Process, err error) {
	found, err := ServerProcesses(dataDir)
	isBlocked := false
	for _, p := range found.Children {
		switch title := strings.TrimSpace(ProcessTitle(p.PID)); {
		case strings.HasPrefix(title, "startup "):
			isBlocked = strings.HasSuffix(title, " waiting")
		case !strings.HasPrefix(title, "walsender ") && clientTitle.MatchString(title):
			clients = append(clients, p)
		}
	}
	if !isBlocked {
		return nil, err
	}
	return clients, err
}

// Replaying is a sample of WAL replay, taken from /proc.
type Replaying struct {
	Recovers bool      // a startup process is running
	Busy     bool      // it is on a CPU or waits for a disk
	Receives bool      // a WAL receiver is running
	Received pgwal.LSN // 0 just after the receiver's start
	Segment  string
	Waits    bool          // the segment is not available yet
	used     process.Usage // by the startup process
}

// MovedSince reports whether replay has progressed since an earlier sample. Polling for missing WAL also uses some CPU
// and I/O, hence the thresholds.
func (r Replaying) MovedSince(before Replaying) bool {
	const (
		muchTime = 500 * time.Millisecond
		muchRead = 4 << 20
	)
	return r.Place() > before.Place() || r.Received > before.Received ||
		r.used.CPU-before.used.CPU > muchTime || r.used.Read-before.used.Read > muchRead
}

// Place returns the segment name without its timeline, because a missing segment is searched for on each timeline in
// turn.
func (r Replaying) Place() string { return r.Segment[min(8, len(r.Segment)):] }

// Measure reads the startup process's resource usage, as far as permissions allow.
func (r *Replaying) Measure(pid int) { r.used, _ = process.ReadUsage(pid) }

// String describes the replay's state.
func (r Replaying) String() string {
	switch {
	case r.Segment == "":
		return "the server is starting"
	case r.Waits:
		return "the server waits for WAL from " + r.Segment + " on"
	default:
		return "the server replays its local WAL, at " + r.Segment
	}
}

// SampleReplay reads the progress of a standby from its process titles, so it needs no connection.
func SampleReplay(dataDir string) Replaying {
	found, err := ServerProcesses(dataDir)
	if err != nil {
		return Replaying{}
	}
	var r Replaying
	for _, p := range found.Children {
		text := strings.TrimSpace(ProcessTitle(p.PID))
		if place, ok := strings.CutPrefix(text, "walreceiver"); ok {
			place, r.Receives = strings.CutPrefix(place, " streaming")
			r.Received, _ = pgwal.ParseLSN(strings.TrimSpace(place))
		}
		if rest, ok := strings.CutPrefix(text, "startup"); ok {
			verb, segment, _ := strings.Cut(strings.TrimSpace(rest), " ")
			r.Segment = strings.TrimPrefix(segment, "for ")
			r.Waits = verb == "waiting"
			r.Recovers = true
			r.Busy = p.State == 'R' || p.State == 'D'
			r.Measure(p.PID)
		}
	}
	return r
}

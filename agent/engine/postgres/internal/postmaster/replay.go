//go:build linux

package postmaster

import (
	"bytes"
	"os"
	"strconv"
	"strings"

	"github.com/witnessd/witnessd/agent/engine/postgres/internal/pgwal"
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

// Replaying is a sample of WAL replay, taken from /proc.
type Replaying struct {
	Recovers    bool      // a startup process is running
	Busy        bool      // it is on a CPU or waits for a disk
	Receives    bool      // a WAL receiver is running
	Received    pgwal.LSN // 0 just after the receiver's start
	Segment     string
	Waits       bool  // the segment is not available yet
	ticks, read int64 // CPU time and bytes read by the startup process
}

// MovedSince reports whether replay has progressed since an earlier sample. Polling for missing WAL also uses some CPU
// and I/O, hence the thresholds.
func (r Replaying) MovedSince(before Replaying) bool {
	const (
		muchTime = 50 // clock ticks of 10 ms
		muchRead = 4 << 20
	)
	return r.Place() > before.Place() || r.Received > before.Received ||
		r.ticks-before.ticks > muchTime || r.read-before.read > muchRead
}

// Place returns the segment name without its timeline, because a missing segment is searched for on each timeline in
// turn.
func (r Replaying) Place() string { return r.Segment[min(8, len(r.Segment)):] }

// Measure reads the startup process's resource usage, as far as permissions allow.
func (r *Replaying) Measure(pid int) {
	proc := "/proc/" + strconv.Itoa(pid)
	if text, err := os.ReadFile(proc + "/stat"); err == nil {
		const user, system = 11, 12 // after the name
		if fields := strings.Fields(string(text[bytes.LastIndexByte(text, ')')+1:])); len(fields) > system {
			u, _ := strconv.ParseInt(fields[user], 10, 64)
			s, _ := strconv.ParseInt(fields[system], 10, 64)
			r.ticks = u + s
		}
	}
	if text, err := os.ReadFile(proc + "/io"); err == nil {
		r.read, _ = strconv.ParseInt(pgwal.LeadingDigits(pgwal.TextAfter(string(text), "rchar: ")), 10, 64)
	}
}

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
			r.Segment, r.Waits = strings.TrimPrefix(segment, "for "), verb == "waiting"
			r.Recovers, r.Busy = true, p.State == 'R' || p.State == 'D'
			r.Measure(p.PID)
		}
	}
	return r
}

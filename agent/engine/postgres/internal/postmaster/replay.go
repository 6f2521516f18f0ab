//go:build linux

package postmaster

import (
	"bytes"
	"os"
	"strconv"
	"strings"

	"github.com/witnessd/witnessd/agent/engine/postgres/internal/pgwal"
)

// A server that cannot be asked yet tells by its processes what it does: by the titles that they give themselves, and
// by what they use of the machine.

// ProcessTitle is what a server's process calls itself, without the words in front that are the same for all:
// "postgres: " and, where it is set, as Debian does, the cluster's name.
func ProcessTitle(pid int) string {
	line, err := os.ReadFile("/proc/" + strconv.Itoa(pid) + "/cmdline")
	text, ok := strings.CutPrefix(strings.TrimRight(string(line), "\x00 "), "postgres: ")
	if err != nil || !ok {
		return ""
	}
	return text[strings.LastIndex(text, ": ")+1:]
}

// Replaying is what can be seen of a server that replays a log.
type Replaying struct {
	Receives    bool      // a receiver is at work
	Received    pgwal.LSN // by it; 0 in its first moments
	Segment     string
	Waits       bool  // for the segment, which it does not have
	ticks, read int64 // what the process that replays has used so far
}

// MovedSince says whether a replay has come further since it was looked at before: one that only looks for log again
// and again, of which there is none, uses a little of everything as well.
func (r Replaying) MovedSince(before Replaying) bool {
	const (
		muchTime = 50 // ticks, of which there are 100 in a second
		muchRead = 4 << 20
	)
	return r.Place() != before.Place() || r.Received > before.Received ||
		r.ticks-before.ticks > muchTime || r.read-before.read > muchRead
}

// Place is the segment without its timeline: one that is missing is looked for on one after the other.
func (r Replaying) Place() string { return r.Segment[min(8, len(r.Segment)):] }

// Measure takes in what the process that replays uses. Not every agent may see all of it.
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

// String tells it in words.
func (r Replaying) String() string {
	switch {
	case r.Segment == "":
		return "the server starts"
	case r.Waits:
		return "the server waits for WAL from " + r.Segment + " on"
	default:
		return "the server replays its local WAL, at " + r.Segment
	}
}

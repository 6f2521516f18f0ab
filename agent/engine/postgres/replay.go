//go:build linux

package postgres

import (
	"bytes"
	"os"
	"strconv"
	"strings"
)

// A server that cannot be asked yet tells by its processes what it does: by the titles that they give themselves, and
// by what they use of the machine.

// title is what a server's process calls itself, without the words in front that are the same for all: "postgres: "
// and, where it is set, as Debian does, the cluster's name.
func title(pid int) string {
	line, err := os.ReadFile("/proc/" + strconv.Itoa(pid) + "/cmdline")
	text, ok := strings.CutPrefix(strings.TrimRight(string(line), "\x00 "), "postgres: ")
	if err != nil || !ok {
		return ""
	}
	return text[strings.LastIndex(text, ": ")+1:]
}

// replaying is what can be seen of a server that replays a log.
type replaying struct {
	receives    bool // a receiver is at work
	received    lsn  // by it; 0 in its first moments
	segment     string
	waits       bool  // for the segment, which it does not have
	ticks, read int64 // what the process that replays has used so far
}

// movedSince says whether a replay has come further since it was looked at before: one that only looks for log again
// and again, of which there is none, uses a little of everything as well.
func (r replaying) movedSince(before replaying) bool {
	const (
		muchTime = 50 // ticks, of which there are 100 in a second
		muchRead = 4 << 20
	)
	return r.place() != before.place() || r.received > before.received ||
		r.ticks-before.ticks > muchTime || r.read-before.read > muchRead
}

func (e *Engine) replaying() replaying {
	found, err := serverProcesses(e.cfg.DataDir)
	if err != nil {
		return replaying{}
	}
	var r replaying
	for _, p := range found.children {
		text := strings.TrimSpace(title(p.PID))
		if place, ok := strings.CutPrefix(text, "walreceiver"); ok {
			place, r.receives = strings.CutPrefix(place, " streaming")
			r.received, _ = parseLSN(strings.TrimSpace(place))
		}
		if rest, ok := strings.CutPrefix(text, "startup"); ok {
			verb, segment, _ := strings.Cut(strings.TrimSpace(rest), " ")
			r.segment, r.waits = strings.TrimPrefix(segment, "for "), verb == "waiting"
			r.measure(p.PID)
		}
	}
	return r
}

// place is the segment without its timeline: one that is missing is looked for on one after the other.
func (r replaying) place() string { return r.segment[min(8, len(r.segment)):] }

// measure takes in what the process that replays uses. Not every agent may see all of it.
func (r *replaying) measure(pid int) {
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
		r.read, _ = strconv.ParseInt(number64(after(string(text), "rchar: ")), 10, 64)
	}
}

// String tells it in words.
func (r replaying) String() string {
	switch {
	case r.segment == "":
		return "the server starts"
	case r.waits:
		return "the server waits for WAL from " + r.segment + " on"
	default:
		return "the server replays its local WAL, at " + r.segment
	}
}

// segmentPlace is where the segment of the log with this name begins.
func segmentPlace(name string, segmentSize uint64) (at lsn, ok bool) {
	if len(name) < 24 || segmentSize == 0 {
		return 0, false
	}
	_, err := strconv.ParseUint(name[:8], 16, 32) // the timeline
	high, errHigh := strconv.ParseUint(name[8:16], 16, 32)
	low, errLow := strconv.ParseUint(name[16:24], 16, 32)
	return lsn(high<<32 + low*segmentSize), err == nil && errHigh == nil && errLow == nil
}

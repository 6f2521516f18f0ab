package sqlserver

import (
	"fmt"
	"strings"
	"time"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/warning"
)

// Queue is one sample of a database's send and redo queues. Redone and Sent are cumulative.
type Queue struct {
	Database string
	RedoKB   int64 // hardened but not yet redone; on a mirror
	SendKB   int64 // not yet sent; on a principal
	Redone   int64 // bytes redone since the start of the instance
	Sent     int64 // bytes sent since the start of the instance
}

// The performance counters that QueuesOf reads.
const (
	counterRedoQueue = "Redo Queue KB"
	counterSendQueue = "Log Send Queue KB"
	counterRedone    = "Redo Bytes/sec"
	counterSent      = "Log Bytes Sent/sec"
)

// QueuesOf groups the mirroring counters by database.
func QueuesOf(rows []CounterRow) []Queue {
	var all []Queue
	at := map[string]int{}
	for _, r := range rows {
		if r.Database == "" || strings.EqualFold(r.Database, "_Total") {
			continue
		}
		i, ok := at[r.Database]
		if !ok {
			i = len(all)
			at[r.Database] = i
			all = append(all, Queue{Database: r.Database})
		}
		switch r.Counter {
		case counterRedoQueue:
			all[i].RedoKB = r.Value
		case counterSendQueue:
			all[i].SendKB = r.Value
		case counterRedone:
			all[i].Redone = r.Value
		case counterSent:
			all[i].Sent = r.Value
		}
	}
	return all
}

// Lag is a database's queues converted to durations.
type Lag struct {
	Queue
	// Recovery is the redo time before the mirror would accept writes; 0 means none or unknown (see RateKnown).
	Recovery time.Duration
	// RateKnown is true if Recovery is based on a measured rate.
	RateKnown bool
	// Stuck is how long redo has made no progress on a non-empty queue.
	Stuck time.Duration
	// Point is the maximum age of the oldest commit that the mirror lacks.
	Point time.Duration
}

// Parameters of the lag estimate.
const (
	// rateInterval is the window for measuring the redo rate. In a shorter one, a pause would look like a stall.
	rateInterval = 10 * time.Second
	// maxEstimate caps every estimate; it is displayed as "more than a day".
	maxEstimate = 24 * time.Hour
	// emptyKB is the queue size that counts as empty, because that much is normally in flight.
	emptyKB = 64
)

// meter converts queue sizes to durations. It needs every sample, and uses only measured rates.
type meter struct {
	databases map[string]*metered
}

type metered struct {
	begun  time.Time // start of the current measurement of the redo rate
	redone int64     // the counter at that time
	rate   float64   // bytes per second in the last measurement with progress; 0: none yet
	moved  time.Time // when redo last advanced or was idle

	caughtUp time.Time // when the send queue was last empty
	sent     int64     // the counter at that time
}

// addSample records queues that were read at the given time.
func (m *meter) addSample(at time.Time, queues []Queue) []Lag {
	if m.databases == nil {
		m.databases = map[string]*metered{}
	}
	var all []Lag
	for _, q := range queues {
		d, ok := m.databases[q.Database]
		if !ok || q.Redone < d.redone || q.Sent < d.sent { // the counters were reset
			d = &metered{begun: at, redone: q.Redone, moved: at, caughtUp: at, sent: q.Sent}
			m.databases[q.Database] = d
		}
		all = append(all, d.addSample(at, q))
	}
	return all
}

func (d *metered) addSample(at time.Time, q Queue) Lag {
	lag := Lag{Queue: q}
	if q.Redone > d.redone || q.RedoKB <= emptyKB {
		d.moved = at
	}
	lag.Stuck = at.Sub(d.moved)
	if elapsed := at.Sub(d.begun); elapsed >= rateInterval {
		if done := q.Redone - d.redone; done > 0 {
			d.rate = float64(done) / elapsed.Seconds()
		}
		d.begun = at
		d.redone = q.Redone
	}
	if q.RedoKB > emptyKB && d.rate > 0 {
		lag.Recovery = timeFor(q.RedoKB, d.rate)
		lag.RateKnown = true
	}
	if q.SendKB <= emptyKB {
		d.caughtUp = at
		d.sent = q.Sent
		return lag
	}
	// Of the bytes written since caughtUp, the unsent ones are the most recent.
	waiting := float64(q.SendKB) * 1024
	gone := float64(q.Sent - d.sent)
	lag.Point = time.Duration(float64(at.Sub(d.caughtUp)) * waiting / (waiting + gone))
	return lag
}

// timeFor returns how long a queue takes to drain at a rate in bytes per second.
func timeFor(kb int64, rate float64) time.Duration {
	seconds := float64(kb) * 1024 / rate
	if seconds >= maxEstimate.Seconds() {
		return maxEstimate
	}
	return time.Duration(seconds * float64(time.Second))
}

// GroupLag returns the lag of an availability database, using the rates that SQL Server reports.
func GroupLag(r GroupDatabaseRow) Lag {
	lag := Lag{Queue: Queue{Database: r.Database, RedoKB: r.RedoQueueKB, SendKB: r.SendQueueKB}}
	if r.RedoQueueKB > emptyKB && r.RedoRateKB > 0 {
		lag.Recovery = timeFor(r.RedoQueueKB, float64(r.RedoRateKB)*1024)
		lag.RateKnown = true
	}
	if r.SendQueueKB > emptyKB && r.SendRateKB > 0 {
		lag.Point = timeFor(r.SendQueueKB, float64(r.SendRateKB)*1024)
	}
	return lag
}

// ServeIn returns the longest redo time, because databases redo in parallel. 0 means immediately or unknown.
func ServeIn(lags []Lag) time.Duration {
	var most time.Duration
	for _, l := range lags {
		most = max(most, l.Recovery)
	}
	return most
}

// redoStallTimeout is how long redo may make no progress before the engine warns.
const redoStallTimeout = 30 * time.Second

// lagWarnings compares queues with the targets.
func lagWarnings(lags []Lag, target TargetConfig) []engine.Warning {
	var list []engine.Warning
	warn := func(kind *warning.Kind, remedy, format string, args ...any) {
		list = append(list, kind.With(fmt.Sprintf(format, args...), remedy))
	}
	for _, l := range lags {
		switch {
		case l.Stuck >= redoStallTimeout:
			warn(warning.RedoStalled, "check the mirror's data disk and error log, and whether a query blocks redo",
				"%s: the mirror's redo has stood still for %v with %s to go",
				l.Database, l.Stuck.Round(time.Second), formatSize(l.RedoKB))
		case l.Recovery > target.Recovery:
			warn(warning.RedoLag, "check the mirror's data disk and CPU, or write less",
				"%s: the mirror would take %s to redo %s before it serves; the target is %v",
				l.Database, formatEstimate(l.Recovery), formatSize(l.RedoKB), target.Recovery)
		}
		if l.Point > target.Point {
			warn(warning.SendLag, "check the network link and the mirror's log disk",
				"%s: the mirror lacks the commits of up to the last %s (%s to send); the target is %v",
				l.Database, formatEstimate(l.Point), formatSize(l.SendKB), target.Point)
		}
	}
	return list
}

// Detail summarizes a database's queues, or returns "" if they are empty.
func (l Lag) Detail() string {
	var words []string
	if l.SendKB > emptyKB {
		words = append(words, "to send "+formatSize(l.SendKB))
	}
	if l.RedoKB > emptyKB {
		word := "to redo " + formatSize(l.RedoKB)
		if l.RateKnown {
			word += ", " + formatEstimate(l.Recovery)
		}
		words = append(words, word)
	}
	return strings.Join(words, "; ")
}

// formatEstimate rounds and formats an estimated duration.
func formatEstimate(d time.Duration) string {
	switch {
	case d >= maxEstimate:
		return "more than a day"
	case d < time.Second:
		return "less than 1s"
	case d < time.Minute:
		return d.Round(time.Second).String()
	default:
		return strings.TrimSuffix(d.Round(time.Minute).String(), "0s")
	}
}

// formatSize formats a size in kilobytes.
func formatSize(kb int64) string {
	switch {
	case kb >= 10<<20:
		return fmt.Sprintf("%d GB", kb>>20)
	case kb >= 10<<10:
		return fmt.Sprintf("%d MB", kb>>10)
	default:
		return fmt.Sprintf("%d KB", kb)
	}
}

package pgwal

import (
	"time"
)

// A mirror is told to catch up from BehindMuch until it is BehindLittle behind: on a busy primary every mirror
// is a little behind at every moment.
const (
	BehindMuch   = 16 << 20
	BehindLittle = 1 << 20
)

// ReplayRate is how fast a mirror replays, as far as that has been seen. The zero value is ready.
type ReplayRate struct {
	replayed LSN
	at       time.Time
	behind   bool
	// What was replayed lately, in how much time: only looks between which the replay moved count, because what it had to
	// wait for is not its pace.
	bytes, seconds float64
	Rate           float64 // bytes in a second; 0: not known yet
}

const (
	// assumedPace is what a replay counts for that has not been measured.
	assumedPace = 8 << 20
	// paceMemory is after how many seconds of replay the half of them is forgotten.
	paceMemory = 5
	// paceStart is after how many seconds of replay its pace is told.
	paceStart = 1
)

// AddSample takes a look in. A replay that is behind does what it can. One that keeps up does what it has to, so that
// only more than is known or assumed tells something.
func (p *ReplayRate) AddSample(replayed, received LSN, at time.Time) {
	seconds, done := at.Sub(p.at).Seconds(), float64(replayed)-float64(p.replayed)
	behind := received > replayed+BehindLittle
	if behind != p.behind || p.at.IsZero() {
		p.bytes, p.seconds = 0, 0
	} else if done > 0 && seconds > 0 {
		left := max(0, 1-seconds/(2*paceMemory))
		p.bytes, p.seconds = p.bytes*left+done, p.seconds*left+seconds
	}
	p.replayed, p.at, p.behind = replayed, at, behind
	if p.seconds < paceStart {
		return
	}
	if rate := p.bytes / p.seconds; behind || rate > max(p.Rate, assumedPace) {
		p.Rate = rate
	}
}

// EstimateDuration is how long it would take to replay so many bytes, 0 if that is less than a second.
func (p *ReplayRate) EstimateDuration(bytes int64) time.Duration {
	rate := p.Rate
	if rate == 0 {
		rate = assumedPace
	}
	took := time.Duration(float64(bytes) / rate * float64(time.Second))
	if took < time.Second {
		return 0
	}
	return took
}

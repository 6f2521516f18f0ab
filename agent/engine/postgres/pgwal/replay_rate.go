package pgwal

import (
	"time"
)

// A mirror is shown as catching up from a lag of BehindMuch bytes until the lag drops below BehindLittle. The mirror of
// a busy primary always lags a little.
const (
	BehindMuch   = 16 << 20
	BehindLittle = 1 << 20
)

// ReplayRate estimates a mirror's WAL replay rate. The zero value is ready to use.
type ReplayRate struct {
	replayed LSN
	at       time.Time
	behind   bool
	// Recent replay volume and time. Intervals without progress are excluded, because waiting does not reflect the rate.
	bytes, seconds float64
	Rate           float64 // bytes per second; 0 if unknown
}

const (
	// assumedRate is the rate, in bytes per second, before the first measurement.
	assumedRate = 8 << 20
	// rateHalfLife is the half-life of samples, in seconds of replay.
	rateHalfLife = 5
	// minSampleSeconds is how many seconds of replay a measurement needs.
	minSampleSeconds = 1
)

// AddSample updates the estimate. Replay that lags runs at full speed. Replay that keeps up shows only a lower bound,
// so it can only raise the estimate.
func (p *ReplayRate) AddSample(replayed, received LSN, at time.Time) {
	seconds := at.Sub(p.at).Seconds()
	done := float64(replayed) - float64(p.replayed)
	behind := received > replayed+BehindLittle
	if behind != p.behind || p.at.IsZero() {
		p.bytes = 0
		p.seconds = 0
	} else if done > 0 && seconds > 0 {
		left := max(0, 1-seconds/(2*rateHalfLife))
		p.bytes = p.bytes*left + done
		p.seconds = p.seconds*left + seconds
	}
	p.replayed = replayed
	p.at = at
	p.behind = behind
	if p.seconds < minSampleSeconds {
		return
	}
	if rate := p.bytes / p.seconds; behind || rate > max(p.Rate, assumedRate) {
		p.Rate = rate
	}
}

// EstimateDuration returns the time needed to replay bytes, or 0 if it is under a second.
func (p *ReplayRate) EstimateDuration(bytes int64) time.Duration {
	rate := p.Rate
	if rate == 0 {
		rate = assumedRate
	}
	took := time.Duration(float64(bytes) / rate * float64(time.Second))
	if took < time.Second {
		return 0
	}
	return took
}

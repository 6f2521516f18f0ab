package conf

import (
	"math"
	"strconv"
	"strings"
	"time"
)

// ExpiryVariable is the server's variable for the age, in seconds, at which it deletes a binlog file. Its default of 0
// keeps every file.
const ExpiryVariable = "binlog_expire_logs_seconds"

// DefaultExpiry applies to a binlog that exists only for the pair. Without it, that binlog would fill its disk.
const DefaultExpiry = 10 * 24 * time.Hour

// Retention is how long a host keeps its binlog.
type Retention struct {
	// Expiry is the age at which a file is deleted; 0: never.
	Expiry time.Duration
	// SetByAgent is true if the agent must pass Expiry to the server. Otherwise the administrator's options, or the
	// server's default, yield it.
	SetByAgent bool
	// Disposable is true if the binlog exists only for the pair. Any other may be needed for point-in-time recovery.
	Disposable bool
}

// RetentionOf returns the retention for a server's options, one per line. inherited is the value of ExpiryVariable on
// the host's last primary, or "". A host that takes over must not keep less than that primary did.
func RetentionOf(options, inherited string) Retention {
	var retention Retention
	hasOwnBinlog := false
	hasOwnExpiry := false
	for line := range strings.Lines(options) { // The last value is not enough: the restart gate may override log_bin.
		for name, value := range ParseOptions(line) {
			switch name {
			case "log_bin":
				hasOwnBinlog = hasOwnBinlog || value != DefaultBinlog
			case ExpiryVariable:
				hasOwnExpiry = true
				retention.Expiry = ParseExpiry(value, time.Second)
			case "expire_logs_days":
				hasOwnExpiry = true
				retention.Expiry = ParseExpiry(value, 24*time.Hour)
			}
		}
	}
	primaryKeepsMore := inherited != "" && KeepsLonger(ParseExpiry(inherited, time.Second), DefaultExpiry)
	retention.Disposable = !hasOwnBinlog && !primaryKeepsMore
	switch {
	case hasOwnBinlog || hasOwnExpiry:
	case primaryKeepsMore:
		retention.Expiry = ParseExpiry(inherited, time.Second)
		retention.SetByAgent = true
	default:
		retention.Expiry = DefaultExpiry
		retention.SetByAgent = true
	}
	return retention
}

// ParseExpiry parses a number of units. Anything else yields 0, so that nothing is deleted on a guess.
func ParseExpiry(text string, unit time.Duration) time.Duration {
	count, err := strconv.ParseFloat(text, 64)
	expiry := count * float64(unit)
	if err == nil && expiry > 0 && expiry < math.MaxInt64 {
		return time.Duration(expiry)
	}
	return 0
}

// KeepsLonger reports whether one expiry keeps files that another deletes.
func KeepsLonger(expiry, other time.Duration) bool {
	return other != 0 && (expiry == 0 || expiry > other)
}

// ExpirySetting returns the setting for an expiry.
func ExpirySetting(expiry time.Duration) Setting {
	return Setting{ExpiryVariable, strconv.FormatFloat(math.Ceil(expiry.Seconds()), 'f', 0, 64)}
}

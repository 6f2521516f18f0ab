package connlimit

import (
	"log/slog"
	"net"
	"time"

	"github.com/witnessd/witnessd/internal/sys/clock"
)

// warnInterval limits warnings about rejections, with which any peer could flood the log.
const warnInterval = time.Minute

// reporter counts and logs rejections. It is not safe for concurrent use.
type reporter struct {
	onReject    func(why string)
	log         *slog.Logger
	lastWarning time.Time
}

func (t *reporter) reportRejection(raw net.Conn, reason string, why error) {
	t.onReject(reason)
	logAt := t.log.Debug
	if at := clock.Now(); at.Sub(t.lastWarning) >= warnInterval {
		t.lastWarning = at
		logAt = t.log.Warn
	}
	logAt("connection rejected", "at", raw.LocalAddr().String(), "from", raw.RemoteAddr().String(), "error", why)
}

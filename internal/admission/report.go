package admission

import (
	"log/slog"
	"net"
	"time"

	"github.com/witnessd/witnessd/internal/clock"
)

// warnInterval limits warnings about rejections, with which any peer could flood the log.
const warnInterval = time.Minute

// reporter counts and logs rejections. It is not safe for concurrent use.
type reporter struct {
	turned      func(why string)
	log         *slog.Logger
	lastWarning time.Time
}

func (t *reporter) reportRejection(raw net.Conn, reason string, why error) {
	t.turned(reason)
	say := t.log.Debug
	if at := clock.Now(); at.Sub(t.lastWarning) >= warnInterval {
		t.lastWarning, say = at, t.log.Warn
	}
	say("connection rejected", "at", raw.LocalAddr().String(), "from", raw.RemoteAddr().String(), "error", why)
}

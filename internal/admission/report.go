package admission

import (
	"log/slog"
	"net"
	"time"

	"github.com/witnessd/witnessd/internal/clock"
)

// sayAgain is how often the log names somebody who was turned away: anybody could fill it.
const sayAgain = time.Minute

// reporter tells of those who were turned away. One goroutine at a time uses it.
type reporter struct {
	turned func(why string)
	log    *slog.Logger
	said   time.Time // when the log last named somebody
}

func (t *reporter) away(raw net.Conn, reason string, why error) {
	t.turned(reason)
	say := t.log.Debug
	if at := clock.Now(); at.Sub(t.said) >= sayAgain {
		t.said, say = at, t.log.Warn
	}
	say("connection rejected", "at", raw.LocalAddr().String(), "from", raw.RemoteAddr().String(), "error", why)
}

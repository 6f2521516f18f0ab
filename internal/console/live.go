package console

import (
	"net/http"
	"time"
)

// keepaliveInterval is how often a browser refreshes without a change, so that it shows when data becomes stale.
const keepaliveInterval = 2 * time.Second

// streamChanges sends a server-sent event for each new snapshot. The browser then fetches its page again, so that pages
// are rendered in only one way.
func (c *Console) streamChanges(w http.ResponseWriter, r *http.Request) {
	out := http.NewResponseController(w)
	// The stream lasts until the browser disconnects, so the server's timeouts must not apply.
	_ = out.SetReadDeadline(time.Time{})
	_ = out.SetWriteDeadline(time.Time{})
	w.Header().Set("Content-Type", "text/event-stream")
	for {
		_, changed := c.subscribe()
		if _, err := w.Write([]byte("data: changed\n\n")); err != nil || out.Flush() != nil {
			return
		}
		select {
		case <-r.Context().Done():
			return
		case <-changed:
		case <-time.After(keepaliveInterval):
		}
	}
}

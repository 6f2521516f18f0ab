package console

import (
	"net/http"
	"time"
)

// beat is how often a browser hears something although nothing is new, so that nothing grows old in silence.
const beat = 2 * time.Second

// changes tells a browser each time that there is something new. It then asks for its page again, so that there is one
// way to make a page.
func (c *Console) changes(w http.ResponseWriter, r *http.Request) {
	out := http.NewResponseController(w)
	// It ends when the browser leaves; a server's bounds are for answers that end by themselves.
	_, _ = out.SetReadDeadline(time.Time{}), out.SetWriteDeadline(time.Time{})
	w.Header().Set("Content-Type", "text/event-stream")
	for {
		_, changed := c.latest()
		if _, err := w.Write([]byte("data: changed\n\n")); err != nil || out.Flush() != nil {
			return
		}
		select {
		case <-r.Context().Done():
			return
		case <-changed:
		case <-time.After(beat):
		}
	}
}

package witnessd

import (
	"io"
	"log/slog"

	"github.com/witnessd/witnessd/internal/sys/logqueue"
)

// NewLogger returns a logger with the configured level and format. It writes synchronously, so a node that uses it
// stops deciding while w blocks.
func NewLogger(w io.Writer, c Log) *slog.Logger {
	return slog.New(logqueue.NewHandler(w, c.Level, c.Format))
}

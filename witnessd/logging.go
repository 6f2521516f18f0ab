package witnessd

import (
	"io"
	"log/slog"
)

// NewLogger returns a logger with the configured level and format.
func NewLogger(w io.Writer, c Log) *slog.Logger {
	options := &slog.HandlerOptions{}
	var level slog.Level
	if level.UnmarshalText([]byte(c.Level)) == nil {
		options.Level = level
	}
	if c.Format == "json" {
		return slog.New(slog.NewJSONHandler(w, options))
	}
	return slog.New(slog.NewTextHandler(w, options))
}

package raftstore

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"strings"

	"github.com/hashicorp/go-hclog"
)

// raftLog forwards raft's log messages to this program's logger.
type raftLog struct{ to *slog.Logger }

func newRaftLog(to *slog.Logger) hclog.Logger {
	l := hclog.NewInterceptLogger(&hclog.LoggerOptions{Level: hclog.Off, Output: io.Discard})
	l.RegisterSink(raftLog{to})
	return l
}

// isRepetitive reports whether raft logs a message several times a second while a node is down. contacts logs the
// outage once, and raft's election messages still show the leader.
func isRepetitive(message string) bool {
	switch message {
	case "failed to appendEntries to",
		"failed to heartbeat to",
		"failed to make requestVote RPC",
		"failed to contact",
		"failed to decode incoming command",
		"failed to flush response",
		"rejecting vote request since we have a leader",
		"rejecting pre-vote request since we have a leader",
		"rejecting pre-vote request since node is not in configuration",
		"entering candidate state",
		"pre-vote campaign failed, waiting for election timeout",
		"appendEntries rejected, sending older logs",
		"Election timeout reached, restarting election",
		"starting snapshot up to",
		"no logs to truncate":
		return true
	}
	return false
}

// Accept is called for every line, whatever its level.
func (l raftLog) Accept(_ string, level hclog.Level, message string, args ...any) {
	at := slogLevel(level)
	if isRepetitive(message) {
		at = slog.LevelDebug
	}
	ctx := context.Background() //nolint:forbidigo // hclog has no context to pass on
	if !l.to.Enabled(ctx, at) {
		return
	}
	//nolint:sloglint // the messages are constants of raft
	l.to.LogAttrs(ctx, at, lowerFirst(message), toAttrs(args)...)
}

// lowerFirst lowercases the first letter, to match this program's log style.
func lowerFirst(message string) string {
	if message == "" {
		return message
	}
	return strings.ToLower(message[:1]) + message[1:]
}

func toAttrs(args []any) []slog.Attr {
	var all []slog.Attr
	for len(args) > 0 {
		if len(args) == 1 {
			return append(all, slog.Any("detail", args[0]))
		}
		key := attrKey(fmt.Sprint(args[0]))
		value := args[1]
		if f, ok := value.(hclog.Format); ok && len(f) > 0 {
			value = fmt.Sprintf(fmt.Sprint(f[0]), f[1:]...)
		}
		// Format pointers and values that contain locks now; doing so later would be unsafe.
		if s, ok := value.(fmt.Stringer); ok {
			value = s.String()
		}
		all = append(all, slog.Any(key, value))
		args = args[2:]
	}
	return all
}

// attrKey converts a key to this program's style, and avoids the log record's built-in keys.
func attrKey(key string) string {
	switch key {
	case "time", "level", "msg":
		return "raft_" + key
	}
	return strings.NewReplacer("-", "_", " ", "_").Replace(key)
}

func slogLevel(l hclog.Level) slog.Level {
	switch l {
	case hclog.Error:
		return slog.LevelError
	case hclog.Warn:
		return slog.LevelWarn
	case hclog.Info:
		return slog.LevelInfo
	default:
		return slog.LevelDebug
	}
}

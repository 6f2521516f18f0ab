package logqueue

import (
	"io"
	"log/slog"
	"os"
	"strconv"
	"strings"

	"google.golang.org/grpc/grpclog"
)

// captureLibraries redirects the loggers of the standard library and gRPC, which write directly to standard error. It
// must precede any use of gRPC. Raft is given its logger by raftstore.
func captureLibraries(log *slog.Logger) {
	slog.SetDefault(log)
	slog.SetLogLoggerLevel(slog.LevelError) // net/http logs only failures

	// gRPC also sends a line to the writers of all lower levels, so only one is set. Its variables keep their meaning.
	at := func(level slog.Level) io.Writer { return slog.NewLogLogger(log.Handler(), level).Writer() }
	infos := io.Discard
	warnings := io.Discard
	errors := io.Discard
	switch strings.ToLower(os.Getenv("GRPC_GO_LOG_SEVERITY_LEVEL")) {
	case "info":
		infos = at(slog.LevelInfo)
	case "warning":
		warnings = at(slog.LevelWarn)
	case "", "error":
		errors = at(slog.LevelError)
	}
	verbosity, _ := strconv.Atoi(os.Getenv("GRPC_GO_LOG_VERBOSITY_LEVEL"))
	grpclog.SetLoggerV2(grpclog.NewLoggerV2WithVerbosity(infos, warnings, errors, verbosity))
}

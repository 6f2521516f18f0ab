//go:build linux

package mariadb

import (
	"log/slog"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/mariadb/doctor"
)

// NewExaminer returns the doctor checks for an instance. It changes nothing.
func NewExaminer(cfg Config, _ *slog.Logger) (engine.Examiner, error) { return doctor.New(cfg) }

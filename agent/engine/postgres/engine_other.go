//go:build !linux

package postgres

import (
	"errors"
	"log/slog"

	"github.com/witnessd/witnessd/agent/engine"
)

// Detecting a crash and verifying a fence depend on Linux's pidfd and /proc.
var errLinuxOnly = errors.New("PostgreSQL is supported on Linux only; run it and its agent on a Linux host")

// New always fails on this platform.
func New(Config, *slog.Logger) (engine.Engine, error) { return nil, errLinuxOnly }

// NewUpgradable always fails on this platform.
func NewUpgradable(Config, *slog.Logger) (engine.Engine, error) { return nil, errLinuxOnly }

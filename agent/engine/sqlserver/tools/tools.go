// Package tools is the entry point to SQL Server's doctor, setup and conformance run. It exists because witness-agent's
// command line cannot import agent/internal/sqlserver.
package tools

import (
	"context"
	"io"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/sqlserver"
	"github.com/witnessd/witnessd/agent/internal/sqlserver/conformance"
	"github.com/witnessd/witnessd/agent/internal/sqlserver/doctor"
	"github.com/witnessd/witnessd/agent/internal/sqlserver/recipe"
	"github.com/witnessd/witnessd/agent/internal/sqlserver/setup"
)

// NewExaminer returns the doctor of an instance. exclusiveGate is the instance's gate.exclusive.
func NewExaminer(config sqlserver.Config, mode sqlserver.Mode, exclusiveGate bool) engine.Examiner {
	return doctor.New(config, mode, exclusiveGate)
}

// NeedsReplication reports whether a check cannot pass before the group or the mirroring sessions exist.
func NeedsReplication(check string) bool { return doctor.NeedsReplication(check) }

// IsRemote reports whether a check is about the partner or the configuration-only replica.
func IsRemote(check string) bool { return doctor.IsRemote(check) }

// EngineName returns a mode's name in the configuration.
func EngineName(mode sqlserver.Mode) string { return doctor.EngineName(mode) }

type (
	// Options is the input of setup.
	Options = setup.Options
	// Plan is what setup would change.
	Plan = setup.Plan
	// UsageError is a refusal that the administrator resolves with other flags.
	UsageError = setup.UsageError
)

// Defaults of setup.
const (
	AdminPasswordEnv = setup.AdminPasswordEnv
	DefaultLogin     = setup.DefaultLogin
)

// NewPlan reads the instance and decides what setup does. existing is the instance's configuration, if it has one.
func NewPlan(ctx context.Context, o Options, existing *sqlserver.Config) (*Plan, error) {
	return setup.NewPlan(ctx, o, existing)
}

// Script formats the steps that a plan leaves to the administrator as T-SQL.
func Script(plan *Plan) string { return recipe.Script(plan.Recipe) }

// WithPort adds a port to an address that has none.
func WithPort(address, port string) string { return setup.WithPort(address, port) }

type (
	// ConformanceOptions is the input of a conformance run.
	ConformanceOptions = conformance.Options
	// Server is an instance that a conformance run uses.
	Server = conformance.Server
)

// Defaults and results of a conformance run.
const (
	DefaultDatabases = conformance.DefaultDatabases
	DefaultTimeout   = conformance.DefaultTimeout
	Fail             = conformance.Fail
	NotRun           = conformance.NotRun
)

// ErrRefused wraps the reason why a conformance run did not start. Nothing was changed.
var ErrRefused = conformance.ErrRefused

// ListChecks prints the name and purpose of every conformance check.
func ListChecks(w io.Writer) error { return conformance.List(w) }

// RunChecks runs the selected conformance checks. A check that fails is counted in the report, and is not an error.
func RunChecks(ctx context.Context, o ConformanceOptions) (conformance.Report, error) {
	return conformance.Run(ctx, o)
}

// Command returns an action that runs a command line in the system's shell, or nil for an empty line.
func Command(line string) conformance.Action { return conformance.Command(line) }

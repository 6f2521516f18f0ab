package service

import (
	"context"
	"slices"
	"strings"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/warning"
)

// startChecker is a Service that can list what else starts its instance. It returns what it found even if a part of
// the check failed.
type startChecker interface {
	checkStarts(ctx context.Context) ([]engine.Warning, error)
}

// StartWarnings lists everything except the agent that would start the instance after a fence, each with the command
// that fixes it. A check that fails is a warning too, so an empty list is a positive result.
//
// A mirroring principal accepts writes as soon as it starts, so every warning is critical and makes the pair not ready.
// Where an unexpected start is harmless, pass the list through [Advisory]. The call runs other programs and may take a
// second: make it in the background, about once a minute.
func StartWarnings(ctx context.Context, s Service) []engine.Warning {
	var list []engine.Warning
	var err error
	if checker, ok := s.(startChecker); ok {
		list, err = checker.checkStarts(ctx)
	} else {
		var text string
		if text, err = s.RestartGate(ctx); text != "" {
			list = append(list, warning.ServiceStartedByOther.With(text, ""))
		}
	}
	if err != nil {
		list = append(list, warning.ServiceCheckFailed.With(
			"it is not known whether something else starts SQL Server: "+
				strings.ReplaceAll(err.Error(), "\n", "; "),
			"check the service's name in the configuration, and that the agent runs as root or as an administrator"))
	}
	return list
}

// Advisory lowers the result of [StartWarnings] for an availability group, whose replica starts as RESOLVING and
// accepts no writes. A second cluster manager stays critical, because it also promotes replicas.
func Advisory(list []engine.Warning) []engine.Warning {
	list = slices.Clone(list)
	for i := range list {
		list[i] = warning.Find(list[i].Code).If(true).Fill(list[i])
	}
	return list
}

// joinWarnings joins warnings into the one line that [Service.RestartGate] returns.
func joinWarnings(list []engine.Warning, err error) (string, error) {
	var parts []string
	for _, w := range list {
		fix := w.Command
		if fix == "" {
			fix = w.Remedy
		}
		parts = append(parts, w.Text+": "+fix)
	}
	return strings.Join(parts, "; "), err
}

// UpdateWarnings reports that the running instance uses files which an update has replaced. It can block.
func UpdateWarnings(ctx context.Context, s Service) []engine.Warning {
	if checker, ok := s.(updateChecker); ok {
		return checker.checkUpdates(ctx)
	}
	return nil
}

type updateChecker interface {
	checkUpdates(ctx context.Context) []engine.Warning
}

package agent

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"github.com/witnessd/witnessd/agent/certificate"
	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/hold"
	"github.com/witnessd/witnessd/agent/internal/emergency"
	"github.com/witnessd/witnessd/agent/internal/warning"
	"github.com/witnessd/witnessd/agent/state"
)

// maxHealthCheckAge is how long the last successful health check counts. It leaves time for the loop to wake up and
// send a heartbeat, so that the witness knows within five seconds.
const maxHealthCheckAge = 3 * time.Second

// hostWarnings are the warnings that the agent adds to an engine's. They are owned by the loop.
type hostWarnings struct {
	log         *slog.Logger
	reach       *partnerProbe
	certificate *certificate.Own
	file        state.EpochFile
	spawn       func(func())      // starts a goroutine that the instance waits for on close
	stateDir    emergency.Monitor // checks that the epoch file can be saved

	list        []hold.Warning
	healthError string         // of the latest health check, if it failed
	logged      []hold.Warning // all warnings, as of the last change that was logged
}

// refreshWarnings recomputes the agent's own warnings. It logs new warnings, including the engine's, and reports
// whether any have changed. It does not modify seen: withWarnings merges the two lists.
func (h *hostWarnings) refreshWarnings(
	ctx context.Context, managed bool, seen *hold.Observation, started, now hold.Instant,
) bool {
	h.list = h.reach.currentWarnings()
	if text := h.certificate.Warning(); text != "" {
		h.list = append(h.list, warning.HostCertificate.With(text, ""))
	}
	if managed {
		h.list = append(h.list, h.healthWarnings(now.Sub(max(seen.Began, started)))...)
		h.list = append(h.list, h.stateDirWarnings(ctx)...)
	}

	all := h.withWarnings(*seen).Warnings
	for _, one := range all {
		if !slices.ContainsFunc(h.logged, func(old hold.Warning) bool { return sameKind(old, one) }) {
			h.logWarning(ctx, one)
		}
	}
	changed := !slices.EqualFunc(all, h.logged, sameKind)
	h.logged = all
	return changed
}

// sameKind ignores texts, which may contain a figure that changes with every poll.
func sameKind(a, b hold.Warning) bool {
	return a.Code == b.Code && a.Severity == b.Severity && a.NotReady == b.NotReady &&
		a.BlocksSwitchover == b.BlocksSwitchover && a.BlocksRestart == b.BlocksRestart
}

func (h *hostWarnings) logWarning(ctx context.Context, w hold.Warning) {
	level := slog.LevelWarn
	if w.Severity == hold.SeverityNotice {
		level = slog.LevelInfo
	}
	h.log.Log(ctx, level, "host warning", "code", w.Code, "severity", w.Severity.String(),
		"what", hold.JoinWarnings([]hold.Warning{w}))
}

// healthWarnings makes the pair not ready while the database's state is unknown. The last known state stays in the
// report, so that a promotion is still attempted.
func (h *hostWarnings) healthWarnings(checkAge time.Duration) []hold.Warning {
	if checkAge <= maxHealthCheckAge {
		return nil
	}
	return []hold.Warning{warning.HealthCheckFailed.With(
		"the database's health check fails: "+cmp.Or(h.healthError, "it hangs"),
		"see the database's log, and run witness-agent doctor on this host")}
}

// stateDirWarnings checks the step that every emergency path has in common: saving the epoch file (rule R7).
func (h *hostWarnings) stateDirWarnings(ctx context.Context) []hold.Warning {
	spawn := func(ctx context.Context, round func(context.Context)) bool {
		h.spawn(func() { round(context.WithoutCancel(ctx)) })
		return true
	}
	return h.stateDir.Warnings(ctx, "", spawn, func(context.Context) []engine.Warning {
		switch full, err := h.file.CheckSave(); {
		case err != nil:
			return []engine.Warning{warning.StateDirUnwritable.With(
				fmt.Sprintf("a role change would fail to save the epoch file in state_dir: %v", err),
				"free some space there, or fix the directory's permissions or mount")}
		case full:
			return []engine.Warning{warning.StateDirFull.With(
				"the file system of state_dir is full; the epoch file is saved in space that was reserved for it",
				"free some space there")}
		}
		return nil
	})
}

// withWarnings returns an observation with the agent's own warnings added, the most severe first, and with the fields
// that earlier releases read in their place.
func (h *hostWarnings) withWarnings(e hold.Observation) hold.Observation {
	e.Warnings = slices.Concat(e.Warnings, h.list)
	slices.SortStableFunc(e.Warnings, func(a, b hold.Warning) int { return cmp.Compare(b.Severity, a.Severity) })
	e.Warning = hold.JoinWarnings(e.Warnings)
	e.OnlyKept = len(e.Warnings) > 0 && e.Warnings[0].Severity == hold.SeverityNotice
	e.CertWarning = slices.ContainsFunc(e.Warnings, func(w hold.Warning) bool {
		return w.Code == warning.HostCertificate.Code
	})
	return e
}

// engineWarnings returns a state's warnings on one line each. An engine may still report a single text.
func engineWarnings(st engine.State) []hold.Warning {
	list := slices.Clone(st.Warnings)
	if st.Warning != "" {
		list = append(list, warning.Other.If(st.OnlyKept).With(st.Warning, ""))
	}
	for n := range list {
		w := &list[n]
		w.Severity = cmp.Or(w.Severity, hold.SeverityWarning)
		w.Text, w.Remedy = engine.OneLine(w.Text), engine.OneLine(w.Remedy)
	}
	return list
}

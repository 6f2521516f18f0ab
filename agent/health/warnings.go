package health

import (
	"cmp"
	"context"
	"log/slog"
	"slices"
	"time"

	"github.com/witnessd/witnessd/agent/certificate"
	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/lease"
	"github.com/witnessd/witnessd/agent/warning"
)

// maxHealthCheckAge is how long the last successful health check counts. It leaves time for the loop to wake up and
// send a heartbeat, so that the witness knows within five seconds.
const maxHealthCheckAge = 3 * time.Second

// hostWarnings are the warnings that the agent adds to an engine's. They are owned by the loop.
type hostWarnings struct {
	log         *slog.Logger
	reach       *partnerProbe
	certificate *certificate.Own
	stateDisk   *stateDisk

	list        []lease.Warning
	mirror      []lease.Warning
	fence       []lease.Warning
	repair      []lease.Warning
	sick        []lease.Warning
	risks       []lease.Warning // see riskFilter; withWarnings leaves them out
	healthError string          // of the latest health check, if it failed
	logged      []lease.Warning // all warnings, as of the last change that was logged
}

// refreshWarnings recomputes the agent's own warnings. It logs new warnings, including the engine's, and reports
// whether any have changed. It does not modify seen: withWarnings merges the two lists.
func (h *hostWarnings) refreshWarnings(
	ctx context.Context, managed bool, seen *lease.Observation, started, now lease.Instant,
) bool {
	h.list = append(h.reach.currentWarnings(), ProcessWarnings(h.certificate, h.log)...)
	if managed {
		h.list = append(h.list, h.sick...) // They explain the failed checks that follow.
		h.list = append(h.list, h.healthWarnings(ctx, now.Sub(max(seen.Began, started)))...)
		h.list = append(h.list, h.stateDisk.pollWarnings(ctx)...)
		h.list = append(h.list, h.fence...)
		h.list = append(h.list, h.repair...)
		h.list = append(h.list, h.mirror...)
	}

	all := h.withRisks(*seen).Warnings
	for _, one := range all {
		if !slices.ContainsFunc(h.logged, func(old lease.Warning) bool { return sameKind(old, one) }) {
			h.logWarning(ctx, one)
		}
	}
	changed := !slices.EqualFunc(all, h.logged, sameKind)
	h.logged = all
	return changed
}

// sameKind ignores texts, which may contain a figure that changes with every poll.
func sameKind(a, b lease.Warning) bool {
	return a.Code == b.Code && a.Severity == b.Severity && a.NotReady == b.NotReady &&
		a.BlocksSwitchover == b.BlocksSwitchover && a.BlocksRestart == b.BlocksRestart
}

func (h *hostWarnings) logWarning(ctx context.Context, w lease.Warning) {
	level := slog.LevelWarn
	if w.Severity == lease.SeverityNotice {
		level = slog.LevelInfo
	}
	h.log.Log(ctx, level, "host warning", "code", w.Code, "severity", w.Severity.String(),
		"what", lease.JoinWarnings([]lease.Warning{w}))
}

// healthWarnings makes the pair not ready while the database's state is unknown. The last known state stays in the
// report, so that a promotion is still attempted.
func (h *hostWarnings) healthWarnings(ctx context.Context, checkAge time.Duration) []lease.Warning {
	if checkAge <= engine.ScaleTimeout(ctx, maxHealthCheckAge) {
		return nil
	}
	remedy := "see the database's log, and run witness-agent doctor on this host"
	if len(h.sick) > 0 { // An overloaded or sick host is the cause.
		remedy = h.sick[0].Remedy
	}
	return []lease.Warning{warning.HealthCheckFailed.With(
		"the database's health check fails: "+cmp.Or(h.healthError, "it hangs"), remedy)}
}

// withWarnings returns an observation with the agent's own warnings added, the most severe first, and with the fields
// that earlier releases read in their place.
func (h *hostWarnings) withWarnings(e lease.Observation) lease.Observation {
	e.Warnings = slices.Concat(e.Warnings, h.list)
	for i, w := range e.Warnings { // It comes first, so its remedy is the next step that the witness shows.
		if w.Code == warning.CopyDamaged.Code && len(h.repair) > 0 {
			e.Warnings[i].Remedy = h.repair[0].Remedy
		}
	}
	sortBySeverity(e.Warnings)
	e.Warning = lease.JoinWarnings(e.Warnings)
	e.OnlyKept = len(e.Warnings) > 0 && e.Warnings[0].Severity == lease.SeverityNotice
	e.CertWarning = slices.ContainsFunc(e.Warnings, func(w lease.Warning) bool {
		return w.Code == warning.HostCertificate.Code
	})
	return e
}

// withRisks is withWarnings for local display, where the list also has the risks.
func (h *hostWarnings) withRisks(e lease.Observation) lease.Observation {
	e = h.withWarnings(e)
	e.Warnings = append(e.Warnings, h.risks...)
	sortBySeverity(e.Warnings)
	return e
}

func sortBySeverity(list []lease.Warning) {
	slices.SortStableFunc(list, func(a, b lease.Warning) int { return cmp.Compare(b.Severity, a.Severity) })
}

// engineWarnings returns a state's warnings on one line each. An engine may still report a single text.
func engineWarnings(st engine.State) []lease.Warning {
	list := slices.Clone(st.Warnings)
	if st.Warning != "" {
		list = append(list, warning.Other.If(st.OnlyKept).With(st.Warning, ""))
	}
	for n := range list {
		w := &list[n]
		w.Severity = cmp.Or(w.Severity, lease.SeverityWarning)
		w.Text = engine.OneLine(w.Text)
		w.Remedy = engine.OneLine(w.Remedy)
	}
	return list
}

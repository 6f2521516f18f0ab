package witnessd

import (
	"context"
	"log/slog"
	"strings"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/witnessd/witnessd/witnessd/cluster"
	"github.com/witnessd/witnessd/witnessd/pair"
)

// This file logs the events of pairs and clusters. Each [pair.Fact] becomes one log line and one increment of
// witnessd_facts_total, with the same kind and text as in the history.
//
// The package stores nothing; the history is in package ledger. Every node applies every command, so a caller
// that wants one line per fact, not one per node, must record on the leader only.

// journal logs and counts facts. It is safe for concurrent use.
type journal struct {
	log    *slog.Logger
	levels map[pair.FactKind]slog.Level
	facts  *prometheus.CounterVec
}

// newJournal returns a journal that writes to log and registers its counter with registry. Every known kind starts at
// 0, because a rate over a series misses the increment that creates the series.
func newJournal(log *slog.Logger, registry prometheus.Registerer) (*journal, error) {
	j := &journal{
		log: log, levels: levelsByKind(),
		facts: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "witnessd_facts_total",
			Help: "Pair events recorded by this node, by kind.",
		}, []string{"kind"}),
	}
	if err := registry.Register(j.facts); err != nil {
		return nil, err
	}
	for kind := range j.levels {
		j.facts.WithLabelValues(string(kind))
	}
	return j, nil
}

// Record logs and counts one fact.
func (j *journal) Record(ctx context.Context, f pair.Fact) {
	j.facts.WithLabelValues(string(f.Kind)).Inc()
	attrs := []slog.Attr{
		slog.String("pair", f.PairName),
		slog.Uint64("epoch", uint64(f.Epoch)),
		slog.String("revision", f.Revision.String()),
		slog.String("kind", string(f.Kind)),
		slog.String("cause", f.Cause),
	}
	for _, optional := range []struct{ key, value string }{
		{"host", string(f.Host)}, {"procedure", f.Procedure}, {"by", f.By},
	} {
		if optional.value != "" {
			attrs = append(attrs, slog.String(optional.key, optional.value))
		}
	}
	if strings.HasPrefix(string(f.Kind), "CLUSTER_") {
		attrs[0].Key = "cluster"
		j.log.LogAttrs(ctx, j.levelOf(f), "cluster event", attrs...)
		return
	}
	j.log.LogAttrs(ctx, j.levelOf(f), "pair event", attrs...)
}

// levelOf returns a fact's log level. A change that an operator requested is not worth a warning.
func (j *journal) levelOf(f pair.Fact) slog.Level {
	level, known := j.levels[f.Kind]
	if !known {
		return slog.LevelWarn
	}
	if level == slog.LevelWarn && f.By != "" {
		return slog.LevelInfo
	}
	return level
}

// levelsByKind lists every kind. ERROR is a failure, WARN is a change that needs attention, and INFO is routine.
func levelsByKind() map[pair.FactKind]slog.Level {
	return map[pair.FactKind]slog.Level{
		pair.FactCreated:            slog.LevelInfo,
		pair.FactAnnounced:          slog.LevelInfo,
		pair.FactFormed:             slog.LevelInfo,
		pair.FactArmed:              slog.LevelInfo,
		pair.FactExposed:            slog.LevelWarn,
		pair.FactPromoted:           slog.LevelWarn,
		pair.FactReinstated:         slog.LevelWarn,
		pair.FactModeChanged:        slog.LevelInfo,
		pair.FactPolicyChanged:      slog.LevelInfo,
		pair.FactLongestLowered:     slog.LevelInfo,
		pair.FactProcedureStarted:   slog.LevelInfo,
		pair.FactProcedureStepped:   slog.LevelInfo,
		pair.FactProcedureDone:      slog.LevelInfo,
		pair.FactProcedureFailed:    slog.LevelError,
		pair.FactMirrorReplaced:     slog.LevelInfo,
		pair.FactRemoved:            slog.LevelInfo,
		pair.FactRestored:           slog.LevelWarn,
		pair.FactAdopted:            slog.LevelWarn,
		pair.FactWouldFailOver:      slog.LevelWarn,
		pair.FactDecisionsSuspended: slog.LevelWarn,
		pair.FactDuplicateHost:      slog.LevelWarn,
		pair.FactBreakGlass:         slog.LevelWarn,
		pair.FactHookDone:           slog.LevelInfo,
		pair.FactHookFailed:         slog.LevelError,
		pair.FactRescued:            slog.LevelWarn,
		pair.FactSharedTakenBack:    slog.LevelWarn,
		pair.FactShared:             slog.LevelInfo, pair.FactSharedKept: slog.LevelInfo,
		pair.FactTargetAtRisk:    slog.LevelWarn,
		pair.FactOutage:          slog.LevelWarn,
		pair.FactPrimaryDown:     slog.LevelError,
		pair.FactTargetMissed:    slog.LevelWarn,
		pair.FactRescueFailed:    slog.LevelError,
		pair.FactCampaignStarted: slog.LevelInfo, pair.FactCampaignDone: slog.LevelInfo,
		pair.FactCampaignFailed: slog.LevelError,
		pair.FactDrillStarted:   slog.LevelInfo, pair.FactDrillStepped: slog.LevelInfo, pair.FactDrillDone: slog.LevelInfo,
		pair.FactDrillFailed:    slog.LevelError,
		pair.FactChange:         slog.LevelInfo,
		pair.FactChangeRefused:  slog.LevelWarn,
		pair.FactReplicaSet:     slog.LevelInfo,
		pair.FactReplicaRemoved: slog.LevelInfo,
		pair.FactSiteArmed:      slog.LevelInfo,
		pair.FactSiteDisarmed:   slog.LevelWarn,
		pair.FactCommitsSaved:   slog.LevelWarn,
		pair.FactLossChecked:    slog.LevelInfo,

		cluster.FactNodeAdded: slog.LevelInfo,
		cluster.FactWhole:     slog.LevelInfo,
		cluster.FactVoteMoved: slog.LevelWarn,
		cluster.FactNoVote:    slog.LevelError,
		cluster.FactForced:    slog.LevelWarn,
		cluster.FactChanged:   slog.LevelInfo,
		cluster.FactRemoved:   slog.LevelInfo,
	}
}

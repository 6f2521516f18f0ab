package transport

import (
	"github.com/witnessd/witnessd/agent/lease"
	"github.com/witnessd/witnessd/internal/protocol/wire"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

// EngineState omits fields that only matter locally, such as the health check's start time and the length of a
// stall.
func EngineState(e lease.Observation) *witnessv1.EngineState {
	return &witnessv1.EngineState{
		Running:        e.Running,
		Role:           e.Role.String(),
		SystemId:       wire.ToUTF8(e.SystemID),
		Timeline:       e.Timeline,
		Position:       e.Position,
		MirrorAttached: e.MirrorAttached,
		MirrorFlushed:  e.MirrorFlushed,
		Commits:        e.Commits.String(),
		Following:      e.Following,
		Promotable:     e.Promotable,
		NotPromotable:  wire.LimitText(e.NotPromotable),
		Step:           wire.LimitText(e.Step),
		Replayed:       e.Replayed,
		Warning:        wire.LimitText(e.Warning),
		Warnings:       EncodeWarnings(e.Warnings),
		LossBound:      wire.EncodeDuration(e.LossBound),
		NeedsRelease:   e.NeedsRelease,
		ServeIn:        wire.EncodeDuration(e.ServeIn),
		Watched:        e.Watched,
		Databases:      encodeDatabases(e.Databases),
		CertWarning:    e.CertWarning,
		OnlyKept:       e.OnlyKept,
		Run:            wire.LimitText(e.Run),
		Lacks:          wire.EncodeDuration(e.Lacks),
		LacksMore:      e.LacksMore,
		CommitWait:     wire.EncodeDuration(e.CommitWait),
		CommitRate:     e.CommitRate,
		ServerVersion:  wire.LimitText(e.ServerVersion),
		MaxReplicas:    uint32(max(0, e.MaxReplicas)),
		ReplicaLimit:   wire.LimitText(e.ReplicaLimit),
		Retain:         e.Retain,
		Async:          e.Async,
		ReplicasWait:   e.ReplicasWait,
		History:        wire.FromHistory(e.History),
	}
}

func encodeDatabases(list []lease.Database) []*witnessv1.DatabaseState {
	var out []*witnessv1.DatabaseState
	for _, d := range list {
		m := &witnessv1.DatabaseState{
			Name: wire.ToUTF8(d.Name), Role: wire.ToUTF8(d.Role), Status: wire.ToUTF8(d.Status),
			Detail: wire.LimitText(d.Detail),
		}
		for _, s := range d.Sets {
			m.Sets = append(m.Sets, wire.ToUTF8(s))
		}
		out = append(out, m)
	}
	return out
}

func engineOf(m *witnessv1.EngineState) lease.Observation {
	return lease.Observation{
		Running:        m.GetRunning(),
		Run:            m.GetRun(),
		Role:           decodeRole(m.GetRole()),
		SystemID:       m.GetSystemId(),
		Timeline:       m.GetTimeline(),
		Position:       m.GetPosition(),
		Replayed:       m.GetReplayed(),
		MirrorAttached: m.GetMirrorAttached(),
		MirrorFlushed:  m.GetMirrorFlushed(),
		Commits:        decodeCommits(m.GetCommits()),
		Following:      m.GetFollowing(),
		Promotable:     m.GetPromotable(),
		LossBound:      m.GetLossBound().AsDuration(),
		NeedsRelease:   m.GetNeedsRelease(),
		Watched:        m.GetWatched(),
		ReplicasWait:   m.GetReplicasWait(),
		History:        wire.ToHistory(m.GetHistory()),
		Shown: lease.Shown{
			ServerVersion: wire.LimitText(m.GetServerVersion()),
			NotPromotable: wire.LimitText(m.GetNotPromotable()), Step: wire.LimitText(m.GetStep()),
			Warning:     wire.LimitText(m.GetWarning()),
			CertWarning: m.GetCertWarning(), ServeIn: m.GetServeIn().AsDuration(), Databases: databasesOf(m.GetDatabases()),
			Lacks: m.GetLacks().AsDuration(), LacksMore: m.GetLacksMore(), OnlyKept: m.GetOnlyKept(),
			CommitWait: m.GetCommitWait().AsDuration(), CommitRate: commitRateOf(m),
			Warnings: warningsOf(m.GetWarnings()), Retain: m.GetRetain(), Async: m.GetAsync(),
			MaxReplicas: int(m.GetMaxReplicas()), ReplicaLimit: wire.LimitText(m.GetReplicaLimit()),
		},
	}
}

func commitRateOf(m *witnessv1.EngineState) *float32 {
	if m == nil {
		return nil
	}
	return m.CommitRate
}

func databasesOf(list []*witnessv1.DatabaseState) []lease.Database {
	var out []lease.Database
	for _, m := range list {
		out = append(out, lease.Database{
			Name: m.GetName(), Sets: m.GetSets(), Role: m.GetRole(), Status: m.GetStatus(),
			Detail: wire.LimitText(m.GetDetail()),
		})
	}
	return out
}

func decodeRole(s string) lease.Role {
	for _, r := range []lease.Role{lease.RolePrimary, lease.RoleMirror} {
		if r.String() == s {
			return r
		}
	}
	return lease.RoleNone
}

func decodeCommits(s string) lease.Commits {
	for _, c := range []lease.Commits{lease.CommitsHeld, lease.CommitsAlone} {
		if c.String() == s {
			return c
		}
	}
	return lease.CommitsUnknown
}

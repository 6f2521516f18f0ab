package ledger

import (
	"fmt"
	"time"

	logv1 "github.com/witnessd/witnessd/proto/gen/witnesslog/v1"
	"github.com/witnessd/witnessd/witnessd/pair"
)

// fromReplicaCommand is the last part of fromCommand: replicas and sites.
func fromReplicaCommand(m *logv1.PairCommand, body pair.Body) {
	switch b := body.(type) {
	case pair.SetReplica:
		m.Body = &logv1.PairCommand_SetReplica{SetReplica: &logv1.SetReplica{Replica: fromReplica(b.Replica), By: b.By}}
	case pair.RemoveReplica:
		m.Body = &logv1.PairCommand_RemoveReplica{RemoveReplica: &logv1.RemoveReplica{Host: string(b.Host), By: b.By}}
	case pair.ExchangeMirror:
		m.Body = &logv1.PairCommand_ExchangeMirror{ExchangeMirror: &logv1.ExchangeMirror{
			Host: string(b.Host), Cause: b.Cause,
		}}
	case pair.PromoteReplica:
		m.Body = &logv1.PairCommand_PromoteReplica{PromoteReplica: &logv1.PromoteReplica{
			To: string(b.To), Mirror: string(b.Mirror), Cause: b.Cause, Toll: fromImpact(b.Impact),
		}}
	case pair.ArmSite:
		m.Body = &logv1.PairCommand_ArmSite{ArmSite: &logv1.ArmSite{Standby: string(b.Standby)}}
	case pair.DisarmSite:
		m.Body = &logv1.PairCommand_DisarmSite{DisarmSite: &logv1.DisarmSite{Cause: b.Cause}}
	default:
		panic(fmt.Sprintf("ledger: command %T has no number in the log format", body))
	}
}

// decodeReplicaCommand is the last part of decodeBody: replicas and sites.
func (d *decoder) decodeReplicaCommand(m *logv1.PairCommand) pair.Body {
	switch b := m.GetBody().(type) {
	case *logv1.PairCommand_SetReplica:
		return pair.SetReplica{Replica: toReplica(b.SetReplica.GetReplica()), By: b.SetReplica.GetBy()}
	case *logv1.PairCommand_RemoveReplica:
		return pair.RemoveReplica{Host: pair.HostID(b.RemoveReplica.GetHost()), By: b.RemoveReplica.GetBy()}
	case *logv1.PairCommand_ExchangeMirror:
		return pair.ExchangeMirror{Host: pair.HostID(b.ExchangeMirror.GetHost()), Cause: b.ExchangeMirror.GetCause()}
	case *logv1.PairCommand_PromoteReplica:
		return pair.PromoteReplica{
			To: pair.HostID(b.PromoteReplica.GetTo()), Mirror: pair.HostID(b.PromoteReplica.GetMirror()),
			Cause: b.PromoteReplica.GetCause(), Impact: toImpact(b.PromoteReplica.GetToll()),
		}
	case *logv1.PairCommand_ArmSite:
		return pair.ArmSite{Standby: pair.HostID(b.ArmSite.GetStandby())}
	case *logv1.PairCommand_DisarmSite:
		return pair.DisarmSite{Cause: b.DisarmSite.GetCause()}
	default:
		d.fail("command for pair %s without a body that this release knows", m.GetPair())
		return nil
	}
}

func fromReplica(c pair.Replica) *logv1.Replica {
	return &logv1.Replica{Member: fromMember(c.Member), Spare: c.Spare, DelayNs: int64(c.Delay)}
}

func toReplica(m *logv1.Replica) pair.Replica {
	return pair.Replica{Member: toMember(m.GetMember()), Spare: m.GetSpare(), Delay: time.Duration(m.GetDelayNs())}
}

func fromReplicas(list *pair.Replicas) (m []*logv1.Replica) {
	for _, c := range list.All() {
		m = append(m, fromReplica(c))
	}
	return m
}

func toReplicas(m []*logv1.Replica) *pair.Replicas {
	var list []pair.Replica
	for _, c := range m {
		list = append(list, toReplica(c))
	}
	return pair.NewReplicas(list)
}

func fromHosts(hosts []pair.HostID) (m []*logv1.Host) {
	for _, h := range hosts {
		m = append(m, &logv1.Host{Name: string(h)})
	}
	return m
}

func toHosts(m []*logv1.Host) (hosts []pair.HostID) {
	for _, h := range m {
		hosts = append(hosts, pair.HostID(h.GetName()))
	}
	return hosts
}
